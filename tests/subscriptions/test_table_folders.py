"""The folder of a table never brings back a removed subscription."""

from __future__ import annotations

import pytest

from sardonyx import Broker
from sardonyx.errors import SubscriptionFileError
from tests.support.table_logs import sink_commit, write_lines, write_part


def ids(folder) -> str:
    return "".join(sorted(Broker.open(folder)))


@pytest.fixture
def table(tmp_path):
    return tmp_path / "lake" / "rules"


def test_a_hudi_table_is_refused(table):
    write_part(table, "2026/05/g-0_0-1-1_100.parquet", "ab")
    for name in (".hoodie/100.commit", "2026/05/.hoodie_partition_metadata"):
        write_lines(table, name)
    for folder in (table, table.parent, table / "2026", table / "2026/05"):
        with pytest.raises(SubscriptionFileError, match=r"rules is a table of Hudi.*export its rows"):
            Broker.open(folder)


def test_only_the_committed_files_of_a_streaming_sink_count(table, caplog):
    write_part(table, "day=1/part-0.parquet", "a")
    write_part(table, "day=1/part-failed.parquet", "b")
    sink_commit(table, 0, "day=1/part-0.parquet")
    write_lines(table, "more.jsonl", {"subscription_id": "c", "query": "/order"})
    assert [ids(folder) for folder in (table, table.parent, table / "day=1")] == ["ac", "ac", "a"]
    assert not caplog.messages
    write_lines(table, "_spark_metadata/1", "v2")
    with pytest.raises(SubscriptionFileError, match="the log of this streaming sink cannot be read"):
        Broker.open(table)


def test_folders_that_only_look_like_a_table_are_read(table):
    write_part(table, "data/team=a/0.parquet", "a")
    write_lines(table, "metadata/more.jsonl", {"subscription_id": "b", "query": "/order"})
    assert (ids(table), ids(table / "data")) == ("ab", "a")


def test_a_table_may_have_a_name_like_a_partition(tmp_path):
    write_part(tmp_path / "lake/env=test", "part-0.parquet", "a")
    write_part(tmp_path / "lake/env=test", "part-1.parquet", "b")
    sink_commit(tmp_path / "lake/env=test", 0, "part-0.parquet")
    assert ids(tmp_path / "lake") == ids(tmp_path / "lake/env=test") == "a"


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("part-0.parquet", None),
        ("part-0.csv", "id,query\na,/order"),
        ("part-0.jsonl", '{"id": "a", "query": "/order"}'),
        ("a.txt", "/order"),
        ("a.xq", "/order"),
    ],
)
def test_the_columns_in_the_names_of_folders_count(table, name, content):
    partition = table / "Stream=a%2Fb/notify_empty=false/enabled=true/day=1"
    off = table / "Stream=c/notify_empty=false/enabled=false/day=1"
    for folder in (partition, off):
        if content is None:
            write_part(folder, name, "a" if folder == partition else "b")
        else:
            write_lines(folder, name, content if folder == partition else content.replace("a", "b"))
    for given in (table, partition.parent, partition, partition / name):
        broker = Broker.open(given)
        assert [broker[each].stream for each in broker] == ["a/b"]


def test_a_column_of_the_file_outranks_its_folder_and_a_partition_may_be_null(table):
    write_lines(table, "stream=acme/a.csv", "id,query,Stream", "a,/order,bolt")
    write_part(table, "stream=__HIVE_DEFAULT_PARTITION__/part-0.parquet", "b")
    broker = Broker.open(table)
    assert (broker["a"].stream, broker["b"].stream) == ("bolt", None)


def test_an_empty_cell_has_the_value_of_its_folder(table):
    write_lines(table, "stream=acme/a.csv", "id,query,Stream", "a,/order,", "b,/order,bolt")
    write_lines(table, "stream=acme/c.jsonl", '{"id": "c", "query": "/order", "stream": null}')
    write_lines(table, "paused=true/d.csv", "id,query,paused", "d,/order,")
    broker = Broker.open(table)
    assert {name: broker[name].stream for name in broker} == {"a": "acme", "b": "bolt", "c": "acme"}
