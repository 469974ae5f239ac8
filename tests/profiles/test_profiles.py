"""What the profiles say is true of their samples and of real documents."""

from pathlib import Path

import pytest
from lxml import etree

from sardonyx import Broker, Subscription
from sardonyx.errors import LimitError, SettingsError
from sardonyx.profiles import Profile
from tests.support.shared_data import DATA, needs_data

EXAMPLES = [(name, number) for name in Profile.names() for number in range(len(Profile.load(name).examples))]
SAMPLES = [(name, sample) for name in Profile.names() for sample in Profile.load(name).samples()]


@pytest.mark.parametrize(("name", "number"), EXAMPLES)
def test_an_example_matches_the_samples_that_it_names(name: str, number: int) -> None:
    profile = Profile.load(name)
    example = profile.examples[number]
    broker = Broker()
    broker.register(Subscription("example", example.query, namespaces=profile.namespaces))
    matched = [sample for sample in profile.samples() if broker.match(profile.sample(sample))]
    assert matched == sorted(example.matches)
    assert matched, "an example must match something"
    assert len(matched) < len(profile.samples()), "an example must leave something out"


@pytest.mark.parametrize(("name", "sample"), SAMPLES)
def test_a_sample_says_its_id_time_and_title(name: str, sample: str) -> None:
    facts = Profile.load(name).facts(Profile.load(name).sample(sample))
    assert facts.document_id
    assert facts.timestamp is not None
    assert facts.timestamp.year == 2026
    assert facts.title


def test_ids_of_samples_differ() -> None:
    ids = [Profile.load(name).facts(Profile.load(name).sample(sample)).document_id for name, sample in SAMPLES]
    assert len(set(ids)) == len(ids)


def test_entries_have_the_feed_around_them_and_a_fingerprint_of_their_own() -> None:
    rss = Profile.load("rss")
    feed = (
        b"<?xml version='1.0'?>\n<rss>\n <channel>\n  <title>T %d</title>\n"
        b"  <item><guid>1</guid></item>\n  <item><guid>2</guid></item>\n  <ttl>5</ttl>\n  <item><guid>3</guid></item>\n"
        b" </channel>\n</rss>"
    )
    entries = list(rss.split(feed % 1))
    assert [rss.facts(entry.payload).document_id for entry in entries] == ["1", "2", "3"]
    broker = Broker()
    broker.register("copied", "/rss/channel[title = 'T 1' and ttl = 5]/item[guid = 2]")
    assert [broker.match(entry.payload) for entry in entries] == [[], ["copied"], []]
    # The title of the feed changed, and no entry did.
    assert [entry.fingerprint for entry in rss.split(feed % 2)] == [entry.fingerprint for entry in entries]
    assert len({entry.fingerprint for entry in entries}) == 3


@pytest.mark.parametrize("encoding", ["utf-8", "iso-8859-1", "windows-1252", "utf-16"])
def test_feeds_of_all_encodings_fall_into_entries(encoding: str) -> None:
    text = f"<?xml version='1.0' encoding='{encoding}'?><rss><channel><title>é</title><item><guid>ä</guid></item>"
    feed = f"{text}<item><guid>ö</guid></item></channel></rss>".encode(encoding)
    rss = Profile.load("rss")
    assert [rss.facts(entry.payload).document_id for entry in rss.split(feed)] == ["ä", "ö"]


CAP_LINKS = [
    "<atom:link xmlns:atom='http://www.w3.org/2005/Atom' type='application/cap+xml' href='/a.xml'/>",
    "<enclosure type='application/cap+xml' url='/a.xml'/>",
    "<g:cap xmlns:g='http://www.gdacs.org'>/a.xml</g:cap>",
]


@pytest.mark.parametrize("link", CAP_LINKS)
def test_the_link_to_the_alert_goes_before_that_to_a_page_about_it(link: str) -> None:
    item = f"<rss><channel><item><link>/page.html</link>{link}</item></channel></rss>"
    assert Profile.load("rss").facts(item).link == "/a.xml"


def test_a_feed_of_which_each_entry_would_be_huge_is_refused() -> None:
    rss = Profile.load("rss")
    around = "<title>" + "x" * 300_000 + "</title>"
    with pytest.raises(LimitError, match="surround"):
        next(rss.split(f"<rss><channel>{around}<item/></channel></rss>"))
    with pytest.raises(LimitError, match="more than 10,000 entries"):
        next(rss.split(f"<rss><channel>{'<item/>' * 10_001}</channel></rss>"))


def test_a_folder_of_ones_own_is_a_profile(tmp_path: Path) -> None:
    (tmp_path / "profile.yaml").write_text("title: Orders\nabout: Ours.\ndocument: {id: /order/@id}\n")
    assert Profile.load(tmp_path).facts("<order id='7'/>").document_id == "7"
    other = tmp_path / "other"
    other.mkdir()
    (other / "profile.yaml").write_text("title: Orders\nabout: Ours.\ndocument: {id: '/order['}\n")
    with pytest.raises(SettingsError, match="id 0"):
        Profile.load(other).facts("<order/>")
    (other / "profile.yaml").write_text("- title\n")
    with pytest.raises(SettingsError, match="must be a mapping"):
        Profile.load(str(other) + "/.")


def test_real_feeds_fall_into_the_entries_that_another_parser_counts() -> None:
    counted = 0
    for path in sorted((DATA / "docs").glob("feeds-*/*")):
        payload = path.read_bytes()
        try:
            tree = etree.fromstring(payload, etree.XMLParser(resolve_entities=False, no_network=True))
        except etree.XMLSyntaxError:
            continue
        profile = Profile.of_feed(payload)
        if profile is None:
            continue
        entries = list(profile.split(payload))
        expected = tree.xpath("//*[local-name() = 'item' or local-name() = 'entry']")
        assert len(entries) == len(expected), path.name
        for entry in entries[:3]:
            facts = profile.facts(entry.payload)
            assert facts.document_id or facts.title or facts.link, path.name
        counted += len(entries)
    assert counted > 3000


@needs_data
@pytest.mark.parametrize(
    ("name", "pattern", "least"),
    [
        ("voevent", "voevent/**/*.xml", 700),
        ("ubl", "invoices-xrechnung/*_ubl.xml", 15),
        ("camt", "iso20022/*camt*05[234]*", 10),
    ],
)
def test_real_documents_say_their_id_time_and_title(name: str, pattern: str, least: int) -> None:
    profile = Profile.load(name)
    found = 0
    for path in sorted((DATA / "docs").glob(pattern)):
        facts = profile.facts(path.read_bytes())
        assert facts.document_id, path.name
        assert facts.timestamp, path.name
        assert facts.title, path.name
        found += 1
    assert found >= least
