"""`sardonyx match` prints what is due while a pipe is open, and a recording in a pipe may still have any order."""

import _thread
import os
import signal
import subprocess
import threading
from datetime import UTC, datetime, timedelta
from functools import partial
from random import Random

import pytest

from sardonyx import JoinSettings, read_documents
from sardonyx.cli import codes
from sardonyx.cli.pipe_time import PipeTime
from sardonyx.inputs import pipes
from sardonyx.joins.engine import StreamSet
from tests.cli.output import json_lines
from tests.support import forking

ABSENCE = "/order[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ship[@id->b]"
SECOND = 1_000_000
HOUR = 3600 * SECOND
NOW = 1000 * HOUR


def event(name, key, seconds):
    moment = datetime(2026, 5, 4, 9, tzinfo=UTC) + timedelta(seconds=seconds)
    return f'<{name} id="{key}" at="{moment.isoformat()}"/>\n'.encode()


def matching(query, *options, stdin=subprocess.PIPE):
    command = forking.command("match", "--language", "xscl", "-q", query, "--record", "*", "--json", *options, "-")
    return forking.Popen(command, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=-1)


def send(process, *events):
    process.stdin.write(b"".join(events))
    process.stdin.flush()


def next_absence(process):
    (line,) = json_lines(process.stdout.readline().decode())
    assert (line["kind"], line.get("uncertainty")) == ("absence", None)
    return line["document_id"]


def test_a_later_document_fires_a_deadline_and_disorder_within_lateness_loses_nothing():
    with matching(ABSENCE, "--timestamp", "/*/@at") as process:
        send(process, event("order", 1, 0), event("order", 2, 100), event("order", 3, 3705))
        assert next_absence(process) == "-#0"
        send(process, event("ship", 2, 3690), event("order", 4, 86_400))
        assert next_absence(process) == "-#2"
        process.send_signal(signal.SIGINT)
        assert (process.wait(), process.stdout.read()) == (codes.INTERRUPTED, b"")
        assert b"1 deadline still open" in process.stderr.read()


def test_the_clock_fires_a_deadline_while_the_pipe_is_silent(monkeypatch):
    monkeypatch.setenv("SARDONYX_JOINS__GRACE", "100 ms")
    with matching(ABSENCE.replace("1 h", "100 ms")) as process:
        send(process, b"<order id='1'/>")
        assert next_absence(process) == "-#0"
        assert process.communicate() == (b"", b"")


def test_a_recording_in_a_pipe_may_have_any_order():
    events = [event("order", key, key * 600) for key in range(1000)]
    events += [event("ship", key, key * 600 + 300) for key in range(1000) if key % 10]
    with matching(ABSENCE, "--timestamp", "/*/@at") as process:
        output, _ = process.communicate(b"".join(Random(1).sample(events, len(events))))
    assert [line["kind"] for line in json_lines(output.decode())] == ["absence"] * 100


def test_standard_input_may_be_a_file(tmp_path):
    (tmp_path / "a.xml").write_bytes(event("order", 1, 0))
    with open(tmp_path / "a.xml", "rb") as file, matching(ABSENCE, stdin=file) as process:
        assert (b"no time of arrival" in process.stderr.read(), process.wait()) == (True, codes.FAILED)


def stream_set(clock_us, has_only_dates):
    blank = StreamSet._make([None] * len(StreamSet._fields))
    return [blank._replace(stream_set_id=7, clock_us=clock_us, lateness_us=60 * SECOND, has_only_dates=has_only_dates)]


def looks(steps, has_only_dates=False):
    """The time of each look. A step is a second, with a number of documents, their clock and their disorder."""
    pipe = PipeTime(JoinSettings())
    pipe.look([], NOW)
    times = []
    for second, (count, clock_us, disorder) in enumerate(steps, 1):
        stream_sets = stream_set(clock_us, has_only_dates)
        if count:
            pipe.see(count, disorder, stream_sets, NOW + second * SECOND)
        times.append(pipe.look(stream_sets, NOW + second * SECOND).get(7))
    return times


def test_deadlines_wait_for_a_backlog_but_not_for_a_busy_live_pipe():
    backlog = [(5000, hours * HOUR, {}) for hours in (1, 2, 3)]
    assert looks([*backlog, (5000, 3 * HOUR + SECOND, {})]) == [None, None, None, 3 * HOUR - 59 * SECOND]


def test_silence_counts_after_the_grace():
    times = looks([(1, HOUR, {}), *[(0, HOUR, {})] * 12])
    assert [(time_us - HOUR) // SECOND for time_us in times] == [-60] * 11 + [-59, -58]


def test_a_date_lasts_for_a_day():
    assert set(looks([(1, HOUR, {}), *[(0, HOUR, {})] * 100], has_only_dates=True)) == {HOUR - 60 * SECOND}


def test_deadlines_wait_for_the_disorder_of_the_last_minutes():
    times = looks([(2, 9 * HOUR, {7: 5 * HOUR}), *[(0, 9 * HOUR, {})] * 300])
    assert max(times[:-1]) < 5 * HOUR < 9 * HOUR < times[-1]


def test_time_does_not_pass_the_present():
    assert looks([(1, NOW + 500 * HOUR, {})]) == [NOW - 59 * SECOND]


@pytest.fixture
def silent_pipe():
    reading, writing = os.pipe()
    with open(reading, "rb") as file, open(writing, "wb", buffering=0) as writer:
        writer.write(b"<a/>")
        documents = read_documents(file, record="*")
        next(documents)
        yield documents


def test_a_signal_that_does_not_interrupt_the_read_still_ends_the_wait(silent_pipe):
    """The same happens to a signal that comes just before the read."""
    threading.Timer(0.1, _thread.interrupt_main).start()
    with pytest.raises(KeyboardInterrupt):
        next(silent_pipe)


def test_a_lost_keyboard_interrupt_still_ends_the_wait(silent_pipe, request):
    # A Spark session in this process has installed another handler.
    request.addfinalizer(
        partial(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
    )
    with pipes.calling_in_silence(lambda: None):
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)
        with pytest.raises(KeyboardInterrupt):
            next(silent_pipe)
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
