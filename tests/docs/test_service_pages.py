"""The examples of the pages about the service are true."""

import re
from pathlib import Path

from sardonyx import Broker
from sardonyx.profiles import Profile
from sardonyx.service import ServiceSettings


def block(page: Path, language: str, heading: str = "") -> str:
    found = re.search(rf"{heading}.*?```{language}\n(.*?)```", page.read_text(), re.DOTALL)
    assert found is not None
    return found[1]


def test_the_settings_of_sources_can_be_read(repository: Path, tmp_path: Path) -> None:
    file = tmp_path / "service.yaml"
    file.write_text(block(repository / "docs" / "guides" / "sources.md", "yaml"))
    streams = ServiceSettings.read(file).streams
    assert [source.seconds for stream in streams.values() for source in stream.sources] == [60, 300, 1]


def test_the_profile_that_the_page_makes_works(repository: Path, tmp_path: Path) -> None:
    page = repository / "docs" / "guides" / "sources.md"
    (tmp_path / "samples").mkdir()
    (tmp_path / "profile.yaml").write_text(block(page, "yaml", "# Add a format"))
    (tmp_path / "samples" / "pallet.xml").write_text(block(page, "xml"))
    profile = Profile.load(tmp_path)
    facts = profile.facts(profile.sample("pallet.xml"))
    assert (facts.document_id, facts.title) == ("7001", "Chairs for All")
    broker = Broker()
    broker.register("example", profile.examples[0].query, namespaces=profile.namespaces)
    assert broker.match(profile.sample("pallet.xml")) == ["example"]


def test_every_profile_is_in_the_table(repository: Path) -> None:
    text = (repository / "docs" / "guides" / "sources.md").read_text()
    assert all(f"`{name}`" in text for name in Profile.names())


def test_queries_of_the_alerts_page_match_the_samples(repository: Path) -> None:
    cap = Profile.load("cap")
    queries = re.findall(r"`(/cap:alert\[.*?\])`", (repository / "docs" / "guides" / "public-alerts.md").read_text())
    assert len(queries) == 2
    for query in queries:
        broker = Broker()
        broker.register("query", query, namespaces=cap.namespaces)
        assert any(broker.match(cap.sample(name)) for name in cap.samples())
