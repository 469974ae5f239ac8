"""Every way to publish durably, behind one interface, on SQLite and PostgreSQL."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.service import Service, ServiceSettings
from sardonyx.store import SavedIndex, Store, match_waiting, tables

SOON = timedelta(microseconds=1)
DAY = timedelta(days=1)


class Way:
    """Publishes through `Store`, with a broker that follows it."""

    def __init__(self, settings: ServiceSettings, delay: timedelta | None) -> None:
        self.settings, self.delay = settings, delay
        self.store = Store(settings.store, notification_ids=settings.broker.notification_ids)
        self.index = SavedIndex(self.store, settings.data, settings.broker)

    def register(self, *subscriptions: Any, **options: Any) -> None:
        assert not self.store.register_many(subscriptions, **{"delay": self.delay, **options}).refused

    def unregister(self, name: str) -> None:
        self.store.unregister(name)

    def publish(self, *documents: Document) -> None:
        self.index.refresh()
        self.store.publish(documents, self.index.broker)

    def settle(self) -> list[Any]:
        """The log, once everything that is due is written."""
        match_waiting(self.store, settings=self.settings.broker)
        return [each for _, each in self.store.notifications()]

    def log(self) -> list[str]:
        return [f"{each.document_id}:{each.subscription_id}" for each in self.settle()]

    def column(self, column: sa.Column[Any]) -> list[Any]:
        with self.store.reading() as connection:
            return list(connection.scalars(sa.select(column).order_by(*column.table.primary_key)))

    def letters(self) -> list[str]:
        return self.column(tables.dead_letter.c.kind)

    def close(self) -> None:
        self.store.close()


class ServiceWay(Way):
    """Publishes through a `Service` whose background tasks do not run."""

    def __init__(self, settings: ServiceSettings, delay: timedelta | None) -> None:
        self.service, self.delay = Service(settings), delay
        self.store = self.service.store

    def register(self, *subscriptions: Any, **options: Any) -> None:
        assert not self.service.register_many(subscriptions, **{"delay": self.delay, **options}).refused

    def unregister(self, name: str) -> None:
        self.service.unregister(name)

    def publish(self, *documents: Document) -> Any:
        return asyncio.run(self.service.publish_many(documents))

    def settle(self) -> list[Any]:
        asyncio.run(self.service.match_waiting())
        asyncio.run(self.service.write_batches())
        return self.service.notifications()

    def close(self) -> None:
        asyncio.run(self.service.close())


Start = Callable[..., Any]


@pytest.fixture(params=["sqlite", "postgresql"])
def start(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Start]:
    """Opens a way with some settings; all those of one test share a database."""
    url = request.getfixturevalue("store_database") if request.param == "postgresql" else str(tmp_path / "store.db")
    with ExitStack() as stack:

        def opened(kind: type[Way] = ServiceWay, delay: timedelta | None = None, **settings: Any) -> Way:
            made = kind(ServiceSettings(data=tmp_path / "data", store=url, **settings), delay)
            stack.callback(made.close)
            return made

        yield opened


@pytest.fixture(params=[Way, ServiceWay], ids=["store", "service"])
def kind(request: pytest.FixtureRequest) -> Any:
    """Each entry point."""
    return request.param


@pytest.fixture(params=[None, SOON], ids=["at once", "delayed"])
def way(request: pytest.FixtureRequest, start: Start, kind: type[Way]) -> Any:
    """Each entry point, with and without a delay."""
    return start(kind, request.param, broker={"limits": {"depth": 2000}})
