"""Importing and exporting subscriptions: every field, nothing lost silently, and bounded memory."""

import gzip
import io
import json
import threading
import tracemalloc
import zipfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import polars as pl
import pyarrow as pa
import pyarrow.csv
import pytest
import yaml
from fastapi.testclient import TestClient

from sardonyx.service import Service, create_app
from sardonyx.store.subscriptions import Registration
from sardonyx.subscriptions import columns
from sardonyx.subscriptions.options import FileLimits, Limit, ReadOptions
from sardonyx.subscriptions.readers import READERS
from tests.service.api.files import ARROW, CSV, JSON, LINES, PARQUET, XLSX, YAML, arrow, parquet
from tests.service.conftest import make
from tests.support.workbooks import workbook

POINT = {"type": "Point", "coordinates": [9.25, 47.5]}
OPTIONS = {"endpoint": "hook", "area": POINT, "delay_seconds": 1.5, "expect_every_seconds": 3600}
OPTIONS |= {"once_per": "/*/@id", "once_per_seconds": 60}
FIELDS = {"query": "//cap:info", "stream": "alerts", **OPTIONS}
LONG = "/a[b = '" + "x" * 30_000 + "']"


def connect(service: Service) -> TestClient:
    key = (service.settings.data / "key").read_text().strip()
    return TestClient(create_app(service), headers={"Authorization": f"Bearer {key}"})


def add_endpoint(client: TestClient, name: str = "hook") -> None:
    """Nothing is published in these tests, so nothing connects to it."""
    client.put(f"/v1/endpoints/{name}", json={"url": "http://127.0.0.1:9/"}).raise_for_status()


def send(client: TestClient, kind: str, content: str | bytes, **params: str) -> Any:
    response = client.post("/v1/subscriptions", params=params, content=content, headers={"Content-Type": kind})
    assert "sardonyx-import-" not in response.text
    return response.json()


def exported(client: TestClient, **params: str) -> dict[str, Any]:
    rows = map(json.loads, client.get("/v1/subscriptions.jsonl", params=params).content.splitlines())
    return {row.pop("subscription_id"): row for row in rows}


def every_format(rows: list[dict[str, Any]]) -> list[tuple[str, str | bytes]]:
    flat = [{**row, "area": json.dumps(row["area"])} for row in rows]
    table = pa.Table.from_pylist(rows)
    pyarrow.csv.write_csv(pa.Table.from_pylist(flat), text := io.BytesIO())
    frame = pl.DataFrame(flat).with_columns(pl.col("stream").cast(pl.Categorical))
    frame.write_parquet(by_polars := io.BytesIO())
    return [
        (CSV, text.getvalue()),
        (CSV, gzip.compress(text.getvalue())),
        (XLSX, workbook(A=[list(flat[0]), *(list(row.values()) for row in flat)])),
        (JSON, json.dumps(rows)),
        (LINES, "".join(json.dumps(row) + "\n" for row in rows)),
        (YAML, yaml.safe_dump(rows)),
        (PARQUET, parquet(table)),
        (PARQUET, parquet(table, use_dictionary=False, column_encoding={"query": "DELTA_BYTE_ARRAY"})),
        (PARQUET, by_polars.getvalue()),
        (ARROW, arrow(table)),
        (ARROW, pl.DataFrame(flat).write_ipc_stream(None, compression="lz4").getvalue()),
    ]


def test_a_row_has_the_fields_and_prefixes_of_a_put(client: TestClient, service: Service, tmp_path: Path) -> None:
    add_endpoint(client)
    client.put("/v1/subscriptions/s", json=FIELDS)
    expected = exported(client)
    assert FIELDS.items() <= expected["s"].items()
    responses = [(LINES, client.get("/v1/subscriptions/s").text), (JSON, client.get("/v1/subscriptions").text)]
    for kind, content in (*every_format([{"id": "s", **FIELDS}]), *responses):
        client.delete("/v1/subscriptions/s")
        report = send(client, kind, content)
        assert (report.get("registered"), report.get("warnings"), exported(client)) == (1, [], expected), (kind, report)
    client.delete("/v1/subscriptions/s")
    (path := tmp_path / "s.json").write_text(responses[0][1])
    assert (service.register_many(path).registered, exported(client)) == (1, expected)


@pytest.mark.parametrize(
    ("written", "meant"), [("straem", "stream"), ("Endpont", "endpoint"), ("once_pre", "once_per"), ("aera", "area")]
)
def test_a_misspelt_column_registers_nothing(client: TestClient, written: str, meant: str) -> None:
    row = {"id": "s", "query": "/a", written: "x"}
    for kind, content in ((CSV, f"id,query,{written}\ns,/a,x\n"), (PARQUET, parquet(pa.Table.from_pylist([row])))):
        assert f"there is no column {written!r}; did you mean {meant!r}?" in send(client, kind, content)["detail"]
    assert send(client, JSON, json.dumps([row]))["refused_count"] == 1
    assert exported(client) == {}


def test_the_other_columns_of_a_spreadsheet_are_no_misspellings(client: TestClient) -> None:
    others = ("team", "name", "notes", "endpoint_owner", "language_code", "query_date", "subscription_date")
    others += ("passed", "parsed", "display_date", "display_mode", "stream_id", "area_code")
    row = {"id": "s", "query": "/a"} | dict.fromkeys(others, "x")
    text = f"{','.join(row)}\n{','.join(row.values())}\n"
    for kind, content in ((CSV, text), (PARQUET, parquet(pa.Table.from_pylist([row])))):
        assert send(client, kind, content).get("refused_count") == 0
    assert list(exported(client)) == ["s"]


def test_absent_fields_stay_and_empty_ones_are_cleared(client: TestClient) -> None:
    add_endpoint(client)
    add_endpoint(client, "other")
    client.put("/v1/subscriptions/s", json=FIELDS)
    report = send(client, CSV, "id,query,customer\ns,//cap:area,x\n", stream="alerts")
    assert report["warnings"] == ["subscriptions.csv:1: these columns are ignored: 'customer'"]
    assert {**FIELDS, "query": "//cap:area"}.items() <= exported(client)["s"].items()
    report = send(client, LINES, '{"id": "s", "query": "/*", "area": null}', endpoint="other")
    assert report["warnings"] == []
    assert {**FIELDS, "query": "/*", "area": None, "endpoint": "other"}.items() <= exported(client)["s"].items()
    assert send(client, CSV, "id,query,endpoint,stream\ns,/*,,\n")["warnings"] == []
    assert {"endpoint": None, "stream": None}.items() <= exported(client)["s"].items()


def test_every_format_keeps_the_fields_that_it_lacks(client: TestClient) -> None:
    fields = {"language": "xquery", "namespaces": {"p": "urn:p"}, "stream": "alerts"}
    fields |= {"ignore_namespaces": True, "notify_empty": True}
    client.put("/v1/subscriptions/s", json={"query": "/a", **fields}).raise_for_status()
    table = pa.table({"id": ["s"], "query": ["<r>{//p:a}</r>"]})
    row = table.to_pylist()[0]
    files = {
        CSV: "id,query\ns,<r>{//p:a}</r>",
        XLSX: workbook(A=[list(row), list(row.values())]),
        JSON: json.dumps([list(row.values())]),
        LINES: json.dumps(row),
        YAML: yaml.safe_dump({"subscriptions": [row]}),
        PARQUET: parquet(table),
        ARROW: arrow(table),
    }
    for kind, content in files.items():
        assert send(client, kind, content)["refused"] == [], kind
        assert {"query": row["query"], **fields}.items() <= exported(client)["s"].items(), kind
    send(client, LINES, json.dumps({"id": "s", "query": "/a"} | dict.fromkeys(fields)))
    assert [exported(client)["s"][name] for name in fields] == ["xpath", None, None, False, False]


def test_the_prefixes_of_a_profile_follow_a_new_stream(tmp_path: Path) -> None:
    with connect(make(tmp_path, streams={"alerts": {"profile": "cap"}, "news": {"profile": "atom"}})) as client:
        client.put("/v1/subscriptions/s", json={"query": "//cap:info", "stream": "alerts"})
        client.put("/v1/subscriptions/own", json={"query": "//p:a", "stream": "alerts", "namespaces": {"p": "urn:p"}})
        report = send(client, CSV, "id,query,stream\ns,//atom:entry,news\nown,//p:b,news")
        assert (report["registered"], exported(client)["own"]["namespaces"]) == (2, {"p": "urn:p"})


def test_a_row_is_checked_with_the_fields_that_a_put_changed_meanwhile(
    client: TestClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.put("/v1/subscriptions/s", json={"query": "/a", "language": "xquery"})
    write = Registration._write

    def after_put(*arguments: Any) -> int:
        monkeypatch.setattr(Registration, "_write", write)
        client.put("/v1/subscriptions/s", json={"query": "/b", "language": "xpath"}).raise_for_status()
        return write(*arguments)

    monkeypatch.setattr(Registration, "_write", after_put)
    (refusal,) = send(client, CSV, "id,query\ns,<r>{/a}</r>")["refused"]
    assert (refusal["source"], exported(client)["s"]["query"]) == ("subscriptions.csv:2", "/b")


def test_an_import_keeps_what_a_put_changed_meanwhile(client: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    add_endpoint(client)
    add_endpoint(client, "old")
    client.put("/v1/subscriptions/s", json={"query": "/a", "endpoint": "old"})
    write = Registration._write

    def after_puts(*arguments: Any) -> int:
        monkeypatch.setattr(Registration, "_write", write)
        for name in ("s", "new", "join"):
            client.put(f"/v1/subscriptions/{name}", json={"query": "/b", **OPTIONS}).raise_for_status()
        return write(*arguments)

    monkeypatch.setattr(Registration, "_write", after_puts)
    join = {"id": "join", "query": "//o->o[k->a] JOIN{a = b, 1 h} //s->s[k->b]", "language": "xscl", "area": None}
    report = send(client, JSON, json.dumps([["s", "/c"], ["new", "/c"], join]))
    assert ([each["subscription_id"] for each in report["refused"]], report["warnings"]) == (["join"], [])
    for name, query in {"s": "/c", "new": "/c", "join": "/b"}.items():
        assert {"query": query, **OPTIONS}.items() <= exported(client)[name].items()


def test_bad_rows_are_refused_with_their_lines(client: TestClient) -> None:
    rows = ["2;/a;;;soon", "3;/a;;north;", "4;/a;gone;;", "5;/a;;{};", "6;/a;;;nan", "7;/a;;;", "7;/é;;;", "9;/‘a’;;;"]
    report = send(client, CSV, "\r".join(["ID;Query;Endpoint;Area;Delay seconds", *rows]).encode("cp1252"))
    refused = {each["subscription_id"]: each for each in report["refused"]}
    assert {name: each["source"] for name, each in refused.items()} == {n: f"subscriptions.csv:{n}" for n in "2345679"}
    assert "typographic quote" in refused["9"]["message"]
    assert report["warnings"][0].startswith("subscriptions.csv:8: not UTF-8, so read as Windows-1252")
    assert list(exported(client)) == ["7"]
    assert send(client, f"{CSV}; charset=windows-1251", "id,query\nя,/a".encode("cp1251"))["warnings"] == []
    assert list(exported(client)) == ["7", "я"]
    (twice,) = send(client, CSV, 'id,query,area\n8,/a,"{""type"": 1, ""type"": 2}"')["refused"]
    assert "area: the name 'type' occurs twice" in twice["message"]
    assert send(client, LINES, '{"id": [], "x": 1}\n{"id": "\\ud800", "query": "/a"}')["refused_count"] == 2


def test_a_put_and_explain_name_look_alike_characters(client: TestClient) -> None:
    assert "typographic quote" in client.put("/v1/subscriptions/s", json={"query": "/a[. = ‘x’]"}).json()["detail"]
    assert "NFC" in client.put("/v1/subscriptions/s", json={"query": "/a[. = 'e\u0301']"}).json()["warnings"][0]
    assert "NFC" in client.post("/v1/explain", json={"subscription_id": "s", "payload": "<a>é</a>"}).json()["hints"][0]


def test_an_export_from_sqlite_imports_into_postgresql(client: TestClient, database: str, tmp_path: Path) -> None:
    add_endpoint(client)
    rows = [
        {"id": "a/b\r\n\u2028é", **FIELDS},
        {
            "id": "x",
            "query": "<r>\r\n{//p:a}</r>",
            "language": "xquery",
            "notify_empty": True,
            "namespaces": {"p": ["u"]},
        },
        {"id": "j", "query": "//o->o[k->a] JOIN{a = b, 1 h} //s->s[k->b]", "language": "xscl"},
        *({"id": n, "query": f"//a [@n={n}]", "ignore_namespaces": True, "namespaces": {}} for n in range(450)),
    ]
    assert send(client, JSON, json.dumps(rows))["registered"] == len(exported(client)) == 453
    assert list(exported(client, stream="alerts")) == ["a/b\r\n\u2028é"]
    with connect(make(tmp_path / "other", store=database, streams={"alerts": {"profile": "cap"}})) as other:
        add_endpoint(other)
        other.put("/v1/subscriptions/x", json=FIELDS)
        assert send(other, LINES, client.get("/v1/subscriptions.jsonl").content)["refused"] == []
        assert exported(other) == exported(client)


def repeated(rows: int = 2000) -> pa.Table:
    queries = pa.DictionaryArray.from_arrays([0] * rows, [LONG])
    return pa.table({"id": list(map(str, range(rows))), "query": queries})


def expanded() -> pa.Table:
    return repeated().cast(pa.schema({"id": pa.string(), "query": pa.string()}))


def in_maps() -> pa.Table:
    maps = pa.MapArray.from_arrays(list(range(2001)), pa.array(["p"] * 2000), expanded()["query"].chunk(0))
    return pa.table({"id": ["s"] * 2000, "query": ["/a"] * 2000, "namespaces": maps})


def with_rows(xml: bytes) -> bytes:
    """A workbook with more rows below its header."""
    plain = zipfile.ZipFile(io.BytesIO(workbook(A=[["id", "query"]])))
    with zipfile.ZipFile(out := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as changed:
        for name in plain.namelist():
            changed.writestr(name, plain.read(name).replace(b"</row>", b"</row>" + xml))
    return out.getvalue()


ALIASES = "".join(f"  a{n + 1}: &a{n + 1} [{f'*a{n},' * 10}]\n" for n in range(12))
TOO_LARGE: dict[str, tuple[str, Callable[[], str | bytes]]] = {
    "gzip": (CSV, lambda: gzip.compress(f"s,{LONG}\n".encode() * 100) * 20),
    "long line": (LINES, lambda: gzip.compress(b"[" + b"{}," * 3_000_000)),
    "long object": (JSON, lambda: gzip.compress(b'["' + b"x" * 20_000_000)),
    "unclosed CSV quote": (CSV, lambda: 'id,query\n1,"' + f"{LONG}\n" * 400),
    "unclosed YAML quote": (YAML, lambda: '- id: "' + f" {LONG}\n" * 400),
    "aliased rows": (YAML, lambda: f'- &a {{id: a, query: "{LONG}"}}\n' + "- *a\n" * 2000),
    "aliases of aliases": (YAML, lambda: "- a0: &a0 x\n" + ALIASES),
    "shared namespaces": (JSON, lambda: json.dumps({"subscriptions": [[1, "/a"]] * 2000, "namespaces": {"p": LONG}})),
    "Parquet dictionary": (PARQUET, lambda: parquet(repeated())),
    "Parquet pages": (PARQUET, lambda: parquet(expanded(), use_dictionary=False)),
    "Parquet prefixes": (
        PARQUET,
        lambda: parquet(expanded(), use_dictionary=False, column_encoding="DELTA_BYTE_ARRAY"),
    ),
    "Parquet JSON": (PARQUET, lambda: parquet(expanded().cast(pa.schema({"id": pa.string(), "query": pa.json_()})))),
    "Parquet maps": (PARQUET, lambda: parquet(in_maps())),
    "Arrow dictionary": (ARROW, lambda: arrow(repeated(), None)),
    "Arrow buffers": (ARROW, lambda: arrow(expanded().rename_columns(["id", "unread"]))),
    "Arrow views": (ARROW, lambda: pl.DataFrame({"id": ["s"] * 2000, "query": LONG}).write_ipc_stream(None).getvalue()),
    "workbook": (XLSX, lambda: with_rows(b" " * 40_000_000)),
    "wide row": (XLSX, lambda: with_rows(b"<row>" + b"<c/>" * 600_000 + b"</row>")),
}


def test_what_unpacks_to_too_much_is_refused(client: TestClient) -> None:
    for name, (kind, content) in TOO_LARGE.items():
        assert send(client, kind, content()).get("status") == 413, name
    headers = {"Content-Type": CSV, "Content-Encoding": "gzip"}
    response = client.post("/v1/subscriptions", content=TOO_LARGE["gzip"][1](), headers=headers)
    assert (response.status_code, response.json()["detail"].split()[-1]) == (413, "limits.import_ratio")
    for kind in (CSV, JSON, YAML, PARQUET, ARROW, XLSX):
        assert send(client, kind, "[" * 100_000 + "]" * 100_000)["status"] == send(client, kind, "")["status"] == 422
    assert send(client, CSV, "id,query\ns,/a")["registered"] == len(exported(client)) == 1


@pytest.mark.parametrize("suffix", [".csv", ".jsonl", ".json", ".yaml", ".parquet"])
def test_an_import_is_not_held_in_memory(suffix: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(columns, "BATCH_BYTES", 100_000)
    row = json.dumps({"id": "s", "query": LONG}) + "\n"
    text = {".csv": "id,query\n" + f"s,{LONG}\n" * 400, ".yaml": f"- {row}" * 400}.get(suffix, row * 400)
    (path := tmp_path / f"s{suffix}").write_bytes(parquet(repeated(400)) if suffix == ".parquet" else text.encode())
    options = ReadOptions(for_service=True, limits=FileLimits(*[Limit(2**30, "")] * 3))
    assert sum(batch.table.num_rows for batch in READERS[suffix](path, options)) == 400
    before = pa.total_allocated_bytes()
    tracemalloc.start()
    try:
        in_arrow = max(pa.total_allocated_bytes() - before for _ in READERS[suffix](path, options))
        assert in_arrow + tracemalloc.get_traced_memory()[1] < len(text) / 2
    finally:
        tracemalloc.stop()


def test_large_imports_take_turns_and_small_ones_pass(client: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    register, entered, proceed = Service.register_many, threading.Semaphore(0), threading.Event()

    def held(*arguments: Any, **options: Any) -> Any:
        entered.release()
        assert proceed.wait(120)
        return register(*arguments, **options)

    monkeypatch.setattr(Service, "register_many", held)
    with ThreadPoolExecutor(3) as pool:
        reports = [pool.submit(send, client, CSV, "id,query,description\ns,/a," + LONG * n) for n in (5, 5, 0)]
        running = [entered.acquire(timeout=seconds) for seconds in (60, 60, 0.5)]
        proceed.set()
    assert (running, [each.result()["registered"] for each in reports]) == ([True, True, False], [1, 1, 1])


def test_limits_are_settings(tmp_path: Path) -> None:
    with connect(make(tmp_path, limits={"import_rows": 3, "import_refusals": 1})) as client:
        for kind, content in every_format([{"id": str(n), **FIELDS} for n in range(4)]):
            assert send(client, kind, content)["detail"].endswith("raise limits.import_rows"), kind
        assert "the first: subscriptions.csv:3" in send(client, CSV, "id,query\n1,/a\n2,[\n3,[\n")["detail"]
        assert "repeat an id" in send(client, CSV, "id,query\n1,/a\n1,/a\n1,/a\n")["detail"]
        assert exported(client) == {}
        assert send(client, CSV, "id,query\n1,/a\n2,/a\n3,[\n")["registered"] == 2


@pytest.mark.parametrize("field", ["delay_seconds", "expect_every_seconds"])
def test_a_possible_thousands_separator_is_refused(client: TestClient, field: str) -> None:
    content = f"id;query;{field}\na;/a;3.600\nb;/a;3.6\nc;/a;0.125\n"
    assert "thousands separator; write 3600 or 3.6" in str(send(client, CSV, content)["refused"])
    assert {name: row[field] for name, row in exported(client).items()} == {"b": 3.6, "c": 0.125}
    assert send(client, CSV, content.replace(";", ","))["registered"] == 3


def test_a_formula_without_a_saved_value_is_named(client: TestClient) -> None:
    rows = [["a", "=X1"], ["b", "/a", "=X1"], ["=X1", "=X1"], ["=X2", "/a", "=X3", "=X1"]]
    written = zipfile.ZipFile(io.BytesIO(workbook(Sheet1=[["id", "query", "stream", "description"], *rows])))
    with written, zipfile.ZipFile(out := io.BytesIO(), "w") as saved:
        for name in written.namelist():
            part = written.read(name).replace(b"X2</f>", b"X2</f><v>7</v>")
            saved.writestr(name, part.replace(b"><f>X3", b' t="str"><f>X3'))
    refused = send(client, XLSX, out.getvalue())["refused"]
    for field, letter in zip(("query", "stream", "id"), refused, strict=True):
        assert f"{field} is a formula without a saved value" in str(letter)
    assert list(exported(client)) == ["7"]


@pytest.mark.parametrize("folder", [b"/xl/worksheets/", b"worksheets/", b"../xl/worksheets/"])
def test_formulas_are_found_in_their_sheet_whatever_its_file_is_called(client: TestClient, folder: bytes) -> None:
    header = ["id", "query", "stream"]
    written = zipfile.ZipFile(io.BytesIO(workbook(A=[header, ["a", "/a", "=X1"]], B=[header, ["b", "/b"]])))
    with written, zipfile.ZipFile(out := io.BytesIO(), "w") as saved:
        for name in written.namelist():
            part = written.read(name).replace(b'Target="/xl/worksheets/', b'Target="' + folder)
            part = part.replace(b"sheet1.xml", b"z.xml").replace(b"workbook.xml", b"book.xml")
            saved.writestr(name.replace("sheet1.xml", "z.xml").replace("workbook.xml", "book.xml"), part)
    assert "stream is a formula without a saved value" in str(send(client, XLSX, out.getvalue())["refused"])
    assert list(exported(client)) == ["b"]


def test_filters_that_are_only_words_get_one_warning(client: TestClient) -> None:
    report = send(client, CSV, "id,query\na,/order\nb,python\nc,fox or owl\nd,order[total]\n")
    (warning,) = report["warnings"]
    assert warning.startswith("subscription 'b' (and 1 more) is registered, but note: `python` does not search the")
    assert warning.endswith("write `sx:search(/, 'python')`")


@pytest.mark.parametrize(
    ("kind", "template"), [(CSV, "id,query,{}\ns,/a,{}\n"), (LINES, '{{"id": "s", "query": "/a", "{}": {}}}')]
)
def test_any_switch_pauses_and_resumes(client: TestClient, kind: str, template: str) -> None:
    for value, is_paused in (("false", True), ("true", False)):
        assert send(client, kind, template.format("enabled", value))["warnings"] == []
        assert exported(client)["s"]["paused"] is is_paused
    assert send(client, kind, template.format("paused", "true"))["warnings"] == []
    assert exported(client)["s"]["paused"] is True
