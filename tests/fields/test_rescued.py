"""The rescued column has every value that no other column has. Without it, a misread value gets a warning."""

import itertools
import pickle
import random
import re
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Fields, Limits
from sardonyx.errors import SettingsError
from sardonyx.fields import FieldTally

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document")

RESCUED = {"rest": {"type": "rescued"}}
XSI = "xmlns:i='http://www.w3.org/2001/XMLSchema-instance'"
ELEVEN = datetime(2026, 5, 4, 11, tzinfo=UTC)
GROUP = {"amount": "/r/tx/amount", "fee": "/r/tx/fee"}
TWO_GROUPS = "<r><tx/><tx><amount>5</amount></tx><tx><fee>1</fee></tx></r>"


def read(document: str, fields: dict[str, Any], **options: Any) -> tuple[list[Any], dict[str, str]]:
    """The values of the fields, and the rescued texts by path."""
    typed = pickle.loads(pickle.dumps(Fields(RESCUED | fields, **options)))
    report = Broker(BrokerSettings(limits=Limits(json_documents=True))).match_batch([document], fields=typed)
    assert report.dead_letters() == []
    rescued, *values = report.fields.to_pylist()[0].values()
    return values, {entry["path"]: entry["text"] for entry in rescued or ()}


@pytest.mark.parametrize(
    ("content", "options", "value", "rescued"),
    [
        ("x", {"type": "int"}, None, {"/a": "x"}),
        ("0131", {"type": "int"}, 131, {"/a": "0131"}),
        ("0.5", {"type": "double"}, 0.5, {}),
        ("+15550100", {"type": "bigint"}, 15550100, {"/a": "+15550100"}),
        ("-07", {"type": "int"}, -7, {"/a": "-07"}),
        ("12E3", {"type": "int"}, 12000, {"/a": "12E3"}),
        ("25.000", {"type": "bigint"}, 25, {"/a": "25.000"}),
        ("-1.000", {"type": "decimal(9,0)"}, -1, {"/a": "-1.000"}),
        ("25.00", {"type": "bigint"}, 25, {}),
        ("25.000", {"type": "bigint", "decimal_mark": "."}, 25, {}),
        ("25.000", {"type": "bigint", "decimal_mark": ","}, 25000, {}),
        ("12E3", {"type": "double"}, 12000, {}),
        ("0.10000000000000001", {"type": "double"}, 0.1, {}),
        ("9007199254740993", {"type": "double"}, 9007199254740992, {"/a": "9007199254740993"}),
        ("1975-08", {"type": "date", "format": ["yyyy-MM-dd", "yyyy-MM"]}, date(1975, 8, 1), {"/a": "1975-08"}),
        ("1975-08-01", {"type": "date", "format": ["yyyy-MM-dd", "yyyy-MM"]}, date(1975, 8, 1), {}),
        ("2026-05-04T11:00:00", {"type": "timestamp"}, ELEVEN, {"/a": "2026-05-04T11:00:00"}),
        ("2026-05-04T11:00:00", {"type": "timestamp", "time_zone": "UTC"}, ELEVEN, {}),
        ("2026-05-04T13:00:00.0000000+02:00", {"type": "timestamp"}, ELEVEN, {}),
        ("Mon, 04 May 2026 11:00:00 GMT", {"type": "timestamp"}, ELEVEN, {}),
        ("2026-05-04T11:00:00.0000001Z", {"type": "timestamp"}, ELEVEN, {"/a": "2026-05-04T11:00:00.0000001Z"}),
        ("2026-05-04", {"type": "timestamp_ntz"}, datetime.fromisoformat("2026-05-04"), {"/a": "2026-05-04"}),
        ("<n>Zed</n> <c>9</c>", {}, None, {"/a/n": "Zed", "/a/c": "9"}),
        ("<n>9</n>", {"type": "int"}, None, {"/a/n": "9"}),
        ("x<br/>y", {}, None, {"/a/text()[1]": "x", "/a/br": "", "/a/text()[2]": "y"}),
        ("x<!---->y<ref to='1' blank=' '/>", {}, "xy", {"/a/ref/@to": "1"}),
        ("x <b k='1'>y</b>", {"text": "all"}, "x y", {"/a/b/@k": "1"}),
        (" D<!---->r <b>Bo</b>jr.", {"text": "own"}, "Dr jr.", {"/a/b": "Bo"}),
        (" <b>Bo</b>", {"text": "own"}, None, {"/a/b": "Bo"}),
        ("7<unit>m</unit>", {"text": "own", "type": "int"}, 7, {"/a/unit": "m"}),
        ("&lt;<b k='1'>y</b>", {"type": "xml"}, '<a>&lt;<b k="1">y</b></a>', {}),
    ],
)
def test_the_value_of_an_element(content: str, options: dict[str, str], value: Any, rescued: dict[str, str]) -> None:
    assert read(f"<a>{content}</a>", {"a": {"path": "/a", **options}}) == ([value], rescued)


@pytest.mark.parametrize("day", ["2026-05-04", "20260504", "04.05.2026", "Mon, 04 May 2026", "4-May-26"])
@pytest.mark.parametrize("time", ["", " 00:00", " 13"])
def test_a_timestamp_is_rescued_if_its_text_has_no_time(day: str, time: str) -> None:
    for zone in ("", "Z", "+02:00", "-02:00", " -0200", " GMT", "+02:00[Europe/Berlin]"):
        text = day + time + zone
        [value], rescued = read(f"<a>{text}</a>", {"a": {"path": "/a", "type": "timestamp", "time_zone": "UTC"}})
        assert (value is not None, rescued) == (True, {} if time else {"/a": text}), text


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_a_row_has_one_element_of_a_group(language: str) -> None:
    assert read(TWO_GROUPS, GROUP, language=language) == (["5", None], {"/r/tx[1]": "", "/r/tx[3]/fee": "1"})
    document = "<r><tx><fee>1</fee><fee>2</fee></tx><tx><amount>5</amount><fee>3</fee></tx></r>"
    for fields, values, texts in [
        (GROUP, [None, "1"], "253"),
        (GROUP | {"fee": ("/r/tx/fee", "array<int>")}, [None, [1, 2]], "53"),
        ({"fee": ("/r/tx/fee", "array<int>")}, [[1, 2, 3]], "5"),
        ({"fee": ("/r/tx[1]/fee", "int")}, [1], "253"),
    ]:
        found, rescued = read(document, fields, language=language)
        assert (found, "".join(rescued.values())) == (values, texts)


@pytest.mark.parametrize("paths", [["/*/x"], ["/r/tx[1]/x"], ["/r/*/x", "/r/tx[1]/x"]])
def test_overlapping_paths_of_other_fields_change_no_value(paths: list[str]) -> None:
    others, nulls = {path: path for path in paths}, [None] * len(paths)
    assert read(TWO_GROUPS, others | GROUP) == ([*nulls, "5", None], {"/r/tx[1]": "", "/r/tx[3]/fee": "1"})
    document = "<r><tx><fee>1</fee><fee>2</fee></tx></r>"
    assert read(document, others | GROUP) == ([*nulls, None, "1"], {"/r/tx/fee[2]": "2"})


def test_a_member_takes_the_first_node_outside_its_struct() -> None:
    fields = {"s": {"path": "/r/s", "fields": {"above": "../a", "absolute": "/r/a"}}}
    assert read("<r><s/><a>1</a><a>2</a></r>", fields) == ([{"above": "1", "absolute": "1"}], {"/r/a[2]": "2"})


def test_ignored_nodes_are_left_out_unless_they_do_not_fit() -> None:
    document = "<r d='1'><s><k d='2'>3</k></s><n>x</n><z>01</z><new>4</new></r>"
    ignore = ["/r/s", "//@d", "/r/n", "/r/z", *(f"/r/old{number}" for number in range(300))]
    fields = {"n": ("/r/n", "int"), "z": ("/r/z", "int"), "rest": {"type": "rescued", "ignore": ignore}}
    assert read(document, fields) == ([None, 1], {"/r/n": "x", "/r/new": "4"})


def test_times_in_their_usual_form_are_read_as_python_reads_them() -> None:
    draw, texts = random.Random(1), ["0001-01-01T00:00:00+01:00", "2026-05-04T10:60:00Z", "2026-05-04T1a:00:00Z"]
    for _ in range(300):
        day = date.fromordinal(draw.randrange(2, date.max.toordinal()))
        zone = draw.choice(["Z", f"{draw.choice('+-')}{draw.randrange(14):02}:{draw.randrange(60):02}"])
        texts.append(f"{day}T{draw.randrange(24):02}:{draw.randrange(60):02}:{draw.randrange(60):02}{zone}")
    document = "<r>" + "".join(f"<t local='{text[:19]}'>{text}</t>" for text in texts) + "</r>"
    (instants, local), _ = read(
        document, {"t": ("/r/t", "array<timestamp>"), "l": ("/r/t/@local", "array<timestamp_ntz>")}
    )
    assert instants == [None] * 3 + [datetime.fromisoformat(text) for text in texts[3:]]
    assert local[1:] == [None] * 2 + [datetime.fromisoformat(text[:19]) for text in texts[3:]]


def test_a_version_in_a_decimal_keeps_its_text() -> None:
    fields = {"v": ("/a/@standardversion", "decimal(18,2)")}
    assert read("<a standardversion='2.9'/>", fields) == ([Decimal("2.90")], {"/a/@standardversion": "2.9"})
    assert read("<a standardversion='2.90'/>", fields) == ([Decimal("2.90")], {})


@pytest.mark.parametrize(
    ("field", "value", "rescued"),
    [
        (("/r/a", "int"), None, {"/r/a": ""}),
        ("/r/a/@k", None, {"/r/a": ""}),
        (("count(/r/a)", "int"), 1, {"/r/a": ""}),
        (("boolean(/r/b)", "boolean"), False, {"/r/a": ""}),
        (("boolean(/r/a)", "boolean"), True, {}),
        ("/r/a", "", {}),
        (("/r/a", "array<int>"), [None], {"/r/a": ""}),
        ({"each": "/r/a", "fields": {"k": "@k"}}, [{"k": None}], {"/r/a": ""}),
        ({"path": "/r/a", "fields": {"k": "@k"}}, {"k": None}, {}),
        (("/r", "xml"), "<r><a/></r>", {}),
    ],
)
def test_an_empty_element_is_rescued_unless_a_column_shows_it(field: Any, value: Any, rescued: dict[str, str]) -> None:
    assert read("<r><a/></r>", {"a": field}) == ([value], rescued)


def test_an_empty_root_is_rescued_only_if_no_path_begins_with_it() -> None:
    assert [read(document, {"a": "/r/a"})[1] for document in ("<r/>", "<other/>")] == [{}, {"/other": ""}]


def test_alternating_siblings_are_rescued_unless_columns_show_their_order() -> None:
    document, values = "<r><k>1</k> <k>2</k><v>3</v><k>4</k></r>", {"k": ("/r/k", "array<int>"), "v": "/r/v"}
    keys = {"each": "/r/k", "fields": {"at": ("count(. | ./preceding-sibling::*)", "bigint")}}
    positions = {name: (f"count(/r/{name}[1] | /r/{name}[1]/preceding-sibling::*)", "bigint") for name in "vw"}
    positions = {"keys": keys, "v_at": positions["v"], "w_at": positions["w"]}
    assert read(document, values)[1] == read(document, values | {"keys": keys})[1] == {"/r/*": "k k v k"}
    assert read(document, values | {"all": {"each": "/r/*", "fields": {"name": "name()"}}})[1] == {}
    found, rescued = read(document, values | positions)
    assert (found[2:], rescued) == ([[{"at": 1}, {"at": 2}, {"at": 4}], 3, 0], {})
    by_evaluator = Broker().match_batch([document], fields=positions).fields.to_pylist()[0]
    assert list(by_evaluator.values()) == found[2:]


@pytest.mark.parametrize(
    ("path", "kind", "value"),
    [
        ("count(/r/x | /r/x/preceding-sibling::*)", "bigint", 4),
        ("count(/r/b/@k | /r/b/@k/preceding-sibling::*)", "bigint", 1),
        ("count(/r/x[1] | /r/x[1]/preceding-sibling::*)", "bigint", 2),
        ("boolean(/r/x/y)", "boolean", True),
        ("boolean(/r/x[1]/y)", "boolean", False),
    ],
)
def test_expressions_like_those_of_drafts_keep_their_xpath_values(path, kind, value) -> None:
    document = "<r><a/><x n='1'/><b k='1'/><x n='2'><y/></x></r>"
    assert read(document, {"n": "/r/x/@n", "asked": (path, kind)})[0][1] == value


def test_the_text_of_a_version_in_an_array_is_rescued() -> None:
    assert read("<version>2.1</version>", {"v": ("/version", "array<decimal(18,2)>")})[1] == {"/version": "2.1"}


def test_several_empty_elements_show_in_their_array() -> None:
    assert read("<r><a/><a/></r>", {"a": ("/r/a", "array<int>")}) == ([[None, None]], {})


def test_the_place_of_a_nil_element_among_rescued_siblings_is_kept() -> None:
    values = {"/r/a[1]": "1", "/r/a[2]": "2"}
    assert read(f"<r {XSI}><a>1</a><b i:nil='true'/><a>2</a></r>", {})[1] == values | {"/r/*": "a b a"}
    assert read("<r><a>1</a><b/><a>2</a></r>", {})[1] == values | {"/r/b": ""}


def test_a_changed_value_in_several_text_nodes_is_not_unread() -> None:
    tally = FieldTally(fields := Fields(RESCUED | {"a": ("/a", "int")}))
    report = Broker().match_batch(["<a>+5<!-- -->6</a>"], fields=fields)
    tally.add(report.fields, report.errors, report.field_errors)
    assert (tally.rescued_values, tally.has_unread_values) == (2, False)


@pytest.mark.parametrize(
    ("others", "is_named"),
    [
        ({}, False),
        ({"rest": {"type": "rescued", "ignore": ["/r/signature", "//@debug"]}}, False),
        ({"rest": {"type": "rescued", "ignore": ["/r/signature", "//party"]}}, True),
        ({"rest": {"type": "rescued", "ignore": ["/r/*"]}}, True),
        ({"raw": ("/*", "xml")}, True),
        ({"raw": ("/", "xml")}, True),
        ({"r": ("/r", "xml")}, False),
        ({"party": {"path": "/r/party", "text": "all"}}, True),
        ({"name": "/r/party[name = 'bo']/name"}, True),
    ],
)
def test_a_field_without_values_is_named_if_the_rescued_column_may_not_show_a_mistake(others, is_named) -> None:
    tally = FieldTally(fields := Fields(RESCUED | {"id": "/r/@id", "name": "/r/party/nme"} | others))
    report = Broker().match_batch(["<r id='1'><party><name>Bo</name></party></r>"], fields=fields)
    tally.add(report.fields, report.errors, report.field_errors)
    assert ["field 'name' is in no document" in text for text in tally.warnings(is_complete=True)] == [True] * is_named


def test_markers_are_no_values() -> None:
    document = f"<r {XSI} i:schemaLocation='u s.xsd'><a i:nil='true' i:type='T'/></r>"
    assert read(document, {}, ignore_namespaces=True)[1] == {"/r/a/@type": "T"}
    assert read('{"a": [null, 1], "b": null}', {})[1] == {"/json/a[2]": "1"}


@pytest.mark.parametrize(
    "options",
    [{}, {"ignore_namespaces": True}, {"namespaces": {"": "urn:1"}}, {"namespaces": {"n": ["urn:1", "urn:2"]}}],
)
def test_a_rescued_path_is_the_path_of_a_field_for_that_value(options: dict[str, Any]) -> None:
    children = "<a k='2'>3</a><p:a p:k='4'>5</p:a><a xmlns='urn:2'>6</a><a xmlns=''>7</a>"
    document = f"<r xmlns='urn:1' xmlns:p='urn:1' xml:lang='1'>{children}</r>"
    paths = {text: path for path, text in read(document, {}, **options)[1].items()}
    assert read(document, paths, language="xpath3", **options) == (list("1234567"), {})


def test_the_values_of_a_column_beyond_the_limits_are_rescued() -> None:
    members = {"n": ".", "long": f"'{'x' * 600}'"}
    broker = Broker(BrokerSettings(limits=Limits(output_bytes=1000)))
    documents = ["<r><a>1</a><a>2</a></r>", "<r><a>3</a></r>", f"<r>{'x' * 1000}</r>"]
    report = broker.match_batch(documents, fields={"a": {"each": "/r/a", "fields": members}} | RESCUED)
    assert report.fields["a"].to_pylist() == [None, [{"n": "3", "long": "x" * 600}], None]
    assert report.rescued_paths == {"/r/a": 2}
    assert report.field_errors["field"].to_pylist() == ["a", "rest"]


@pytest.mark.parametrize("seed", range(15))
def test_each_value_is_in_a_column_or_is_rescued(seed: int) -> None:
    draw, numbers, namespaces = random.Random(seed), itertools.count(100_000), {"p": "urn:p"}

    def value() -> str:
        return f"{draw.choice(['', '', 'x', '0'])}{next(numbers)} "

    def element(name: str, depth: int) -> str:
        children = [element(draw.choice(["a", "b", "p:a"]), depth - 1) for _ in range(draw.randint(0, depth))]
        content = "".join(child + draw.choice(["", " ", "<!---->", value()]) for child in children) or value().strip()
        return f"<{name} xmlns:p='urn:p' k='{value()}'>{content}</{name}> "

    def field(start: str, depth: int) -> dict[str, Any]:
        path = start + "/".join(draw.choices(["a", "a", "b", "p:a", "*", "b[1]", "a[2]", "."], k=draw.randint(1, 2)))
        if depth and draw.random() < 0.4:
            return {draw.choice(["each", "path"]): path, "fields": {name: field("", depth - 1) for name in "uvw"}}
        options = [{}, {"text": "own"}, {"text": "all"}, *({"type": kind} for kind in ("int", "array<int>", "xml"))]
        return {"path": path + draw.choice(["", "", "/@k", "/text()"]), **draw.choice(options)}

    documents = [element("r", 3) for _ in range(40)]
    fields = Fields({name: field("/r/", 2) for name in "uvwxyz"} | RESCUED, namespaces)
    rows = Broker().match_batch(["<broken", *documents], fields=fields, threads=2).fields.to_pylist()
    for document, row in zip(documents, rows[1:], strict=True):
        tree, rescued = etree.fromstring(document), row.pop("rest") or []
        for entry in rescued:
            if entry["path"].endswith("/*"):
                names = [
                    child.tag.replace("{urn:p}", "p:") for child in tree.xpath(entry["path"], namespaces=namespaces)
                ]
                assert names == entry["text"].split()
                continue
            assert len(tree.xpath(entry["path"], namespaces=namespaces)) == 1
            assert tree.xpath(f"string({entry['path']})", namespaces=namespaces) == entry["text"]
        kept = {entry["text"].strip() for entry in rescued} | set(re.findall(r"x?\d+", str(row)))
        assert set(re.findall(r"x?\d+", document)) <= kept


@pytest.mark.parametrize(
    ("document", "fields", "values", "message"),
    [
        ("<a><n>Zed</n><c>9</c></a>", {"a": "/a"}, ["Zed9"], "field 'a': the texts of child elements were joined"),
        ("<a>0131</a>", {"a": ("/a", "int")}, [131], "field 'a': a number lost its leading zeros"),
    ],
)
def test_without_the_column_the_row_stays_and_gets_a_warning(
    document: str, fields: dict[str, Any], values: list[Any], message: str
) -> None:
    with pytest.warns(UserWarning, match=message):
        report = Broker().match_batch([document], fields=fields)
    assert (list(report.fields.to_pylist()[0].values()), report.dead_letters()) == (values, [])
    tally = FieldTally(Fields(fields))
    for expected in (1, 0):
        tally.add(report.fields, report.errors, report.field_errors)
        assert len(tally.warnings()) == expected


@pytest.mark.parametrize(
    ("fields", "values", "refused"),
    [
        (GROUP, ["5", None], ["fee"]),
        (GROUP | {"same": "/r/tx/fee"}, ["5", None, None], ["fee", "same"]),
        (GROUP | {"fee": ("/r/tx/fee", "array<int>")}, ["5", None], ["fee"]),
        (
            {"r": {"each": "/r", "fields": {"amount": "tx/amount", "fee": "tx/fee"}}},
            [[{"amount": "5", "fee": None}]],
            ["r.fee"],
        ),
        ({name: (path, "array<int>") for name, path in GROUP.items()} | {"x": "/r/tx/x"}, [[5], [1], None], []),
        ({"amount": "/r/tx[2]/amount", "fee": "/r/tx[fee]/fee"}, ["5", "1"], []),
    ],
)
def test_without_the_column_a_value_of_another_element_is_refused(fields, values, refused) -> None:
    report = Broker().match_batch([TWO_GROUPS], fields=fields)
    assert list(report.fields.to_pylist()[0].values()) == values
    assert report.field_errors["field"].to_pylist() == refused
    assert all('"1" is in another <tx>' in letter.message for letter in report.dead_letters())


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
@pytest.mark.parametrize(
    ("amount", "fee", "is_refused"),
    [
        ("//tx/amount", "//tx/fee", True),
        ("//tx//amount", "//tx//fee", True),
        ("/r//tx/amount/text()", "/r//tx/fee", True),
        ("/r/tx/amount", "//tx/fee", True),
        ("/r/*/amount", "/r/*/fee[. > 0]", True),
        ("/r/tx/amount[. > 0]", "/r/tx/fee[. < 9]", True),
        ("/r/tx[* != 'x']/amount", '/r/tx[*!="x"]/fee', True),
        ("(/r)[1]/tx/amount", "(/r)[1]/tx/fee", True),
        ("//tx[2]/amount", "//tx[3]/fee", False),
        ("//tx[* = 5]/amount", "//tx[* = 1]/fee", False),
        ("//tx[amount]/amount", "//tx/fee", False),
        ("//amount", "//fee", False),
        ("//tx/amount", "//tx/amount/../following-sibling::*/fee", False),
    ],
)
def test_any_paths_with_a_shared_step_read_from_one_element(amount, fee, is_refused, language) -> None:
    fields = {"amount": amount, "fee": fee}
    documents = [TWO_GROUPS, "<r><tx/><tx><amount>5</amount><fee>1</fee></tx></r>"]
    report = Broker().match_batch(documents, fields=Fields(fields, language=language))
    assert report.fields.to_pylist()[0] == {"amount": "5", "fee": None if is_refused else "1"}
    assert ['"1" is in another <tx>' in letter.message for letter in report.dead_letters()] == [True] * is_refused
    if is_refused:
        assert report.fields.to_pylist()[1] == {"amount": "5", "fee": "1"}
        assert read(TWO_GROUPS, fields, language=language) == (["5", None], {"/r/tx[1]": "", "/r/tx[3]/fee": "1"})


@pytest.mark.parametrize(
    ("document", "fields", "row"),
    [
        ("<r><a><p><x>1</x></p></a><b><p><y>2</y></p></b></r>", {"x": "//a/p/x", "y": "//b/p/y"}, ["1", "2"]),
        ("<r><a><p><x>1</x></p></a><b><p><y>2</y></p></b></r>", {"x": "//p/x", "y": "//p/y"}, ["1", None]),
        ("<p><x>1</x><p><y>2</y></p></p>", {"x": "//p//x", "y": "//p//y"}, ["1", "2"]),
        ("<p><x>1</x><p><y>2</y></p></p>", {"x": "//p/x", "y": "//p/y"}, ["1", None]),
        (
            "<r><g><p n='a' v='1'/></g><g><p n='b' v='2'/></g></r>",
            {"a": "/r/g/p[@n='a']/@v", "b": "/r/g/p[@n='b']/@v"},
            ["1", "2"],
        ),
        (
            "<r><g><x c='E'>1</x></g><g><y c='E'>2</y></g></r>",
            {"x": "/r/g/x[@c='E']", "y": "/r/g/y[@c='E']"},
            ["1", None],
        ),
        ("<r><p x='1'/><p y='2'/></r>", {"x": "//p/@x", "y": ("//p/@y", "array<int>")}, ["1", [2]]),
        (
            "<r><g><p x='1'/><p y='2'/></g><g><p x='3' y='4'/></g></r>",
            {"g": {"each": "/r/g", "fields": {"x": ".//p/@x", "y": ".//p/@y"}}},
            [[{"x": "1", "y": None}, {"x": "3", "y": "4"}]],
        ),
    ],
)
def test_shared_steps_at_other_places(document, fields, row) -> None:
    assert list(Broker().match_batch([document], fields=fields).fields.to_pylist()[0].values()) == row


def test_tallies_count_paths_without_positions() -> None:
    fields = Fields(RESCUED)
    report = Broker().match_batch(["<r k='1'><a>1</a><a>2</a></r>", "<r><a>3</a></r>", "<broken"], fields=fields)
    assert list(report.rescued_paths.items()) == [("/r/a", 3), ("/r/@k", 1)]
    tally = FieldTally(fields)
    assert tally.rescued_summary() is None
    tally.add(report.fields, report.errors, report.field_errors)
    tally.merge(pickle.loads(pickle.dumps(tally)))
    summary, remedy = tally.rescued_summary().split("; ")
    assert summary == "8 values are in the column 'rest', most often from /r/a (6)"
    assert "--save-fields" in remedy
    assert tally.warnings(is_complete=True) == []


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        (RESCUED | {"more": {"type": "rescued"}}, "'rest' is the rescued column already"),
        ({"a": {"each": "/a", "fields": RESCUED}}, "move it out of the struct"),
        ({"a": {"type": "rescued", "path": "/a"}}, "takes only ignore"),
        ({"a": {"type": "rescued", "ignore": "/a["}}, "field 'a': "),
        ({"a": {"path": "/a", "text": "some"}}, "must be all or own"),
        ({"a": {"path": "/a", "text": "own", "type": "xml"}}, "all types but xml"),
    ],
)
def test_a_wrong_declaration(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(SettingsError, match=message):
        Fields(fields)
