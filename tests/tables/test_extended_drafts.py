"""A draft covers the whole input: late documents extend it, unless rows have been handed out."""

import io
from decimal import Decimal
from itertools import permutations

import pyarrow.parquet as pq
import pytest

from sardonyx import _core, read_tables
from sardonyx.tables import converter, drafting


def dump(*contents):
    return ("<rows>" + "".join(f"<row>{content}</row>" for content in contents) + "</rows>").encode()


def values(table):
    return table.drop_columns(["document_id"]).to_pylist()


SORTED = dump(*["<n>1</n>"] * 100, *["<n>0.5</n>"] * 100, *["<tag>a</tag><tag>b</tag>"] * 100)


@pytest.mark.parametrize("names", ["short", "path"])
def test_a_sorted_dump_gets_all_its_columns_in_two_passes(names, monkeypatch):
    monkeypatch.setattr(converter, "_BATCH_DOCUMENTS", 10)
    tables, before = read_tables(SORTED, record="row", names=names, samples=5, linked=True), _core.parse_count()
    paths = tables.write("out")
    assert 600 <= _core.parse_count() - before < 650
    assert pq.read_table(paths["documents"])["n"].to_pylist() == [1] * 100 + [Decimal("0.5")] * 100 + [None] * 100
    assert (tables.report.rows["tag"], tables.report.rescued_values) == (200, 0)


@pytest.mark.parametrize("names", ["short", "path"])
def test_a_uniform_dump_takes_one_pass(names):
    content = "<id>{0}</id><n>{0}.5</n><at>2026-05-04T10:00:00Z</at><flag/>"
    tables, before = read_tables(dump(*map(content.format, range(500))), names=names, samples=5), _core.parse_count()
    assert tables["documents"].num_rows == 500
    assert 500 <= _core.parse_count() - before < 510


@pytest.mark.filterwarnings("error")
def test_values_that_no_column_holds_cause_no_second_pass_and_go_to_the_log(caplog):
    tables = read_tables(dump(*["<born>1961-03-04</born>", "<born>1975-08</born>"] * 250), samples=5)
    before = _core.parse_count()
    assert tables.report.rescued_values == 250
    assert _core.parse_count() - before < 510
    assert caplog.messages[0].startswith("250 values are in the column 'rescued'")


def test_an_extended_draft_keeps_the_names_and_strings_of_the_sample():
    first = "<seller><iban>S</iban></seller><account>12345678</account><price>1.50</price>"
    later = "<iban>own</iban><buyer><iban>B</iban></buyer><account>12</account><price unit='kg'>2</price><price/>"
    table = read_tables(dump(first, later), names="short", samples=1)["documents"]
    paths = {column.name: column.metadata[b"sardonyx.path"] for column in table.schema if column.metadata}
    assert (paths["iban"], paths["price"]) == (b"/row/seller/iban", b"/row/price")
    assert (table["account"].to_pylist(), table["rescued"].null_count) == (["12345678", "12"], 2)


@pytest.mark.parametrize(
    ("early", "late"),
    [
        ("<a>1</a>", "<a>1.00</a>"),
        ("<a>1.50</a>", "<a>1.500</a>"),
        ("<a>1.50</a>", "<a>1234567890123</a>"),
        ("<a>true</a>", "<a>1</a>"),
        ("<a>12345678</a>", "<a>12</a>"),
        ("<a>04/05/1974</a>", "<a>13/05/1974</a>"),
        ("<a>2026-05-04</a>", "<a>04.05.2026</a>"),
        ("<a k=''>x</a>", "<a k='1'>x</a>"),
        ("<a>x</a>", "<a k=''>x</a>"),
        ("<a>1</a>", "<a/>"),
        ("<ver>1e-3</ver>", "<ver>2.10</ver>"),
        ("<a>1</a><a>2</a>", "<a/><a/>"),
        ("<a k='1'/><a k='2'/>", "<a/><a/>"),
        ("<a k='1'/>", "<a k=''/>"),
        ("<a>1</a><a>2</a><b>x</b>", "<a>1</a><b>x</b><a>2</a>"),
        ("<a>x <b>y</b></a>", "<a>x <link to='z'/></a>"),
        ("<a>Dr <name>Bo</name></a>", "<a>Ask <name>Bo</name> today</a>"),
    ],
)
@pytest.mark.filterwarnings("ignore:the draft leaves out formatting")
def test_with_names_by_path_the_order_of_records_does_not_matter(early, late):
    forward, backward = (
        read_tables(dump(*contents), names="path", samples=1)["documents"]
        for contents in ((early, late), (late, early))
    )
    assert (forward.schema, values(forward)) == (backward.schema, values(backward)[::-1])
    assert forward["rescued"].null_count == 2


@pytest.mark.parametrize(
    ("names", "other", "expected"),
    [("short", "500", "20.000"), ("path", "500", "20.000"), ("path", "1.25", 20), ("path", "0.500", 20)],
)
def test_a_decimal_comma_counts_wherever_it_comes(names, other, expected, monkeypatch):
    monkeypatch.setattr(converter, "_BATCH_DOCUMENTS", 1)
    for contents in permutations(["<n>20.000</n><n>1.000</n>", f"<n>{other}</n>", "<note> 1.234,5 </note>"]):
        table = read_tables(dump("<note>x</note>", *contents), record="row", names=names, samples=2)["documents"]
        assert expected in table["n"].combine_chunks().flatten().to_pylist(), contents


def test_a_late_spelling_is_named_after_the_draft_is_extended(caplog, monkeypatch):
    monkeypatch.setattr(converter, "_BATCH_DOCUMENTS", 1)
    caplog.set_level("INFO", "sardonyx")
    times = "<at>2026-05-04T10:00:00Z</at>", "<at>2026-05-04T10:00:00+02:00</at>"
    assert read_tables(dump(*times, "<new>x</new>"), samples=1).report.rescued_values == 0
    assert caplog.text.count("without offsets") == 1


@pytest.mark.parametrize("is_pipe", [False, True])
def test_a_stream_and_a_pipe_keep_their_draft_and_name_the_remedy(is_pipe):
    tables = read_tables(io.BytesIO(SORTED) if is_pipe else SORTED, samples=5)
    with pytest.warns(UserWarning, match="300 values.*only the first 5 of 300 documents.*--samples"):
        table = tables["documents"] if is_pipe else tables.stream().read_all()
    assert table.column_names == ["document_id", "row__n", "rescued"]
    if not is_pipe:
        with pytest.warns(UserWarning, match="--samples"):
            assert tables["documents"] == table


def test_each_set_of_blank_attributes_extends_the_draft():
    tables = read_tables(dump("<x k='1' j='w'/>", "<x k='' j=''/>", "<x k=''/>"), names="path", samples=1)
    assert (tables["documents"]["row__x_exists_"].to_pylist(), tables.report.rescued_values) == ([True] * 3, 0)


def test_late_tables_and_arrays_can_be_asked_for():
    assert list(read_tables(SORTED, samples=5, linked=True)) == [
        "documents",
        "row",
        "row__tag",
        "rescued",
        "dead_letters",
    ]
    assert read_tables(SORTED, samples=5, linked=True)["row__tag"].num_rows == 200
    assert read_tables(SORTED, samples=5, explode="tag")["documents"].num_rows == 400
    read_tables(SORTED, samples=5).save_fields("draft.yaml")
    assert read_tables(SORTED, "draft.yaml").report.rescued_values == 0


def test_a_sample_of_broken_documents_goes_on_to_the_first_readable_one():
    with pytest.warns(UserWarning, match="dead letter"):
        table = read_tables(dump("&", "&", "<n>1</n>"), record="row", samples=1)["documents"]
    assert table["n"].to_pylist() == [1]


def test_an_interrupted_pass_can_be_repeated(monkeypatch):
    def interrupt(documents):
        if documents == 300:
            raise KeyboardInterrupt

    monkeypatch.setattr(converter, "_BATCH_DOCUMENTS", 10)
    tables = read_tables(SORTED, samples=5)
    with pytest.raises(KeyboardInterrupt):
        tables.write("out", on_progress=interrupt)
    assert tables["documents"] == read_tables(SORTED)["documents"]


def test_the_second_pass_repeats_no_warning_and_no_dead_letter():
    with pytest.warns(UserWarning, match="skipped|dead letter") as told:
        report = read_tables(b"log" + SORTED.replace(b"0.5", b"&", 1), record="row", samples=5).report
    assert (len(told), report.rows["dead_letters"], report.documents) == (2, 1, 300)


@pytest.mark.filterwarnings("ignore:.*in the column 'rescued'")
@pytest.mark.parametrize(
    ("first", "later", "column", "value", "rescued"),
    [
        ("<line><item>a</item></line>", "<line><item>b</item></line><line><item>c</item></line>", "item", "a", "c"),
        ("<p>hi</p>", "<p>a <b>c</b> d</p>", "p", "hi", "c"),
    ],
)
def test_later_documents_neither_move_nor_rewrite_a_column_with_a_short_name(first, later, column, value, rescued):
    rows = read_tables(dump(first, later), record="row", names="short", samples=1)["documents"].to_pylist()
    assert rows[0][column] == value
    assert rescued in str(rows[1]["rescued"])


@pytest.mark.filterwarnings("ignore:.*in the column 'rescued'")
def test_a_draft_that_stops_learning_says_so(monkeypatch, caplog):
    monkeypatch.setattr(drafting, "_MOST_PATHS", 5)
    assert read_tables(dump(*(f"<a{n}>x</a{n}>" for n in range(9))), samples=1).report.rescued_values
    assert "over 5 paths" in caplog.text
