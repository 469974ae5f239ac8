"""A service folder or backup of a release continues exactly as that release continued from it."""

import asyncio
import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from sardonyx.service import Service
from sardonyx.service.operations.backup import restore
from tests.releases.archives import extract
from tests.releases.writers import tenants
from tests.releases.writers.service import resume, settings_of

FIXTURE = Path(__file__).with_name("fixtures") / "f61aa92" / "service"
TENANTS = Path(__file__).with_name("fixtures") / "9a070ee" / "tenants"


def assert_continued(found, expected, is_restored, varying=("match_count",)):
    """Lists have the release's rows, which may have gained fields. Times and the `varying` fields may differ."""

    def newest(lists):
        return max(row["number"] for name, rows in lists.items() if name.endswith("notifications") for row in rows)

    if is_restored:  # new notifications are numbered after a gap
        gap = newest(found) - newest(expected)
        assert gap > 10**9
        for name, rows in found.items():
            for row in rows if name.endswith(("notifications", "webhooks", "endpoints")) else ():
                row["cursor" if "cursor" in row else "number"] %= gap
    for name, rows in expected.items():
        assert len(found[name]) == len(rows), name
        for old, new in zip(rows, found[name], strict=True):
            assert old.keys() <= new.keys(), name
            stable = {field: old[field] for field in old if not field.endswith("_at") and field not in varying}
            assert _restricted(new, stable) == stable, name


def _restricted(new, old):
    """A JSON value without the fields that the release did not have."""
    if isinstance(old, dict) and isinstance(new, dict):
        return {field: _restricted(new[field], old[field]) for field in old if field in new}
    return new


@pytest.mark.slow
@pytest.mark.parametrize("data", ["data", "restored"])
def test_the_service_continues(data, tmp_path):
    extract(FIXTURE / "service.tar.xz", tmp_path)
    if data == "restored":
        restore(settings_of(tmp_path / data), tmp_path / "backup.db")
    found = resume(tmp_path / data, tmp_path / "data" / "key")
    assert_continued(found, json.loads((FIXTURE / "expected.json").read_text()), data == "restored")


@pytest.mark.slow
@pytest.mark.parametrize("data", ["data", "restored"])
def test_tenants_and_channels_continue(data, tmp_path):
    """With their keys, quotas, open joins, suspensions, undelivered mail, and links that were mailed before."""
    extract(TENANTS / "service.tar.xz", tmp_path)
    if data == "restored":
        restore(tenants.settings_of(tmp_path / data), tmp_path / "backup.db")
    found = tenants.resume(tmp_path / data, tmp_path / "secrets.json")
    expected = json.loads((TENANTS / "expected.json").read_text())
    for old in expected["tenants"]:  # the memory of the same tuples depends on their layout
        old["usage"]["join_state_bytes"] = pytest.approx(old["usage"]["join_state_bytes"], rel=0.05)
    assert_continued(found, expected, data == "restored", varying=("match_count", "url"))


def test_the_migration_keeps_every_row(tmp_path):
    extract(TENANTS / "service.tar.xz", tmp_path)
    with closing(sqlite3.connect(tmp_path / "data" / "sardonyx.db")) as database:
        assert database.execute("SELECT * FROM sardonyx_version").fetchall() == [("0008",)]
        selects = []
        tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name <> 'sardonyx_version'"
        for (table,) in database.execute(tables).fetchall():
            columns = database.execute("SELECT name FROM pragma_table_info(?)", [table])
            selects.append(f"SELECT {', '.join(f'[{name}]' for (name,) in columns)} FROM {table}")
        before = {select: set(database.execute(select)) for select in selects}
    asyncio.run(Service(tenants.settings_of(tmp_path / "data")).close())
    with closing(sqlite3.connect(tmp_path / "data" / "sardonyx.db")) as database:
        assert {select: set(database.execute(select)) for select in selects} == before
    for table in ("tenant", "confirmation", "shared_result", "derived_document", "join_snapshot"):
        assert any(rows for select, rows in before.items() if select.endswith(f" sardonyx_{table}")), table
