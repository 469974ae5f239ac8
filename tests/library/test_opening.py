"""From files and tables to a broker at once, and queries that are only checked."""

from pathlib import Path

import pyarrow as pa
import pytest

import sardonyx
from sardonyx import Broker, BrokerSettings, Limits
from sardonyx.errors import QueryLimitError, QuerySyntaxError, SettingsError, SubscriptionFileError, UnboundPrefixError


def test_open_takes_files_folders_tables_and_an_index(tmp_path: Path) -> None:
    base = Broker()
    base.register_many([("base", "/a"), ("both", "/never")])
    base.save(tmp_path / "base.sdx")
    (tmp_path / "q.txt").write_text("/a\n")
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder" / "x.xq").write_text("<r>{/a}</r>")
    table = pa.table({"id": ["table"], "query": ["/a"]})
    broker = Broker.open(str(tmp_path / "q.txt"), tmp_path / "folder", table, tmp_path / "base.sdx")
    assert broker.match("<a/>") == ["1", "base", "table", "x"]
    assert broker.refused == ()
    with pytest.warns(UserWarning, match="1 of its 2 subscriptions are replaced"):
        assert Broker.open(tmp_path / "base.sdx", pa.table({"id": ["both"], "query": ["/a"]})).match("<a/>") == [
            "base",
            "both",
        ]
    assert len(Broker.open()) == 0


def test_open_warns_of_what_it_refuses(tmp_path: Path) -> None:
    (tmp_path / "q.txt").write_text("/a\n/b[\n/c[\n")
    with pytest.warns(UserWarning, match=r"refused subscriptions: 2, all in Broker.refused; .*q\.txt:2: "):
        broker = Broker.open(tmp_path / "q.txt")
    assert (list(broker), [letter.subscription_id for letter in broker.refused]) == (["1"], ["2", "3"])
    with pytest.warns(UserWarning, match="refused subscriptions: 3"):
        Broker.open(tmp_path / "q.txt", settings=BrokerSettings(limits=Limits(query_bytes=1)))
    (tmp_path / "broken.yaml").write_text("- id: [")
    with pytest.raises(SubscriptionFileError):
        Broker.open(tmp_path)


def test_register_many_takes_a_path(tmp_path: Path) -> None:
    (tmp_path / "q.txt").write_text("/a\n/b[\n")
    broker = Broker()
    for path in (tmp_path / "q.txt", str(tmp_path / "q.txt"), tmp_path):
        report = broker.register_many(path)
        assert (report.registered, report.refused[0].source) == (1, f"{tmp_path / 'q.txt'}:2")
    assert list(broker) == ["1", "q.txt:1"]


def test_check_registers_nothing() -> None:
    sardonyx.check("/p:a", namespaces={"p": "urn:p"})
    sardonyx.check("/p:a", ignore_namespaces=True)
    sardonyx.check("<r>{/a}</r>", language="xquery")
    sardonyx.check("//a->x[b->k] JOIN{k = l, 1 h} //c->y[d->l]", language="xscl")
    with pytest.raises(UnboundPrefixError, match=r"^line 1, column 2: the prefix `p`"):
        sardonyx.check("/p:a")
    with pytest.raises(QuerySyntaxError):
        sardonyx.check("for $a in", language="xquery")
    with pytest.raises(QueryLimitError):
        sardonyx.check(f"/a[b = '{'x' * Limits().query_bytes}']")


@pytest.mark.parametrize("method", ["save", "load", "save_state", "restore_state"])
def test_a_uri_is_no_file_of_a_broker(method: str) -> None:
    with pytest.raises(SettingsError, match="must be a local path"):
        getattr(Broker(), method)("s3a://bucket/file")
