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
from tests.service.test_page import follow as follow_commands
from tests.support.feeds import atom, item, rss, serving
from tests.support.servers.smtp import mail_server


def block(page: Path, language: str, heading: str = "") -> str:
    found = re.search(rf"{heading}.*?```{language}\n(.*?)```", page.read_text(), re.DOTALL)
    assert found is not None
    return found[1]


def test_the_settings_of_sources_can_be_read(repository: Path, tmp_path: Path) -> None:
    file = tmp_path / "service.yaml"
    file.write_text(block(repository / "docs" / "guides" / "sources.md", "yaml"))
    streams = ServiceSettings.read(file).streams
    assert [source.seconds for stream in streams.values() for source in stream.sources] == [60, 300, 1]


@pytest.mark.parametrize(
    ("name", "streams"),
    [
        ("sources-feeds", ["news"]),
        ("service-once", ["news"]),
        ("sources-records", ["traffic"]),
        ("sources-json", ["trains", "weather"]),
        ("sources-numbered", ["map", "papers"]),
        ("sources-folders", ["invoices", "papers"]),
        ("profiles-envelopes", ["invoices"]),
    ],
)
def test_the_settings_of_each_task_can_be_read(name: str, streams: list[str], repository: Path) -> None:
    texts = re.findall(r"```yaml\n(.*?)```", (repository / "docs" / "guides" / f"{name}.md").read_text(), re.DOTALL)
    assert [stream for text in texts for stream in ServiceSettings(**yaml.safe_load(text)).streams] == streams


@pytest.mark.parametrize(
    "name", ["channels-consent", "service-deadlines", "service-kafka", "service-kafka-writing", "service-outages"]
)
def test_the_first_settings_of_a_page_are_valid(name: str, repository: Path) -> None:
    given = yaml.safe_load(block(repository / "docs" / "guides" / f"{name}.md", "yaml"))
    assert ServiceSettings(**given).model_fields_set >= set(given)


def test_the_settings_for_joins_at_a_site_are_valid(repository):
    given = yaml.safe_load(block(repository / "docs" / "guides" / "service-site.md", "yaml", "## If you use joins"))
    broker = ServiceSettings(**given).broker
    assert (broker.joins.lateness.total_seconds(), broker.notification_ids) == (300, "with_stream")


def test_a_tenant_may_take_the_steps_that_resume_a_subscription(repository: Path, tmp_path: Path) -> None:
    text = "".join((repository / "docs" / "guides" / f"tenants{name}.md").read_text() for name in ("", "-suspended"))
    commands = "".join(re.findall(r"```sh\n(.*?)```", text, re.DOTALL))

    async def run() -> None:
        async with listening(service := Service(ServiceSettings(data=tmp_path / "data"))):
            await asyncio.to_thread(follow_commands, f"```sh\n{commands}```", service.channels.base_url, tmp_path)

    asyncio.run(run())


def test_the_profile_that_the_page_makes_works(repository: Path, tmp_path: Path) -> None:
    page = repository / "docs" / "guides" / "profiles-writing.md"
    (tmp_path / "samples").mkdir()
    (tmp_path / "profile.yaml").write_text(block(page, "yaml"))
    (tmp_path / "samples" / "pallet.xml").write_text(block(page, "xml"))
    profile = Profile.load(tmp_path)
    facts = profile.facts(profile.sample("pallet.xml"))
    assert (facts.document_id, facts.title) == ("7001", "Chairs for All")
    broker = Broker()
    broker.register("example", profile.examples[0].query, namespaces=profile.namespaces)
    assert broker.match(profile.sample("pallet.xml")) == ["example"]


def test_every_profile_is_in_the_table(repository: Path) -> None:
    text = (repository / "docs" / "guides" / "profiles.md").read_text()
    assert all(f"`{name}`" in text for name in Profile.names())


def test_queries_of_the_alerts_page_match_the_samples(repository: Path) -> None:
    cap = Profile.load("cap")
    queries = re.findall(r"`(/cap:alert\[.*?\])`", (repository / "docs" / "guides" / "public-alerts.md").read_text())
    assert len(queries) == 2
    for query in queries:
        broker = Broker()
        broker.register("query", query, namespaces=cap.namespaces)
        assert any(broker.match(cap.sample(name)) for name in cap.samples())


def test_the_condition_of_the_alerts_page_leaves_out_only_expired_alerts(repository: Path) -> None:
    (query,) = re.findall(r"`(//cap:info\[not.*?)`", (repository / "docs" / "guides" / "public-alerts.md").read_text())
    broker = Broker()
    broker.register("valid", query, language="xpath3", namespaces=Profile.load("cap").namespaces)

    def matches(expires: str | None) -> bool:
        info = "" if expires is None else f"<expires>{expires}</expires>"
        alert = f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.1'><info>{info}</info></alert>"
        return bool(broker.match(Document("a", alert, arrival=datetime(2026, 5, 4, 12, tzinfo=UTC))))

    assert not any(map(matches, ["2012-08-30T12:00:00-06:00", "2026-05-04T13:59:00+02:00"]))
    assert all(map(matches, ["2026-05-04T06:01:00-06:00", None, "", "soon"]))


@pytest.mark.slow
def test_the_steps_of_the_snapshot_page_notify_once_of_each_accident(repository, tmp_path):
    page = repository / "docs" / "guides" / "sources-records.md"
    record = "<situation id='{}'><situationRecord xsi:type='{}'/></situation>"

    def snapshot(*kinds):
        records = "".join(record.format(*each) for each in enumerate(kinds))
        return f"<payload xmlns='urn:datex' xmlns:xsi='urn:xsi'>{records}</payload>"

    async def follow():
        async with serving() as site:
            site.put("/situations.xml.gz", snapshot())
            settings = yaml.safe_load(block(page, "yaml").replace("https://example.org", site.url))
            settings["streams"]["traffic"]["sources"][0]["every_seconds"] = 1
            async with listening(service := Service(ServiceSettings(data=tmp_path / "sardonyx-data", **settings))):
                steps = block(page, "sh").replace("http://127.0.0.1:8484", service.channels.base_url)
                await asyncio.to_thread(subprocess.check_output, ["bash", "-ec", steps], cwd=tmp_path)
                site.put("/situations.xml.gz", snapshot("Accident", "Roadworks", "sit:Accident"))
                await soon(lambda: len(service.documents()) == 3)
                assert sorted(each.notifications for each in service.documents()) == [0, 1, 1]

    asyncio.run(follow())


@pytest.mark.slow
def test_the_steps_of_the_feeds_page_mail_the_items_with_a_keyword(repository, tmp_path, monkeypatch):
    page = repository / "docs" / "guides" / "feeds.md"
    monkeypatch.setenv("SMTP_USER", "me@example.org")
    monkeypatch.setenv("SMTP_PASSWORD", "p@ss/word&")
    monkeypatch.setattr("socket.getfqdn", lambda name="": "client.example.org")  # for EHLO, smtplib would ask DNS

    async def follow(mailbox):
        async with serving() as site:
            site.put("/news.xml", rss())
            text = block(page, "yaml").replace("https://example.org", site.url).replace("mailtos:", "mailto:")
            settings = yaml.safe_load(text.replace("smtp.example.org:587", f"127.0.0.1:{mailbox.port}"))
            settings["streams"]["news"]["sources"][0]["every_seconds"] = 1
            service = Service(ServiceSettings(data=tmp_path / "sardonyx-data", **settings))
            async with listening(service):
                steps = block(page, "sh").replace("http://127.0.0.1:8484", service.channels.base_url)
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
