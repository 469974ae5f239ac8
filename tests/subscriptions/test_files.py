"""Files of subscriptions: every format, where each row came from, and what each does with bad rows."""

import cProfile
import gzip
import json
import os
import sys
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from sardonyx import Broker
from sardonyx.broker import open_broker
from sardonyx.errors import IndexFormatError, SubscriptionFileError
from sardonyx.subscriptions import is_index
from sardonyx.subscriptions.sources import read
from sardonyx.subscriptions.tabular import Defaults
from tests.support.closed import closed

ROWS = [
    {"id": "one", "query": "/a"},
    {"id": "007", "query": "/p:a[. = 'x, \"y\"']", "namespaces": {"p": "urn:p"}},
    {"id": "n", "query": "//b", "stream": "news", "ignore_namespaces": True},
    {"id": "t", "query": "<x>{//b}</x>", "language": "xquery", "notify_empty": True},
]


def expected(subscription_id: str, query: str, **others: Any) -> dict[str, Any]:
    nothing = {
        "namespaces": None,
        "ignore_namespaces": False,
        "stream": None,
        "language": "xpath",
        "notify_empty": False,
    }
    return {"subscription_id": subscription_id, "query": query, "language": "xpath", **nothing, **others}


EXPECTED = [
    expected("one", "/a"),
    expected("007", "/p:a[. = 'x, \"y\"']", namespaces='{"p": "urn:p"}'),
    expected("n", "//b", ignore_namespaces=True, stream="news"),
    expected("t", "<x>{//b}</x>", language="xquery", notify_empty=True),
]


def write(path: Path, content: str | bytes) -> Path:
    data = content.encode() if isinstance(content, str) else content
    path.write_bytes(gzip.compress(data) if path.suffix.lower() == ".gz" else data)
    return path


def csv_text() -> str:
    quoted = '"{""p"": ""urn:p""}"'
    return (
        "id,query,namespaces,stream,ignore_namespaces,comment,language,notify_empty\r\n"
        "one,/a,,,,hello,,\r\n"
        f'007,"/p:a[. = \'x, ""y""\']",{quoted},,,,,\r\n'
        "n,//b,,news,true,,,\r\n"
        "t,<x>{//b}</x>,,,,,xquery,true\r\n"
    )


YAML = """\
- {id: one, query: /a, description: for the reader}
- id: 007
  query: "/p:a[. = 'x, \\"y\\"']"
  namespaces: {p: urn:p}
  stream: null
- id: n
  query: //b
  stream: news
  ignore_namespaces: yes
- {id: t, query: "<x>{//b}</x>", language: xquery, notify_empty: true}
"""


def everything(path: Path, defaults: Defaults | None = None) -> tuple[list[dict[str, Any]], list[Any]]:
    rows, letters = [], []
    for batch in read(path, defaults):
        rows += [{**row, "language": row["language"] or "xpath"} for row in batch.table.to_pylist()]
        letters += batch.refused
    return rows, letters


@pytest.mark.parametrize(
    "name", ["s.jsonl", "s.ndjson", "s.jsonl.gz", "s.csv", "s.csv.gz", "s.yaml", "s.yml", "s.parquet"]
)
def test_every_format_gives_the_same(name: str, tmp_path: Path) -> None:
    path = tmp_path / name
    if ".json" in name or ".ndjson" in name:
        write(path, "\n".join(json.dumps(row) for row in ROWS) + "\n\n")
    elif ".csv" in name:
        write(path, csv_text())
    elif name.endswith("parquet"):
        names = ("id", "query", "stream", "ignore_namespaces", "language", "notify_empty")
        columns = {key: [row.get(key) for row in ROWS] for key in names}
        columns["namespaces"] = [json.dumps(row["namespaces"]) if "namespaces" in row else None for row in ROWS]
        pq.write_table(pa.table(columns), path)
    else:
        write(path, YAML)
    assert everything(path) == (EXPECTED, [])


@pytest.mark.parametrize("name", ["q.txt", "q.txt.gz", "q.TXT", "q.TXT.GZ"])
def test_lines_of_text(name: str, tmp_path: Path) -> None:
    path = write(tmp_path / name, "\ufeff/a\r\n\n  //b[. = '\u2028\x0b']  \n/c[\n")
    rows, letters = everything(path)
    assert [(row["subscription_id"], row["query"]) for row in rows] == [
        ("1", "/a"),
        ("3", "//b[. = '\u2028\x0b']"),
        ("4", "/c["),
    ]
    assert letters == []
    _broker, report = open_broker(path)
    assert [(letter.subscription_id, letter.source) for letter in report.refused] == [("4", f"{path}:4")]


@pytest.mark.parametrize("name", ["cheap.books.xq", "cheap.books.xquery.gz", "cheap.books.XQ"])
def test_a_file_of_one_transformation(name: str, tmp_path: Path) -> None:
    text = "(: of a shop :)\nfor $b in //b\nreturn <r>{$b}</r>\n"
    path = write(tmp_path / name, "\ufeff" + text)
    assert everything(path) == ([expected("cheap.books", text, language="xquery")], [])
    _broker, report = open_broker(write(tmp_path / "bad.xq", "for $b in //b\nreturn <r>{$b</r>\n"))
    (letter,) = report.refused
    assert (letter.subscription_id, letter.kind, letter.source) == ("bad", "query_syntax", f"{tmp_path / 'bad.xq'}")
    assert letter.line == 2


def test_ignore_namespaces_applies_to_every_language(tmp_path: Path) -> None:
    rows = [{"id": str(n), "query": "/a", "language": language} for n, language in enumerate(["xquery", "xpath", None])]
    path = write(tmp_path / "s.jsonl", "\n".join(json.dumps(row) for row in rows))
    assert [row["ignore_namespaces"] for row in everything(path, Defaults(ignore_namespaces=True))[0]] == [True] * 3
    broker = Broker()
    table = pa.table({**pa.Table.from_pylist(rows).to_pydict(), "ignore_namespaces": [True] * 3})
    assert not broker.register_many(table).refused
    assert broker.match("<a xmlns='urn:a'/>") == ["0", "1", "2"]


def test_folders(tmp_path: Path) -> None:
    write(tmp_path / "b.txt", "/a\n/b\n")
    (tmp_path / "sub").mkdir()
    write(tmp_path / "sub" / "c.txt.gz", "/c\n")
    write(tmp_path / "a.jsonl", '{"id": "1", "query": "/a"}')
    write(tmp_path / "sub" / "d.xq", "//d")
    write(tmp_path / "notes.md", "not a subscription")
    rows, _ = everything(tmp_path)
    assert [row["subscription_id"] for row in rows] == ["1", "b.txt:1", "b.txt:2", "sub/c.txt.gz:1", "sub/d"]
    (tmp_path / "empty").mkdir()
    with pytest.raises(SubscriptionFileError, match="holds no subscription file"):
        everything(tmp_path / "empty")


def warnings(path: Path) -> list[str]:
    return [warning for batch in read(path) for warning in batch.warnings]


def test_folders_say_what_they_leave_out(tmp_path: Path) -> None:
    write(tmp_path / "a.txt", "/a\n")
    write(tmp_path / ".draft.txt", "/hidden\n")
    assert warnings(tmp_path) == []
    for name in ("queries.toml", "old.sdx", *"123456"):
        write(tmp_path / name, "{}")
    (tmp_path / "rules.ods").symlink_to("gone")
    write(tmp_path / "README.md", "# Rules")
    (warning,) = warnings(tmp_path)
    assert warning.startswith(f"{tmp_path}: left out")
    assert warning.endswith(": 1, 2, 3, 4, 5 and 4 more")


@pytest.mark.parametrize(
    ("name", "content"), [("e.txt", "\n \n"), ("e.jsonl", ""), ("e.csv", "id,query\n"), ("e.yaml", "subscriptions: []")]
)
def test_files_without_subscriptions_are_told_of(name: str, content: str, tmp_path: Path) -> None:
    path = write(tmp_path / name, content)
    assert warnings(path) == warnings(tmp_path) == [f"{path}: holds no subscription"]
    write(path, content + {"e.txt": "/a", "e.jsonl": "no JSON", "e.csv": "1,/a", "e.yaml": ""}[name])
    assert bool(warnings(path)) == (name == "e.yaml")


def test_what_may_hold_subscriptions_must_be_readable(tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    write(tmp_path / "a.txt", "/a\n")
    link = tmp_path / "gone.txt"
    link.symlink_to("nowhere")
    with pytest.raises(SubscriptionFileError, match=r"gone\.txt: No such file"):
        everything(tmp_path)
    link.unlink()
    (tmp_path / "sub").mkdir()
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        with closed(Path("sub")), pytest.raises(SubscriptionFileError, match="sub: Permission denied"):
            everything(Path())
        with closed(Path("a.txt")), pytest.raises(SubscriptionFileError, match=r"a\.txt: .*Permission denied"):
            everything(Path())


@pytest.mark.skipif(sys.platform != "linux", reason="other systems refuse such file names")
def test_names_that_are_no_text(tmp_path: Path) -> None:
    table = pa.table({"id": ["1"], "query": ["/a"]})
    pq.write_table(table, tmp_path / "plain")
    name = os.fsencode(tmp_path) + b"/caf\xe9"
    os.rename(tmp_path / "plain", name + b".parquet")
    assert len(everything(tmp_path)[0]) == 1
    Path(os.fsdecode(name + b".txt")).write_text("/a\n")
    assert len(everything(Path(os.fsdecode(name + b".txt")))[0]) == 1
    with pytest.raises(SubscriptionFileError, match="is not UTF-8, and ids are made of it"):
        everything(tmp_path)


def test_queries_of_any_length_in_csv(tmp_path: Path) -> None:
    """The line of a refused row is found by Python's reader, which has a limit of its own."""
    long = f"/a[b = '{'x' * 200_000}']"
    path = write(tmp_path / "s.csv", f'id,query\n1,"{long}"\n2,/a[\n')
    broker, report = open_broker(path)
    assert (list(broker), [letter.source for letter in report.refused]) == (["1"], [f"{path}:3"])


def test_defaults_fill_in_what_is_not_said(tmp_path: Path) -> None:
    path = write(tmp_path / "s.yaml", YAML)
    rows, _ = everything(path, Defaults(namespaces={"q": "urn:q"}, stream="s", ignore_namespaces=True))
    shared = {"q": "urn:q"}
    assert [json.loads(row["namespaces"]) for row in rows] == [shared, shared | {"p": "urn:p"}, shared, shared]
    assert [row["stream"] for row in rows] == ["s", "s", "news", "s"]
    assert [row["ignore_namespaces"] for row in rows] == [True] * 4


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("s.yaml", "- {id: s, query: '/feed/dc:x', namespaces: {dc: 'urn:dc'}}"),
        (
            "s.yaml",
            "namespaces: {a: 'urn:a'}\nsubscriptions: [{id: s, query: '/feed/dc:x', namespaces: {dc: 'urn:dc'}}]",
        ),
        ("s.jsonl", '{"id": "s", "query": "/feed/dc:x", "namespaces": {"dc": "urn:dc"}}'),
        ("s.csv", 'id,query,namespaces\ns,/feed/dc:x,"{""dc"": ""urn:dc""}"'),
    ],
    ids=["list", "shared", "jsonl", "csv"],
)
def test_a_subscription_with_prefixes_gets_the_other_defaults(tmp_path: Path, name: str, text: str) -> None:
    path = write(tmp_path / name, text)
    for_all = {"": "urn:atom", "dc": "urn:other"}
    for defaults in (Defaults(for_all), Defaults({"": "urn:other"}, filter_namespaces=for_all)):
        broker, _ = open_broker(path, defaults=defaults)
        assert broker.match("<feed xmlns='urn:atom'><x xmlns='urn:dc'/></feed>") == ["s"]


def test_defaults_do_not_hide_a_repeated_prefix(tmp_path: Path) -> None:
    path = write(tmp_path / "s.csv", 'id,query,namespaces\ns,/p:a,"{""p"": ""urn:1"", ""p"": ""urn:2""}"')
    _, report = open_broker(path, defaults=Defaults({"q": "urn:q"}))
    assert ["occurs twice" in letter.message for letter in report.refused] == [True]


def test_yaml_shares_namespaces(tmp_path: Path) -> None:
    path = write(tmp_path / "s.yaml", "namespaces: {v: urn:v}\nsubscriptions:\n  - {id: 1, query: '/v:a'}\n")
    rows, _ = everything(path, Defaults(namespaces={"w": "urn:w"}))
    assert json.loads(rows[0]["namespaces"]) == {"w": "urn:w", "v": "urn:v"}


BAD_ROWS = {
    "s.jsonl": (
        '{"id": "1", "query": "/a"}\n{"id": "2"\n{"id": "3", "query": "/a", "qeury": 1}\n{"id": 4}\n',
        [2, 3, 4],
    ),
    "s.yaml": ("- {id: 1, query: /a}\n- id: 2\n  qurey: /b\n- just text\n- {id: 4, query: [a]}\n", [2, 4, 5]),
    "s.csv": ('id,query\n1,/a\n2\n"3\n3",\n4,/b\n5,/c[\n,/d\n6,/e,x\n', [3, 4, 7, 8, 9]),
    "s.txt": ("/a\n/b[\n\n/c[\n", [2, 4]),
}


@pytest.mark.parametrize("name", sorted(BAD_ROWS))
def test_bad_rows_are_refused_with_file_and_line_and_the_others_work(name: str, tmp_path: Path) -> None:
    content, lines = BAD_ROWS[name]
    path = write(tmp_path / name, content)
    broker, report = open_broker(path)
    assert "1" in broker
    assert sorted(letter.source or "" for letter in report.refused) == sorted(f"{path}:{line}" for line in lines)
    assert all(letter.message for letter in report.refused)


def test_bad_parquet_rows_name_their_row(tmp_path: Path) -> None:
    path = tmp_path / "s.parquet"
    pq.write_table(pa.table({"id": ["1", None, "3"], "query": ["/a", "/b", "/c["]}), path)
    _broker, report = open_broker(path)
    assert [letter.source for letter in report.refused] == [f"{path}: row 1", f"{path}: row 2"]


BAD_FILES = {
    "s.csv": [
        b"",
        b"name,query\n1,/a\n",
        b"id\n1\n",
        b"id,query\n1,\x81\n",
        b"id,query,stream,stream\n1,/a,x,y\n",
        b"id,query,notify_empty\n1,/a,\n2,/a,maybe\n",
        b"x" * 200_000,
    ],
    "s.yaml": [
        b"",
        b"{}",
        b"a: [",
        b"subscriptions: 3",
        b"other: []\nsubscriptions: []",
        b"- {id: 1, id: 2, query: /a}",
    ],
    "s.jsonl": [b"\xff\xfe{"],
    "s.parquet": [b"", b"PAR1 not"],
    "s.txt": [b"/a\n\x81\n"],
    "s.txt.gz": [
        b"not gzip",
        gzip.compress(b"/a\n" * 99, mtime=0)[:20],
        gzip.compress(b"", mtime=0)[:10] + b"\xff" * 20,
    ],
}


@pytest.mark.parametrize(("name", "content"), [(name, content) for name, all_ in BAD_FILES.items() for content in all_])
def test_files_that_can_not_be_read_are_one_error_that_names_them(name: str, content: bytes, tmp_path: Path) -> None:
    path = tmp_path / name
    path.write_bytes(content)
    with pytest.raises(SubscriptionFileError) as caught:
        everything(path)
    assert str(path) in str(caught.value)
    if b"maybe" in content:
        assert f"not 'maybe' ({path}:3)" in str(caught.value)


def test_hostile_yaml_is_refused(tmp_path: Path) -> None:
    """Objects are never built, aliases to themselves end, and deep nesting is an error."""
    assert everything(write(tmp_path / "o.yaml", "- !!python/object/apply:os.system [ls]\n"))[1]
    with pytest.raises(SubscriptionFileError, match="nested too deeply"):
        everything(write(tmp_path / "a.yaml", "- &x {id: 1, query: [*x]}\n"))
    with pytest.raises(SubscriptionFileError):
        everything(write(tmp_path / "d.yaml", "[" * 3000))


def test_saved_indexes_among_paths(tmp_path: Path) -> None:
    text = write(tmp_path / "q.txt", "/a\n")
    saved = tmp_path / "base.sdx"
    broker = Broker()
    broker.register("base", "//b")
    broker.save(saved)
    assert (is_index(saved), is_index(text), is_index(tmp_path)) == (True, False, False)
    opened, report = open_broker([text, saved])
    assert (list(opened), report.registered) == (["base", "1"], 2)
    with pytest.raises(SubscriptionFileError, match="only one saved index"):
        open_broker([saved, saved.with_suffix(".other")])
    with pytest.raises(IndexFormatError):
        open_broker(write(tmp_path / "x.bin", "no index"))
    with pytest.raises(
        IndexFormatError, match=r"queries\.toml: neither a saved index.* nor a file of subscriptions.*\.jsonl"
    ):
        open_broker(write(tmp_path / "queries.toml", "[]"))
    with pytest.raises(IndexFormatError, match="No such file"):
        open_broker(tmp_path / "nowhere")
    with pytest.raises(SubscriptionFileError, match="no reader"):
        everything(saved)


def test_no_python_function_is_called_for_each_line(tmp_path: Path) -> None:
    file = write(tmp_path / "paths.txt.gz", "".join(f"/nitf/body//p[@id = {n}]\n" for n in range(500_000)))
    next(iter(read(write(tmp_path / "one.txt.gz", "/a"))))  # lazy imports are not counted
    with cProfile.Profile() as profile:
        rows = sum(batch.table.num_rows for batch in read(file))
    assert rows == 500_000
    in_python = [entry for entry in profile.getstats() if not isinstance(entry.code, str)]
    assert 0 < sum(entry.callcount for entry in in_python) < rows / 10


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "id,query,languge,steam\n1,//a,xquery,orders\n",
            "s.csv:1: there is no column 'languge'; did you mean 'language'?",
        ),
        ('id,query\n1,"/a"\n2,"/ord', "s.csv:3: unexpected end of data"),
        ('id,query\n3,"/b"x\n', "s.csv:2: ',' expected after '\"'"),
    ],
)
def test_damaged_csv_is_refused(tmp_path: Path, text: str, message: str) -> None:
    """What cannot be meant as it stands is no subscription."""
    path = write(tmp_path / "s.csv", text)
    with pytest.raises(SubscriptionFileError) as raised:
        list(read(path))
    assert message in str(raised.value)


def test_csv_with_other_line_ends_and_columns(tmp_path: Path) -> None:
    for end in ("\n", "\r\n", "\r"):
        path = write(tmp_path / "s.csv", end.join(["id,query,language_id,owner", '1,"/a",7,me', "2,/b,8,you", ""]))
        broker = Broker()
        assert broker.register_many(read(path)).registered == 2
        assert broker.match("<b/>") == ["2"]
