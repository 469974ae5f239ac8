"""Saving an index changes no file but its own."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker
from sardonyx.cli import main
from sardonyx.store import SavedIndex, Store


def test_temporary_files_are_new_and_removed(tmp_path: Path) -> None:
    foreign = tmp_path / ".index.sdx-mine"
    foreign.write_text("mine")
    (tmp_path / "folder").mkdir()
    Broker().save(tmp_path / "index.sdx")
    with pytest.raises(IsADirectoryError, match=r": '[^']*/folder'$"):
        Broker().save(tmp_path / "folder")
    assert {path.name for path in tmp_path.iterdir()} == {foreign.name, "folder", "index.sdx"}
    assert foreign.read_text() == "mine"


def test_threads_save_to_one_path(tmp_path: Path) -> None:
    broker = Broker()
    broker.register("1", "/a")
    with ThreadPoolExecutor(4) as pool:
        hashes = set(pool.map(broker.save, [tmp_path / "index.sdx"] * 20))
    assert hashes == {Broker.load(tmp_path / "index.sdx").save(tmp_path / "again.sdx")}


def test_a_saved_index_deletes_only_its_own_files(tmp_path: Path) -> None:
    with Store() as store:
        endings = ("backup.sdx", "copy-0.sdx", "1-20260101.sdx", "00.sdx", "0.sdx.bak", "1_000.sdx")
        foreign = {tmp_path / "other-0.sdx", *(tmp_path / f"{store.identity}-{ending}" for ending in endings)}
        for path in foreign:
            Broker().save(path)
        folder = tmp_path / f"{store.identity}-99.sdx"
        folder.mkdir()
        index = SavedIndex(store, tmp_path)
        index.save()
        store.register_many([("1", "/a")])
        index.refresh()
        own = index.save()
    assert set(tmp_path.iterdir()) == {*foreign, folder, own}


def test_index_build_replaces_no_input_but_an_index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    inputs = {"a.txt": "/a\n", "a.dtd": "<!ELEMENT a EMPTY>"}
    for name, text in inputs.items():
        Path(name).write_text(text)
    for arguments in ("-s a.txt -o a.txt", "-s . -o a.txt", "-s a.txt --dtd a.dtd -o a.dtd"):
        result = CliRunner().invoke(main, f"index build {arguments}")
        assert (result.exit_code, "would be overwritten" in result.output) == (2, True)
    assert {name: Path(name).read_text() for name in inputs} == inputs
    for arguments in ("-s a.txt -o a.sdx", "-s a.sdx -o a.sdx"):
        assert CliRunner().invoke(main, f"index build {arguments}").exit_code == 0
    assert Broker.load("a.sdx").match("<a/>") == ["1"]
