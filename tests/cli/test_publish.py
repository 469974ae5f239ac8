"""`sardonyx publish` against a real service."""

import gzip
import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
from http.client import HTTPResponse
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import codes, main
from sardonyx.cli.service_client import Line, ServiceClient
from tests.cli.publishing import ask, stored, variables
from tests.service.process import serving
from tests.support import manual
from tests.support.kafka_admin import until


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    settings = {"limits": {"request_documents": 8}}
    with serving(tmp_path_factory.mktemp("service"), **settings) as process:
        ask(process, "subscriptions/big", {"query": "/order[@total > 100]"})
        yield process


@pytest.fixture
def publish(service, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda *given, **more: CliRunner().invoke(main, ["publish", *given], env=variables(service), **more)


def test_files_are_published_in_order_and_a_second_run_repeats_nothing(service, publish):
    orders = [b"<order total='%d'/>" % total for total in range(90, 110)]
    Path("dump.gz").write_bytes(gzip.compress(b"<all>%s</all>" % b"".join(orders)))
    first, second = (publish("--stream", "dump", "--record", "order", "dump.gz") for _ in range(2))
    assert (first.exit_code, first.stderr) == (0, "20 documents published, 9 notifications; 0 duplicates, 0 refused\n")
    assert (second.exit_code, second.stderr) == (
        0,
        "0 documents published, 0 notifications; 20 duplicates, 0 refused\n",
    )
    assert list(stored(service, "dump").values()) == orders


def test_equal_files_and_records_are_separate_documents_until_the_command_is_run_again(service, publish):
    def count_after(*arguments):
        assert publish("--stream", "equal", "--record", "door", *arguments).exit_code == 0
        return len(stored(service, "equal"))

    for name in ("a.xml", "b.xml"):
        Path(name).write_text("<all><door/><door/></all>")
    assert count_after("a.xml") == 2
    assert count_after("--batch-size", "3", "b.xml", "./a.xml") == 4
    os.utime("a.xml", (1, 1))
    assert count_after(".") == 6


def test_a_refused_document_is_named_and_stops_nothing(service, publish):
    files = {
        "a.xml": b"\xef\xbb\xbf<a>\r\n\xc3\xa9</a>",
        "b.xml": b"<b>",
        "c.xml": b"<?xml version='1.0' encoding='latin1'?><c>\xe9</c>",
        "d.xml": b"<d>\xe9</d>",
    }
    for name, content in files.items():
        Path(name).write_bytes(content)
    done = publish("--stream", "files", "--ids", "names", *files)
    assert done.exit_code == codes.REFUSED
    assert sorted(re.findall(r"refused: .*?(\w\.xml)", done.stderr)) == ["b.xml", "d.xml"]
    assert stored(service, "files") == {"a.xml": files["a.xml"], "c.xml": "<?xml version='1.0'?><c>é</c>".encode()}


@pytest.mark.parametrize("ids", ["content", "unique"])
def test_lines_keep_their_own_ids_and_streams(service, publish, ids):
    rows = [{"payload": "<b/>", "document_id": "own"}, {"payload": "<c/>", "stream": f"other-{ids}"}]
    lines = "\n".join(["<a/>", "", "<a/>", *map(json.dumps, rows), "{broken"])
    for _ in range(2):
        assert publish("--stream", ids, "--lines", "--ids", ids, input=lines).exit_code == codes.REFUSED
    assert len(stored(service, ids)) == 5
    assert stored(service, ids)["own"] == b"<b/>"
    assert set(stored(service, f"other-{ids}").values()) == {b"<c/>"}


def test_lines_of_json_messages_are_extracted(service, publish):
    lines = '{"xml": "<all><order/><order total=\'1\'/></all>"}\n\n{}\n'
    done = publish("--stream", "inside", "--lines", "--extract", "/xml", "--record", "order", input=lines)
    assert list(stored(service, "inside").values()) == [b"<order/>", b"<order total='1'/>"]
    assert "'-:3': the message has no text in the field /xml" in done.stderr


def test_a_wrong_key_ends_the_command_at_once(publish):
    Path("key").write_text("wrong\n")
    done = publish("--stream", "s", "--key-file", "key", input="<a/>")
    assert done.exit_code == codes.FAILED
    assert "(status 401)" in done.stderr


def test_the_key_of_the_local_service_is_used_for_no_other_host(service, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SARDONYX_API_KEY", raising=False)
    Path("sardonyx-data").mkdir()
    Path("sardonyx-data/key").write_text(variables(service)["SARDONYX_API_KEY"])
    command = ["publish", "--stream", "local", "--url"]
    assert CliRunner().invoke(main, [*command, service.url], input="<a/>").exit_code == 0
    # Without input, nothing would be sent.
    assert "give an API key" in CliRunner().invoke(main, [*command, "http://other.invalid", "--lines"]).stderr


def test_the_second_url_is_tried_and_giving_up_names_the_place(service, publish):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        away = ["--stream", "away", "--url", f"http://127.0.0.1:{closed.getsockname()[1]}", "--retry-seconds", "0"]
        failed, done = publish(*away, input="<a/>"), publish(*away, "--url", f"{service.url}/v1/", input="<a/>")
    assert failed.exit_code == codes.FAILED
    assert "Connection refused; - and what follows it may not be published" in failed.stderr
    assert (done.exit_code, len(stored(service, "away"))) == (0, 1)


def test_a_bridge_sends_each_line_at_once_and_outlasts_a_crash_of_the_service(tmp_path):
    command = [sys.executable, "-m", "sardonyx", "publish", "--stream", "s", "--lines", "--ids", "unique"]
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with serving(tmp_path) as first, subprocess.Popen(command, env=os.environ | variables(first), **pipes) as bridge:
        print("<a/>", file=bridge.stdin, flush=True)
        until(lambda: stored(first, "s"), "the first line")
        first.end(signal.SIGKILL)
        print("<a/>", file=bridge.stdin, flush=True)
        assert "trying again" in bridge.stderr.readline()
        with serving(tmp_path, port=int(first.url.rpartition(":")[2])) as second:
            until(lambda: len(stored(second, "s")) == 2, "the second line")
            bridge.send_signal(signal.SIGINT)
            assert bridge.wait(30) == codes.INTERRUPTED
        assert "Traceback" not in bridge.stderr.read()


def test_the_examples_of_the_guide(service, tmp_path):
    (tmp_path / "inbox").mkdir()
    for total in (5, 500):
        (tmp_path / "inbox" / f"{total}.xml").write_text(f"<order total='{total}'/>")
    page = manual.read("guides/service.md", "Publish from the command line")
    examples = re.findall(r"```sh\n(.*?)```\n\n```text\n(.*?)```", page, re.DOTALL)
    path = {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    assert len(examples) == 2
    for script, output in examples:
        options = {"cwd": tmp_path, "env": os.environ | variables(service) | path, "capture_output": True, "text": True}
        assert subprocess.run(["bash", "-ec", script], check=True, **options).stderr == output


def test_a_refusal_is_read_although_the_connection_is_reset_while_the_body_is_sent():
    def refuse():
        with server.accept()[0] as connection:
            connection.recv(1000)
            connection.sendall(b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n")

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=refuse, daemon=True).start()
        client = ServiceClient([f"http://127.0.0.1:{server.getsockname()[1]}"], "key", 0, print)
        (result,) = client.publish([Line("s", "large.xml", bytes(2**25))])
    assert result["status"] == 413


def test_a_request_whose_response_is_lost_repeats_no_event(service, publish, monkeypatch):
    read, losses = HTTPResponse.read, [TimeoutError()]

    def lossy(response, *arguments):
        if losses:
            raise losses.pop()
        return read(response, *arguments)

    monkeypatch.setattr(HTTPResponse, "read", lossy)
    for count in (3, 6):
        assert publish("--stream", "beats", "--lines", input="<beat/>\n" * 3).exit_code == 0
        assert (len(stored(service, "beats")), losses) == (count, [])


def test_a_malformed_file_is_repaired_before_it_is_sent(service, publish):
    Path("a.xml").write_bytes(b"<v>caf\xe9</v>")
    repaired = publish("--stream", "repaired", "--limit", "repair=true", "a.xml")
    assert (repaired.exit_code, "'a.xml': encoding in 1" in repaired.stderr) == (0, True), repaired.output
    assert list(stored(service, "repaired").values()) == ["<v>café</v>".encode()]
    assert "limits.repair" in publish("--stream", "repaired", "a.xml").stderr
