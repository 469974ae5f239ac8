"""A search means what its author meant, or is refused with the spellings that decide."""

import re

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Subscription, _core, literal, search_filter
from sardonyx.cli import main
from sardonyx.errors import QuerySyntaxError, SubscriptionError
from sardonyx.subscriptions import tabular
from tests.queries.searching import announced, html

KRAS = "<t>Mutant <i>KRAS</i><sup>G12C</sup> and BRAF<sup>V600E</sup> tumours</t>"
NEAR = "<t>one two three four five six</t>"
CASES = [
    # wildcards
    ("<t>a randomized controlled trial</t>", '"random* control* trial*"', True),
    ("<t>randomized, but no trial</t>", '"random* trial"', False),
    ("<t>COVID19-related</t>", "covid*-related", True),
    ("<t>women</t>", "wom?n w??en", True),
    ("<t>womn wombman womens</t>", "wom?n", False),
    ("<t>A randomised trial</t>", '"randomi?ed trial" r?ndomis*', True),
    ("<t>Ärzte</t>", "är?te why? OR är?te", True),
    ("<t>the CYP2D6*4 allele</t>", "CYP2D6*4", True),
    ("<t>CYP2D6x4 CYP2D6*41</t>", "CYP2D6*4", False),
    # symbols
    ("<t>vitamin C, C# and C+</t>", "C++", False),
    ("<t>in C++11 or C#.</t>", "C++ C# c", True),
    ("<t>CD4+ T cells</t>", 'CD4 "CD4 T cells" "CD4+ T cells"', True),
    ("<t>CD4 T cells, CD8+ T cells</t>", '"CD4+ T cells"', False),
    ("<t>CD4<sup>+</sup>CD25⁺ cells and Ca²⁺</t>", '"CD4+ CD25 cells" CD25+ Ca2+ Ca²⁺', True),
    ("<t>take 5㎎ daily</t>", "5mg", True),
    ("<t>C and more</t>", "more -C++", True),
    # parentheses
    ("<t>Poly(lactic acid) films</t>", "poly(lactic acid)", True),
    ("<t>stroke and heparin</t>", "stroke(aspirin OR heparin)", True),
    ("<t>heparin</t>", "stroke(aspirin OR heparin)", False),
    ("<t>(S)-ketamine and (−)-epicatechin</t>", "(S)-ketamine (-)-epicatechin", True),
    ("<t>S and R</t>", "(S)-ketamine", False),
    # superscripts and subscripts
    (KRAS, "KRAS G12C KRASG12C V600E", True),
    (KRAS, '"mutant KRAS" "KRAS G12C and" "KRASG12C and" "V600E tumours"', True),
    (KRAS, "KRASG12C NEAR/1 BRAF", True),
    (KRAS, "KRAS NEAR/0 V600E OR RASG OR G12", False),
    (html("T<SUB>reg</SUB> cells"), 'reg "Treg cells"', True),
    ("<t>CO<sub>2</sub> and CO₂</t>", "CO", False),
    ("<t>CO<sub>2</sub></t>", "CO2", True),
    # proximity
    (NEAR, "one NEAR/2 four", True),
    (NEAR, "one NEAR/2 five", False),
    (NEAR, "five near/3 one", True),
    (NEAR, '"one two" NEAR/1 (nine OR fou*)', True),
    (NEAR, '"one two" NEAR/5 two OR one NEAR/5 one', False),
    (NEAR, "six NOT one NEAR/1 four", True),
    (NEAR, "six -(one NEAR/2 four)", False),
    ("<t>one</t><d>two</d>", "one NEAR/5 two", False),
    (html("<p>one</p><p>two</p>"), "one NEAR/99999999999 two", False),
    ("<t>東京、大阪</t>", "東京 NEAR/0 大阪", True),
    # small operators
    ("<t>cat</t>", "cat or dog", True),
    ("<t>cat</t>", "cat|dog", True),
    ("<t>big cat</t>", '"big cat"|dog Or (fox owl)', True),
    ("<t>dog, cat</t>", "cat and dog", True),
    ("<t>cat</t>", "cat and dog", False),
    ("<t>stroke in women</t>", "stroke (men or women)", True),
    ("<t>Portland</t>", "portland or", False),
    ("<t>cat</t>", 'cat "or" dog', False),
]
SETTINGS = [BrokerSettings(matcher=matcher) for matcher in ("naive", "inverted", "xpush")]


@pytest.mark.parametrize(("fields", "search", "is_found"), CASES)
def test_what_is_found(fields, search, is_found):
    document = f"<i>{fields}</i>"
    long = f"({search}) -({' OR '.join(f'absent{number}' for number in range(30))})"
    subscriptions = [
        Subscription("fields", f"/i[sx:search(*, '{search}')]"),
        Subscription("long", f"/i[sx:search(*, '{long}')]"),
        Subscription("path", f"sx:search(/i/*, '{search}')"),
        Subscription("xpath3", f"/i[sx:search((t, d), '{search}')]", "xpath3"),
        Subscription("xquery", f"for $i in /i where sx:search($i/*, '{search}') return <found/>", "xquery"),
    ]
    expected = [one.subscription_id for one in subscriptions] if is_found else []
    for settings in SETTINGS:
        broker = Broker(settings, hits=True)
        report = broker.register_many(subscriptions)
        assert (report.refused, report.warnings) == ((), ())
        notifications = broker.publish(document)
        assert sorted(each.subscription_id for each in notifications) == expected, settings.matcher
        assert all(each.hits for each in notifications)
    for site in announced(subscriptions):
        assert set(site.match(document)) >= set(expected)


AMBIGUOUS = [
    ("stroke in men or women", "`stroke in (men OR women)` or `(stroke in men) OR women`"),
    ("big cat|dog food", "`big (cat OR dog) food` or `(big cat) OR (dog food)`"),
    ("cat or dog -mouse", "`(cat OR dog) -mouse` or `cat OR (dog -mouse)`"),
    ("aspirin OR ibuprofen NOT mice", "`(aspirin OR ibuprofen) NOT mice` or `aspirin OR (ibuprofen NOT mice)`"),
    ("aspirin OR -mice", "only excludes, so the search finds nearly everything"),
    ("x (heart attack or stroke) -y", "`x (heart (attack OR stroke)) -y` or `x ((heart attack) OR stroke) -y`"),
    ("aspirin and/or warfarin", "write OR"),
    ("heart adj failure", "write NEAR/0"),
    ("aspirin not mice", 'write NOT to exclude what follows, or "not"'),
    ("landlord /s tenant", "write NEAR/15"),
    ("landlord w/5 tenant", "write NEAR/5"),
    ("landlord % tenant", "write NOT"),
    ("heart ADJ3 attack", "write NEAR/3"),
    ("heart AROUND(4) attack", "write NEAR/4"),
    ("heart around(4) attack", "write NEAR/4"),
    ("heart NEAR attack", "write NEAR/10"),
    ("a NEAR/2 b NEAR/2 c", "a chain of NEAR"),
    ("a NEAR/2 (b c)", "a group with only OR on each side"),
    ("a NEAR/2", "on each side"),
]


@pytest.mark.parametrize(("search", "remedy"), AMBIGUOUS)
def test_an_ambiguous_search_is_refused_but_keeps_its_words_where_it_is_stored(search, remedy):
    with pytest.raises(QuerySyntaxError) as refusal:
        search_filter(search, {"text": "."})
    assert remedy in refusal.value.message
    assert "sx:" not in refusal.value.message
    for language, form in {
        "xpath": "/t[{}]",
        "xpath3": "/t[{}]",
        "xquery": "for $t in /t[{}] return <r/>",
        "xscl": "/t[{}][k->a] JOIN{{a = b, 1 h}} /u[k->b]",
    }.items():
        with pytest.raises(SubscriptionError) as refusal:
            Broker().register("s", form.format(f"sx:search(., '{search}')"), language=language)
        assert remedy in refusal.value.message
    assert _core.search_change(search, False) is None


def test_a_stored_search_that_is_refused_needs_its_small_operators_as_words():
    broker = Broker()
    assert not broker.register_many({"s": "sx:search(/, 'stroke in men or women')"}, stored=True).refused
    texts = ("stroke in men or women", "stroke in men and women", "women")
    assert [broker.match(f"<t>{text}</t>") for text in texts] == [["s"], [], []]


@pytest.mark.parametrize(
    "search",
    [
        *("open 24/7 now", "5 mg/L lead", "A/B testing tools", "Johnson & Johnson", "Yahoo! news", "tea w/o sugar"),
        *("a 50 % loss", "forget me not", "a -b OR c", "a OR (b -c)", '"to be or not to be"', "near east"),
    ],
)
def test_ordinary_searches_register_quietly(search, recwarn):
    broker = Broker()
    broker.register("s", f"sx:search(/, '{search}')")
    broker.register("f", search_filter(search, {"text": "."}))
    assert not recwarn.list


@pytest.mark.parametrize("search", ["w{0}x* y{0}", '"w{0}* y{0}"', "w{0}xz NEAR/3 (y{0} OR v{0})", "y{0}+"])
def test_the_whole_syntax_is_looked_up(search):
    broker = Broker()
    report = broker.register_many((f"{n}", f"/i[sx:search(t | d, '{search.format(n)}')]") for n in range(100, 600))
    assert report.warnings == ()
    assert broker.match("<i><t>W107xz y107+</t></i>") == ["107"]
    assert broker.stats()["candidate_rows"] <= 2


def test_the_occurrences_of_near_terms_count_against_the_cost_limit():
    broker = Broker(BrokerSettings(limits={"cost_limit": 100_000}))
    broker.register("s", f"sx:search(/, '({' OR '.join('a' * length + '*' for length in range(1, 11))}) NEAR/1 b')")
    assert [letter.kind for letter in broker.publish(f"<t>b {'aaaaaaaaaa ' * 1000}</t>").dead_letters] == ["cost_limit"]


@pytest.mark.parametrize(
    ("search", "spelled"),
    [
        ("pyth*", ["pyth*"]),
        ("cat or dog", ["cat", "dog"]),
        ("cat NEAR/2 dog -C++", ["cat", "dog"]),
        pytest.param(" OR ".join(f"word{number}*" for number in range(1500)), [], id="long"),
    ],
)
def test_a_site_announces_only_searches_that_the_last_release_reads_alike(search, spelled):
    *_, site = announced([Subscription("s", f"/i[sx:search(t, '{search}')]")])
    searches = _core.searches(tabular.table_of([site["s"]]))
    assert sorted(searches) == [(f'"{term}"', term.endswith("*")) for term in spelled]


def test_a_long_search_over_several_paths_is_decided_by_the_index():
    fields = {name: f"citation/article/{name}/text" for name in "abcd"}
    searches = (" OR ".join(f"word{n}x{term}" for term in range(200)) for n in range(20))
    broker = Broker()
    broker.register_many((n, search_filter(search, fields)) for n, search in enumerate(searches))
    assert broker.match("<r><citation><article><c><text>word7x150</text></c></article></citation></r>") == ["7"]
    assert broker.stats()["verified_rows"] == 0


FIELDS = {"title": "t", "Title/Abstract": "t | d", "author": "a"}
ARTICLE = "<i><t>Aspirin 3:1 in mice</t><d>Stroke and benzo[a]pyrene, said Smith's</d><a>O'Neill</a></i>"


@pytest.mark.parametrize(
    ("search", "is_found"),
    [
        ("title:aspirin stroke", True),
        ("TITLE: stroke", False),
        ("stroke[title]", False),
        ("stroke [title/abstract] o'neill[author]", True),
        ("title:(stroke OR mice) -author:smith", True),
        ('(title:stroke OR author:"o\'neill") NOT (title:mice author:smith)', True),
        ("title:-mice stroke", False),
        ("title:-mice", None),
        ("(aspirin OR smith)[author]", False),
        ("title:aspirin NEAR/3 mice", True),
        ("3:1 benzo[a]pyrene", True),
        ("neill", False),
        ("x')] | /*[('", None),
        ("title:aspirin NEAR/3 author:smith", None),
        ("title:", None),
        ("a (b OR c " * 9 + "d" + ")" * 9, None),
        ("[title] aspirin", None),
        ("aspirin\0\ud800 “in mice”", True),
    ],
)
def test_fields(search, is_found):
    names = FIELDS | {"a": "a"}
    if is_found is None:
        with pytest.raises(QuerySyntaxError):
            search_filter(search, names)
        return
    broker = Broker()
    broker.register("s", search_filter(search, names, default=["Title/Abstract"]))
    assert broker.match(ARTICLE) == ["s"] * is_found


def test_an_unknown_default_field_is_the_programs_fault():
    with pytest.raises(ValueError, match="default has 'text', which is not one of the fields: title"):
        search_filter("a", {"title": "t"}, default=["text"])


DRUGS = "(aspirin OR ibuprofen OR naproxen OR diclofenac OR celecoxib OR ketoprofen OR meloxicam)"


@pytest.mark.parametrize(
    ("search", "reason"),
    [
        (f"{DRUGS} AND (stroke OR infarction) NOT mice", "; excluded by mice, in the text"),
        (f"{DRUGS} AND (angina OR infarction)", "; none of: angina, infarction, in the text"),
        (DRUGS.replace("meloxicam", "ketorolac"), "diclofenac, celecoxib and 2 more, in"),
        ("meloxicam -(rats OR mice OR after)", "excluded by mice, after, in"),
        ("b c d e f g h -mice", "excluded by mice and lacks b and lacks c and lacks d and lacks e and 3 more causes"),
        ("stroke -mice OR rats", "none of: stroke NOT mice (excluded by mice), rats"),
        ("meloxicam NEAR/1 mice", "too far apart: meloxicam NEAR/1 mice"),
        ("meloxicam NEAR/1 (rats OR dogs)", "none of: rats, dogs"),
    ],
)
def test_explain_follows_the_boolean_structure(search, reason):
    draft = Subscription("s", f"/i[sx:search(t, {literal(search)})]")
    assert reason in Broker().explain(draft, "<i><t>Meloxicam after a stroke in mice</t></i>").parts[0].reason


def test_the_explanation_of_a_long_search_has_it_whole_only_once():
    broker = Broker()
    for name in range(20):
        broker.register(name, search_filter(" OR ".join(f"w{name}x{number}" for number in range(60)), {"text": "t"}))
    broker.compact()
    printed = str(broker.explain(7, "<i><t>other</t></i>"))
    assert (printed.count("w7x59"), "and 55 more" in printed, "or 55 other tests" in printed) == (1, True, True)


def test_check_lists_the_searches_whose_meaning_has_changed(tmp_path):
    changed = ["'pyth*'", "'cat or dog'", "'a NEAR/5 b'", "'C++'", "'wom?n', 'prefixes'", "'東京'"]
    same = ["'pyth*', 'prefixes'", "'東京', 'prefixes'", "'cat OR dog -\"a b\" c'", "'CYP2D6*4'"]
    (file := tmp_path / "queries.txt").write_text("\n".join(f"sx:search(/, {each})" for each in changed + same))
    notes = CliRunner().invoke(main, ["check", "--upgrade", str(file)]).stderr
    assert sorted(re.findall(r"subscription '(\d+)' has another meaning", notes)) == list("123456")
    assert "it now means `cat OR dog`" in notes
    assert CliRunner().invoke(main, ["check", str(file)]).stderr == ""
