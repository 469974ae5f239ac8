"""`sardonyx convert`: its files, summary and exit codes."""

import errno
import json
import os
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml
from click.testing import CliRunner

from sardonyx.cli import codes, main
from sardonyx.tables import writing
from sardonyx.tables.summary import Summary

DUMP = "<posts><post><a>x</a><a>y</a><b>u</b><b>v</b></post><post><a>z</a></post></posts>"


@pytest.fixture(autouse=True)
def _dump(tmp_path):
    (tmp_path / "in.xml").write_text(DUMP)


def run(line, **options):
    return CliRunner().invoke(main, line.split(), catch_exceptions=False, **options)


def contents(folder):
    return {path.name: path.read_bytes() for path in Path(folder).iterdir()}


def test_nulls_do_not_give_distinct_values_a_dictionary(tmp_path):
    rows, path = pa.table({"distinct": [*range(50), *[None] * 50], "repeated": [1, None] * 50}), tmp_path / "a.parquet"
    with writing.table_files({"a": path}, {"a": rows.schema}, print) as write:
        write([("a", rows)])
    group = pq.read_metadata(path).row_group(0)
    assert [group.column(number).has_dictionary_page for number in (0, 1)] == [False, True]


def test_a_saved_draft_serves_convert_and_match():
    result = run("convert in.xml --names short --linked --save-fields f.yaml -o first")
    assert (result.exit_code, result.stderr) == (codes.FOUND, "")
    assert result.stdout.splitlines() == [
        "2 documents (--record '/posts/*'): 0 dead letters, 0 rescued values",
        "first/documents.parquet: 2 rows",
        "first/a.parquet: 3 rows",
        "first/b.parquet: 2 rows",
    ]
    run("convert in.xml --linked --fields f.yaml -o second")
    assert contents("first") == contents("second")
    lines = run("match --fields f.yaml --json in.xml").stdout.splitlines()
    assert [json.loads(line)["document_id"] for line in lines] == ["in.xml#0", "in.xml#1"]


@pytest.mark.parametrize("command", ["convert", "match"])
@pytest.mark.parametrize("later", [DUMP.replace("<posts>", "<posts site='de'>"), "<users><user n='1'/></users>"])
def test_a_saved_draft_refuses_values_outside_its_records(command, later):
    run("convert in.xml --names short --save-fields f.yaml -o first")
    assert run(f"{command} --fields f.yaml -o o.csv -", input=later).exit_code == codes.REFUSED


def test_csv_tells_an_empty_text_from_a_null():
    Path("in.xml").write_text('<r><a/><c>x,"y"\n</c></r>')
    run("convert in.xml -f a=/r/a -f b=/r/b -f c=/r/c -o out.csv")
    assert Path("out.csv").read_bytes() == b'\xef\xbb\xbfdocument_id,a,b,c\r\nin.xml,"",,"x,""y""\n"\r\n'


def test_parquet_has_the_paths_and_the_calendar():
    Path("in.xml").write_text("<r id='7'><all><l><n>1</n></l><l><n>2</n><x/></l></all></r>")
    run("convert in.xml -o out.parquet")
    metadata = pq.read_metadata("out.parquet").metadata
    paths = {"_id": "/r/@id", "all__l": "/r/all/l", "all__l.n": "/r/all/l/n"}
    paths |= {"all__l.x": "/r/all/l/x", "all__l.x_exists_": "/r/all/l/x"}
    assert (json.loads(metadata[b"sardonyx.paths"]), metadata[b"org.apache.spark.version"]) == (paths, b"3.5.0")
    run("convert in.xml --linked -o linked")
    run("convert in.xml --explode l -o exploded.parquet")
    for file, name in {"linked/all__l.parquet": "n", "exploded.parquet": "all__l__n"}.items():
        assert pq.read_schema(file).field(name).metadata[b"sardonyx.path"] == b"/r/all/l/n"


def test_messages_name_the_flags_of_the_command():
    Path("bad.xml").write_text("<posts><post>&#4;</post></posts>")
    for files in ("bad.xml", "in.xml bad.xml"):
        message = run(f"convert {files} -o out.csv --overwrite").stderr
        assert ("--repair" in message, "limits." in message) == (True, False)
    assert "--repair" in Path("out.dead_letters.csv").read_text("utf-8-sig")


@pytest.mark.parametrize("command", ["convert", "match"])
def test_a_saved_draft_does_not_blame_an_optional_field(command):
    run("convert in.xml --save-fields f.yaml -o first")
    assert run(f"{command} --fields f.yaml -o o.jsonl -", input="<posts><post><a>z</a></post></posts>").stderr == ""


def test_the_saved_draft_is_the_extended_one():
    Path("in.xml").write_text("<posts><post><a>x</a></post><post><b>y</b><b>z</b></post></posts>")
    assert run("convert in.xml --samples 1 --linked --save-fields f.yaml -o first").stderr == ""
    run("convert in.xml --linked --fields f.yaml -o second")
    assert (contents("first"), "post__b.parquet" in contents("first")) == (contents("second"), True)


def test_the_printed_draft_has_names_by_path():
    Path("in.xml").write_text("<invoice id='1'><seller><iban>x</iban></seller></invoice>")
    assert list(yaml.safe_load(run("fields in.xml").stdout)["fields"]) == [
        "_id",
        "seller__iban",
        "rescued",
    ]


def test_a_failed_write_names_its_table_and_can_be_repeated(monkeypatch):
    def fail(_path):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(writing, "fsync_path", fail)
        assert "out/documents.parquet" in run("convert in.xml --save-fields f.yaml -o out").stderr
    assert run("convert in.xml --save-fields f.yaml -o out").exit_code == codes.FOUND


def test_explain_takes_an_id_with_an_offset():
    Path("q.txt").write_text("/post[b]")
    found = [
        run(f"explain -s q.txt --subscription-id 1 --record post in.xml@{offset}").exit_code for offset in (7, 52, 8)
    ]
    assert found == [codes.FOUND, codes.NOTHING, codes.FAILED]


def test_dead_letters_are_beside_the_file_only_while_there_are_any():
    result = run("convert - -o out/p.csv", input=DUMP[:-20])
    assert (result.exit_code, sorted(contents("out"))) == (codes.REFUSED, ["p.csv", "p.dead_letters.csv"])
    assert "the source ends inside record 2" in result.stderr
    assert "exists already" in run("convert in.xml --save-fields out/f.yaml -o out/p.csv").stderr
    assert (run("convert in.xml -o out/p.csv --overwrite").exit_code, list(contents("out"))) == (codes.FOUND, ["p.csv"])


def test_no_document_gives_an_empty_table():
    os.mkdir("empty")
    assert run("convert empty -f n=/a -o out.csv").exit_code == codes.NOTHING
    assert Path("out.csv").read_text("utf-8-sig") == "document_id,n\n"


def test_a_second_run_removes_stale_tables_and_spares_its_input():
    run("convert in.xml --linked -o out")
    assert run("convert in.xml -o out --overwrite").stderr == ""
    assert sorted(contents("out")) == ["dead_letters.parquet", "documents.parquet"]
    Path(f"out/.documents.parquet-{'0' * 32}").touch()
    Path("late.xml").write_text("<rows><row a='1'/><row b='2'/></rows>")
    assert run("convert late.xml --samples 1 -o out --overwrite").stderr.count("unfinished files") == 1
    Path("a.dtd").write_text("<!ENTITY e 'x'>")
    assert "is read by this command" in run("convert in.xml --dtd a.dtd --save-fields a.dtd -o out --overwrite").stderr
    assert "is read by this command" in run("convert . -o out --overwrite").stderr


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("-o out.xlsx", "must end in .parquet, .csv, .jsonl"),
        ("-o out.csv --format jsonl", "must end in .jsonl"),
        ("-o -", "local file or folder"),
        ("-o out -f n=/a --save-fields f.yaml", "no draft to save"),
        ("-o out --save-fields in.xml --overwrite", "is read by this command"),
    ],
)
def test_a_refused_command_writes_nothing(options, message):
    result = run(f"convert in.xml {options}")
    assert (result.exit_code, contents(".")) == (codes.FAILED, {"in.xml": DUMP.encode()})
    assert message in result.stderr


@pytest.mark.parametrize("command", ["convert", "match"])
def test_a_second_explode_is_reported(command):
    result = run(f"{command} -f a:array<string>=//a -f b:array<string>=//b --explode a --explode b -o o.csv in.xml")
    assert "--explode a has no effect" in result.stderr


@pytest.mark.parametrize("command", ["convert", "match"])
def test_rescued_paths_are_reported(command):
    Path("f.yaml").write_text("fields: {rest: {type: rescued}}")
    assert (
        "5 values are in the column 'rest', most often from /posts/post/a (3);"
        in run(f"{command} --fields f.yaml -o o.csv in.xml").stderr
    )


def test_an_interrupt_leaves_the_earlier_tables(monkeypatch):
    def interrupt(_summary):
        assert any(path.stat().st_size for path in Path("out").glob(".*"))
        raise KeyboardInterrupt

    run("convert in.xml -o out")
    before = contents("out")
    monkeypatch.setattr(writing, "_WAITING_BYTES", 1)
    monkeypatch.setattr(writing, "_BUFFER_BYTES", 1)
    monkeypatch.setattr(Summary, "report", interrupt)
    assert (run("convert in.xml --linked -o out --overwrite").exit_code, contents("out")) == (codes.INTERRUPTED, before)


def test_a_draft_that_cannot_be_saved_leaves_no_tables():
    assert run("convert in.xml --save-fields in.xml/draft.yaml -o out/").exit_code == codes.FAILED
    assert list(Path().glob("out/*")) == []


def test_explode_prefers_an_array_inside_the_records_to_the_records_of_that_name():
    Path("in.xml").write_text("<lines>" + "<line><id>1</id><d><line>a</line><line>b</line></d></line>" * 2 + "</lines>")
    assert run("convert in.xml --names short --explode line -o out.parquet").exit_code == codes.FOUND
    assert pq.read_table("out.parquet")["line"].to_pylist() == ["a", "b"] * 2
