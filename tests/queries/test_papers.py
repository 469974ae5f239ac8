"""The queries that the five papers print, as they are printed (docs/internals/papers.md)."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.errors import SardonyxError
from sardonyx.relational.expressions import standalone
from sardonyx.routing import Network
from sardonyx.routing.interests import conditions
from sardonyx.service.delivery.passages import searches_in
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.lookups import translate

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)


def told(queries, payloads, language="xpath", stream=None):
    """For each query the results by number of the document. A network of sites has to agree with one broker."""
    subscriptions = [Subscription(name, query, language) for name, query in queries.items()]
    given = {} if stream is None else {"stream": stream}
    documents = [
        Document(str(at), payload, timestamp=NOON + timedelta(minutes=at), **given)
        for at, payload in enumerate(payloads)
    ]
    broker, network = Broker(), Network([("a", "b"), ("b", "c")], aggregate=True)
    for subscription in subscriptions:
        broker.register(subscription)
        network.register("c", subscription)
    found = {name: {} for name in queries}
    for document in documents:
        news = sorted((each.subscription_id, each.result) for each in broker.publish(document))
        routed = network.publish("a", document).notifications.get("c", ())
        assert sorted((each.subscription_id, each.result) for each in routed) == news
        for name, result in news:
            found[name][int(document.document_id)] = result
    return found


def matching(queries, payloads, language="xpath"):
    return {name: list(found) for name, found in told(queries, payloads, language).items()}


def refusal(query, language="xpath"):
    with pytest.raises(SardonyxError) as raised:
        Broker().register("1", query, language=language)
    return str(raised.value)


def notes(query, language="xpath"):
    broker = Broker()
    broker.register("1", query, language=language)
    return [reason for _, reason in broker.index.warnings(pa.array(["1"]))]


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_xpush(language):
    queries = {
        "P1": "//a[b/text()=1 and .//a[@c>2]]",
        "P2": "//a[@c>2 and b/text()=1]",
        "1": "a[b/text()=1 and c/text()=2]",
        "2": "/a[not(b/text()=1)]",
        "4 John": '/person[name/text()="John"]',
        "4 Smith": '/person[name/text()="Smith"]',
        "5 order": '/person[name/text()="Smith" and age/text()="33"\n    and phone/text()="5551234"]',
        "5 training": "/a[(b/text()=3 and @c=4) or d/text()=5]",
    }
    payloads = [
        '<a><b>1</b><a c="3"><b>1</b></a></a>',
        '<a c="4"><b>3</b><d>5</d></a>',
        "<a><b>1</b><c>2</c></a>",
        "<person><name>Smith</name><age>33</age><phone>5551234</phone></person>",
        "<person><name>John</name></person>",
    ]
    expected = {"P1": [0], "P2": [0], "1": [2], "2": [1], "4 John": [4], "4 Smith": [3], "5 order": [3]}
    assert matching(queries, payloads, language) == {**expected, "5 training": [1]}
    assert "write `a[…]`, not `a/[…]`" in refusal('/person/[phone/text()="v"]', language)


def test_brokering():
    queries = {
        "1": """<sections> { for $s in document("doc.xml")//section where $s/figure/title = "XML processing"
            return <section> { $s/title } { $s/figure } </section> } </sections>""",
        "2": """<figures> { for $f in document("doc.xml")//section[@id<=2]//figure where $f/title = "XML processing"
            return <figure> { $f/image } </figure> } </figures>""",
        "3": """<sections> { for $s in document("doc.xml")//section
            where $s/title="XML" and $s/figure/title = "XML processing"
            return <section> { $s//section//title } { $s/figure } </section> } </sections>""",
    }
    figure = "<figure><title>XML processing</title><image/></figure>"
    book = (
        f'<book><section id="1"><title>XML</title>{figure}<section id="3"><title>B</title></section></section></book>'
    )
    assert told(queries, [book, "<book><section/></book>"], "xquery") == {
        "1": {0: f"<sections><section><title>XML</title>{figure}</section></sections>"},
        "2": {0: "<figures><figure><image/></figure></figures>"},
        "3": {0: f"<sections><section><title>B</title>{figure}</section></sections>"},
    }
    assert "straight quotes" in refusal("for $s in document(“doc.xml”)//section return $s", "xquery")


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_relational(language):
    branching = '/a//b[//c/d/text()="v1" AND /p//q/text()="v2"] /x[@y="v3"]//z/text() = "v4"'
    flat = (
        '/stock/symbol/text() = "YHOO" AND /stock/price/text() > 50 AND /stock/open/text() < 38 '
        "AND /stock/high/text() > 80 AND /stock/volume/text() > 20000"
    )
    for query in (branching, flat):
        assert "write `and`" in refusal(query, language)
    branching, flat = branching.replace("AND", "and"), flat.replace("AND", "and")
    (note,) = notes(branching, language)
    assert "write `.//c/d/text()` and `./p//q/text()`" in note
    relative = branching.replace("//c", ".//c").replace("/p", "./p")
    assert notes(relative, language) == []
    quote = "<stock><symbol>YHOO</symbol><price>70.2</price><open>{}</open><high>{}</high><volume>{}</volume></stock>"
    payloads = [
        '<a><b><c><d>v1</d></c><p><p2><q>v2</q></p2></p><x y="v3"><z>v4</z><z>v5</z></x></b></a>',
        quote.format(50, 74.5, 10000),
        quote.format(30, 84.5, 30000),
    ]
    queries = {"3.2": relative, "3.2 absolute": branching, "5.1": flat}
    assert matching(queries, payloads, language) == {"3.2": [0], "3.2 absolute": [], "5.1": [2]}


def article(area, inside=""):
    body = "<body><body.head><headline>H</headline></body.head><body.content>C</body.content></body>"
    return f'<nitf><head><pubdata edition.area="{area}"/></head>{inside}{body}</nitf>'


def test_onyx():
    stock = '<tobject.subject tobject.subject.type="Stock"/>'
    payloads = [
        article("SF", stock),
        article("NY", stock),
        article("SF", '<tobject.subject tobject.subject.matter="fishing"/><series series.name="Tide Forecasts"/>'),
        f"<batched-nitf>{article('NY')}{article('SF')}</batched-nitf>",
    ]
    filters = {
        "Q1": '$msg/nitf [head/pubdata[@edition.area = "SF"]]\n [.//tobject.subject[@tobject.subject.type = "Stock"]]',
        "Q2": '$msg/nitf[head/pubdata[@edition.area="SF"]]\n [.//tobject.subject[@tobject.subject.matter="fishing"]]',
        "3.2": '/nitf/head/pubdata[@edition.area="NY"]',
    }
    for language in ("xpath", "xpath3", "xquery"):
        assert matching(filters, payloads, language) == {"Q1": [0], "Q2": [2], "3.2": [1]}
        assert "straight quotes" in refusal("/nitf/head/pubdata[@edition.area=“NY”]", language)
    transformations = {
        "2.1": """for $n in $msg/nitf where $n/head/pubdata/@edition.area = "SF"
            and $n//tobject.subject/@tobject.subject.type = "Stock"
            return <stock_news> { $n/body/body.head/headline } { $n/body/body.content } </stock_news>""",
        "3.2": """<batched-nitf> { for $n in $msg/batched-nitf/nitf where $n/head/pubdata/@edition.area="SF"
            return $n } </batched-nitf>""",
        "Q3": """<nitf> { for $n in $msg/nitf where $n/head/pubdata/@edition.area="SF"
            and $n/series/@series.name="Tide Forecasts" return {$n/body/body.content} } </nitf>""",
    }
    assert told(transformations, payloads, "xquery") == {
        "2.1": {0: "<stock_news><headline>H</headline><body.content>C</body.content></stock_news>"},
        "3.2": {3: f"<batched-nitf>{article('SF')}</batched-nitf>"},
        "Q3": {2: "<nitf><body.content>C</body.content></nitf>"},
    }


def test_onyx_transcoding():
    """3.2 and 4.2.2 describe it in words: wireless users want no images or comments, and lists for tables."""
    content = """for $part in $n/body/body.content/*[not(self::media)] return
        if ($part/self::table) then <ul>{for $row in $part/tr return <li>{string-join($row/td, ', ')}</li>}</ul>
        else <p>{string($part)}</p>"""
    query = 'for $n in $msg/nitf where $n/head/pubdata/@edition.area = "SF" return <{0}>{{{1}}}</{0}>'
    row = '<tr><td align="left">Pier {0}</td><td align="right">{0}:15</td><td align="right">1.{0} m</td></tr>'
    table = f"<table>{''.join(map(row.format, range(24)))}</table>"
    image = f"<media><media-object>{'R0lG' * 500}</media-object></media>"
    payload = article("SF").replace(">C<", f"><p>Tides<!-- checked --></p>{image}{table}<").encode()
    broker, network = Broker(), Network([("a", "b"), ("b", "phone"), ("b", "pager")], aggregate=True)
    for site in ("phone", "pager"):
        subscription = Subscription(site, query.format(site, content), "xquery")
        broker.register(subscription)
        network.register(site, subscription)
    document = Document("1", payload)
    routed = {site: each.result for site, (each,) in network.publish("a", document).notifications.items()}
    assert routed == broker.transform(document)
    assert routed["phone"].startswith("<phone><p>Tides</p><ul><li>Pier 0, 0:15, 1.0 m</li><li>")
    (cargo,) = network.routers["a"].explain(document)
    (step,) = cargo.steps
    assert "<ul>" in step
    assert cargo.size_bytes < len(table) / 2 and cargo.size_bytes < len(payload) / 4

    # The article as it is, but without its images and comments at any depth. The first site removes them.
    content = f"{image}<block><p>Tides <em>to{image}day</em>.<!-- checked --></p><block>{image}</block></block>"
    illustrated = Document("2", article("SF").replace(">C<", f">{content}<").encode())
    text_only = article("SF").replace(">C<", "><block><p>Tides <em>today</em>.</p><block/></block><")
    query = """for $n in $msg/nitf where $n/head/pubdata/@edition.area = "SF"
        return sx:without($n, $n//media | $n//comment())"""
    network = Network([("a", "b"), ("b", "phone")], aggregate=True)
    network.register("phone", Subscription("text", query, "xquery"))
    (notification,) = network.publish("a", illustrated).notifications["phone"]
    assert notification.result == text_only
    (cargo,) = network.routers["a"].explain(illustrated)
    assert cargo.form == "restructured"
    assert cargo.size_bytes < len(image)


def test_joins():
    printed = {
        "Q1": "S//book->x1[.//author->x2][.//title->x3] FOLLOWED BY{x2=x5 AND x3=x6, T1} "
        "S//blog->x4[.//author->x5][.//title->x6]",
        "Q2": "S//book->x1[.//author->x2][.//category->x7] FOLLOWED BY{x2=x5 AND x7=x8, T2} "
        "S//blog->x4[.//author->x5][.//category->x8]",
        "Q3": "S//blog->x4[.//author->x5][.//title->x6] FOLLOWED BY{x5=x5’ AND x6=x6’, T3} "
        "S//blog->x4’[.//author->x5’][.//title->x6’]",
    }
    queries = {"titles": "S//blog//title", "all": "SELECT * FROM S", "bare": "S", "other": "blog"}
    for name, query in printed.items():
        assert "a window is a number with one of the units" in refusal(query, "xscl")
        queries[name] = query.replace(f"T{name[1]}", "1 h")
    queries["Q3 typed"] = queries["Q3"].replace("\u2019", "'")
    entry = "<{0}><author>A</author><title>{1}</title><category>{2}</category></{0}>"
    payloads = [entry.format(*fields) for fields in (("book", "T", "C"), ("blog", "T", "D"), ("blog", "T", "C"))]
    found = told(queries, payloads, "xscl", "S")
    assert {name: list(results) for name, results in found.items()} == {
        "Q1": [1, 2],
        "Q2": [2],
        "Q3": [2],
        "Q3 typed": [2],
        "titles": [1, 2],
        "all": [0, 1, 2],
        "bare": [0, 1, 2],
        "other": [],
    }
    assert found["Q1"][1] == f"<result>{payloads[0]}{payloads[1]}</result>"
    assert found["all"] == found["bare"] == told({"1": "S/*"}, payloads, "xscl", "S")["1"]


@pytest.mark.allows_misleading
def test_primes_stand_wherever_variables_do():
    queries = {
        "pair": "SELECT <r>{$v'/text(), $v''/text()}</r> FROM /a[k->k][v->v'] "
        "FOLLOWED BY{k = $k' WHERE v' < $v'' and'x', 1 h} /a[k AS k'][v->v'']",
        "total": "SELECT <n>{$k'}</n> FROM /a[k->k'][v->v'] GROUP{k', 1 h} HAVING count(distinct v') > 1",
        "quoted": "/a[v = 2 and'x'] PUBLISH'out'",
    }
    payloads = [f"<a><k>{key}</k><v>{value}</v></a>" for value, key in enumerate("kkji", 1)]
    found = told(queries, payloads, "xscl")
    assert (found["pair"], list(found["quoted"])) == ({1: "<r>12</r>"}, [1])
    assert list(found["total"].values()) == ["<n>k</n>"]


def test_a_query_may_bind_msg_itself():
    assert told({"1": "for $msg in /a/b return $msg/c"}, ["<a><b><c/></b></a>"], "xquery") == {"1": {0: "<c/>"}}
    assert "no variables but `$msg`" in refusal("$message/a")


def test_earlier_releases_and_databases_never_see_msg():
    table = tabular.table_of([Subscription("1", "$msg/a[b = '$msg' and $msg]"), Subscription("2", "$msg/a", "xpath3")])
    assert conditions(table)["query"].to_pylist() == ["/a[b = '$msg' and (/)]", "/a"]
    assert standalone("$msg/a") == standalone("/a")
    assert matching({"1": translate("$msg/a[b][c > sx:lookup('limit', @id)]").necessary}, ["<a><b/></a>"]) == {"1": [0]}


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_only_doubtful_filters_get_a_note(language):
    for query in ("//item[//price > 5]", "/a/b[not(//c)]", "/a[/b]"):
        assert "starts at the root" in notes(query, language)[0]
    for query in ("true()", "1"):
        assert notes(query, language) == [f"`{query}` is true for every document: if you want them all, write `/*`"]
    for query in ("//item[/rss/@version = 2]", "//item[@id = //ref]", "/a[//b]", "/a/b[/a/c]", "/*", "0"):
        assert notes(query, language) == []


@pytest.mark.parametrize(
    ("query", "language", "expected"),
    [
        ("/p:a[sx:search(., 'one') or sx:search(b[c = 'x'], 'two') or sx:search(c, 'one')]", "xpath", ("one", "two")),
        ("""/a[. = "sx:search(., 'no')"]""", "xpath", ()),
        ("$msg/a[sx:search(., 'one') and b > sx:lookup('limit', @id)]", "xpath", ("one",)),
        ("/a->a NEXT{a = b WHERE b/c[sx:search(., 'one')], 1 h} /b->b", "xscl", ("one",)),
        ("/a[. => sx:search('l''eau')] (: sx:search(., 'no') :)", "xpath3", ("l'eau",)),
        ("<r>sx:search(., 'no'){/a[sx:search(., 'r&amp;d')]}</r>", "xquery", ("r&d",)),
        (
            "/a[sx:search(., 'one')]->a NEXT{a = b WHERE sx:search(b, 'two'), 1 h} /b->b",
            "xscl",
            ("one", "two"),
        ),
    ],
)
def test_searches_come_from_the_parsed_query(query, language, expected):
    assert searches_in(query, language) == expected
