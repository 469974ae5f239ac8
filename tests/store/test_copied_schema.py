"""The schema that tests copy into new SQLite stores is the one that the migrations make."""

from pathlib import Path

import pytest

from sardonyx.store import Store
from sardonyx.store.db import schema
from tests.support import migrated
from tests.support.databases import snapshot, sql


def test_only_the_identity_differs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    identities, contents = set(), []
    for number, way in enumerate((migrated.migrate, migrated.copy_or_migrate, migrated.copy_or_migrate)):
        monkeypatch.setattr(schema, "_upgrade", way)
        Store(path := tmp_path / f"{number}.db").close()
        identities.update(sql(path, "SELECT identity FROM store UNION SELECT secret FROM sardonyx_stop_secret"))
        sql(path, "UPDATE sardonyx_stop_secret SET secret = ''")
        order = sql(path, "UPDATE store SET identity = ''", "SELECT name FROM sqlite_master ORDER BY rowid")
        contents.append((order, snapshot(path), sql(path, "SELECT * FROM sqlite_sequence")))
    assert contents[0] == contents[1] == contents[2]
    assert len(identities) == 6
