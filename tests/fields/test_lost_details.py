"""Fields with a rescued column log the details that no column shows, and stay quiet about ordinary data."""

import pickle
import re

import pytest

from sardonyx import Broker, BrokerSettings, Fields, Limits, read_tables
from sardonyx.fields import FieldTally, details

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document", "ignore:.* was repaired")
RESCUED = {"rest": {"type": "rescued"}}
NUMBER, TIME = {"n": ("/r/n", "decimal(18,2)")}, {"n": ("/r/n", "timestamp")}
SIBLINGS = {"a": "/r/a", "b": "/r/b", "c": "/r/c"}
MIXED = {"a": "/r/a", "own": {"path": "/r", "text": "own"}}
FORMATTED = {"n": {"path": "/r/n", "type": "timestamp", "format": "MM/dd/yyyy HH:mm XXX"}}
IGNORING = {"rest": {"type": "rescued", "ignore": "/r/x"}}
COUSINS = {parent + name: f"/r/{parent}/p/{name}" for parent in "su" for name in "ab"}
LISTED = {"b": "/r/b", "others": {"each": "/r/a|/r/c", "fields": {"name": "local-name()", "text": "."}}}
GROUPED = ["<n>20.000</n>", "<c>1,5</c>"]
CASES = [
    (NUMBER, ["<n>3.9</n>", "<n>3.10</n>", "<n>3.11</n>"], "'n' takes 3.9 and 3.10 for numbers"),
    (NUMBER, ["<n>4.99</n>", "<n>3.10</n>", "<n>3.9</n>"], "(are they versions or codes? If they are measurements"),
    ({"n": ("/r/n", "double")}, ["<n>3.11</n>", "<n>3.10</n>"], "'n' takes 3.10 for numbers"),
    ({"n": ("/r/n", "decimal(18,1)")}, ["<n>3.10</n>"], "'n' takes 3.10 for numbers"),
    ({"n": ("/r/probability", "double")}, ["<probability>0.9</probability>", "<probability>0.90</probability>"], None),
    (NUMBER, ["<n>21.10</n>", "<n>21.15</n>", "<n>21.25</n>"], None),
    (NUMBER | {"c": "/r/c"}, GROUPED, "the point in 20.000"),
    (NUMBER, GROUPED, "the point in 20.000"),  # the comma is rescued
    (NUMBER | {"c": ("/r/c", "decimal(18,2)")}, GROUPED, "the point in 20.000"),
    (NUMBER | {"c": {"path": "/r/c", "type": "double", "decimal_mark": ","}}, GROUPED, "the point in 20.000"),
    ({"n": ("/r/n", "double")}, GROUPED, "the point in 20.000"),
    ({"n": ("/r/n", "float")}, GROUPED, "the point in 20.000"),
    (NUMBER, GROUPED[:1], None),
    (NUMBER, ["<n>4.99</n>", "<n>3.10</n>"], None),
    ({"n": ("/r/price/@value", "double")}, ["<price value='3.10'/>", "<price value='3.9'/>"], None),
    ({"n": {"path": "/r/n", "type": "double", "decimal_mark": "."}}, ["<n>3.9</n>", "<n>3.10</n>"], None),
    (TIME, ["<n>2026-05-04T01:00:00+09:00</n>"], "without offsets as in 2026-05-04T01:00:00+09:00"),
    (TIME, ["<n>04.05.2026 01:00 MESZ</n>"], "without offsets as in 04.05.2026 01:00 MESZ"),
    (TIME, ["<n>Thu May 14 01:00:00 +0900 2026</n>"], "without offsets as in Thu May 14 01:00:00 +0900 2026"),
    (FORMATTED, ["<n>05/14/2026 01:00 +09:00</n>"], "without offsets as in 05/14/2026 01:00 +09:00"),
    (FORMATTED, ["<n>05/14/2026 01:00 +00:00</n>"], None),
    (TIME | {"text": "/r/n"}, ["<n>2026-05-04T01:00:00+09:00</n>"], None),
    (SIBLINGS, ["<a/><b/>", "<b/> <a/>"], "varying order in /r (around a and b)"),
    (SIBLINGS, ["<a/><b/><c/>", "<c/><a/>"], "varying order in /r "),
    (SIBLINGS | IGNORING, ["<a/><x/><b/>", "<b/><x/><a/>"], "varying order in /r (around a and b)"),
    (SIBLINGS | IGNORING, ["<x/><a/><b/>", "<a/><b/><x/>"], None),
    (COUSINS, ["<s><p><a/><b/></p></s><u><p><b/><a/></p></u>"], None),
    (COUSINS, ["<s><p><a/><b/></p></s><u><p><a/><b/></p></u>", "<u><p><b/><a/></p></u>"], "order in /r/u/p ("),
    (LISTED, ["<a>1</a><b/><c>1</c>"], None),
    (LISTED, ["<a>1</a><c>1</c><b/>", "<c>1</c><a>1</a><b/>"], None),
    (LISTED, ["<b/><a>1</a>", "<a>1</a><c>1</c><b/>"], "varying order in /r (around a and b)"),
    (SIBLINGS, ["<a/><b/><c/>", "<a/><c/>", "<b/>"], None),
    (SIBLINGS, ["<a/><b/><a/>"], None),  # this order is rescued
    (SIBLINGS | {"all": ("/r", "xml")}, ["<a x=''/><b xsi:nil='1'/>", "<b/><?page 2?><a/>"], None),
    ({"steps": {"each": "/r/*", "fields": {"name": "local-name()"}}}, ["<a/><b/>", "<b/><a/>"], None),
    (MIXED, ["x<a/>", "<a/>x"], "text()"),
    (MIXED, ["x<a/>y"], "text()"),
    (MIXED, ["x<a/> ", "y<!-- -->z<a/>"], None),
    (NUMBER, ["<n checked=''>1</n>"], "a missing one at /r/n/@checked;"),
    (
        {"x": ("/r/n/@x", "int")},
        ["<n x='1'/>", "<n x=''/>"],
        "a missing one at /r/n/@x; to tell them apart, read it with a string field",
    ),
    (SIBLINGS, ["<a x='' y=''/><b x=''/>"], "at /r/a/@x (and 2 more);"),
    (NUMBER | {"x": "/r/n/@x"}, ["<n x=''>1</n>"], None),
    (NUMBER | {"rest": {"type": "rescued", "ignore": "//@x"}}, ["<n x=''>1</n>"], None),
    (NUMBER, ["<n>1</n>", "<n xsi:nil='true'/>"], "an element is nil at /r/n;"),
    (NUMBER | {"u": "/r/n/@u"}, ["<n xsi:nil='true' u='k'/>"], "an element is nil at /r/n;"),
    (SIBLINGS, ["<a xsi:nil='true'/><b xsi:nil='true'/>"], "an element is nil at /r/a (and 1 more);"),
    (NUMBER | {"nil": "/r/n/@*"}, ["<n xsi:nil='true'/>"], None),
    (NUMBER, ["<n xsi:nil='false'>1</n>"], None),
    (NUMBER, ["<n>1</n><?page 2?>"], "<?page?>"),
]


@pytest.mark.parametrize(("specs", "contents", "message"), CASES)
@pytest.mark.parametrize("way", ["conversion", "batches", "tasks"])
@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.filterwarnings("ignore:.* in the column 'rest', most often from /r/c ")
def test_a_lost_detail_is_logged_once(specs, contents, message, way, step, caplog):
    caplog.set_level("INFO", "sardonyx")
    fields = Fields(RESCUED | specs)
    documents = [
        f"<r xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'>{each}</r>" for each in contents[::step]
    ] * 2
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
    levels = {record.levelname for record in caplog.records if record.getMessage() in logged}
    assert levels <= {"INFO" if re.search("without offsets|varying order|is nil", "".join(logged)) else "WARNING"}


def test_json_has_nulls_but_no_order(caplog):
    caplog.set_level("INFO", "sardonyx")
    broker = Broker(BrokerSettings(limits=Limits(json_documents=True)))
    documents = ['{"a": 1, "b": 2}', '{"b": 1, "a": 2}', '{"a": null}']
    broker.match_batch(documents, fields=RESCUED | {"a": "/json/a", "b": "/json/b"})
    assert ["a missing key at /json/a;" in line for line in caplog.messages] == [True]


def test_each_conversion_logs_its_losses_also_for_repaired_documents(caplog):
    fields = Fields(RESCUED | {"n": ("/r/n", "array<decimal(18,2)>"), "a": "/r/a"})
    for _ in range(2):
        assert read_tables(b"<r><n>3.9</n><n>3.10</n><a>x & y</a></r>", fields, repair=True).report.repairs
    assert caplog.text.count("takes 3.9 and 3.10") == 2


@pytest.mark.parametrize("is_merged", [False, True])
def test_the_limit_on_the_number_of_details_is_logged(is_merged, monkeypatch, caplog):
    monkeypatch.setattr(details, "_MOST_OMISSIONS", 2)
    total = FieldTally(Fields(RESCUED | SIBLINGS))
    for name in "wxyz":
        report = Broker().match_batch([f"<r {name}=''/>"], fields=RESCUED | SIBLINGS)
        task = FieldTally(Fields(RESCUED | SIBLINGS)) if is_merged else total
        task.add(report.fields, report.errors, report.field_errors)
        if is_merged:
            total.merge(task)
    caplog.clear()
    total.warnings()
    assert "at /r/@w (and 1 more);" in caplog.text
    assert "over 2 different orders, blanks and nils" in caplog.text


@pytest.mark.parametrize("rescued", [RESCUED, {}])
def test_a_path_that_finds_only_nulls_is_not_called_wrong(rescued):
    specs = {"a": ("/r/@a", "int"), "b": "/r/b", "c": {"path": "/r/c", "fields": {"d": "d"}}, "e": ("/r/e", "int")}
    document = "<r xmlns:i='http://www.w3.org/2001/XMLSchema-instance' a=''><b i:nil='1'/><c i:nil='1'/><e>x</e></r>"
    tally = FieldTally(fields := Fields(rescued | specs))
    report = Broker().match_batch([document], fields=fields)
    tally.add(report.fields, report.errors, report.field_errors)
    assert tally.warnings(is_complete=True) == []


def test_short_names_tell_of_namespaces_that_share_a_column(caplog):
    caplog.set_level("INFO", "sardonyx")
    documents = ["<r><a xmlns='urn:x'>1</a></r>", "<r><a xmlns='urn:y'>1</a></r>"]
    assert read_tables(documents, names="short").report.documents
    assert "share their columns: urn:x and urn:y" in caplog.text


def test_spark_logs_the_losses_on_the_driver(spark, tmp_path, caplog):
    from sardonyx.spark import PipelineSettings, read, run_pipeline

    for name, version in {"a.xml": "3.9", "b.xml": "3.10"}.items():
        (tmp_path / name).write_text(f"<r><n>{version}</n></r>")
    files, fields = f"{tmp_path}/*.xml", RESCUED | {"n": {"path": "/r/n", "type": "decimal(18,2)"}}
    assert len(read(files, fields).collect()) == 2
    assert caplog.text.count("takes 3.9 and 3.10") == 1
    run_pipeline(PipelineSettings(source={"path": files}, fields=fields, sink=f"{tmp_path}/out"), spark=spark)
    assert caplog.text.count("takes 3.9 and 3.10") == 2
