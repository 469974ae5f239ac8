"""`sx:search` finds what a reader sees, with the syntax of a search box, in every language and way to match."""

import json
import random
from xml.sax.saxutils import escape

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Document, Subscription, _core
from sardonyx.errors import SubscriptionError
from sardonyx.routing.interests import conditions, filters_of
from sardonyx.service.delivery import passages
from sardonyx.subscriptions import tabular
from tests.property.profiles import SEED
from tests.queries.searching import announced, html
from tests.support.oracles import visible
from tests.support.shared_data import DATA, needs_data

REPORT = '<d><![CDATA[See <a href="https://example.org/r">our study</a> of tax&nbsp;rates.]]></d>'
CASES = [
    # HTML, escaped or in CDATA
    (REPORT, '"see our study"', True),
    (REPORT, '"tax rates"', True),
    (REPORT, "href OR example OR nbsp OR a", False),
    (html("Macy&#8217;s buys H&amp;M; the caf&eacute; &#x43;loses &#150; &copy 2026"), "Macy's H&M café closes", True),
    (html('<img alt="a > python" src="/python.png"> <strong>Dogs</strong>'), "python OR strong OR png", False),
    (html("machine <em>learning</em>"), '"machine learning"', True),
    (html("<b>Py</b>thon, CO<SUB>2</SUB>, un<!-- x -->til"), "python co2 until -x", True),
    (html("<p>one</p><p>two</p>"), "one two", True),
    (html("<p>one</p><p>two</p>"), '"one two" OR onetwo', False),
    (html("one<br>two"), '"one two"', True),
    (html("a<script>if (x<y) hide()</script><STYLE>p {color: red}</STYLE>b"), "a b -hide -color", True),
    (html("<o:p>Word</o:p><my-card id=seven>"), "word -p -card -seven", True),
    (html('Cut short <img src="/python'), "short -python -img", True),
    (
        html("<math><mi>K</mi></math><iframe src=x>fallback</iframe><iframe src=y> end"),
        "k end -mi -fallback -src",
        True,
    ),
    # Text that is no HTML
    (html("Vec<String> by <ann@example.org>, a<b and R&D"), 'string ann "b and" R&D', True),
    (html("The <script> tag explained"), "script explained", True),
    # Addresses
    ("<link>https://example.org/python</link><guid>tag:example.org,2026:python</guid>", "python", False),
    ("<d>Read www.python.org or urn:x:python today</d>", "read today -python", True),
    ("<d>见https://example.org了解</d>", "了解 -example", True),
    ("<d>python.org, tag: news</d>", "python news", True),
    ("<d k='python'><!--python--><?python python?></d>", "python", False),
    # Elements
    ("<t><p>We grow yeast</p><p>Insulin fell</p></t>", "yeast insulin", True),
    ("<t><first>Ann</first><last>Lee</last></t>", 'ann lee -annlee -"ann lee"', True),
    ("<t><a>x</a><b>y</b><code>z</code><style>Jazz</style></t>", "x y z jazz", True),
    ("<t>CO<sub>2</sub> in <italic>E</italic>coli</t>", '"co2 in ecoli"', True),
    ("<t>in <place>New</place>York</t>", '"in new york"', True),
    ("<t><div><style>p {}</style><p><a>Py</a><code>thon</code></p></div></t>", "python -p", True),
    ("<t><data><code>E1</code><label>Storm</label></data></t>", 'e1 storm -"e1 storm"', True),
    ("<t><article><name>Shirt</name><style>Casual</style></article></t>", "shirt casual", True),
    ("<t><body><time>noon</time><template>Welcome</template></body></t>", "noon welcome", True),
    ("<t><article><style>p {}</style><p>Shirt</p></article></t>", "shirt -p", True),
    ("<t><html><head><style>p {}</style></head></html>Shirt</t>", "shirt -p", True),
    ("<t><body><script>var red=1</script><main><p>Hi</p></main></body></t>", "hi -red", True),
    ("<t><body><script>var red=1</script><table><tr><td>Hi</td></tr></table></body></t>", "hi -red", True),
    ("<t><article><style>.red {}</style><section><p>Hi</p></section></article></t>", "hi -red", True),
    ("<t><body><script>var red=1</script><main>Hi</main></body></t>", "hi -red", True),
    ("<t><section><style>.red{}</style><header>Hi</header></section></t>", "hi -red", True),
    ("<t><figure><script>red()</script><img src='x'/></figure></t>", "red", False),
    ("<t><data><style>.red {}</style><code>E1</code><label>Storm</label><p>Hi</p></data></t>", "storm -red", True),
    ("<t><article><style>Casual</style><notes><p>Hi</p></notes></article></t>", "casual hi", True),
    ("<t>In <label><code>Py</code><small>thon</small></label></t>", "python", True),
    ("<t><label><bold>Py</bold><italic>thon</italic></label></t>", "python", True),
    ("<t>machine</t><d>learning</d>", "machine learning", True),
    ("<t>machine</t><d>learning</d>", '"machine learning"', False),
    ("<t>Python</t><d>a snake</d>", "python -snake", False),
    # Letters
    ("<t>CAFÉ Straße Łódź Ærø Ελλάδα ёлка</t>", "cafe strasse lodz aero ελλαδα елка", True),
    ("<t>cafe 1\ufe0f\u20e3</t>", "Café 1", True),
    ("<t>мой ガス कुल</t>", "мои OR カス OR कल", False),
    ("<t>Pythons</t>", "python", False),
    ("<t>현대가 신차를 공개했다</t>", "현대 신차", True),
    ("<t>Rust를 배우자</t>", "rust", True),
    ("<t>초현대</t>", "현대", False),
    ("<t>東京で</t>", "東京", True),
    ("<t>関東、京都</t>", "東京", False),
    # Syntax
    ("<t>rust snake</t>", 'python "machine learning" -snake OR rust', True),
    ("<t>python machine learning</t>", 'python "machine learning" -snake OR rust', True),
    ("<t>python machine learning snake</t>", 'python "machine learning" -snake OR rust', False),
    ("<t>python</t>", "(python OR rust) book", False),
    ("<t>rust book</t>", "(python | rust) AND book NOT(game OR film)", True),
    ("<t>rust film</t>", "rust -(game OR film)", False),
    ("<t>rust</t>", "python or rust", True),
    ("<t>york is new</t>", '"new york', False),
    ("<t>in New York</t>", '"new york', True),
    ("<t>york is new</t>", "“new york”", False),
    ("<t>Jerry, Tom: e-mail 401(k)</t>", 'Tom & Jerry - e-mail "" (401(k))', True),
    ("<t>a tag</t>", "a -#tag", False),
    ("", "-snake", True),
    # Prefixes
    ("<t>Pythons</t>", "pyth*", True),
    ("<t>pyth</t>", "pyth*", True),
    ("<t>CPython</t>", "pyth*", False),
    ("<t>Pythons</t>", "python", False),
    ("<t>Pythons</t>", "python * OR *ons OR py*ons", False),
    (html("<b>Caf</b>&eacute;s"), "CAFE*, c*", True),
    ("<t>machine learning</t>", '"machine learn*"', True),
    ("<t>machines learning</t>", '"machine learn*"', False),
    ("<t>e-mails</t>", "e-ma*", True),
    ("<t>Python</t><d>snakes</d>", "pyth* -snake*", False),
    ("<t>Python</t><d>cats</d>", "(pyth* OR ru*) -snake*", True),
    ("<t>東京で 현대가</t>", "東京* 현*", True),
    *((f"<t>関東{mark}京都</t>", "東京 OR 東京*", False) for mark in ("、", "。", ", ", "・", "」「", "→", "!?")),
    ("<t>関東、京都</t>", "関東 京都 -東京", True),
    ("<t>関東、京都、東京。</t>", "東京", True),
    ("<t>関東、京都、東京。</t>", "京都 -東京", False),
    ("<t>東\n京と<b>大</b>阪</t>", "東京 大阪", True),
    ("<t>関東, 京都</t>", '"関東、京都"', True),
    ("<t>関東京都</t>", '"関東、京都"', False),
    ("<t>ニュー・ヨーク、ﾊﾟﾘ｡ﾛｰﾏ</t>", "ニューヨーク パリ -リロ", True),
    ("<t>東京、Café-au-lait: 5 m², Ca²⁺ ㈱山</t>", '"東京 cafe au lait 5 m2" 株', True),
    ("<d>https://example.org/python</d>", "pyth*", False),
]


def literal(search):
    return f'"{search}"' if "'" in search else f"'{search}'"


@pytest.mark.parametrize(("fields", "search", "is_found"), CASES)
def test_what_is_found(fields, search, is_found):
    document, search = f"<i>{fields}</i>", literal(search)
    subscriptions = [
        Subscription("fields", f"/i[sx:search(*, {search})]"),
        Subscription("path", f"sx:search(/i/*, {search})"),
        Subscription("root", f"sx:search(/, {search}, 'prefixes')"),
        Subscription("xpath3", f"/i[sx:search((t, d, link, guid), {search})]", "xpath3"),
        Subscription("xquery", f"for $i in /i where sx:search($i/*, {escape(search)}) return <found/>", "xquery"),
    ]
    expected = [one.subscription_id for one in subscriptions] if is_found else []
    for matcher in ("naive", "inverted", "xpush"):
        broker = Broker(BrokerSettings(matcher=matcher))
        assert not broker.register_many(subscriptions).refused
        assert sorted(each.subscription_id for each in broker.publish(document)) == expected, matcher
    for site in announced(subscriptions):
        assert set(site.match(document)) >= set(expected)


@pytest.mark.parametrize("language", ["xpath", "xpath3", "xquery", "xscl"])
@pytest.mark.parametrize(
    ("search", "cause"),
    [
        ("' '", "the search is empty"),
        ("'\"\" ++'", "has no word"),
        ("'OR'", "only operators"),
        ("'a OR'", "OR in the search needs a word on each side"),
        ("'OR a'", "OR in the search needs a word on each side"),
        ("'a AND OR b'", "AND in the search needs a word on each side"),
        ("'a NOT'", "needs a word, a phrase or a group after it"),
        ("'a -\"\" b'", "needs a word, a phrase or a group after it"),
        ("'(a b'", "a `(` without a `)`"),
        ("'a) b'", "a `)` without a `(`"),
        ("'a ()'", "parentheses without a word"),
        (f"'{'(' * 17}a{')' * 17}'", "more than 16 parentheses"),
        ("'https://example.org'", "addresses are not searched"),
        ("string(@k)", "must be a string literal"),
        ("'a*', string(@k)", "must be a string literal"),
        ("'a*', 'prefix'", "a search has no options"),
        ("'*', 'prefixes'", "has no word"),
    ],
)
def test_a_malformed_search_is_refused_with_its_cause(language, search, cause):
    form = "/i[sx:search(t, {})]" + ("[k->a] JOIN{{a = b, 1 h}} /j[k->b]" if language == "xscl" else "")
    broker = Broker()
    with pytest.raises(SubscriptionError) as refusal:
        broker.register("one", form.format(search), language=language)
    assert cause in str(refusal.value)
    rows = [Subscription(f"{n}", form.format(f"'w{n}'" if n < 20 else search), language) for n in range(21)]
    assert [letter.subscription_id for letter in broker.register_many(rows).refused] == ["20"]


@pytest.mark.parametrize(
    ("query", "warning"),
    [
        ("/i[sx:search(t, 'rust .NET')]", 'ignores "." and searches ".NET" as "net"'),
        ("'python'", 'is true for every document: to search, write `sx:search(/, "python")`'),
    ],
)
@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_what_misleads_gets_a_warning(query, warning, language):
    (given,) = Broker().register_many([Subscription("one", query, language)]).warnings
    assert warning in given


@pytest.mark.parametrize("nodes", ["t", "*", "t | d", ".", "*[@k = 'x']", "/i/d"])
@pytest.mark.parametrize(
    ("search", "whole_words"),
    [("w#x", "W'w#x')"), ('w#x "all of" -v#x OR u#x', "W'w#x') and W'all of') and not(W'v#x')) or W'u#x')")],
)
def test_searches_are_looked_up_like_whole_words_and_share_a_signature(nodes, search, whole_words):
    def work(condition):
        broker = Broker()
        assert (
            broker.register_many((f"{n}", f"/i[{condition}]".replace("#", f"{n}")) for n in range(500)).warnings == ()
        )
        assert broker.match("<i><t k='x'>All of W7x</t><d>All of w7x</d></i>") == ["7"]
        return broker.stats()

    own, other = work(f"sx:search({nodes}, '{search}')"), work(whole_words.replace("W", f"sx:contains-words({nodes}, "))
    assert own["signatures"] == 1
    assert own["verified_rows"] <= 1
    assert own["candidate_rows"] <= other["candidate_rows"]


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
@pytest.mark.parametrize("count", [3000, pytest.param(100_000, marks=pytest.mark.soak)])
def test_prefixes_are_looked_up(count, language):
    broker = Broker()
    rows = ((f"{n}", f"/i[sx:search(t | d, 'w{n}x*', 'prefixes')]", language) for n in range(count))
    assert broker.register_many(rows).warnings == ()
    assert broker.match("<i><t>All of W7xyz</t><d>aw8x w9 w1234x</d></i>") == ["1234", "7"]
    assert broker.stats()["signatures"] == 1
    assert broker.stats()["candidate_rows"] <= 4


def test_a_bad_option_among_good_ones_is_refused():
    rows = [(f"{n}", f"/i[sx:search(t, 'a*', '{option}')]") for n, option in enumerate(["prefixes", "", "x"] * 10)]
    broker = Broker()
    assert len(broker.register_many(rows).refused) == 10
    assert sorted(map(int, broker.match("<i><t>ab</t></i>"))) == [n for n in range(30) if n % 3 != 2]


@pytest.mark.parametrize("language", ["xpath", "xpath3", "xquery"])
def test_a_site_asks_for_no_more_than_its_prefixes_find(language):
    _plain, site = announced([Subscription("one", "/i[sx:search(t, 'pyth*', 'prefixes')]", language)])
    assert [site.match(f"<i><t>{text}</t></i>") for text in ("Pythons", "CPython")] == [["one"], []]


def test_the_text_of_a_node_is_read_once_for_all_subscriptions():
    # Reading the text costs 50,000 units. No two of these filters share a signature or a computed value.
    broker = Broker(BrokerSettings(limits={"cost_limit": 1_600_000}))
    broker.register_many((f"{n}", f"/i[count(x{n}) = number(sx:search(d, 'cat'))]") for n in range(100))
    assert len(broker.match(f"<i>{html('<b></b>' * 14_000 + 'dog')}</i>")) == 100


@pytest.mark.parametrize("piece", ["<script>", "<!-- ", "<x a='", "<b ", "<x ", "&a", "tag:", "<i>"])
def test_markup_without_an_end_does_not_stall(piece):
    assert _core.visible_text("word " + piece * 50_000 + ">").startswith("word")


def test_joins_search_in_blocks_and_in_conditions():
    broker = Broker()
    broker.register("block", "/i[sx:search(*, 'yeast insulin')][k->a] JOIN{a = b, 1 h} /j[k->b]", language="xscl")
    for name, test in {
        "nodes": "sx:search(x/*, 'yeast insulin')",
        "variable": "sx:search(x, 'insulin -\"yeast insulin\"')",
        "string": "sx:search(concat(a, ' ', b), 'cafe')",
        "prefix": "sx:search(x/*, 'ye* insu*', 'prefixes') and sx:search(concat(a, ' ', b), 'caf*', 'prefixes')",
        "near": "sx:search(x/*, 'yeast NEAR/1 insulin')",
        "excluded": "sx:search(x/*, 'yeast -insulin')",
    }.items():
        broker.register(name, f"/i->x[k->a] JOIN{{a = b WHERE {test}, 1 h}} /j[k->b]", language="xscl")
    broker.publish(Document("1", "<i><k>Café</k><t><p>yeast</p><p>Insulin</p></t></i>"))
    notified = broker.publish(Document("2", "<j><k>Café</k></j>"))
    assert sorted(each.subscription_id for each in notified) == ["block", "nodes", "prefix", "string", "variable"]


def test_constructed_nodes_and_json_are_searched():
    broker = Broker(BrokerSettings(limits={"json_documents": True}))
    made = "<r><p>CO<sub>2</sub></p>{/*/*}</r>"
    broker.register("made", f"<n>{{sx:search({made}, 'co2 one two')}}</n>", language="xquery")
    broker.register("json", "sx:search(/, 'one two -onetwo')")
    assert broker.transform("<a><x>one</x><y>two</y></a>")["made"] == "<n>true</n>"
    assert "json" in broker.match('{"b": "<p>one", "i": "two"}')


@pytest.mark.parametrize(
    ("made", "search"),
    [
        ("<data><code>E1</code><label>Storm</label><p>In <code>Py</code>thon</p></data>", "e1 storm python"),
        ("<data>{/a/*}</data>", 'e1 storm -"e1 storm"'),
        ("<div><style>red</style><p>CO<sub>2</sub></p></div>", "co2 -red"),
        ("<p>In <label><code>Py</code><small>thon</small></label></p>", "python"),
        ("<t>関東、京都</t>", "-東京"),
        ("attribute k {'storm'}", "storm"),
        ("text {'storm'}", "storm"),
    ],
)
def test_constructed_nodes_are_read_like_those_of_a_document(made, search):
    broker = Broker()
    broker.register("made", f"<n>{{sx:search({made}, '{search}')}}</n>", language="xquery")
    assert broker.transform("<a><code>E1</code><label>Storm</label></a>")["made"] == "<n>true</n>"


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_terms_that_heed_punctuation_are_looked_up_and_routed(language):
    queries = {f"{n}": f"/i[sx:search(t | d, '東{chr(0x4EAC + n)}', 'prefixes')]" for n in range(500)}
    subscriptions = [Subscription(name, query, language) for name, query in queries.items()]
    broker = Broker()
    assert broker.register_many(subscriptions).warnings == ()
    assert [broker.match(f"<i><t>{text}</t></i>") for text in ("関東、京都", "東京都")] == [[], ["0"]]
    assert broker.stats()["signatures"] == 1
    assert broker.stats()["candidate_rows"] <= 2
    _plain, site = announced(subscriptions[:1])
    assert [site.match(f"<i><t>{text}</t></i>") for text in ("関東、京都", "東京都")] == [[], ["0"]]


PAGE = "<html><head><title>Hi</title><style>.red {}</style></head>"
PAGE += "<body><script>red</script><main>Hi</main></body></html>"


@pytest.mark.parametrize("nodes", ["/", "/html", "/html/*", "/html/head", "//body"])
def test_no_part_of_a_page_shows_its_scripts(nodes):
    broker = Broker()
    broker.register("s", f"sx:search({nodes}, 'hi -red')")
    assert broker.match(PAGE) == ["s"]


@pytest.mark.parametrize(
    ("query", "language"),
    [
        ("/f/item[sx:search(., 'storm -calm')]", "xpath"),
        ("/f/item[sx:search(., 'storm -calm')]", "xpath3"),
        ("/f/item[sx:search(., 'storm -calm')][k->a] JOIN{a = b, 1 h} /j[k->b]", "xscl"),
        ("/f/item[sx:search(., 'storm -calm') and xs:integer(k) > 0][k->a] JOIN{a = b, 1 h} /j[k->b]", "xscl"),
        ("for $i in /f/item where sx:search($i, 'storm -calm') return $i/k", "xquery"),
        ("for $i in /f/item[sx:search(., 'storm -calm')] return <r>{sx:search($i/data, 'e1')}</r>", "xquery"),
    ],
)
def test_other_sites_get_searches_only_in_the_sharper_filter(query, language):
    queries = conditions(tabular.table_of([Subscription("s", query, language)]))
    (row,) = queries.to_pylist()
    assert "sx:search(" in json.loads(row["sharper"])["query"]
    assert "search" not in row["query"]
    assert row["steps"] is None
    item = "<f><item><k>1</k><data><code>E1</code><label>Storm</label></data>{}</item></f>"
    for table, is_sharp in zip(filters_of(queries), [False, True], strict=True):
        site = Broker()
        assert not site.register_many(table).refused
        assert site.match(item.format("")) == ["s"]
        assert not (is_sharp and site.match(item.format("<t>calm</t>")))


def test_a_saved_index_searches(tmp_path):
    broker = Broker()
    broker.register("one", "/i[sx:search(*, 'cafe -tea')]")
    broker.register("prefix", "/i[sx:search(*, 'te*', 'prefixes')]")
    broker.save(tmp_path / "index")
    opened = Broker.open(tmp_path / "index")
    assert [opened.match(f"<i>{html(text)}</i>") for text in ("caf&eacute;", "cafe tea")] == [["one"], ["prefix"]]
    assert opened["prefix"].query == '/i[sx:search(*, "te*", "prefixes")]'


@pytest.mark.parametrize("form", ["/i[sx:search(*, '{}')]", "(/i | /j)[sx:search(*, '{}')]"])
def test_explain_shows_the_passage_or_what_is_missing(form):
    def reasons(search):
        parts = Broker().explain(Subscription("draft", form.format(search)), f"<i><t>News</t>{REPORT}</i>").parts
        return " ".join(part.reason for part in parts)

    assert 'found in "See our study of tax rates."' in reasons("tax")
    assert "excluded by study and lacks rust" in reasons("tax rust -study")
    assert 'found in "See our study of tax rates."' in reasons("ta*', 'prefixes")
    assert "excluded by stud* and lacks ru*" in reasons("ta* ru* -stud*', 'prefixes")


@pytest.mark.parametrize("language", ["xpath", "xquery"])
def test_a_prefix_highlights_whole_words(language):
    text, searches = "Pythons, CPython, pyth", passages.searches_in("/i[sx:search(., 'pyth*')]", language)
    assert [text[start:end] for start, end in passages.spans(text, searches)] == ["Pythons", "pyth"]


def test_spans_are_the_wanted_terms_in_characters():
    text = _core.visible_text(
        "<h1>Ünï  caf&eacute;</h1>New <b>York</b>, new\nyork 현대가 https://x.org/cafe tea 東京で"
    )
    assert text == "Ünï café\nNew York, new york 현대가 https://x.org/cafe tea 東京で"
    spans = _core.search_spans(text, 'cafe "new york" york 현대 -tea OR 東京 OR "cafe new"')
    assert [text[start:end] for start, end in spans] == ["café", "New York", "new york", "현대가", "東京"]
    with pytest.raises(ValueError, match="empty"):
        _core.search_spans(text, "")


def test_letters_that_punctuation_parts_are_not_shown_for_the_term():
    assert _core.search_spans("関東、京都と東京", "東京") == [(6, 8)]
    broker = Broker()
    broker.register("s", "/t[sx:search(., '東京 OR 大阪', 'prefixes')]")
    assert '大阪"' in str(broker.explain("s", f"<t>関東、京都{'の' * 100}大阪</t>"))


WORDS = ["ab", "cd", "Éf", "ef", "gh", "현대"]
GAPS = [" ", " ", " ", ", ", "", "가 ", "<b/>", "<p/>", "<x/>", "&lt;i>", "&lt;p>", "&amp;nbsp;", " http://x/"]
NODES = ["t", "*", ".", "t | d", "t[1]", "*[@k = 'a']", "//t", "/r/i/d", "@k", ".//text()", "string(t)", "../i/t", "x"]
SEQUENCES = ["(t, d)", "(string(@k), t)", "t ! string()", "()", "t[xs:integer(@k) = 1]", "xs:string(t)"]
FORMS = [
    "//i[{0}]",
    "/r/i[not({0})]",
    "//i[{0} and {1}]",
    "//i[{0} or not({1})]/d",
    "//i[{0} = {1}]",
    "/r[i[{0}]][{1}]",
]


def random_search(chance, depth=0):
    def term():
        word, other = chance.choices(WORDS, k=2)
        other = chance.choice([other, other, f"{other}*", f"{other[0]}*"])
        group = f"({random_search(chance, 1)})" if not depth else word
        return chance.choice(["", "", "", "-"]) + chance.choice([word, word, other, f'"{word} {other}"', group])

    return " OR ".join(" ".join(term() for _ in range(chance.randint(1, 2))) for _ in range(chance.randint(1, 2)))


def test_random_searches_agree_with_naive_and_reach_their_sites():
    chance = random.Random(SEED)

    def field():
        name, text = chance.choice("ttd"), "".join(chance.choice(WORDS) + chance.choice(GAPS) for _ in range(2))
        return f"<{name} k='{chance.choice('a1')}'>{text}</{name}>"

    def item():
        return f"<i k='{chance.choice(WORDS)}'>{''.join(field() for _ in range(chance.randrange(4)))}</i>"

    subscriptions = []
    for number in range(400):
        language = chance.choice(["xpath", "xpath3", "xquery"])
        nodes = NODES if language == "xpath" else NODES + SEQUENCES
        options = chance.choices(["", ", 'prefixes'"], k=2)
        tests = [f"sx:search({chance.choice(nodes)}, '{random_search(chance)}'{option})" for option in options]
        subscriptions.append(Subscription(f"{number}", chance.choice(FORMS).format(*tests), language))
    documents = [f"<r>{''.join(item() for _ in range(chance.randint(1, 2)))}</r>" for _ in range(40)]
    answers = []
    for settings in ({"matcher": "naive", "strategy": "naive"}, {}, {"matcher": "xpush"}):
        broker = Broker(BrokerSettings(**settings))
        assert not broker.register_many(subscriptions).refused
        report = broker.match_batch(documents)
        answers.append((report.ids(), report.errors.select(["document", "subscription_id"]).to_pylist()))
    assert answers[0] == answers[1] == answers[2]
    assert 0.2 < sum(map(len, answers[0][0])) / len(subscriptions) / len(documents) < 0.8
    for site in announced(subscriptions):
        for wanted, taken in zip(answers[0][0], site.match_batch(documents).ids(), strict=True):
            assert set(wanted) <= set(taken)


def feed_texts():
    for file in sorted((DATA / "docs").glob("feeds-*/*")):
        try:
            root = etree.fromstring(file.read_bytes())
        except etree.XMLSyntaxError:
            continue
        fields = root.iter("{*}title", "{*}description", "{*}summary", "{*}content", "{*}encoded", "{*}link")
        yield from (each.text for each in fields if each.text and len(each) == 0)


@needs_data
@pytest.mark.parametrize("step", [20, pytest.param(1, marks=pytest.mark.soak)])
def test_real_feeds_have_the_words_that_an_html_parser_finds(step):
    # The reference knows no scripts without spaces, and takes Markdown's `\<b\>` for a tag.
    texts = sorted({text for text in feed_texts() if "\\>" not in text and "".join(visible.words(text)).isascii()})
    texts = texts[::step]
    expected = [visible.words(text) for text in texts]
    # Words of the source that no reader sees must not be found.
    sought = set().union(*expected, *(visible.words(text.translate(dict.fromkeys(b"<&:.", " "))) for text in texts))
    broker = Broker()
    assert not broker.register_many((word, f"sx:search(/d, '{word}')") for word in sought if word.isascii()).refused
    found = broker.match_batch([html(text) for text in texts]).ids()
    differences = [
        (sorted(own.difference(ids)), sorted(set(ids) - own), text[:100])
        for text, own, ids in zip(texts, expected, found, strict=True)
        if own != set(ids)
    ]
    assert len(texts) > 10_000 // step
    assert differences == []
