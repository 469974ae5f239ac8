"""A saved index does not outlive the changes that a restore has taken back."""

from __future__ import annotations

import os
import shutil
import time

import pytest

from sardonyx.store import SavedIndex, Store


@pytest.mark.parametrize("changes", [1, 2], ids=["reached", "replaced since"])
def test_a_store_that_reaches_the_saved_version_by_other_changes(tmp_path, changes):
    file, backup, folder = tmp_path / "store.db", tmp_path / "backup.db", tmp_path / "index"
    Store(file).close()
    shutil.copy(file, backup)
    with Store(file) as store:
        store.register_many([("lost", "/a")])
        saved = SavedIndex(store, folder).save()
        assert (SavedIndex(store, folder).broker.match("<a/>"), saved.exists()) == (["lost"], True)
    os.utime(saved, (time.time() - 60,) * 2)
    shutil.copy(backup, file)
    with Store(file) as store:
        for _ in range(changes):
            store.register_many([("new", "/a")])
        assert SavedIndex(store, folder).broker.match("<a/>") == ["new"]
