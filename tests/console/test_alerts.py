"""The form of an alert, as a browser without JavaScript sends it."""

import html
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from sardonyx import Broker
from sardonyx.inputs.feeds.json_feed import as_atom
from sardonyx.profiles import Profile
from sardonyx.service.rules.searches import Formats, surprises
from tests.service.channels.conftest import mailbox  # noqa: F401
from tests.service.tenants.conftest import on_both, site  # noqa: F401
from tests.support.feeds import atom, item, rss

STREAMS = {"news": {"profile": "rss"}, "blogs": {"profile": "atom"}, "warnings": {"profile": "cap"}, "mixed": {}}
ANA = {"to": "channel:mail", "address": "ana@example.org"}
DAILY = {"when": "daily", "at": "07:30", "time_zone": "Europe/Zurich"}
RDF = "xmlns:rdf='http://www.w3.org/1999/02/22-rdf-syntax-ns#' xmlns='http://purl.org/rss/1.0/'"
CAP = "urn:oasis:names:tc:emergency:cap:1.2"


def in_each_format(title, text):
    """A document of each format; their feeds and dates have words of their own."""
    entry = f"<title>{title}</title><description>{text}</description>"
    json_feed = {"version": "https://jsonfeed.org/version/1.1", "items": [{"title": title, "content_text": text}]}
    return {
        "rss": rss(f"<item>{entry}<pubDate>Sun, 03 May 2026 10:00:00 GMT</pubDate></item>", title="Sun"),
        "rdf": f"<rdf:RDF {RDF}><channel><title>Sun</title></channel><item>{entry}</item></rdf:RDF>",
        "atom": atom(f"<id>sun</id><title>{title}</title><summary>{text}</summary>"),
        "json": as_atom(json.dumps(json_feed).encode()).decode(),
        "cap": f"<alert xmlns='{CAP}'><sender>sun</sender><info>{entry.replace('title', 'headline')}</info></alert>",
        "other": f"<order><item>{entry}</item></order>",
    }


@pytest.fixture
def operator(site, mailbox):  # noqa: F811
    return site.start(streams=STREAMS, channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}})


def send(user, status=200, **fields):
    page = user.ask("POST", "/alerts/new", data={"do": "save", **fields})
    assert page.status_code == status, re.findall('class="problem".*', page.text)
    return page.text


def shown(user, name):
    """The fields that a browser would send from the form of a saved alert."""
    page = user.get(f"/alerts/new?alert={name}")
    fields = dict(re.findall(r'<input [^>]*?name="(\w+)"[^>]*? value="([^"]*)"', page))
    fields |= dict(re.findall(r'<textarea [^>]*?name="(\w+)"[^>]*>([^<]*)', page))
    for field, options in re.findall(r'<select [^>]*?name="(\w+)">(.*?)</select>', page, re.DOTALL):
        fields[field] = (re.findall(r'value="([^"]*)"[^>]* selected', options) or re.findall('value="(.*?)"', options))[
            0
        ]
    fields |= {"once": "on"} if re.search(r'name="once"[^>]* checked', page) else {}
    del fields["form_ticket"]  # each page has a new one
    return {field: html.unescape(value) for field, value in fields.items()}


def schedules(user):
    """For each subscription the recipient, the times of digests, the quiet hours and the delay."""
    endpoints = {each["endpoint_id"]: each for each in user.get("/v1/endpoints")}
    return {
        each["subscription_id"]: (
            *(endpoints[each["endpoint"]].get(name) or None for name in ("recipient", "digest_at", "quiet_hours")),
            each["delay_seconds"],
        )
        for each in user.get("/v1/subscriptions")
    }


def test_an_alert_finds_its_words_in_every_format_and_in_later_streams(operator):
    send(operator, words="harbour", name="text")
    send(operator, words="harbour", name="title", look="title")
    send(operator, words="harbour -closed", name="open")
    send(operator, words="sun")
    titled, described = in_each_format("Harbour", "closed"), in_each_format("Ships", "in the harbour")
    operator.publish_many("later", {f"title-{name}": each for name, each in titled.items()})
    operator.publish_many("later", {f"text-{name}": each for name, each in described.items()})
    in_title, in_text = ([f"{place}-{name}" for name in titled] for place in ("title", "text"))
    assert [operator.told(name) for name in ("text", "title", "open", "sun")] == [
        in_title + in_text,
        in_title,
        in_text,
        [],
    ]


def test_an_alert_looks_in_the_chosen_stream_and_area(operator):
    for stream in STREAMS:
        send(operator, words="harbour", stream=stream, name=stream)
    send(operator, words="thunderstorms", stream="warnings", area="47.6,9.3 20", name="here")
    send(operator, words="thunderstorms", area="48.85,2.35 20", name="far")
    documents = in_each_format("Harbour", "")
    for stream in ("news", "blogs"):
        operator.publish_many(stream, {name: documents[name] for name in ("rss", "rdf", "atom", "json")})
    operator.publish_many(
        "warnings", {"cap": documents["cap"], "storm": Profile.load("cap").sample("storm.xml").decode()}
    )
    assert [len(operator.told(name)) for name in (*STREAMS, "here", "far")] == [4, 4, 1, 0, 1, 0]
    assert shown(operator, "here")["area"] == "47.6,9.3 20"
    assert "area cannot apply" in send(operator, do="", words="harbour", stream="mixed", area="47.6,9.3 20")


@pytest.mark.parametrize("name", [None, *Profile.names()])
def test_the_queries_of_every_profile_are_indexed(name):
    formats, broker = Formats.of(name and Profile.load(name)), Broker()
    alerts = [
        formats.subscription(
            f"{number} {only_title}", f'w{number} "a b" -c OR x{number} OR y{number}', only_title, None
        )
        for number in range(150)
        for only_title in (False, True)
    ]
    report = broker.register_many(alerts)
    assert (report.refused, report.warnings, broker.index.always_candidates) == ((), (), 0)


def test_words_may_have_any_characters(operator):
    titles = {
        "Moody's": "Moody’s cuts",
        '"l\'eau potable" -mer': "L'eau potable",
        "“big cat” isn’t": "A big cat isn't small",
        "AT&T": "AT&amp;T grows",
        "Москва OR 東京": "東京の天気",
        "שלום": "שלום עולם",
        "@ann/x?y #1": "ann xzy 1",
        "a')] | //*[('": "nothing",
    }
    for words in list(titles)[:-1]:
        assert "Change</a>" in send(operator, words=words)
    assert "Not saved: the search has" in send(operator, 422, words=list(titles)[-1])
    operator.publish_many("news", {words: rss(item(f"g{at}", titles[words])) for at, words in enumerate(titles)})
    told = {each["document_id"]: each["subscription_id"] for each in operator.get("/v1/notifications")}
    assert list(told) == list(titles)[:-1]
    assert len(operator.get("/v1/notifications")) == len(told)
    assert shown(operator, told['"l\'eau potable" -mer'])["words"] == '"l\'eau potable" -mer'


def test_the_preview_marks_the_words_and_keeps_text_as_text(operator):
    text = f"<description>{'Other words. ' * 30}The caf&amp;eacute; &lt;b>opens&lt;/b>.</description>"
    operator.publish("news", "1", rss(item("1", "&lt;x-y z=1> Café &amp; tea", more=text)))
    operator.publish("news", "2", rss(item("2", "Tea")))
    page = send(operator, do="", words="cafe")
    assert "1 of the last 2 documents" in page
    assert "&lt;x-y z=1&gt; <mark>Café</mark> &amp; tea" in page
    assert "words. The <mark>café</mark> opens." in page
    assert "sx:search(rss:title | rss:description" in page
    assert "finds whole words only" in send(operator, do="", words="caf")
    assert "contains()" not in send(operator, do="", words="C++")
    assert operator.get("/v1/subscriptions") == []


def test_the_preview_shows_a_match_outside_the_summary(operator):
    fields = "<title>A</title><summary>Short</summary><content>A long ferry</content><category term='Boats'/>"
    operator.publish("mixed", "1", atom(fields))
    assert "A long <mark>ferry</mark>" in send(operator, do="", words="ferry")
    assert "<mark>Boats</mark>" in send(operator, do="", words="boats")


def test_the_preview_warns_of_habits_from_other_search_boxes(operator):
    advice = {
        "python, rust": "Did you mean: python OR rust",
        '"big cat",dog': "unless OR stands between",
        "python books or rust": "how far its alternatives reach",
        "python - snake": "directly before",
        "python –snake": "directly before",
        "site:example.org python": "no names of fields",
        "'big cat'": "double quotation marks",
        '-cat NOT "big dog"': "everything else is sent",
    }
    for words, expected in advice.items():
        assert send(operator, do="", words=words).count(expected) == 1
    for words in ('"to be, or not to be"', "10,000 e-mail", "-snake python OR rust", "l'eau d'ici", "std::vec 9:30"):
        assert surprises(words) == []


def test_a_new_alert_has_prefixes(operator):
    send(operator, words="pyth* -snake*", name="new")
    operator.publish_many("news", {text: rss(item(text, text)) for text in ("Pythons", "Python snakes", "CPython")})
    assert operator.told("new") == ["Pythons"]
    assert shown(operator, "new")["words"] == "pyth* -snake*"
    page = send(operator, do="", words="pyth*")
    assert "<mark>Pythons</mark>" in page
    assert "ignores" not in page


@pytest.mark.parametrize("has_option", [False, True])
def test_a_stored_alert_is_edited_with_or_without_the_option(operator, has_option):
    old = Formats.of(Profile.load("rss")).subscription("old", "pyth*", False, "news", has_option=has_option)
    operator.subscribe("old", old.query, namespaces=old.namespaces, stream="news")
    fields = shown(operator, "old")
    assert fields["words"] == "pyth*"
    send(operator, **fields | {"words": "pyth* OR rust*"})
    operator.publish_many("news", {text: rss(item(text, text)) for text in ("Pythons", "Rusty", "Orbit")})
    assert operator.told("old") == ["Pythons", "Rusty"]


def test_an_article_comes_once_and_a_warning_every_time(operator):
    def entry(guid="1", title="Flood", link="https://example.org/a", text="", more=""):
        return rss(item(guid, title, link, f"<description>{text}</description>{more}"))

    severity = f"<severity xmlns='{CAP}'>Minor</severity>"
    noon, midnight = (f"<pubDate>04 May 2026 {hour}:00:00 +0000</pubDate>" for hour in ("12", "00"))
    bare = "<item><title>Flood</title><link>https://example.org/</link>{}</item>"
    alert = in_each_format("Flood", "")["cap"]
    documents = {
        "first": entry(),
        "repeat edited": entry(text="More"),
        "repeat in another feed": entry().replace("News", "Culture"),
        "repeat in Atom": atom("<title>Flood</title><link href='https://example.org/a'/><id>1</id>"),
        "repeat with tracking": entry(link="https://example.org/a?utm_source=culture#top"),
        "repeat with a fragment": atom("<title>Flood</title><link href='https://example.org/a#rss'/><id>1</id>"),
        "new title": entry(title="Flood, severe"),
        "same page": entry(guid="2"),
        "same guid elsewhere": entry(link="https://example.com/a"),
        "fields of an alert": entry(more=severity),
        "fields of an alert, worse": entry(more=severity.replace("Minor", "Extreme")),
        "no id": rss(bare.format("")),
        "no id again": rss(bare.format("<description>Worse</description>")),
        "dated": rss(bare.format("<pubDate>Sun, 03 May 2026 10:00:00 GMT</pubDate>")),
        "dated later": rss(bare.format("<pubDate>Mon, 04 May 2026 10:00:00 GMT</pubDate>")),
        "dated, of another region": rss(
            bare.format("<pubDate>Mon, 04 May 2026 10:00:00 GMT</pubDate>").replace("org/", "org/?region=2")
        ),
        "original": entry("a", "Flood today", more=noon),
        "repeat under another guid": entry("b", "Flood today", "https://example.org/a?utm_source=b", more=noon),
        "repeat with another text in another feed": entry("i", "Flood today", text="Copy", more=noon).replace(
            "News", "Planet"
        ),
        "another warning under that heading": entry("j", "Flood today", text="In the next valley", more=noon),
        "repeat in another zone": atom(
            "<id>c</id><title>Flood today</title><link href='https://example.org/a'/>"
            "<published>2026-05-04T14:00:00+02:00</published>"
        ),
        "next of a series": entry("d", "Flood today", more=noon.replace("04 May", "05 May")),
        "another query": entry("e", "Flood today", "https://example.org/a?id=2", more=noon),
        "dated by the day": entry("f", "Flood today", more=midnight),
        "repeat of that day": entry("g", "Flood today", more=midnight),
        "worse on that day": entry("h", "Flood today", text="Worse", more=midnight),
        "alert": alert,
        "alert again": alert,
    }
    assert re.search(r'name="once"[^>]* checked', operator.get("/alerts/new"))
    send(operator, words="flood", once="on")
    send(operator, words="flood", once="on", stream="warnings", name="cap")
    send(operator, words="flood", name="all")
    operator.publish_many("mixed", documents)
    assert operator.told("flood") == [name for name in documents if not name.startswith("repeat")]
    assert operator.told("all") == list(documents)
    assert operator.get("/v1/subscriptions/cap")["once_per"] is None


RELEASED_ARTICLE_KEY = (
    "substring(normalize-space(concat(//rss:item/rss:guid | //rss:item[not(rss:guid)]/rss:pubDate | "
    "//rss:item[not(rss:guid)]/dc:date, substring-before(concat(translate(//rss:item/rss:link, '#', '?'), '?'), '?'), "
    "//rss:item[not(rss:guid)]/rss:link, //rss:item/rss:title, //atom:entry/atom:id, substring-before(concat(translate("
    "//atom:entry/atom:link[not(@rel) or @rel = 'alternate']/@href, '#', '?'), '?'), '?'), //atom:entry/atom:title, '')"
    "), 1 div boolean(//rss:item[rss:guid or @rdf:about or rss:pubDate] [not(.//cap:* or gdacs:* or georss:* or "
    "*/@type = 'application/cap+xml')] or //atom:entry[atom:id][not(.//cap:* or georss:* or */@type = "
    "'application/cap+xml')]))"
)


def test_a_stored_alert_gets_copies_until_its_option_is_set_anew(operator):
    def publish(**guids):
        noon = "<pubDate>04 May 2026 12:00:00 +0000</pubDate>"
        entries = {name: item(guid, "Flood", "https://example.org/a", noon) for name, guid in guids.items()}
        operator.publish_many("news", {name: rss(each) for name, each in entries.items()})

    old = Formats.of(Profile.load("rss")).subscription("old", "flood", False, "news")
    operator.subscribe("old", old.query, namespaces=old.namespaces, stream="news", once_per=RELEASED_ARTICLE_KEY)
    publish(first="1", copy="2")
    fields = shown(operator, "old")
    assert fields["once"] == "on"
    send(operator, **fields | {"words": "flood OR storm"})
    publish(repeat="1", third="3")
    for once in ("", "on"):
        send(operator, **fields | {"once": once})
    publish(fourth="4", suppressed="5")
    assert operator.told("old") == ["first", "copy", "third", "fourth"]


@on_both
def test_alerts_share_an_endpoint_only_if_they_share_its_schedule(operator):
    ana = "ana@example.org"
    send(operator, words="a", **ANA)
    send(operator, words="a2", **ANA | {"address": " Ana@example.org"})
    send(operator, words="b", **ANA, when="hourly")
    send(operator, words="c", **ANA, **DAILY)
    send(operator, words="d", to="endpoint:ana-example.org", **DAILY)
    send(operator, words="e", **ANA, quiet_from="22:00", quiet_until="07:00")
    expected = {
        "a": (ana, None, None, None),
        "a2": (ana, None, None, None),
        "b": (ana, [f"{hour:02}:00" for hour in range(24)], None, None),
        "c": (ana, ["07:30"], None, None),
        "d": (ana, ["07:30"], None, None),
        "e": (ana, None, "22:00-07:00", None),
    }
    assert schedules(operator) == expected
    before = operator.get("/v1/subscriptions")
    for name in expected:
        send(operator, **shown(operator, name))
    assert (operator.get("/v1/subscriptions"), len(operator.get("/v1/endpoints"))) == (before, 4)

    send(operator, **shown(operator, "c") | {"at": "18:00", "words": "other"})
    send(operator, **shown(operator, "e") | {"quiet_from": "23:00"})
    expected |= {"c": (ana, ["18:00"], None, None), "e": (ana, None, "23:00-07:00", None)}
    assert (schedules(operator), len(operator.get("/v1/endpoints"))) == (expected, 5)
    assert shown(operator, "c")["words"] == "other"
    assert f'value="{ana}"' in operator.get("/alerts/new")


def test_a_form_that_is_sent_twice_makes_one_alert(site, operator, mailbox):  # noqa: F811
    tenant = site.tenant("acme", ["news"], once_per_seconds=3600)
    fields = {"words": "python", "stream": "news", "once": "on", **ANA}
    with ThreadPoolExecutor(3) as pool:
        assert all("was sent a link" in page for page in pool.map(lambda _: send(tenant, **fields), range(3)))
    assert (list(schedules(tenant)), len(tenant.get("/v1/endpoints")), len(mailbox.mails)) == (["python"], 1, 1)
    for _ in range(2):
        send(tenant, **fields, look="title")
    assert list(schedules(tenant)) == ["python", "python 2"]
    assert "already" in send(tenant, 422, **fields | {"words": "rust"}, name="python")
    send(operator, **fields)
    assert operator.get("/v1/subscriptions/python")["endpoint"] == "ana-example.org"


def test_a_refusal_leaves_nothing_behind(site, operator, mailbox):  # noqa: F811
    tenant = site.tenant("acme", ["news"], subscriptions=1)
    fields = {"words": "python", "stream": "news", **ANA}
    for wrong, reason in [
        ({"words": ""}, "type the words"),
        ({"words": "a " * 200}, "more than 300"),
        ({"words": "https://example.org"}, "address"),
        ({"address": ""}, "type the address"),
        ({"address": "ana"}, "ana"),
        ({"area": "here"}, "cannot be read"),
        ({"quiet_from": "22:00"}, "start and an end"),
        ({**DAILY, "time_zone": "Zurich"}, "Europe/Zurich"),
        ({**DAILY, "to": ""}, "somewhere to send"),
        ({"to": "endpoint:gone"}, "no endpoint"),
        ({"stream": "blogs"}, "you have no stream"),
        ({"when": "hourly", "to": "", "quiet_from": "22:00", "quiet_until": "07:00"}, "somewhere to send"),
    ]:
        assert reason in re.search("Not saved: .*", send(tenant, 422, **fields | wrong))[0]
    assert (tenant.get("/v1/subscriptions"), tenant.get("/v1/endpoints"), mailbox.mails) == ([], [], [])

    send(tenant, **fields, **DAILY)
    before = schedules(tenant)
    assert "too many subscriptions" in send(tenant, 422, **fields | {"words": "rust", "address": "bo@example.org"})
    assert "you have no stream" in send(tenant, 422, **shown(tenant, "python") | {"when": "hourly", "stream": "blogs"})
    assert (schedules(tenant), len(tenant.get("/v1/endpoints")), len(mailbox.mails)) == (before, 1, 1)


def test_a_change_keeps_what_the_form_does_not_show(operator):
    operator.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/", "digest_at": ["08:00", "17:00"]})
    send(operator, words="python", to="endpoint:hook", when="recipient", stream="news")
    made = operator.get("/v1/subscriptions/python")
    options = {"endpoint": "hook", "delay_seconds": 600, "once_per": "//guid", "expect_every_seconds": 86_400}
    operator.subscribe("python", made["query"], stream="news", **options)
    send(operator, **shown(operator, "python") | {"words": "rust"})
    assert options.items() <= operator.get("/v1/subscriptions/python").items()
    assert "one schedule for all" in send(operator, 422, **shown(operator, "python") | DAILY)
    operator.subscribe("python", "//item[category = 'Python']")
    assert operator.ask("GET", "/alerts/new?alert=python").status_code == 409
    send(operator, 409, words="rust", changes="python")


def test_words_and_constants_get_a_warning_and_the_offer_of_a_search(operator):
    operator.publish("mixed", "1", "<order>Python</order>")
    for query, warning, words in [
        ("python", "does not search the text", "python"),
        ("python -snake", "does not search the text", "python -snake"),
        ('"python"', "true for every document", '"python"'),
        ("true()", "true for every document", ""),
        ("1 = 1", "true for every document", ""),
        ("1", "true for every document", "1"),
    ]:
        assert sum(warning in each for each in operator.subscribe("a", query)["warnings"]) == 1
        tried = operator.ask("POST", "/try", data={"query": query}).text
        assert (tried.count(warning), "Make an alert without XPath" in tried) == (1, True)
        page = operator.get("/subscriptions/a")
        assert (page.count(warning), "/alerts/new?alert=a" in page) == (1, True)
        assert shown(operator, "a")["words"] == words
    send(operator, **shown(operator, "a") | {"words": "python"})
    assert "1 of the last 1 document</strong> match it" in operator.get("/subscriptions/a")
    assert "sx:search(/, 'machine learning')" in operator.cannot_subscribe("machine learning")

    for query in ("order", "/*", "order or invoice"):
        assert operator.subscribe("a", query, once_per=None)["warnings"] == []
        assert "hint offer" not in operator.get("/subscriptions/a")
        assert "hint offer" not in operator.ask("POST", "/try", data={"query": query}).text


def test_saving_an_alert_again_finds_it_with_the_option(operator):
    old = Formats.of(Profile.load("rss")).subscription("flood", "flood", False, "news", has_option=True)
    operator.subscribe("flood", old.query, namespaces=old.namespaces, stream="news")
    send(operator, **shown(operator, "flood") | {"changes": "", "name": ""})
    operator.publish_many("news", {"a": rss(item("a", "Flood"))})
    assert operator.told("flood") == ["a"]
    assert [known["subscription_id"] for known in operator.get("/v1/subscriptions")] == ["flood"]


def test_alerts_heed_punctuation_in_scripts_without_spaces(operator):
    old = Formats.of(Profile.load("rss")).subscription("old", "東京", True, "news", has_option=True)
    operator.subscribe("old", old.query, namespaces=old.namespaces, stream="news")
    send(operator, words="東京", name="new", stream="news", look="title")
    operator.publish_many(
        "news", {name: rss(item(name, text)) for name, text in (("a", "関東、京都"), ("b", "東京都"))}
    )
    assert (operator.told("old"), operator.told("new")) == (["b"], ["b"])
    assert shown(operator, "old") | {"changes": "new", "name": "new"} == shown(operator, "new")
    send(operator, **shown(operator, "old") | {"words": "東京 OR 大阪"})
    assert shown(operator, "old")["words"] == "東京 OR 大阪"
