"""Importing and exporting endpoints: every format, the checks of a PUT, and no secret in an export."""

import csv
import io
import json
import socket
from typing import Any

import pyarrow as pa
import pytest
import sqlalchemy as sa
import yaml
from fastapi.testclient import TestClient

from sardonyx.service.accounts import endpoint_imports
from sardonyx.store import tables
from tests.service.api.files import ARROW, CSV, JSON, LINES, PARQUET, XLSX, YAML, arrow, parquet
from tests.service.conftest import client_of, make
from tests.support.workbooks import workbook

HOOK = "http://127.0.0.1:9/"
"""Nothing is published in these tests, so nothing connects to it."""
SECRET = "whsec_" + 32 * "A"
FULL = {"url": HOOK + "a", "secret": SECRET, "owner": "desk", "headers": {"X-Team": "s3cret"}}
FULL |= {"digest_at": ["08:00", "18:00"], "quiet_hours": "22:00-07:00", "time_zone": "Europe/Zurich"}
ROWS = [{"endpoint_id": "a", **FULL}, {"endpoint_id": "desk", **dict.fromkeys(FULL), "url": HOOK}]


def send(client: TestClient, kind: str, content: str | bytes, status: int = 200) -> Any:
    response = client.post("/v1/endpoints", content=content, headers={"Content-Type": kind})
    assert response.status_code == status, response.text
    assert "sardonyx-import-" not in response.text
    return response.json()


def lines(*rows: object) -> str:
    return "".join(f"{json.dumps(row)}\n" for row in rows)


def stored(service: Any) -> dict[str, Any]:
    with service.store.reading() as connection:
        rows = connection.execute(sa.select(tables.endpoint)).mappings()
        return {row["endpoint_id"]: {**row, "changed_at": None} for row in rows}


def cells() -> list[list[str]]:
    texts = {"headers": json.dumps, "digest_at": " ".join}
    body = [[texts.get(name, str)(value) if value else "" for name, value in row.items()] for row in ROWS]
    return [["Endpoint ID", *FULL], *body]


def delimited(delimiter: str) -> str:
    csv.writer(text := io.StringIO(), delimiter=delimiter).writerows(cells())
    return text.getvalue()


FILES = {
    "csv": (CSV, lambda: delimited(",")),
    "semicolons": (CSV, lambda: delimited(";")),
    "tsv": ("text/tab-separated-values", lambda: delimited("\t")),
    "xlsx": (XLSX, lambda: workbook(Sheet=cells())),
    "lines": (LINES, lambda: lines(*ROWS)),
    "json": (JSON, lambda: json.dumps(ROWS)),
    "wrapped": (JSON, lambda: json.dumps({"endpoints": ROWS})),
    "yaml": (YAML, lambda: yaml.safe_dump({"endpoints": ROWS})),
    "parquet": (PARQUET, lambda: parquet(pa.Table.from_pylist(ROWS))),
    "arrow": (ARROW, lambda: arrow(pa.Table.from_pylist(ROWS))),
}


def test_every_format_stores_what_a_put_stores(service, client):
    client.put("/v1/endpoints/desk", json={"url": HOOK, "secret": SECRET}).raise_for_status()
    client.put("/v1/endpoints/a", json=FULL).raise_for_status()
    expected, notices = stored(service), client.get("/v1/subscriptions.jsonl").text
    for name, (kind, content) in FILES.items():
        for each in ("a", "desk"):
            client.delete(f"/v1/endpoints/{each}").raise_for_status()
        answer = send(client, kind, content())
        assert (answer["imported"], answer["refused"], answer["warnings"]) == (2, [], []), name
        assert answer["secrets"].keys() == {"desk"}
        expected["desk"]["secret"] = answer["secrets"]["desk"]
        assert stored(service) == expected, name
        assert client.get("/v1/subscriptions.jsonl").text == notices


def test_times_as_spreadsheets_write_them(client):
    times = {"8:00": "08:00", "18:00:00": "18:00", "08:00:00 AM": "08:00", "6:30\u202fPM": "18:30"}
    times |= {"12:00:00 AM": "00:00", "12:05 pm": "12:05"}
    rows = "".join(f"e{at},{HOOK},{cell}\r\n" for at, cell in enumerate(times))
    assert send(client, CSV, f"\ufeffID,URL,Digest at\r\n{rows},,\r\n")["refused"] == []
    assert [each["digest_at"] for each in client.get("/v1/endpoints").json()] == [[each] for each in times.values()]


def test_headers_as_a_map(service, client):
    headers = pa.array([[("X-Team", "sales")]], pa.map_(pa.string(), pa.string()))
    send(client, PARQUET, parquet(pa.table({"id": ["a"], "url": [HOOK], "headers": headers})))
    assert json.loads(stored(service)["a"]["headers"]) == {"X-Team": "sales"}


def test_an_export_has_no_secret_and_can_be_imported(service, client, tmp_path):
    send(client, LINES, lines(*ROWS))
    before, export = stored(service), client.get("/v1/endpoints.jsonl").text
    assert not any(secret in export for secret in ("whsec_", "s3cret"))
    for kind, content in ((LINES, export), (JSON, client.get("/v1/endpoints").text)):
        answer = send(client, kind, content)
        assert answer == {"imported": 2, "refused_count": 0, "refused": [], "warnings": [], "secrets": {}}
        assert stored(service) == before
    (tmp_path / "other").mkdir()
    with client_of(make(tmp_path / "other")) as other:
        answer = send(other, LINES, export)
        assert answer["secrets"].keys() == {"a", "desk"}
        (warning,) = answer["warnings"]
        assert warning.startswith("endpoints.jsonl:1: the endpoint 'a' has no headers")
        assert other.get("/v1/endpoints.jsonl").text == export.replace('["X-Team"]', "[]")
        other.put("/v1/endpoints/a", json={"url": HOOK, "headers": {}}).raise_for_status()
        assert send(other, LINES, export)["warnings"] == [warning]


def test_an_absent_field_stays_and_an_empty_one_is_cleared(service, client):
    send(client, LINES, lines(*ROWS))
    before = stored(service)["a"]
    send(client, CSV, f"id,url\na,{HOOK}b\n")
    assert stored(service)["a"] == before | {"url": HOOK + "b"}
    send(client, CSV, f"id,url,owner,digest_at,quiet_hours,secret,headers\na,{HOOK}a,,,,,\n")
    assert stored(service)["a"] == before | dict.fromkeys(("owner", "digest_at", "quiet_hours", "time_zone"))
    assert client.get("/v1/subscriptions").json() == []


def test_each_refused_row_has_its_place_and_stops_nothing(client):
    wrong = [
        ({"url": "http://10.0.0.1/"}, "an internal address"),
        ({"url": "ftp://127.0.0.1:9/"}, "not a valid URL"),
        ({"url": "http://127.0.0.1:x/"}, "not a valid URL"),
        ({"url": HOOK + "\0"}, "U+0000"),
        ({"url": HOOK + "\ud800"}, "surrogates"),
        ({"url": None}, "needs either a url"),
        ({"url": None, "channel": "none"}, "there is no channel"),
        ({"secret": "hunter2"}, "secret: String should match"),
        ({"headers": "hunter2"}, "headers must be a JSON object"),
        ({"headers": ["ab"]}, "headers must be a JSON object"),
        ({"headers": '""'}, "headers must be a JSON object"),
        ({"headers": '{"X-Team": "hunter2", "X-Team": "b"}'}, "'X-Team' occurs twice"),
        ({"headers": [["X-Team", "hunter2"], ["X-Team", "b"]]}, "'X-Team' occurs twice"),
        ({"headers": {"Host": "hunter2"}}, "reserved"),
        ({"headers": {"X-Team": 1}}, "headers: "),
        ({"owner": "nobody"}, "must be another endpoint"),
        ({"digest_at": "25:00"}, "digest_at has the time"),
        ({"digest_at": "13:00 AM"}, "digest_at has the time"),
        ({"digest_at": "08:00:30"}, "digest_at has the time"),
        ({"url": 100_000 * "x"}, "must start with https://"),
        ({"endpoint_id": 100_000 * "x"}, "not a valid endpoint name"),
        ({"endpoint_id": ".."}, "clients remove"),
        ({"time_zone": "Zurich"}, "Europe/Zurich"),
        ({"ulr": HOOK}, "unknown field 'ulr'"),
        ({"endpoint_id": "a b"}, "not a valid endpoint name"),
        ({"endpoint_id": "@nobody:a"}, "not a valid endpoint name"),
        ({"endpoint_id": None}, "endpoint_id must be"),
        ({"endpoint_id": "good"}, "given again at endpoints.jsonl:30"),
    ]
    rows = [{"endpoint_id": f"e{at}", "url": HOOK, **fields} for at, (fields, _) in enumerate(wrong)]
    answer = send(client, LINES, lines(*rows, [], {"id": "good", "url": HOOK}))
    said = {each["source"]: each["message"] for each in answer["refused"]}
    for line, (_, reason) in enumerate([*wrong, (None, "must be an object")], 1):
        assert reason in said.pop(f"endpoints.jsonl:{line}")
    assert (said, answer["imported"], answer["refused_count"]) == ({}, 1, len(wrong) + 1)
    assert "hunter2" not in json.dumps(answer)
    assert len(json.dumps(answer)) < 20_000
    assert [each["endpoint_id"] for each in client.get("/v1/endpoints").json()] == ["good"]


def test_owners_may_name_each_other_and_a_refused_one_is_reported(client, monkeypatch):
    monkeypatch.setattr(endpoint_imports, "_PART_ROWS", 1)
    answer = send(client, CSV, f"id,url,owner\na,{HOOK},b\nb,{HOOK},a\nc,{HOOK},d\nd,nowhere,\n")
    assert [each["owner"] for each in client.get("/v1/endpoints").json()] == ["b", "a", None]
    assert [each["endpoint_id"] for each in answer["refused"]] == ["d"]
    (warning,) = answer["warnings"]
    assert warning.startswith("endpoints.csv:4: the endpoint 'c' is imported, but its owner is not set")


def test_a_file_that_is_refused_changes_nothing(tmp_path):
    limits = {"import_rows": 5, "import_refusals": 1, "import_bytes": 2000}
    with client_of(make(tmp_path, limits=limits)) as client:
        good = f"id,url\na,{HOOK}\n"
        assert "limits.import_rows" in send(client, CSV, good + 9 * f"b,{HOOK}\n", 413)["detail"]
        assert "limits.import_bytes" in send(client, CSV, good + 2000 * " ", 413)["detail"]
        assert "more than 1 rows are refused" in send(client, CSV, good + "b\nc\n", 422)["detail"]
        assert "one column 'url' or 'channel'" in send(client, CSV, "id,query\na,/a\n", 422)["detail"]
        assert "not valid JSON" in send(client, JSON, json.dumps(ROWS)[:-1], 422)["detail"]
        send(client, "text/plain", good, 415)
        assert send(client, JSON, "[]")["warnings"] == ["endpoints.json: holds no endpoint"]
        assert client.get("/v1/endpoints.jsonl").text == ""


@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
def test_no_statement_or_name_lookup_per_endpoint(tmp_path, request, monkeypatch, dialect):
    service = make(tmp_path, store=request.getfixturevalue("store_database") if dialect == "postgresql" else None)
    statements, lookups, look_up = [], [], socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda *given: lookups.append(given) or look_up(*given))
    with client_of(service) as client:
        sa.event.listen(service.store.engine, "before_cursor_execute", lambda *given: statements.append(given[2]))
        for _ in ("new", "known"):
            assert send(client, CSV, "id,url\n" + "".join(f"e{n},{HOOK}{n}\n" for n in range(300)))["imported"] == 300
        assert len([each for each in statements if "endpoint" in each]) < 30
        assert len(lookups) < 30
