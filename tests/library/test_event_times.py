"""Event times as people write them, in every place that reads a time from text."""

import json
import logging
import random
from datetime import UTC, datetime, timedelta, timezone
from email.utils import format_datetime
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.cli import codes, main
from sardonyx.model import parse_time
from sardonyx.profiles import Profile
from sardonyx.settings import JoinSettings
from tests.cli.output import json_lines

JOIN = "//on->a[@k->x] FOLLOWED BY{x = y, 5 min} //off->b[@k->y]"

FORMS = {
    "2025-03-09T14:20:30": [
        "2025-03-09T14:20:30Z",
        " 2025-03-09t14:20:30z\n",
        "2025-03-09 15:20:30 +0100",
        "2025-03-09 15:20:30 +0100 CET",
        "2025-03-09T19:50:30+05:30",
        "2025-03-09T09:20:30-05",
        "2025-03-09T09:20:30\u221205:00",
        "2025-03-09 14.20.30",
        "2025-03-09T15:20:30+01:00[Europe/Paris]",
        "2025-03-09 14:20:30 UTC",
        "2025/03/09 14:20:30",
        "2025-W10-7T14:20:30",
        "20250309T142030Z",
        "20250309142030",
        "20250309102030-0400",
        "Sun, 09 Mar 2025 14:20:30 GMT",
        "Sun, 09 Mar 2025 14:20:30 Z",
        "Sun, 9 Mar 25 15:20:30 CET",
        "Tue, 09 Mar 2025 10:20:30 EDT",
        "09 Mar 2025 15:20:30 +0100 (CET)",
        "Sunday, 09-Mar-25 14:20:30 GMT",
        "Sun Mar  9 14:20:30 2025",
        "Sun Mar 09 23:20:30 JST 2025",
        "Sun Mar 09 2025 15:20:30 GMT+0100 (Central European Time)",
        "09/Mar/2025:07:20:30 -0700",
        "March 9, 2025 2:20:30 PM",
        "09.03.2025 14:20:30",
        "1741530030",
        "1741530030.0",
        "1741530030000",
        "1741530030000000",
        "1741530030000000000",
    ],
    "2025-03-09T14:20:30.125000": [
        "2025-03-09 14:20:30,125",
        "2025-03-09T14:20:30.1250009Z",
        "20250309142030.125+0000",
        "20250309142030.125",
        "20250309142030125",
        "1741530030,125",
        "1741530030125",
    ],
    "2025-03-09T14:20:00": ["2025-03-09T14:20", "202503091420", "202503091520+0100", "9 Mar 2025 14:20"],
    "2025-03-09T00:00:00": ["2025-03-09", "20250309", "2025-03-09Z", "9 March 2025", "2025-03-08T24:00:00"],
    "2025-03-08T22:00:00": ["2025-03-09+02:00", "20250309+0200", "2025030822+0000", "Mar 8, 2025, 10:00 pm"],
    "1999-03-09T00:00:00": ["09 Mar 99 12:00 AM", "920937600000"],
    "1970-01-01T00:33:45": ["2025", "2025.0"],
    "1970-01-01T00:00:01.500000": ["1.5", "1,5"],
    "1969-12-31T23:59:59.999999": ["-0.000001"],
    "1970-08-23T09:05:09": ["20250309.0"],
    "1972-09-27T00:00:00": ["86400000"],
}


@pytest.mark.parametrize(("text", "moment"), [(text, moment) for moment, texts in FORMS.items() for text in texts])
def test_times_are_read_as_their_writers_mean_them(text: str, moment: str) -> None:
    assert parse_time(text).isoformat() == f"{moment}+00:00"


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("03/09/2025", "write the year first"),
        ("23/09/2025 10:00", "write the year first"),
        ("Sun, 09 Mar 2025 14:20:30 IST", "an offset such as"),
        ("Sun Mar 09 14:20:30 BST 2025", "an offset such as"),
        ("2025030914", "append 00"),
        ("20250231", "no such day"),
        ("100000000000", "seconds or milliseconds"),
        ("133860036300000000", "FILETIME"),
        ("1,250", "thousands or decimals"),
        *((text, "write ISO 8601") for text in ("", "soon", "2025-02-30", "2025-03-09T25:00", "1e3", ".5", "\ud800")),
        *((text, "write ISO 8601") for text in ("20250309146000", "2025-03-09T14:20:30 01:00", "2025-03-091")),
        *((text, "write ISO 8601") for text in ("4 May 13:15", "2025-03-09T13.5")),
        ("9999-12-31T23:59:59-01:00", "years 1 to 9999"),
    ],
)
def test_other_texts_are_refused_with_a_remedy(text: str, remedy: str) -> None:
    with pytest.raises(ValueError, match=remedy) as caught:
        parse_time(text)
    assert str(caught.value).startswith(repr(text))


def test_what_python_writes_is_read() -> None:
    chance = random.Random(1)
    for _ in range(300):
        zone = timezone(timedelta(minutes=15 * chance.randint(-48, 56)))
        moment = datetime.fromtimestamp(chance.randrange(10**9, 2 * 10**9), zone)
        written = [moment.isoformat(), str(moment), format_datetime(moment), f"{moment:%Y%m%d%H%M%S%z}"]
        written += [moment.astimezone(UTC).ctime(), f"{moment:%G-W%V-%uT%H%M%S%z}", f"{moment.timestamp():.0f}"]
        assert [parse_time(text) for text in written] == [moment] * len(written)


def test_dates_without_separators_are_days_apart_and_an_ambiguous_time_is_a_dead_letter() -> None:
    broker = Broker(BrokerSettings(joins=JoinSettings(timestamps={"s": "/*/@at"})))
    broker.register("soon", JOIN, language="xscl")
    events = [("on", "20250309"), ("off", "20250310"), ("on", "1741651200000"), ("off", "20250311000400+0000")]
    events.append(("off", "03/11/2025"))
    report = broker.publish_many(Document(at, f"<{name} k='1' at='{at}'/>", "s") for name, at in events)
    assert [each.documents for each in report.notifications] == [("1741651200000", "20250311000400+0000")]
    (letter,) = report.dead_letters
    assert letter.kind == "timestamp"
    assert letter.message.startswith('/*/@at gives "03/11/2025", which is ambiguous')


def test_a_duplicate_behind_the_watermark_is_late_and_changes_nothing() -> None:
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness=timedelta(seconds=3))))
    broker.register("soon", JOIN, language="xscl")
    on, off, later = (
        Document(str(second), f"<{name} k='1'/>", timestamp=datetime(2025, 3, 9, 0, 0, second))
        for second, name in ((0, "on"), (2, "off"), (9, "off"))
    )
    report = broker.publish_many([on, off, on, later, on], together=False)
    assert ([each.documents for each in report.notifications], report.repetitions) == ([("0", "2"), ("0", "9")], 1)
    (letter,) = report.dead_letters
    assert (letter.kind, "If it repeats an earlier document" in letter.message) == ("late_document", True)


def test_the_command_line_reads_the_same_forms(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    today = "/on[current-dateTime() = xs:dateTime('2025-03-09T13:00:00Z')]"
    queries = [{"id": "soon", "language": "xscl", "query": JOIN}, {"id": "now", "language": "xpath3", "query": today}]
    Path("s.json").write_text(json.dumps(queries))
    rows = [("on", "202503091420"), ("off", 1741530030000), ("off", "03/09/2025")]
    Path("d.jsonl").write_text("\n".join(json.dumps({"payload": f"<{n} k='1'/>", "timestamp": at}) for n, at in rows))
    arrival = "9 Mar 25 14:00 CET"
    result = CliRunner().invoke(
        main, ["match", "-s", "s.json", "--json", "--arrival", arrival, "--time-zone", "UTC", "d.jsonl"]
    )
    now, refused, soon = json_lines(result.stdout)
    assert (now["subscription_id"], soon["documents"]) == ("now", ["d.jsonl:1", "d.jsonl:2"])
    assert "'03/09/2025' is ambiguous" in refused["error"]["message"]
    assert "is no timestamp" in CliRunner().invoke(main, ["match", "-s", "s.json", "--arrival", "2025", "-"]).stderr


@pytest.mark.parametrize(
    ("at", "code"), [("202503091424", codes.FOUND), ("202503091426", codes.NOTHING), ("soon", codes.REFUSED)]
)
def test_explain_takes_the_event_times_of_a_join(tmp_path: Path, at: str, code: int) -> None:
    (tmp_path / "s.json").write_text(json.dumps([{"id": "soon", "language": "xscl", "query": JOIN}]))
    (tmp_path / "1.xml").write_text("<on k='1' at='202503091420'/>")
    (tmp_path / "2.xml").write_text(f"<off k='1' at='{at}'/>")
    files = [str(tmp_path / name) for name in ("s.json", "1.xml", "2.xml")]
    result = CliRunner().invoke(main, ["explain", "--subscription-id", "soon", "--timestamp", "/*/@at", "-s", *files])
    assert result.exit_code == code, result.output


def test_a_profile_reads_zone_names_and_logs_what_it_cannot_read(caplog: pytest.LogCaptureFixture) -> None:
    def time_of(text: str) -> datetime | None:
        return Profile.load("rss").facts(f"<item><title>t</title><pubDate>{text}</pubDate></item>").timestamp

    assert time_of("Sun, 09 Mar 2025 15:20:30 CET") == datetime(2025, 3, 9, 14, 20, 30, tzinfo=UTC)
    assert time_of("2025") is None
    caplog.clear()
    with caplog.at_level(logging.WARNING, "sardonyx"):
        assert time_of("03/09/2025") is time_of("04/09/2025") is None
    (message,) = caplog.messages
    assert "'03/09/2025' is ambiguous" in message


def test_changing_a_join_warns_that_it_forgets() -> None:
    broker, join = Broker(), Subscription("soon", JOIN, "xscl")
    assert broker.register_many([join]).warnings == broker.register_many([join]).warnings == ()
    broker.publish("<on k='1'/>")
    with pytest.warns(UserWarning, match="starts with an empty state"):
        broker.register("soon", JOIN.replace("FOLLOWED BY", "JOIN"), language="xscl")
    assert len(broker.publish("<off k='1'/>")) == 0
    (warning,) = broker.register_many([join, Subscription("new", JOIN, "xscl")]).warnings
    assert ("'soon'" in warning, "more)" in warning) == (True, False)


@pytest.mark.parametrize(
    ("text", "moment"),
    [
        ("2026-05-04 13h30", "13:30:00"),
        ("04.05.2026 13 h 30 CEST", "11:30:00"),
        ("4 May 2026 9H05", "09:05:00"),
        ("2026-05-04 13h30m15s +02:00", "11:30:15"),
        ("2026-05-04 13h", "13:00:00"),
        ("04.05.2026, 13:30 Uhr", "13:30:00"),
    ],
)
def test_times_with_the_sign_of_hours(text: str, moment: str) -> None:
    assert parse_time(text).isoformat() == f"2026-05-04T{moment}+00:00"


@pytest.mark.parametrize("text", ["2026-05-04 13h75", "2026-05-04 13h3", "2026-05-04 13u30"])
def test_a_wrong_time_of_day_is_not_blamed_on_the_zone(text: str) -> None:
    with pytest.raises(ValueError, match="is no timestamp"):
        parse_time(text)


@pytest.mark.parametrize(
    ("times", "meaning"),
    [
        (["260504", "260505"], "YYMMDD"),
        (["2019", "2020"], "a year,"),
        (["202605", "202606"], "a year and a month"),
        (["46146.5", "46147"], "day number"),
        (["1", "2019", "260504"], None),
        (["260504.0", "260505.0"], None),
        (["20260504", "20260505"], None),
    ],
)
def test_seconds_that_may_be_dates_are_refused(times: list[str], meaning: str | None) -> None:
    broker = Broker(timestamp="/e/@at")
    broker.register("pair", "/e->a[@k->x] FOLLOWED BY{x = y, 30 d} /e->b[@k->y]", language="xscl")
    reports = [broker.publish(Document(at, f"<e k='1' at='{at}'/>", "s")) for at in times]
    assert [len(each) for each in reports] == (list(range(len(times))) if meaning is None else [0, 0])
    letters = [(letter.kind, str(meaning) in letter.message) for each in reports for letter in each.dead_letters]
    assert letters == ([] if meaning is None else [("timestamp", True)] * 2)
