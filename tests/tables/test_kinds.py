"""Records are found for each root element, and different kinds of records stay apart."""

import pickle
import zipfile
from pathlib import Path

import duckdb
import pytest

from sardonyx import Limits, read_tables

NAMES = pytest.mark.parametrize("names", ["short", "path"])
SMALL = Limits(document_bytes=300)
EXPORT = f"<export><trailer><amount>500</amount></trailer>{'<sale><amount>1</amount></sale>' * 500}</export>".encode()


def files(*contents):
    for number, content in enumerate(contents):
        Path(f"{number}.xml").write_text(content)
    return [f"{number}.xml" for number in range(len(contents))]


def statements(accounts, entries=20):
    groups = (f"<head><iban>{iban}</iban></head>" + f"<tx><payee>{iban}</payee></tx>" * entries for iban in accounts)
    return "<bank>" + "".join(f"<stmt>{group}</stmt>" for group in groups) + "</bank>"


def catalog(books):
    return ("<catalog>" + "".join(f"<book><title>T{n}</title></book>" for n in range(books)) + "</catalog>").encode()


@NAMES
@pytest.mark.parametrize("books", [1, 19, 20, 600])
@pytest.mark.parametrize("limit", [None, Limits(document_bytes=200)])
def test_explode_and_record_work_at_any_number_of_records(names, books, limit):
    titles = [f"T{n}" for n in range(books)]
    exploded = read_tables(catalog(books), names=names, explode="book", limits=limit)["documents"]
    assert exploded["title" if names == "short" else "book__title"].to_pylist() == titles
    assert read_tables(catalog(books), names=names, record="book")["documents"]["title"].to_pylist() == titles


def test_one_row_with_a_long_array_gets_a_hint(caplog):
    caplog.set_level("INFO", "sardonyx")
    for books in (2, 19, 20):
        read_tables(catalog(books)).write(f"{books}.parquet")
    assert caplog.messages == ["the table has 1 row, with 19 elements in 'book'; --explode book gives one for each"]


def test_the_rescued_column_is_no_array_to_explode(caplog):
    caplog.set_level("INFO", "sardonyx")
    extra = "".join(f"<e{number}>{number}</e{number}>" for number in range(12))
    fields = {"title": "/book/title", "_rescued": {"type": "rescued"}}
    with pytest.warns(UserWarning, match="12 values are in the column '_rescued'"):
        read_tables(f"<book><title>T</title>{extra}</book>".encode(), fields=fields).write("book.parquet")
    assert "--explode" not in caplog.text


@pytest.mark.parametrize("samples", [1, 1000])
def test_a_file_with_another_root_or_without_records_is_read_whole(samples):
    paths = files(*["<suites><suite name='a'/><suite name='b'/></suites>"] * 8, "<suite name='c'/>", "<suites n='0'/>")
    tables = read_tables(paths, samples=samples)
    rows = tables["documents"].select(["document_id", "suites__suite___name", "suite___name", "suites___n"]).to_pylist()
    assert [tuple(row.values()) for row in rows[-3:]] == [
        ("7.xml@25", "b", None, None),
        ("8.xml", None, "c", None),
        ("9.xml", None, None, 0),
    ]
    tables.save_fields("draft.yaml")
    assert dict(read_tables(paths, "draft.yaml")) == dict(tables)


@pytest.mark.parametrize("step", [1, -1])
def test_each_large_member_of_an_archive_is_split(step):
    members = {"route.gpx": "<gpx><name>x</name></gpx>", "export.xml": EXPORT, "books.xml": catalog(100)}
    with zipfile.ZipFile("all.zip", "w") as archive:
        for name, content in list(members.items())[::step]:
            archive.writestr(name, content)
    rows = read_tables("all.zip", limits=Limits(document_bytes=1000)).report.rows
    assert rows == {"documents": 602, "dead_letters": 0}


@NAMES
def test_linked_kinds_have_a_table_each(names):
    posts, users = (f"<{root}>" + f"<row name='{root}'/>" * 30 + f"</{root}>" for root in ("posts", "users"))
    tables = read_tables(files(posts, users), names=names, linked=True)
    for root in ("posts", "users"):
        table = tables[f"{root}_row" if names == "short" else f"{root}__row"]
        assert table[next(column.name for column in table.schema if column.metadata)].to_pylist() == [root] * 30
    assert tables["documents"].num_columns == 2


@pytest.mark.parametrize("record", [None, "/export/*", "/export/* with ancestors"])
def test_a_trailer_shares_no_column_with_the_records(record):
    def column(name, table="documents", names="short", **options):
        return read_tables(EXPORT, record=record, names=names, **options)[table][name].drop_null().to_pylist()

    assert (column("sale_amount"), column("trailer_amount")) == ([1] * 500, [500])
    assert column("amount", "sale", "path", linked=True) == [1] * 500
    sales = read_tables(EXPORT, record=record, names="short", linked=True)["sale"]
    assert [sales[field.name].to_pylist() for field in sales.schema if field.metadata] == [[1] * 500]
    assert (column("sale__amount", names="path"), column("trailer__amount", names="path")) == ([1] * 500, [500])


@pytest.mark.parametrize("record", [None, "/export/*", "/export/* with ancestors"])
@pytest.mark.parametrize("kinds", [["sale"], ["refund"], ["sale", "refund"]])
def test_names_by_path_do_not_depend_on_the_other_kinds(record, kinds):
    export = f"<export>{''.join(f'<{kind}><n>{len(kind)}</n></{kind}>' * 30 for kind in kinds)}</export>".encode()
    flat, linked = (read_tables(export, record=record, names="path", linked=linked) for linked in (False, True))
    for kind in kinds:
        assert (
            flat["documents"][f"{kind}__n"].drop_null().to_pylist() == linked[kind]["n"].to_pylist() == [len(kind)] * 30
        )


@pytest.mark.parametrize("sales", [2, 600])
def test_linked_tables_have_the_same_names_whether_or_not_the_file_is_split(sales):
    export = f"<export shop='x'>{'<sale id=%a%><tax>1</tax><tax>2</tax></sale>' * sales}</export>".replace("%", "'")
    tables = read_tables(export.encode(), names="path", linked=True, limits=SMALL)
    columns = {name: [column.name for column in table.schema if column.metadata] for name, table in tables.items()}
    assert (tables.record is None) == (sales == 2)
    assert columns == {
        "documents": ["_shop"],
        "sale": ["_id"],
        "sale__tax": ["sale__tax"],
        "rescued": [],
        "dead_letters": [],
    }


@NAMES
def test_a_record_joins_the_last_header_before_it(names, caplog):
    paths = files(statements("xy"), statements("z", 50))
    tables = read_tables(paths, names=names, linked=True, limits=SMALL)
    database = duckdb.connect()
    for kind in ("tx", "head"):
        database.register(kind, tables[kind if names == "short" else f"stmt__{kind}"])
    joined = "SELECT iban, payee, count(*) FROM tx ASOF JOIN head USING (file_id, file_offset) GROUP BY ALL ORDER BY 1"
    assert database.sql(joined).fetchall() == [("x", "x", 20), ("y", "y", 20), ("z", "z", 50)]
    assert "last header before it, by file_id and file_offset" in caplog.text
    tables.save_fields("draft.yaml")
    assert dict(read_tables(paths, "draft.yaml", linked=True)) == dict(tables)


@NAMES
@pytest.mark.filterwarnings("ignore:1 value is in the column")
def test_a_root_with_only_text_beside_a_dump_is_a_row(names):
    tables = read_tables(
        paths := files("<posts><post n='1'/><post n='2'/></posts>", "<posts>none</posts>"), names=names
    )
    assert (tables.report.rows, tables.report.rescued_values) == ({"documents": 3, "dead_letters": 0}, names == "short")
    assert "'none'" in str(tables["documents"].to_pylist()[-1])
    assert "root" not in tables.fields.names
    tables.save_fields("draft.yaml")
    assert dict(read_tables(paths, "draft.yaml")) == dict(tables)


@NAMES
@pytest.mark.parametrize("usual", ["<n>1</n>", "<n k='1'/>"])
@pytest.mark.parametrize("is_saved", [False, True])
def test_an_exploded_empty_element_differs_from_none(names, usual, is_saved):
    paths = files(f"<r>{usual * 2}</r>", "<r><n/></r>", "<r/>")
    read_tables(paths[0], names=names).save_fields("draft.yaml")
    tables = read_tables(paths, explode="n", **({"fields": "draft.yaml"} if is_saved else {"names": names}))
    *_, empty, missing = tables["documents"].drop_columns("document_id").to_pylist()
    assert empty != missing
    assert tables.report.rescued_values == is_saved


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "iso-8859-1"])
def test_a_root_beyond_ascii_is_split_or_read_whole(encoding):
    declaration = f"<?xml version='1.0' encoding='{encoding}'?>" * (encoding != "utf-8")
    for name, content in {"a.xml": f"<Bücher>{'<Buch n=%1%/>' * 30}</Bücher>", "b.xml": "<Maß n='2'/>"}.items():
        Path(name).write_text(declaration + content.replace("%", "'"), encoding)
    tables = read_tables(["a.xml", "b.xml"])
    assert (tables.record, tables.report.rows["documents"]) == ("/Bücher/*|/Maß with ancestors", 31)


def test_the_record_that_was_found_gives_the_same_tables():
    paths = files("<sales><sale n='1'/><sale n='2'/></sales>", "<sales day='x'/>", "<note/>")
    found = read_tables(paths, names="path")
    assert dict(found) == dict(read_tables(paths, names="path", record=found.record))


def test_an_array_with_the_name_of_its_record_is_no_kind():
    tables = read_tables(b"<l><item><item a='1'/><item a='2'/></item></l>", record="item with ancestors", linked=True)
    assert tables["item__item"].column_names == ["document_id", "item_index", "item__item_index", "_a"]


def test_linked_tables_split_only_large_files():
    tables = read_tables(files(statements("x", 600), statements("yz")), names="path", linked=True)
    joined = tables["stmt__tx"].join(tables["stmt"], ["document_id", "stmt_index"])
    assert (joined["payee"], len(joined)) == (joined["head__iban"], 640)


@NAMES
@pytest.mark.parametrize("limits", [None, SMALL])
def test_exploded_records_have_their_header_or_a_warning(names, limits, caplog):
    row = read_tables(statements("x", 600).encode(), names=names, explode="tx", limits=limits)["documents"].to_pylist()[
        -1
    ]
    has_header = row["iban" if names == "short" else "stmt__head__iban"] == "x"
    assert (has_header, "each <head> is a row of its own" in caplog.text) == (limits is None, limits is not None)


def test_a_kind_with_only_text_has_a_table_of_its_name():
    tables = read_tables(b"<d><total>1</total><sale n='2'/></d>", record="/d/*", linked=True)
    assert (tables["total"]["total"].to_pylist(), tables["sale"]["_n"].to_pylist()) == ([1], [2])


def test_records_that_a_user_names_together_share_their_columns():
    table = read_tables(EXPORT, record="sale|trailer")["documents"]
    assert (table.column_names, table["amount"].null_count) == (["document_id", "root_", "amount", "rescued"], 0)


def test_very_many_names_of_records_are_one_kind(caplog):
    caplog.set_level("INFO", "sardonyx")
    items = "".join(f"<item{n}><a>{n}</a></item{n}>" for n in range(60))
    assert read_tables(f"<d>{items}</d>".encode(), record="/d/*")["documents"]["a"].to_pylist() == list(range(60))
    assert "60 different names" in caplog.text


@pytest.mark.parametrize(
    ("others", "options", "has_plain_id", "has_file_keys"),
    [
        ([], {}, False, False),
        ([], {"record": "post", "linked": True}, False, False),
        ([], {"linked": True}, False, True),
        (["<note n='1'/>"], {}, True, False),
        (["<note n='1'/>"], {"linked": True}, True, True),
        (["<note n='1'/>"], {"record": "/posts/*|/note with ancestors"}, False, False),
        (["<note n='1'/>"], {"record": "/posts/*|/note with ancestors", "linked": True}, False, True),
        (["<note n='1'/>"], {"record": "/posts/*|/note with ancestors", "names": "path"}, True, False),
    ],
)
def test_a_draft_has_only_the_options_that_its_tables_need(others, options, has_plain_id, has_file_keys):
    paths = files("<posts><head n='0'/><post n='1'/><post n='2'/></posts>", *others)
    (tables := read_tables(paths, **{"names": "short"} | options)).save_fields("draft.yaml")
    assert ("record_kinds: true" in Path("draft.yaml").read_text()) == has_file_keys
    assert ("whole_files: true" in Path("draft.yaml").read_text()) == has_plain_id
    assert any("file_offset" in schema.names for schema in tables.schemas.values()) == has_file_keys
    if others:
        assert tables["documents"]["document_id"][-1].as_py() == f"{paths[-1]}{'' if has_plain_id else '@0'}"
    for fields in ("draft.yaml", pickle.loads(pickle.dumps(tables.fields))):
        assert dict(read_tables(paths, fields, record=tables.record, linked="linked" in options)) == dict(tables)


@NAMES
@pytest.mark.parametrize("record", ["hdr|sale", "/e/hdr|/e/sale", "/e/*", "hdr|sale with ancestors"])
def test_records_that_a_user_names_have_file_keys(names, record):
    paths = files("<e><hdr c='EUR'/><sale a='1'/><hdr c='USD'/><sale a='2'/></e>")
    (tables := read_tables(paths, record=record, names=names, linked=True)).save_fields("draft.yaml")
    for kind, offsets in {"hdr": [3, 30], "sale": [17, 44]}.items():
        keys = tables[kind].select(["document_id", "file_id", "file_offset"]).to_pylist()
        assert [tuple(row.values()) for row in keys] == [(f"0.xml@{offset}", "0.xml", offset) for offset in offsets]
    assert dict(read_tables(paths, "draft.yaml", linked=True)) == dict(tables)


@NAMES
@pytest.mark.parametrize("linked", [False, True])
@pytest.mark.parametrize(
    ("record", "other"), [("/posts/* with ancestors", "<posts n='0'/>"), ("/posts/*", "<posts>0</posts>")]
)
@pytest.mark.filterwarnings("ignore:1 value is in the column")
def test_a_file_without_records_is_a_row_under_the_record_of_the_user(names, linked, record, other):
    paths, options = files("<posts><post n='1'/><post n='2'/></posts>", other), {"names": names, "linked": linked}
    (tables := read_tables(paths, record=record, **options)).save_fields("draft.yaml")
    assert (tables["documents"]["document_id"][-1].as_py(), len(tables["dead_letters"])) == ("1.xml", 0)
    assert dict(read_tables(paths, "draft.yaml", linked=linked)) == dict(tables)
    if names == "short":
        assert tables.schemas == read_tables(paths[0], record=record, **options).schemas


def test_a_root_without_children_keeps_its_suffix_if_it_is_a_record():
    Path("fields.yaml").write_text("record: /a/*|a\nfields: {a: /a, rest: {type: rescued}}")
    assert read_tables(b"<a>text</a>", "fields.yaml")["documents"]["document_id"].to_pylist() == ["-@0"]
