"""An application's tables on each database, and stores that declare look-ups over them."""

from contextlib import ExitStack

import pytest

from sardonyx import Document
from sardonyx.store import Store
from sardonyx.store.reference_data.queries import LookupQuery
from tests.support.databases import sql
from tests.support.oracles.lookups import LOOKUPS, TABLES

OVER = "/order[total > sx:lookup('credit', customer)]"
PATIENT = {"timeout_seconds": 60}
"""A busy machine may pause for longer than the default."""
on_sqlite = pytest.mark.parametrize("shop", ["sqlite"], indirect=True)
on_postgresql = pytest.mark.parametrize("shop", ["postgresql"], indirect=True)


def order(name, customer="c1", total=900, stream=None):
    return Document(name, f"<order><customer>{customer}</customer><total>{total}</total></order>", stream)


def published(store, *documents):
    """Who is notified, and who is undecided with which message."""
    report = store.publish(documents, store.broker())
    assert {each.kind for each in report.dead_letters} <= {"lookup_failed"}
    undecided = {f"{each.document_id}:{each.subscription_id}": each.message for each in report.dead_letters}
    return [f"{each.document_id}:{each.subscription_id}" for each in report], undecided


@pytest.fixture(params=["sqlite", "postgresql"])
def shop(request, tmp_path):
    """The application's database."""
    place = request.getfixturevalue("database") if request.param == "postgresql" else tmp_path / "shop.db"
    sql(place, *TABLES)
    return place


@pytest.fixture
def opened(shop):
    """Opens the store in the application's database, with the usual look-ups and more."""

    def open_one(**more):
        given = {name: {"query": each} if isinstance(each, str) else each for name, each in (LOOKUPS | more).items()}
        return stack.enter_context(Store(shop, lookups={name: PATIENT | each for name, each in given.items()}))

    with ExitStack() as stack:
        yield open_one


@pytest.fixture
def asked(monkeypatch):
    """The keys of each query of a look-up."""
    calls, run = [], LookupQuery.run
    monkeypatch.setattr(LookupQuery, "run", lambda self, keys: calls.append(sorted(keys)) or run(self, keys))
    return calls
