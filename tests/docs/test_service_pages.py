"""The examples of the pages about the service are true."""

import asyncio
import re
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml

from sardonyx import Broker, Document
from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings
from tests.service.conftest import listening, soon
from tests.support import manual
from tests.support.drivers.curl_examples import follow as follow_commands
from tests.support.feeds import atom, item, rss, serving
from tests.support.servers.smtp import mail_server


def test_the_settings_of_sources_can_be_read(tmp_path: Path) -> None:
    file = tmp_path / "service.yaml"
    file.write_text(manual.code(manual.read("guides/sources.md", "Sources: feeds and folders"), "yaml")[0])
    streams = ServiceSettings.read(file).streams
    assert [source.poll_seconds for stream in streams.values() for source in stream.sources] == [60, 300, 1]


@pytest.mark.parametrize(
    ("page", "heading", "streams"),
    [
        ("guides/sources.md", "Add a feed without its old entries", ["news"]),
        ("guides/sources.md", "Follow a polled snapshot", ["traffic"]),
        ("guides/sources.md", "Take documents out of JSON messages", ["trains", "weather"]),
        ("guides/sources.md", "Follow numbered files", ["map", "papers"]),
        ("guides/profiles.md", "Unwrap envelopes", ["invoices"]),
        ("guides/invoices.md", "Check invoices as they arrive", ["invoices", "bank"]),
    ],
)
def test_the_settings_of_each_task_can_be_read(page: str, heading: str, streams: list[str]) -> None:
    texts = manual.code(manual.read(page, heading), "yaml")
    assert [stream for text in texts for stream in ServiceSettings(**yaml.safe_load(text)).streams] == streams


@pytest.mark.parametrize(
    ("page", "heading"),
    [
        ("guides/delivery.md", "Let recipients confirm and unsubscribe"),
        ("guides/brokers.md", "Read from Kafka"),
        ("guides/brokers.md", "Write to Kafka"),
        ("guides/service-joins.md", "Timestamps and lateness"),
        ("guides/service-joins.md", "Business dates"),
        ("guides/service-joins.md", "Report a missing reply"),
    ],
)
def test_the_first_settings_of_a_section_are_valid(page: str, heading: str) -> None:
    given = yaml.safe_load(manual.code(manual.read(page, heading), "yaml")[0])
    assert ServiceSettings(**given).model_fields_set >= set(given)


def test_a_tenant_may_take_the_steps_that_resume_a_subscription(tmp_path: Path) -> None:
    text = manual.read("guides/tenants.md", "Share the service among tenants", "Resume a suspended subscription")
    commands = "".join(re.findall(r"```sh\n(.*?)```", text, re.DOTALL))

    async def run() -> None:
        async with listening(service := Service(ServiceSettings(data=tmp_path / "data"))):
            url = service.stages.channels.base_url
            await asyncio.to_thread(follow_commands, f"```sh\n{commands}```", url, tmp_path)

    asyncio.run(run())


def test_the_profile_that_the_page_makes_works(tmp_path: Path) -> None:
    page = manual.read("guides/profiles.md", "Write a profile")
    (tmp_path / "samples").mkdir()
    (tmp_path / "profile.yaml").write_text(manual.code(page, "yaml")[0])
    (tmp_path / "samples" / "pallet.xml").write_text(manual.code(page, "xml")[0])
    profile = Profile.load(tmp_path)
    facts = profile.facts(profile.sample("pallet.xml"))
    assert (facts.document_id, facts.title) == ("7001", "Chairs for All")
    broker = Broker()
    broker.register("example", profile.examples[0].query, namespaces=profile.namespaces)
    assert broker.match(profile.sample("pallet.xml")) == ["example"]


def test_every_profile_is_in_the_table() -> None:
    text = manual.read("guides/profiles.md")
    assert all(f"`{name}`" in text for name in Profile.names())


def test_queries_of_the_alerts_page_match_the_samples() -> None:
    cap = Profile.load("cap")
    queries = re.findall(r"`(/cap:alert\[.*?\])`", manual.read("guides/public-alerts.md"))
    assert len(queries) == 2
    for query in queries:
        broker = Broker()
        broker.register("query", query, namespaces=cap.namespaces)
        assert any(broker.match(cap.sample(name)) for name in cap.samples())


def test_the_condition_of_the_alerts_page_leaves_out_only_expired_alerts() -> None:
    (query,) = re.findall(r"`(//cap:info\[not.*?)`", manual.read("guides/public-alerts.md"))
    broker = Broker()
    broker.register("valid", query, language="xpath3", namespaces=Profile.load("cap").namespaces)

    def matches(expires: str | None) -> bool:
        info = "" if expires is None else f"<expires>{expires}</expires>"
        alert = f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.1'><info>{info}</info></alert>"
        return bool(broker.match(Document("a", alert, arrival=datetime(2026, 5, 4, 12, tzinfo=UTC))))

    assert not any(map(matches, ["2012-08-30T12:00:00-06:00", "2026-05-04T13:59:00+02:00"]))
    assert all(map(matches, ["2026-05-04T06:01:00-06:00", None, "", "soon"]))


def test_the_steps_of_the_snapshot_page_notify_once_of_each_accident(tmp_path):
    page = manual.read("guides/sources.md", "Follow a polled snapshot")
    record = "<situation id='{}'><situationRecord xsi:type='{}'/></situation>"

    def snapshot(*kinds):
        records = "".join(record.format(*each) for each in enumerate(kinds))
        return f"<payload xmlns='urn:datex' xmlns:xsi='urn:xsi'>{records}</payload>"

    async def follow():
        async with serving() as site:
            site.put("/situations.xml.gz", snapshot())
            settings = yaml.safe_load(manual.code(page, "yaml")[0].replace("https://example.org", site.url))
            settings["streams"]["traffic"]["sources"][0]["every_seconds"] = 1
            async with listening(service := Service(ServiceSettings(data=tmp_path / "sardonyx-data", **settings))):
                steps = manual.code(page, "sh")[0].replace("http://127.0.0.1:8484", service.stages.channels.base_url)
                await asyncio.to_thread(subprocess.check_output, ["bash", "-ec", steps], cwd=tmp_path)
                site.put("/situations.xml.gz", snapshot("Accident", "Roadworks", "sit:Accident"))
                await soon(lambda: len(service.documents()) == 3)
                assert sorted(each.notifications for each in service.documents()) == [0, 1, 1]

    asyncio.run(follow())


def test_the_steps_of_the_feeds_page_mail_the_items_with_a_keyword(tmp_path, monkeypatch):
    page = manual.read("guides/feeds.md", "Set it up from a file")
    monkeypatch.setenv("SMTP_USER", "me@example.org")
    monkeypatch.setenv("SMTP_PASSWORD", "p@ss/word&")
    monkeypatch.setattr("socket.getfqdn", lambda name="": "client.example.org")  # for EHLO, smtplib would ask DNS

    async def follow(mailbox):
        async with serving() as site:
            site.put("/news.xml", rss())
            text = manual.code(page, "yaml")[0].replace("https://example.org", site.url).replace("mailtos:", "mailto:")
            settings = yaml.safe_load(text.replace("smtp.example.org:587", f"127.0.0.1:{mailbox.port}"))
            settings["streams"]["news"]["sources"][0]["every_seconds"] = 1
            service = Service(ServiceSettings(data=tmp_path / "sardonyx-data", **settings))
            async with listening(service):
                steps = manual.code(page, "sh")[0].replace("http://127.0.0.1:8484", service.stages.channels.base_url)
                said = await asyncio.to_thread(subprocess.check_output, ["bash", "-ec", steps], cwd=tmp_path, text=True)
                assert '"status":250' in said
                site.put("/news.xml", rss(item("1", "PYTHON is out"), item("2", "Pythons sleep")))
                await soon(lambda: len(mailbox.mails) == 2)
                site.put("/news.xml", atom("<id>3</id><title>Releases</title><summary>A new Python</summary>"))
                await soon(lambda: len(mailbox.mails) == 3)

    with mail_server() as mailbox:
        asyncio.run(follow(mailbox))
    assert mailbox.subjects() == ["Test from Sardonyx", "PYTHON is out", "Releases"]
    assert set(mailbox.logins) == {("me@example.org", "p@ss/word&")}
    assert all(mail.recipients == ["me@example.org"] for mail in mailbox.mails)
