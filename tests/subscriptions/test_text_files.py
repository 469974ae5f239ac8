"""The ids of a text file are line numbers, yet no text file replaces the lines of another."""

import pytest

from sardonyx import Broker
from sardonyx.errors import SubscriptionFileError
from sardonyx.store import Store
from tests.support.table_logs import write_lines


def queries(broker):
    return {name: broker[name].query for name in broker}


def test_further_files_have_their_names_in_their_ids(tmp_path):
    files = {"x.txt": "/a", "y.txt": "/b", "more/y.txt": "/c"}
    broker = Broker()
    for name, query in files.items():
        write_lines(tmp_path, name, query)
        assert not broker.register_many(tmp_path / name).refused
    expected = {"1": "/a", "y.txt:1": "/b", "more/y.txt:1": "/c"}
    assert queries(broker) == queries(Broker.open(*(tmp_path / name for name in files))) == expected
    for name in ("y.txt", "x.txt"):
        write_lines(tmp_path, name, "/edited")
        broker.register_many(tmp_path / name)
    assert queries(broker) == expected | {"1": "/edited", "y.txt:1": "/edited"}


def test_two_folders_may_have_a_file_of_one_name(tmp_path):
    for folder in "ab":
        write_lines(tmp_path, f"{folder}/rules.txt", f"/{folder}")
    assert queries(Broker.open(tmp_path / "a", tmp_path / "b")) == {"rules.txt:1": "/a", "b/rules.txt:1": "/b"}


def test_a_store_and_a_saved_index_refuse_a_file_that_would_replace_lines(tmp_path):
    file = tmp_path / "rules.txt"
    write_lines(tmp_path, file.name, "/a", "/b")
    Broker.open(file).save(tmp_path / "rules.sdx")
    with Store() as store:
        store.register_many(file)
        write_lines(tmp_path, file.name, "/a", "/b", "/c")
        assert store.register_many(file).registered == 3
        write_lines(tmp_path, file.name, "/b", "/c")
        for target in (store, Broker.load(tmp_path / "rules.sdx")):
            with pytest.raises(SubscriptionFileError, match="another query already has the id '1'"):
                target.register_many(file)
        assert queries(store.broker()) == {"1": "/a", "2": "/b", "3": "/c"}
