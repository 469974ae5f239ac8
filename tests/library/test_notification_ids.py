"""Different documents get different notification ids, unless a setting says otherwise."""

from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, read_documents
from sardonyx.errors import SettingsError
from sardonyx.notification_ids import FileIds, NotificationIds, notification_id
from tests.support.cases.notification_ids import DOCUMENTS, EXPECTED, STREAMS


@pytest.mark.parametrize("rule", EXPECTED)
@pytest.mark.parametrize("singly", [False, True])
def test_broker(rule, singly, caplog):
    broker = Broker(BrokerSettings(notification_ids=rule))
    broker.register("s1", "/a")
    reports = map(broker.publish, DOCUMENTS) if singly else [broker.publish_many(DOCUMENTS)]
    assert [each.notification_id for report in reports for each in report] == EXPECTED[rule]
    assert caplog.messages == []


@pytest.mark.parametrize("rule", EXPECTED)
def test_arrays(rule):
    columns = pa.array(["m1"] * 3), pa.array(["s1"] * 3), pa.array(STREAMS).dictionary_encode()
    assert NotificationIds(rule).make_array(*columns).to_pylist() == EXPECTED[rule]


def test_the_environment_chooses_unless_a_setting_does(monkeypatch):
    monkeypatch.setenv("SARDONYX_NOTIFICATION_IDS", "without_stream")
    assert Broker(BrokerSettings(threads=1)).notification_ids.rule == "without_stream"
    assert Broker(BrokerSettings(notification_ids="with_stream")).notification_ids.rule == "with_stream"
    monkeypatch.setenv("SARDONYX_NOTIFICATION_IDS", "yes")
    with pytest.raises(SettingsError, match="must be one of without_stream, with_stream"):
        NotificationIds()


WAYS_OF_FILES = {
    "path": lambda broker, name: broker.publish(Path(name)),
    "paths": lambda broker, name: broker.publish_many([Path(name)]),
    "file": lambda broker, name: broker.publish_many(read_documents(name)),
    "records": lambda broker, name: broker.publish_many(read_documents(name, record="order")),
    "folder": lambda broker, name: broker.publish_many(read_documents(".")),
}


@pytest.mark.parametrize("way", WAYS_OF_FILES.values(), ids=WAYS_OF_FILES)
@pytest.mark.parametrize("others", [[], [("join", "/a[@k->x] JOIN{x = y, 1 h} /b[@k->y]", "xscl")]])
def test_only_the_same_file_with_the_same_content_repeats_an_id(tmp_path, monkeypatch, way, others):
    def published(day, number):
        (tmp_path / day).mkdir(exist_ok=True)
        monkeypatch.chdir(tmp_path / day)
        Path("orders.xml").write_text(f"<all><order n='{number}'/></all>")
        (found,) = way(Broker.open([("s", "//order"), *others]), "orders.xml")
        return found

    first, next_day, replaced, again = (
        published("mon", 1),
        published("tue", 1),
        published("mon", 2),
        published("mon", 1),
    )
    assert first.document_id == next_day.document_id == replaced.document_id
    assert len({each.notification_id for each in (first, next_day, replaced)}) == 3
    assert again == first


def test_the_records_of_a_file_keep_their_ids_when_it_grows(tmp_path):
    def ids(count):
        (file := tmp_path / "sales.xml").write_text(f"<all>{'<sale/>' * count}</all>")
        return [
            n.notification_id for n in Broker.open({"s": "/sale"}).publish_many(read_documents(file, record="sale"))
        ]

    assert ids(3)[:2] == ids(2)
    assert len(set(ids(3))) == 3


@pytest.mark.parametrize(("name", "count"), [(None, 2), ("sales.xml", 1)])
def test_equal_bytes_are_one_document_only_under_a_name(name, count):
    broker = Broker.open({"s": "/sale"})
    reports = [broker.publish_many(read_documents(b"<sale/>", name=name)) for _ in range(2)]
    assert len({each.notification_id for report in reports for each in report}) == count


def test_a_stated_id_or_the_rule_without_stream_ignores_the_file(tmp_path):
    (file := tmp_path / "a.xml").write_text("<a/>")
    (document,) = read_documents(file)
    broker = Broker.open({"s": "/a"})
    reports = [broker.publish(file, document_id="a.xml"), broker.publish(replace(document, document_id="7"))]
    broker = Broker(BrokerSettings(notification_ids="without_stream"))
    broker.register("s", "/a")
    reports.append(broker.publish(document))
    expected = [notification_id(name, "s") for name in ("a.xml", "7", "a.xml")]
    assert [each.notification_id for report in reports for each in report] == expected


def test_in_columns_only_the_ids_of_files_depend_on_folder_and_content():
    names = ["in/a.xml", "in/a.xml", "in/a.xml", "stated", "stated"]
    documents = pa.record_batch({"document_id": names, "payload": [b"<a/>", b"<a/>", b"<b/>", b"<a/>", b"<b/>"]})
    monday, tuesday = (
        NotificationIds(files=FileIds(day, "in")).identities(documents, pa.array(range(5), pa.uint32())).to_pylist()
        for day in ("/mon/", "/tue/")
    )
    assert monday[0] == monday[1] != monday[2]
    assert monday[0] != tuesday[0]
    assert monday[0] == NotificationIds().identity(Document("a.xml", "<a/>", named_after=("a.xml", "/mon/in/a.xml")))
    assert monday[3:] == tuesday[3:] == names[3:]
