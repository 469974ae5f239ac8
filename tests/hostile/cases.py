"""The cases: a population and one document, both small to write down and dear to bring together.

Each is a function without arguments. `CASES` names them all.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from random import Random
from typing import Literal

from sardonyx import Broker

PLAIN = "plain"
"""The id of a subscription that every document satisfies and that costs nothing: it must always be answered."""


@dataclass(frozen=True)
class Case:
    """What is registered, what is published before, and the document whose cost is measured."""

    queries: Iterable[str]
    """One subscription each."""
    document: str
    language: Literal["xpath", "xpath3", "xquery", "xscl"] = "xpath"
    way: Literal["match", "nodes", "groups", "publish"] = "match"
    """How the document is given to the broker."""
    refused: bool = False
    """Whether the document is beyond a limit."""
    before: Sequence[str] = ()


CASES: dict[str, Callable[[], Case]] = {}


def _case(make: Callable[[], Case]) -> Callable[[], Case]:
    CASES[make.__name__] = make
    return make


def _nested(depth: int, inside: str, name: str = "e") -> str:
    return f"<{name}>" * depth + inside + f"</{name}>" * depth


def _nested_names(names: Sequence[str], inside: str) -> str:
    return "".join(f"<{name}>" for name in names) + inside + "".join(f"</{name}>" for name in reversed(names))


def _declaring(levels: int) -> str:
    """The start tags of so many elements with a thousand namespace declarations each."""

    def tag(level: int) -> str:
        return "<e" + "".join(f" xmlns:p{level}-{i}='u'" for i in range(1_000)) + ">"

    return "".join(map(tag, range(levels)))


# Filters


@_case
def contains_and_not() -> Case:
    """Each filter is a candidate for one element, which its second condition rules out."""
    elements = "".join(f"<a k='{i}'>y{i}</a>" for i in range(3_000))
    return Case((f'//a[contains(., "y{i}") and not(@k = {i})]' for i in range(100_000)), f"<r>{elements}</r>")


@_case
def unequal() -> Case:
    """Every element but one passes each filter's only test, and it is made in columns."""
    elements = "".join(f"<a><b>{i}</b></a>" for i in range(3_000))
    return Case((f"//a[b != {i}]" for i in range(50_000)), f"<r>{elements}</r>")


@_case
def unequal_to_one() -> Case:
    """The same where no element passes the test, so that all are looked at."""
    elements = "".join(f"<a><b>1</b><c>{i}</c></a>" for i in range(3_000))
    return Case((f"//a[b != 1 and c < {i}]" for i in range(50_000)), f"<r>{elements}</r>")


@_case
def unpruned_columns() -> Case:
    """No zone map rules out the remainder of a large number, so the columns are scanned whole for each element."""
    elements = "".join(f"<a><b>{10**9 + 7_919 * i}.5</b></a>" for i in range(30_000))
    return Case((f"//a[b mod {i + 2} = 1]" for i in range(50_000)), f"<r>{elements}</r>")


@_case
def row_by_row() -> Case:
    """Each filter is evaluated on its own, on every element."""
    elements = "".join(f"<a k='{i}'>y{i}</a>" for i in range(3_000))
    return Case((f'//a[concat(., "y{i}") = concat(@k, "z")]' for i in range(20_000)), f"<r>{elements}</r>")


@_case
def preceding() -> Case:
    """Quadratic filters."""
    elements = "<a k='1'/>" * 20_000
    return Case((f"//a[count(preceding::*[@k != '{i}']) = 9999999]" for i in range(1_000)), f"<r>{elements}</r>")


@_case
def positions() -> Case:
    """Filters with positions, evaluated node by node."""
    elements = "<a><b/><b k='1'/></a>" * 5_000
    return Case((f"//a[b[last()]/@k = {i}][{i}]" for i in range(2, 20_000)), f"<r>{elements}</r>")


@_case
def whole_text() -> Case:
    """The text of the whole document is compared at each element."""
    document = "<r>" + "<a k='1'/>" * 100_000 + "x" * 5_000_000 + "</r>"
    return Case(("//a[string(/) = @k]", "//a[concat(/, 'y') = @k]"), document)


@_case
def long_constants() -> Case:
    """Long texts that differ at the end only are compared with long constants."""
    text = "x" * 60_000
    return Case(
        (f"//a[not(@k) and . != '{text}{i % 10}' and b = {i}]" for i in range(1_000)),
        "<r>" + f"<a>{text}9</a>" * 1_000 + "</r>",
    )


@_case
def nested_text() -> Case:
    """A long text is the text of every element around it."""
    document = _nested(1_000, "a" * 4_000_000)
    return Case((f"//*[contains(., 'b{i}') or . = 'c{i}']" for i in range(2_000)), document)


@_case
def nested_text_patterns() -> Case:
    """The same for what looks for many texts at once."""
    document = _nested(1_000, "ab" * 2_000_000)
    return Case((f"//e[contains(., 'abababababababab{i}')]" for i in range(5_000)), document)


@_case
def nested_numbers() -> Case:
    """Long numbers of many elements around them."""
    return Case((f"//e[. > {i}]" for i in range(5_000)), _nested(1_000, "1" * 4_000_000))


@_case
def different_names() -> Case:
    """As many names as elements, all of them known to the population."""
    elements = "".join(f"<n{i}><b/></n{i}>" for i in range(100_000))
    return Case((f"//n{i}/b[c]" for i in range(100_000)), f"<r>{elements}</r>")


@_case
def unknown_names() -> Case:
    """As many names as a document may have, and none is known."""
    elements = "".join(f"<n{i} m{i}=''/>" for i in range(400_000))
    return Case(("//a/b",), f"<r>{elements}</r>")


@_case
def too_many_names() -> Case:
    """More than that."""
    elements = "".join(f"<n{i} m{i}=''/>" for i in range(1_000_000))
    return Case(("//a/b",), f"<r>{elements}</r>", refused=True)


@_case
def namespaces() -> Case:
    """As many declarations as may be in scope, and an element's own."""
    document = _declaring(1) + "<p0-0:a xmlns:q='u'/>" * 300_000 + "</e>"
    return Case((f"//*[namespace::p{i} or namespace::q = 'v']" for i in range(100)), document)


@_case
def namespace_lookups() -> Case:
    """Many levels with many declarations each; each element declares one more and uses the outermost one."""
    document = _declaring(100) + "<p0-0:a xmlns:q='u'/>" * 200_000 + "</e>" * 100
    return Case(("//a",), document, refused=True)


@_case
def chains() -> Case:
    """Paths with gaps under ever different ancestors: every element has a state of its own."""
    kinds = range(14)

    def wrapped(mask: int) -> str:
        return _nested_names([f"s{i}" for i in kinds if mask >> i & 1], "<v/>")

    queries = [f"//v[not(@x{i})]" for i in range(20_000)] + [f"//s{i}//w" for i in kinds]
    return Case(queries, f"<r>{''.join(map(wrapped, range(12_000)))}</r>")


@_case
def pairs() -> Case:
    """The same with paths through any two of a hundred names, so that states are large."""
    draws = Random(1)
    names = [f"s{i}" for i in range(100)]
    queries = [f"//{a}//{b}//v[@k = {i}]" for i, (a, b) in enumerate(product(names, names))]
    chains = (sorted(draws.sample(range(100), 30)) for _ in range(20_000))
    inside = (_nested_names([names[i] for i in chain], "<v k='1'/>") for chain in chains)
    return Case(queries, f"<r>{''.join(inside)}</r>")


@_case
def branches() -> Case:
    """Each filter asks for two branches of one element; both are there thousands of times, and never together."""
    names = [f"b{i}" for i in range(500)]
    elements = "".join(f"<a><{name}/></a>" for name in names) * 1_500
    return Case((f"//a[{one}]/{other}" for one, other in product(names, names)), f"<r>{elements}</r>")


@_case
def many_values() -> Case:
    """Rows are compared with all of many values."""
    document = "<r><a>" + "<b>5</b>" * 10_000 + "<c>7</c></a></r>"
    return Case((f"//a[b != 5 and c != {i}]" for i in range(10, 50_000)), document)


@_case
def many_nodes() -> Case:
    """A document with as many nodes as the limits allow."""
    return Case((f"//a[b = {i}]" for i in range(1_000)), f"<r>{'<a/>' * 8_000_000}</r>")


@_case
def selected_text() -> Case:
    """Each element around a long text is selected with its text."""
    return Case(("//e",), _nested(1_000, "x" * 2_000_000), way="nodes")


# Filters of XPath 3.1


def _doubled(first: str, twice: str, test: str) -> str:
    """Sixty variables, each made of the one before; `#` stands for that one."""
    lets = "".join(f", $v{i + 1} := {twice.replace('#', f'$v{i}')}" for i in range(60))
    return f"let $v0 := {first}{lets} return {test.replace('#', '$v60')}"


def _deepest(template: str) -> str:
    """A template within itself, at `#`, as often as it is accepted."""
    before, after = template.split("#")
    queries = [before * count + "a" + after * count for count in range(300, 0, -1)]
    broker = Broker()
    broker.register_many({"id": str(at), "query": one, "language": "xpath3"} for at, one in enumerate(queries))
    return queries[min(map(int, broker))]


@_case
def deepest_expressions() -> Case:
    """Each construct is nested as deeply as the limits allow; many of them double when they are rewritten."""
    templates = (
        "a[#]", "not(#)", "if (#) then a else b", "if (b) then a else #", "# => lower-case()", "# ! .", "#/(a | .)",
        "(a | b)[#]", "(#, a)", "let $a := # return ($a or $a)", "for $a in a return #", "xs:string(#)", "(#) = true()",
        "a and (b or #)", "# except b",
    )  # fmt: skip
    return Case(map(_deepest, templates), _nested(250, "x", "a"), "xpath3")


@_case
def doubled_values() -> Case:
    """Texts and sequences that double with each variable, of the document and of constants."""
    queries = (
        _doubled("string(/)", "concat(#, #)", "# = 'x'"),
        _doubled("'ab'", "# || #", "/a = #"),
        _doubled("1", "(#, #)", "count(#) = /a"),
    )
    return Case(queries, "<a>1</a>", "xpath3")


@_case
def nested_loops() -> Case:
    """Loops within loops, over nodes and over constants."""
    loops = ", ".join(f"$v{i} in //a" for i in range(8))
    queries = (
        f"count(for {loops} return 1) = 0",
        f"some {loops} satisfies $v0 = $v7/@k",
        "some $a in (1, 2, 3) satisfies " * 100 + "/r/@k = $a",
    )
    return Case(queries, f"<r>{'<a/>' * 100}</r>", "xpath3")


@_case
def long_ranges() -> Case:
    """Ranges that no memory holds, and some that it does."""
    queries = (
        "count(1 to 9000000000000000000) > /a",
        "/a = (2 to 2000000000)",
        "(1 to 1000000) = (2000000 to 3000000)",
        "count(distinct-values(1 to 3000000)) = /a",
        "string-join((1 to 10000000) ! string(/)) = 'x'",
    )
    return Case(queries, "<a>1</a>", "xpath3")


@_case
def backtracking_patterns() -> Case:
    """Patterns that take a backtracking matcher exponential time."""
    patterns = ("^(x+)+$", "(x|xx)*y$", "^(x*)*$", "(" * 60 + "x" + ")*" * 60 + "y$")
    return Case((f"matches(/a, '{pattern}')" for pattern in patterns), f"<a>{'x' * 5_000}yz</a>", "xpath3")


@_case
def growing_replacements() -> Case:
    """Each replacement makes the text eight times as long, and patterns come from the document."""
    replaced = "replace(" * 100 + "/r/a[1]" + ", 'x', 'xxxxxxxx')" * 100
    elements = "".join(f"<a p='(x{{90}}){{90}}{i}'>{'x' * 1_000}</a>" for i in range(2_000))
    return Case((f"{replaced} = 'y'", "//a[matches(., @p)]"), f"<r>{elements}</r>", "xpath3")


@_case
def many_searches() -> Case:
    """Searches that end at once, with more large patterns in turn than stay compiled."""
    patterns = ", ".join(f"'^y{i}x{{9000}}'" for i in range(300))
    search = "some $i in 1 to 100000, $a in //a, $p in ({}) satisfies matches($a || $i, $p)"
    return Case(
        [search.format(patterns), search.format("'^[^x][a-z]{2,256}'")], f"<r>{'<a>x</a>' * 2_000}</r>", "xpath3"
    )


@_case
def longest_numbers() -> Case:
    """Operations on numbers with almost as many digits as they may have."""
    tests = ("$n div $m = $i", "$n * 3 mod $m = -$i", "string($n + $i) = ''", "round($m + $i, 9) = 0", "$n + $i = 1e0")
    numbers = "let $n := xs:integer(/r/n), $m := xs:decimal(/r/m) return some $j in 1 to 9999, $i in $j to 9999"
    document = f"<r><n>{'7' * 490}</n><m>3.{'1' * 490}</m></r>"
    return Case((f"{numbers} satisfies {test}" for test in tests), document, "xpath3")


# Transformations


@_case
def copied_text() -> Case:
    """Each element around a long text is copied."""
    return Case((f"<o{i}>{{//e}}</o{i}>" for i in range(100)), _nested(500, "x" * 1_000_000), language="xquery")


@_case
def copied_groups() -> Case:
    """The same for groups."""
    return Case(("<o>{//e}</o>",), _nested(1_000, "x" * 2_000_000), language="xquery", way="groups")


@_case
def products() -> Case:
    """Transformations that join a document with itself."""
    queries = (f"for $a in //a for $b in //b where $a > $b and $a != '{i}' return <p/>" for i in range(200))
    return Case(queries, f"<r>{'<a>1</a><b>2</b>' * 5_000}</r>", language="xquery")


@_case
def transformed_nodes() -> Case:
    """A document with as many nodes as the limits allow, transformed."""
    queries = (f"for $a in //a where $a/b = {i} return $a" for i in range(1_000))
    return Case(queries, f"<r>{'<a/>' * 8_000_000}</r>", language="xquery")


@_case
def transformed_chains() -> Case:
    """As `chains`, for transformations."""
    case = chains()
    queries = (f"for $s in //s{i}//s{j}//v return <x>{{$s}}</x>" for i in range(14) for j in range(14))
    return Case(queries, case.document, language="xquery")


@_case
def transformed_pairs() -> Case:
    """As `pairs`, for transformations."""
    paths = (query.partition("[")[0] for query in pairs().queries)
    return Case((f"for $v in {path} return <x>{{$v/@k}}</x>" for path in paths), pairs().document, language="xquery")


@_case
def compared_values() -> Case:
    """All values of one kind are compared with all of another."""
    query = "for $r in /r where $r/a = $r/b return <x/>"
    document = "<r>" + "<a>1</a><b>2</b>" * 100_000 + "</r>"
    return Case([query, query.replace("=", "!="), query.replace("$r/b", "$r/b/text()")], document, language="xquery")


@_case
def inner_loops() -> Case:
    """An inner loop with a condition for each of many elements."""
    queries = (f"for $a in //a return <x>{{for $b in $a/b where $b = {i} return $b}}</x>" for i in range(2, 100))
    return Case(queries, f"<r>{'<a><b>1</b></a>' * 100_000}</r>", language="xquery")


@_case
def made_texts() -> Case:
    """Long texts are made for each of many elements."""
    queries = (f"<o>{{for $a in //a return {name}(string(/))}}</o>" for name in ("upper-case", "normalize-space"))
    return Case(queries, f"<r>{'<a/>' * 10_000}{'x ' * 50_000}</r>", language="xquery")


@_case
def sorted_texts() -> Case:
    """Long texts that differ at the end only are sorted."""
    elements = "".join("<a>" + "x" * 10_000 + f"{i}</a>" for i in range(5_000))
    return Case(("<o>{for $a in //a order by $a return <x/>}</o>",), f"<r>{elements}</r>", language="xquery")


@_case
def ranges() -> Case:
    """Sequences that need no document."""
    return Case((f"<o>{{count((1 to 12000000, {i}))}}</o>" for i in range(20)), "<r/>", language="xquery")


# Joins


@_case
def witnesses() -> Case:
    """Three variables that are bound independently: a million notifications."""
    query = "SELECT <o>{$a}{$b}{$c}</o> FROM //r->r[.//t->a][.//t->b][.//t->c]"
    return Case((query,), f"<r>{'<i><t>1</t></i>' * 100}</r>", language="xscl", way="publish")


@_case
def nested_roots() -> Case:
    """A long text that is the text of each of many roots."""
    queries = ("//e->x FOLLOWED BY{x = y, INF} //e->y", "//e->x JOIN{x = y, INF} //e->y")
    return Case(queries, _nested(1_000, "x" * 4_000_000), language="xscl", way="publish")


@_case
def chained() -> Case:
    """Each document joins with all before, in all blocks."""
    chain = "//t->v0" + "".join(f" JOIN{{v{i - 1} = v{i}, INF}} //t->v{i}" for i in range(1, 6))
    return Case((chain,), "<t>1</t>", language="xscl", way="publish", before=["<t>1</t>"] * 10)


@_case
def crowd() -> Case:
    """Many subscribers of one join."""
    query = "//a->a FOLLOWED BY{a = b, INF} //b->b"
    return Case([query] * 300_000, "<b>1</b>", language="xscl", way="publish", before=("<a>1</a>",))


@_case
def derived() -> Case:
    """A document makes a thousand others, each of which is dear to look through."""
    text = "<t>1</t>" * 300
    queries = [f"SELECT <d>{{$a}}{text}</d> FROM //r//a->a PUBLISH out"]
    queries += [f"out//t[count(preceding::t[. != '{i}']) = 999]->x" for i in range(300)]
    return Case(queries, f"<r>{'<a/>' * 1_000}</r>", language="xscl", way="publish")
