"""Databases for the tests here: each test gets one that an application uses, and must leave its objects alone."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Document
from sardonyx.relational import Matcher, install, update
from sardonyx.store import Store
from tests.support.databases import sqlite_in_use

ALONE = "postgresql alone"
SPARK = pytest.param("spark", marks=(pytest.mark.spark, pytest.mark.timeout(900)))
"""It needs the marker, because `opened` asks for the fixture `spark` only when the test runs. The first statements
take minutes on a busy machine."""
ENGINES = ("sqlite", "postgresql", "duckdb", SPARK)


@dataclass(frozen=True)
class Answers:
    """What PostgreSQL alone found for some documents."""

    found: list[list[str]]

    def ids(self) -> list[list[str]]:
        """The subscriptions of each document."""
        return self.found


class Alone:
    """A PostgreSQL that matches by itself, asked as a `Matcher` is."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._documents = 0
        install(store)

    def match_batch(self, documents: Sequence[Document | bytes | str]) -> Answers:
        """Insert documents, and read the notifications that were made in the same transaction."""
        update(self._store)
        found: list[list[str]] = []
        with self._store.writing() as connection:
            for given in documents:
                document = given if isinstance(given, Document) else Document("", given)
                payload = document.payload.encode() if isinstance(document.payload, str) else document.payload
                self._documents += 1
                number = connection.exec_driver_sql(
                    "INSERT INTO document (document_id, stream, payload) VALUES (%s, %s, %s) RETURNING number",
                    (f"{document.document_id}#{self._documents}", document.stream or "", payload),
                ).scalar()
                rows = connection.exec_driver_sql(
                    "SELECT subscription_id FROM notification WHERE document = %s", (number,)
                )
                found.append(sorted(name for (name,) in rows))
        return Answers(found)

    def close(self) -> None:
        """Nothing is open."""


Open = Callable[[], tuple[Store, Any]]


@pytest.fixture
def opened(engine: str, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Open]:
    """A function that opens an empty store and its matcher on the test's `engine`."""
    stack = ExitStack()

    def open_one() -> tuple[Store, Any]:
        if engine in ("postgresql", ALONE):
            store = request.getfixturevalue("postgresql_store")
            store.unregister([name for _, name, *_ in _subscriptions(store)])
        else:
            path = stack.enter_context(sqlite_in_use(tmp_path / f"{uuid.uuid4().hex}.db"))
            store = stack.enter_context(Store(path))
        if engine == ALONE:
            return store, Alone(store)
        databases = {"duckdb": lambda: "duckdb", "spark": lambda: request.getfixturevalue("spark")}
        matcher = Matcher(store, databases.get(engine, lambda: None)())
        return store, stack.enter_context(closing(matcher))

    with stack:
        yield open_one


def _subscriptions(store: Store) -> list[Any]:
    with store.reading() as connection:
        return list(connection.exec_driver_sql("SELECT number, subscription_id FROM subscription"))
