"""A store that a release wrote into a schema (tests/releases/writers/sql_schema.py) opens whole, and goes on."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest

from sardonyx import Document
from sardonyx.relational import Matcher, install, listen, update
from sardonyx.relational.installation import Position
from sardonyx.store import SavedIndex, Store
from tests.relational.released import FIXTURES, unpacked
from tests.releases.writers.constants import INVALID_PATTERN
from tests.releases.writers.sql import ORDER, SUBSCRIPTIONS
from tests.releases.writers.sql_schema import BEYOND_XPATH_1, MEMO, SCHEMA, insert
from tests.support.databases import empty_database, sql
from tests.support.stored_documents import notified

MATCHES = ["big", "open", "shop", "swiss"]

pytestmark = pytest.mark.parametrize("release", ["9a070ee", "65502f1", "be2618e", "49b9b82", "cc5db0b", "30c70b4"])


@pytest.fixture
def installed(server: str, release: str) -> str:
    """The release's installation, on a server that has reached its transaction ids."""
    url = empty_database(server)
    sql(url, unpacked(release, "postgresql.sql").decode())
    ((behind,),) = sql(url, f'SELECT max(transaction::text::bigint) - txid_current() FROM "{SCHEMA}".notification')
    sql(url, *["SELECT txid_current()"] * max(1, behind))
    return url


@pytest.mark.parametrize("reinstalls", [False, True])
@pytest.mark.private_server  # the order of transactions waits for those of all databases
def test_in_database_matching_goes_on_from_every_position(installed: str, release: str, reinstalls: bool) -> None:
    positions, ids = zip(*json.loads((FIXTURES / release / "sql" / "expected.json").read_text())["listen"], strict=True)
    with Store(installed, schema=SCHEMA) as store:
        assert notified(store) == {"o1": MATCHES, "o2": MATCHES, "m1": ["integer", "words"]}
        assert sql(installed, f'SELECT document, kind FROM "{SCHEMA}".dead_letter') == [(2, "not_well_formed")]
        stored = sql(installed, f'SELECT subscription_id, query FROM "{SCHEMA}".subscription')
        beyond = [each for each in BEYOND_XPATH_1 if each != INVALID_PATTERN or release == "9a070ee"]
        expected = [(each.subscription_id, each.query) for each in (*SUBSCRIPTIONS[:-1], *beyond)]
        assert sorted(stored) == sorted([*expected, ("late", "/order")])
        if reinstalls:
            install(store)
        store.register_many([("total", "//@total")])
        update(store)
        assert sql(installed, insert("o3"), f'SELECT "{SCHEMA}".match_waiting()') == [(3,)]
        assert notified(store)["o3"] == sorted([*MATCHES, "late", "total"])
        new = [each.notification_id for _, each in store.notifications(after=len(ids))]
        for read, position in enumerate(positions, 1):
            heard = [each.notification_id for _, each in listen(store, Position(*position), timeout=0)]
            assert heard == [*ids[read:], *new]
    assert sql(installed, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'") == [(0,)]


def test_a_direct_write_is_followed_after_the_upgrade(installed: str, tmp_path: Path) -> None:
    with Store(installed, schema=SCHEMA) as store:
        index = SavedIndex(store, tmp_path)
        sql(installed, f"UPDATE \"{SCHEMA}\".subscription SET query = '/edited' WHERE subscription_id = 'big'")
        index.refresh()
        assert index.broker.match("<edited/>") == ["big"]


@pytest.mark.parametrize("has_copy", [False, True])
def test_a_matcher_continues_with_the_matching_tables(
    installed: str, release: str, tmp_path: Path, has_copy: bool
) -> None:
    (copy := tmp_path / "copy.duckdb").write_bytes(unpacked(release, "copy.duckdb"))
    documents = [Document("order", ORDER, "shop"), Document("memo", MEMO), Document("other", "<memo n='1'>salt</memo>")]
    with Store(installed, schema=SCHEMA) as store:
        store.register_many([("memos", "/memo")])
        with closing(Matcher(store, copy if has_copy else None, schema=SCHEMA)) as matcher:
            assert matcher.match_batch(documents).ids() == [MATCHES, ["integer", "memos", "words"], ["memos"]]
