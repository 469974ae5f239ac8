"""A file has no time of arrival, so a join over files needs to be told which time counts."""

import io
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document, read_documents
from sardonyx.cli import codes, main
from sardonyx.errors import SettingsError

PAIR = "/order[@id->a] FOLLOWED BY{a = b, 1 h} /ship[@id->b]"
ORDER = b'<order id="1" at="2026-01-04T09:00:00Z"/>'
SHIPMENT = b'<ship id="1" at="2026-05-04T09:00:00Z"/>'
FILES = [Path("in/a.xml"), Path("in/b.xml")]


@pytest.fixture(autouse=True)
def four_months_apart(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    for file, content in zip(FILES, (ORDER, SHIPMENT), strict=True):
        file.write_bytes(content)


def modify(gap_seconds):
    for file, seconds in zip(FILES, (1_777_000_000, 1_777_000_000 + gap_seconds), strict=True):
        os.utime(file, (seconds, seconds))


def joining(query=PAIR, **options):
    broker = Broker(**options)
    broker.register("all", "/*")
    broker.register("join", query, language="xscl")
    return broker


def pairs(report):
    assert not report.dead_letters
    return sum(each.subscription_id == "join" for each in report)


def opened(mode):
    for path in FILES:
        with path.open(mode) as file:
            yield file


WAYS = {
    "paths": lambda: FILES,
    "binary files": lambda: opened("rb"),
    "text files": lambda: opened("r"),
    "documents": lambda: [Document(path.name, path) for path in FILES],
    "a folder": lambda: read_documents("in"),
    "records": lambda: read_documents("in", record="*"),
    "single files": lambda: [each for path in FILES for each in read_documents(path)],
}


@pytest.mark.parametrize("way", WAYS)
def test_a_join_refuses_files_until_their_time_is_named(way):
    broker = joining()
    with pytest.raises(SettingsError, match=r"a\.xml.*no time of arrival.*timestamp=.*modificationTime.*fileOrder"):
        broker.publish_many(WAYS[way]())
    assert broker.stats()["join_documents"] == 0
    assert pairs(joining(timestamp="/*/@at").publish_many(WAYS[way]())) == 0
    assert pairs(joining(timestamp="fileOrder").publish_many(WAYS[way]())) == 1
    for gap_seconds, count in [(3000, 1), (4000, 0), (-10, 0)]:
        modify(gap_seconds)
        assert pairs(joining(timestamp="modificationTime").publish_many(WAYS[way]())) == count


def test_times_that_are_declared_for_another_stream_do_not_count():
    broker = joining(settings=BrokerSettings(joins={"timestamps": {"shop": "/*/@at"}}))
    with pytest.raises(SettingsError, match="no time of arrival"):
        broker.publish_many(read_documents("in"))
    assert pairs(broker.publish_many(read_documents("in", stream="shop"))) == 0


@pytest.mark.parametrize(
    "query", ["shop" + PAIR.replace("/ship", "shop/ship"), "/x[@id->a] JOIN{a = b, 1 h} /y[@id->b]"]
)
def test_files_that_no_join_reads_need_no_time(query):
    assert len(joining(query).publish_many(read_documents("in", stream="news"))) == 2


def test_a_file_with_a_timestamp_and_all_other_input_are_taken():
    reading, writing = os.pipe()
    with open(writing, "wb") as file:
        file.write(ORDER)
    with open(reading, "rb") as pipe:
        orders = [ORDER, io.BytesIO(ORDER), *read_documents(ORDER, name="bytes"), *read_documents(pipe)]
    broker = joining()
    broker.publish(FILES[0], timestamp=datetime.now(UTC))
    assert pairs(broker.publish_many([*orders, SHIPMENT])) == 5


def test_explain_takes_the_modification_times():
    broker = joining(timestamp="modificationTime")
    for gap_seconds, matched in [(3000, True), (4000, False)]:
        modify(gap_seconds)
        assert broker.explain("join", *FILES).matched is matched
        options = ["--language", "xscl", "-q", PAIR, "--timestamp", "modificationTime"]
        assert CliRunner().invoke(main, ["explain", *options, *map(str, FILES)]).exit_code == (not matched)


def match(*options):
    return CliRunner().invoke(main, ["match", "--language", "xscl", "-q", PAIR, "--json", *options])


@pytest.mark.parametrize("others", [0, 300])
@pytest.mark.parametrize("options", [[], ["--record", "*"]])
def test_the_command_refuses_files_until_their_time_is_named(others, options):
    for number in range(others):
        Path(f"in/c{number}.xml").write_text("<other at='2026-01-01T00:00:00Z'/>")
    refused = match(*options, "in")
    assert (refused.exit_code, refused.stdout) == (codes.FAILED, "")
    assert "a.xml" in refused.stderr and "--timestamp fileOrder" in refused.stderr
    assert match(*options, "--timestamp", "/*/@at", "in").exit_code == codes.NOTHING
    assert match(*options, "--timestamp", "fileOrder", "in").exit_code == codes.FOUND
    for gap_seconds, code in [(3000, codes.FOUND), (4000, codes.NOTHING)]:
        modify(gap_seconds)
        assert match(*options, "--timestamp", "modificationTime", "in").exit_code == code


def test_the_command_takes_the_time_from_a_saved_index():
    joining(timestamp="/*/@at").save("a.sdx")
    result = CliRunner().invoke(main, ["match", "-s", "a.sdx", "--json", "in"])
    assert (result.exit_code, '"join"' in result.stdout) == (codes.FOUND, False)
