"""Reading feeds without the service: versions, charsets, repair, fingerprints and content."""

import io
import socket

import feedparser
import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st
from lxml import etree

from sardonyx.errors import DocumentError
from sardonyx.inputs.charsets import apply_charset
from sardonyx.inputs.feeds import EntryContent, entry_content, formats, read_feed
from sardonyx.inputs.feeds.links import split_credentials
from sardonyx.inputs.feeds.repair import repair_markup
from sardonyx.profiles import Profile
from tests.support.feeds import atom, item, rss
from tests.support.shared_data import DATA, needs_data

RDF = "xmlns:rdf='http://www.w3.org/1999/02/22-rdf-syntax-ns#'"
ITEMS = item("1", "A") + item("2", "B")
OLD_ATOM = "http://purl.org/atom/ns#"


def titles(feed):
    return [entry_content(entry.payload).title for entry in feed.entries()]


def fingerprints(payload, **options):
    return [entry.fingerprint for entry in read_feed(payload).entries(**options)]


def declaration(encoding):
    return f"<?xml version='1.0' encoding='{encoding}'?>" if encoding else ""


@pytest.mark.parametrize(
    "text",
    [
        rss(ITEMS),
        f"<rss xmlns='http://backend.userland.com/rss2'><channel>{ITEMS}</channel></rss>",
        f"<rdf:RDF {RDF} xmlns='http://my.netscape.com/rdf/simple/0.9/'><channel/>{ITEMS}</rdf:RDF>",
        f"<rdf:RDF {RDF} xmlns='http://purl.org/rss/1.0/'><channel/>{ITEMS}</rdf:RDF>",
        f"<Channel {RDF} rdf:about='a' xmlns='http://purl.org/net/rss1.1#'><items>{ITEMS}</items></Channel>",
        rss(item("1", "A", more=f"<was>{item('0', 'Inner')}</was>"), item("2", "B")),
        atom("<title>A</title>", "<title>B</title>"),
        atom("<title>A</title>", "<title>B</title>", namespace=OLD_ATOM),
    ],
)
def test_versions(text):
    feed, profile = read_feed(text.encode()), Profile.of_feed(text)
    assert (titles(feed), feed.repairs, feed.format) == (["A", "B"], (), profile.name)
    assert [profile.facts(entry.payload).title for entry in profile.split(text)] == ["A", "B"]


@pytest.mark.parametrize("name", formats.ROOTS)
def test_the_profiles_name_the_same_versions(name):
    profile = Profile.load(name)
    assert (profile.feed.root, profile.feed.entry) == (formats.ROOTS[name], formats.ENTRIES[name])
    assert profile.prefixes()[name] == formats.NAMESPACES[name]


@pytest.mark.parametrize(
    ("title", "actual", "declared", "header", "is_repaired"),
    [
        ("朱镕", "gbk", "gb2312", None, False),
        ("똠방", "cp949", "EUC-KR", None, False),
        ("①港", "cp932", "Shift_JIS", None, False),
        ("“é”", "cp1252", "ISO-8859-1", None, False),
        ("Böe", "latin-1", None, "ISO-8859-1", False),
        ("港口", "gbk", "UTF-8", '"GBK"', False),
        ("Порт", "koi8-r", "windows-1251", "koi8-r", False),
        ("Böe", "utf-8", "ISO-8859-1", "utf-8", False),
        ("Böe", "utf-8-sig", None, "koi8-r", False),
        ("Böe", "utf-16", "UTF-16", "utf-8", False),
        ("Böe", "utf-16-be", None, "utf-16be", False),
        ("Böe", "utf-8", None, "ISO-8859-1", False),
        ("Порт", "utf-8", "UTF-8", "windows-1251", False),
        ("„Gruß“ 5 €", "cp1252", None, "ISO-8859-1", False),
        ("Böe", "utf-8", None, "nonsense", False),
        ("Порт", "cp1251", "windows-1251", "utf-8", False),
        ("Böe", "utf-8", "UTF-16", None, True),
        ("Böe", "utf-8", "nonsense", None, True),
        ("Böe", "utf-8-sig", "ISO-8859-1", None, True),
        ("Böe", "utf-32", None, None, True),
        ("“Böe”", "cp1252", "UTF-8", "utf-8", True),
    ],
)
def test_charsets(title, actual, declared, header, is_repaired):
    text = declaration(declared) + rss(item("1", title), item("2", "B"))
    content_type = header and f"text/xml; charset={header}"
    feed = read_feed(text.encode(actual), content_type=content_type)
    assert (titles(feed), feed.repairs) == ([title, "B"], ("encoding",) * is_repaired)
    assert [entry.fingerprint for entry in feed.entries()] == fingerprints(text)
    broken = read_feed(f"\n{text}".replace(">B<", ">&<").encode(actual), content_type=content_type)
    assert titles(broken) == [title, "&"]


def test_a_header_that_changes_nothing_keeps_the_bytes():
    payload = f"{declaration('windows-1252')}<a/>".encode()
    assert apply_charset(payload, "text/xml; charset=utf-8") is payload


@pytest.mark.parametrize(
    ("before", "title", "after", "shown", "kind"),
    [
        (f"\n{declaration('utf-8')}", "A", "", "A", "leading_junk"),
        (f"<br>\n<b>Warning</b>: a < b<br>{declaration('utf-8')}", "A", "", "A", "leading_junk"),
        ("Cache miss", "A", "", "A", "leading_junk"),
        ("", "A", "<script>count()</script>", "A", "trailing_junk"),
        ("", "Caf&eacute; &#X41;", "", "Café A", "html_entity"),
        ("<!DOCTYPE rss SYSTEM 'rss.dtd' [<!ENTITY we 'Us'>]>", "&we; &uuml;", "", "Us ü", "html_entity"),
        ("", "Q&A <![CDATA[R&D]]> &made_up;", "", "Q&A R&D &made_up;", "bare_ampersand"),
        ("", "<a href='?a=1&copy=2'>A</a>", "", "A", "bare_ampersand"),
        ("", "A\x08B&#1;&#x110000;", "", "AB", "control_character"),
        ("", "&#55357;&#56832;&#xD83D;&#xde00;&#xD83D;<![CDATA[!]]>", "", "😀😀!", "control_character"),
        ("", "A<!-- <item>--</item> -->", "", "A", "stray_markup"),
        ("", "A<x:a xmlns:x='u'/><x:b y:c=''/>", "", "A", "undeclared_prefix"),
        ("", "1 < 2 ]]><!-- -- -->", "", "1 < 2 ]]>", "stray_markup"),
        ("", "<b a='1' a='2'>A</b>", "", "A", "stray_markup"),
        ("", "A<br>B</i><b>C", "", "A BC", "unbalanced_tag"),
    ],
)
def test_repairs(before, title, after, shown, kind):
    intact = item("2", "&#233;<![CDATA[&]]>")
    payload = (before + rss(item("1", title), intact) + after).encode()
    feed = read_feed(payload)
    assert (titles(feed), feed.repairs) == ([shown, "é&"], (kind,))
    assert fingerprints(payload)[1:] == fingerprints(rss(intact))
    with pytest.raises(DocumentError):
        read_feed(payload, repair=False)


def test_an_undeclared_prefix_gets_its_customary_namespace():
    feed = read_feed(rss(item("1", more="<media:thumbnail/>")))
    assert etree.fromstring(feed.payload).find(".//{http://search.yahoo.com/mrss/}thumbnail") is not None


@pytest.mark.parametrize(
    "text",
    [
        rss(ITEMS)[:-30],
        rss("<item>", ITEMS),
        rss("<item a=1></item>"),
        rss(item("1", "A <!-- B"), item("2", "C <!-- D -->")),
        rss(item("1", "A <? B"), item("2", "C ?>")),
        "<invoice>Q&A</invoice>",
        "<feed><product>Q&A</product></feed>",
        f"<order>&{rss(ITEMS)}</order>",
    ],
)
def test_half_entries_and_other_formats_are_not_repaired(text):
    with pytest.raises(DocumentError):
        read_feed(text)


@pytest.mark.parametrize("unit", ["<a b='", "<!--", "<![CDATA[", "<?", "<!DOCTYPE [", "&#00", "<b></i>"])
def test_long_runs_of_unfinished_markup_are_scanned_once(unit):
    """Rescanning from each would take billions of steps."""
    assert repair_markup("<rss>" + unit * 100_000) is None


_LEAVES = st.sampled_from(
    ["text", "é港😀\x85", "\r\n", ">x", "]]x", "&amp;eacute;", "&#0000000233;", "&#xE9;", "&own;", "&eacute;", "'\"",
     "<![CDATA[&nbsp; <p:b> & </item>]]>", "<!-- & <rss> </item> -->", "<?pi & <q:a> ?>", "<br />", "<media:x/>"]
)  # fmt: skip
_ELEMENTS = st.recursive(
    _LEAVES,
    lambda inner: st.builds(
        lambda name, attributes, children: f"<{name}{''.join(attributes)}>{''.join(children)}</{name}\n>",
        st.sampled_from(["item", "br", "media:group", "größe", "a-b.c"]),
        st.lists(
            st.sampled_from([" a='/>\"'", "\n b = \"&lt; a='x'\"", " p:c='' xmlns:p='u'", " xml:lang='de'"]),
            unique=True,
        ),
        st.lists(inner, max_size=4),
    ),
    max_leaves=12,
)
_FEEDS = st.builds(
    "{}<!DOCTYPE rss [<!ENTITY own '<feed/>'><!ENTITY eacute 'e'>]><rss xmlns:media='m'><item>{}</item></rss>{}".format,
    st.sampled_from(["", "<?xml version='1.0'?>\n", "<!-- <?xml version='1.0' encoding='koi8-r'?><feed> -->"]),
    _ELEMENTS,
    st.sampled_from(["", "\n", "<!-- cached -->"]),
)


@seed(7303)
@settings(max_examples=200, deadline=None)
@given(_FEEDS)
def test_repair_never_changes_a_well_formed_feed(text):
    etree.fromstring(text.encode())
    feed = read_feed(text.encode())
    assert (feed.payload, feed.repairs) == (text.encode(), ())
    assert repair_markup(text) == (text, set())


@pytest.mark.parametrize(
    ("element", "is_counter"),
    [
        ("<m:community xmlns:m='http://search.yahoo.com/mrss/'><m:statistics views='{}'/></m:community>", True),
        ("<s:comments xmlns:s='http://purl.org/rss/1.0/modules/slash/'>{}</s:comments>", True),
        ("<link xmlns='http://www.w3.org/2005/Atom' rel='replies' title='{} comments'/>", True),
        ("<view_Count>1,00{}</view_Count>", True),
        ("<price>{}</price>", False),
        ("<comments>Closed for {} days</comments>", False),
        ("<views>1</views><description>{}</description>", False),
    ],
)
def test_counters_are_no_edits(element, is_counter):
    feed = rss(*(item("1", "é", more=element.format(number)) for number in (1, 2)))
    assert len(set(fingerprints(feed))) == (1 if is_counter else 2)
    assert len(set(fingerprints(feed, ignore_counters=False))) == 2


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (atom("<title type='html'>It&amp;#8217;s &lt;b>so&lt;/b></title>"), ("It’s so", None, None)),
        (atom("<title>&lt;b>Tags&lt;/b></title><summary>S</summary><content>C</content>"), ("<b>Tags</b>", "S", None)),
        (atom("<content type='xhtml'><div><p>A</p><p>&lt;B></p></div></content>"), (None, "A\n<B>", None)),
        (atom("<content type='text/html' mode='base64'>PGI+QTwvYj4=</content>", namespace=OLD_ATOM), (None, "A", None)),
        (atom("<content type='Text/HTML'>&lt;b>A&lt;/b></content>"), (None, "A", None)),
        (
            (
                f"<r:RDF xmlns:r='{formats.EXTENSIONS['rdf']}' xmlns='http://channel.netscape.com/rdf/simple/0.9/'>"
                "<channel/><item><title>A</title></item></r:RDF>"
            ),
            ("A", None, None),
        ),
        (atom("<link rel='edit' href='e'/><link href='a'/>"), (None, None, "https://a.example/news/a")),
        (atom("<link xml:base='y/' href='a'/>", attributes="xml:base='/x/'"), (None, None, "https://a.example/x/y/a")),
        (
            rss(item("1", "Vec&lt;T>", "/a", "<enclosure type='text/xml' url='b'/>")),
            ("Vec<T>", None, "https://a.example/a"),
        ),
        (rss(item("1", link="/w/A:b")), ("A", None, "https://a.example/w/A:b")),
        (rss(item("1", link="http://[")), ("A", None, None)),
    ],
)
def test_content(text, expected):
    (entry,) = read_feed(text, url="https://me:secret@a.example/news/feed?key=secret").entries()
    assert entry_content(entry.payload) == EntryContent(*expected)
    assert b"secret" not in entry.payload


@pytest.mark.parametrize("credentials", ["token", "me:p@ss", "me:a/b", "me:a#b", "me:123"])
def test_credentials_are_found(credentials):
    assert split_credentials(f"http://{credentials}@a.example:81/@b") == ("http://a.example:81/@b", credentials)


@needs_data
def test_as_many_entries_as_feedparser(monkeypatch):
    monkeypatch.delattr(socket, "create_connection")
    suites = [DATA / "suites" / name for name in ("feedparser", "feedvalidator", "gofeed")]
    counts = {"docs": [0, 0], "suites": [0, 0]}
    for folder in [*DATA.glob("docs/feeds-*"), *suites]:
        for path in (each for each in folder.rglob("*") if each.is_file() and each.suffix != ".json"):
            payload = path.read_bytes()
            theirs = len(
                feedparser.parse(io.BytesIO(payload), sanitize_html=False, resolve_relative_uris=False).entries
            )
            try:
                feed = read_feed(payload)
            except DocumentError:
                feed = None
            counts[folder.parent.name][0] += min(theirs, len(titles(feed)) if feed else 0)
            counts[folder.parent.name][1] += theirs
    found, expected = map(sum, zip(*counts.values(), strict=True))
    print(counts)
    assert counts["docs"][0] == counts["docs"][1] > 3000
    assert found >= 0.99 * expected > 4000
