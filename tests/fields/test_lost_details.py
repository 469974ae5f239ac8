"""Fields with a rescued column log the details that no column shows, and stay quiet about ordinary data."""

import pickle

import pytest

from sardonyx import Broker, BrokerSettings, Fields, Limits, read_tables
from sardonyx.fields import FieldTally

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document", "ignore:.* was repaired")
RESCUED = {"rest": {"type": "rescued"}}
NUMBER, TIME = {"n": ("/r/n", "decimal(18,2)")}, {"n": ("/r/n", "timestamp")}
SIBLINGS = {"a": "/r/a", "b": "/r/b", "c": "/r/c"}
MIXED = {"a": "/r/a", "own": {"path": "/r", "text": "own"}}
CASES = [
    (NUMBER, ["<n>3.9</n>", "<n>3.10</n>", "<n>3.20</n>"], "'n' takes 3.9 and 3.10 for numbers"),
    (NUMBER, ["<n>3.11</n>", "<n>3.10</n>"], "'n' takes 3.10 for a number"),
    (NUMBER, ["<n>4.99</n>", "<n>3.10</n>"], None),
    ({"n": ("/r/price/@value", "double")}, ["<price value='3.10'/>", "<price value='3.9'/>"], None),
    ({"n": {"path": "/r/n", "type": "double", "decimal_mark": "."}}, ["<n>3.9</n>", "<n>3.10</n>"], None),
    (TIME, ["<n>2026-05-04T01:00:00+09:00</n>"], "without offsets such as +09:00"),
    (TIME | {"text": "/r/n"}, ["<n>2026-05-04T01:00:00+09:00</n>"], None),
    (SIBLINGS, ["<a/><b/>", "<b/> <a/>"], "varying order in <r>"),
    (SIBLINGS, ["<a/><b/><c/>", "<c/><a/>"], "varying order in <r>"),
    (SIBLINGS, ["<a/><b/><c/>", "<a/><c/>", "<b/>"], None),
    (SIBLINGS, ["<a/><b/><a/>"], None),  # this order is rescued
    (SIBLINGS | {"all": ("/r", "xml")}, ["<a x=''/><b xsi:nil='1'/>", "<b/><?page 2?><a/>"], None),
    ({"steps": {"each": "/r/*", "fields": {"name": "local-name()"}}}, ["<a/><b/>", "<b/><a/>"], None),
    (MIXED, ["x<a/>", "<a/>x"], "text()"),
    (MIXED, ["x<a/>y"], "text()"),
    (MIXED, ["x<a/> ", "y<!-- -->z<a/>"], None),
    (NUMBER, ["<n checked=''>1</n>"], "a blank attribute such as n/@checked"),
    ({"x": ("/r/n/@x", "int")}, ["<n x='1'/>", "<n x=''/>"], "a blank attribute such as n/@x"),
    (NUMBER | {"x": "/r/n/@x"}, ["<n x=''>1</n>"], None),
    (NUMBER | {"rest": {"type": "rescued", "ignore": "//@x"}}, ["<n x=''>1</n>"], None),
    (NUMBER, ["<n>1</n>", "<n xsi:nil='true'/>"], "a nil element such as <n>"),
    (NUMBER | {"nil": "/r/n/@*"}, ["<n xsi:nil='true'/>"], None),
    (NUMBER, ["<n xsi:nil='false'>1</n>"], None),
    (NUMBER, ["<n>1</n><?page 2?>"], "<?page?>"),
]


@pytest.mark.parametrize(("specs", "contents", "message"), CASES)
@pytest.mark.parametrize("way", ["conversion", "batches", "tasks"])
def test_a_lost_detail_is_logged_once(specs, contents, message, way, caplog):
    fields = Fields(RESCUED | specs)
    documents = [f"<r xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'>{each}</r>" for each in contents] * 2
    if way == "conversion":
        assert read_tables("".join(documents).encode(), fields, record="r").report.rows["dead_letters"] == 0
    else:
        reports = [Broker().match_batch([document], fields=fields) for document in documents]
        assert not any(report.field_errors for report in reports)
    if way == "tasks":
        caplog.clear()
        total = FieldTally(Fields(RESCUED | specs))
        for report in reports:
            (task := FieldTally(Fields(RESCUED | specs))).add(report.fields, report.errors, report.field_errors)
            total.merge(pickle.loads(pickle.dumps(task)))
        total.warnings()
    logged = [line for line in caplog.messages if "in the column 'rest'" not in line]
    assert [str(message) in line for line in logged] == [True] * bool(message), logged


def test_json_has_nulls_but_no_order(caplog):
    broker = Broker(BrokerSettings(limits=Limits(json_documents=True)))
    documents = ['{"a": 1, "b": 2}', '{"b": 1, "a": 2}', '{"a": null}']
    broker.match_batch(documents, fields=RESCUED | {"a": "/json/a", "b": "/json/b"})
    assert ["null such as that of 'a'" in line for line in caplog.messages] == [True]


def test_each_conversion_logs_its_losses_also_for_repaired_documents(caplog):
    fields = Fields(RESCUED | NUMBER | {"a": "/r/a"})
    for _ in range(2):
        assert read_tables(b"<r><n>3.10</n><a>x & y</a></r>", fields, repair=True).report.repairs
    assert caplog.text.count("takes 3.10") == 2


def test_short_names_tell_of_namespaces_that_share_a_column(caplog):
    assert read_tables(b"<r><a xmlns='urn:x'>1</a></r><r><a xmlns='urn:y'>1</a></r>", record="r").report.documents
    assert "share their columns: urn:x and urn:y" in caplog.text


def test_spark_logs_the_losses_on_the_driver(spark, tmp_path, caplog):
    from sardonyx.spark import PipelineSettings, read, run_pipeline

    for name in ("a.xml", "b.xml"):
        (tmp_path / name).write_text("<r><n>3.10</n></r>")
    files, fields = f"{tmp_path}/*.xml", RESCUED | {"n": {"path": "/r/n", "type": "decimal(18,2)"}}
    assert len(read(files, fields).collect()) == 2
    assert caplog.text.count("takes 3.10") == 1
    run_pipeline(PipelineSettings(source={"path": files}, fields=fields, sink=f"{tmp_path}/out"), spark=spark)
    assert caplog.text.count("takes 3.10") == 2
