"""Filters in the forms that the normaliser rewrites and the index looks up, for `typed_documents`."""

from dataclasses import dataclass
from typing import Literal

from tests.support.generators.grammar import Grammar, filled, partly_filled, templates
from tests.support.generators.pick import Pick
from tests.support.generators.xpath3 import EXPRESSIONS

Language = Literal["xpath", "xpath3"]

_BOTH = {
    "op": "= ; = ; != ; < ; <= ; > ; >=",
    "order": "< ; <= ; > ; >=",
    "equal": "= ; = ; !=",
    "search": "contains ; contains ; starts-with ; ends-with",
    "text": "t ; t ; t ; . ; p:t ; t[1] ; (t | p:t) ; t/text() ; .//t ; c ; @k ; ../i/t ; //t",
    "code": "c ; c ; @k ; @k ; (c | @k) ; c[1] ; * ; i/c ; c/text() ; ../i/@k ; /r/i/c ; comment()",
    "amount": "n ; n ; @n ; @n ; (n | @n) ; n[last()] ; .//n ; //@n",
    "changed": """
        lower-case({text}) ; lower-case(t) ; upper-case({text}) ; normalize-space({text}) ; string({text})
        translate({text}, 'ABCDEFGHIJKLMNOPQRSTUVWXYZ', 'abcdefghijklmnopqrstuvwxyz')
        translate({text}, {PART}, {PART}) ; concat(t, ' ', p:t) ; substring({text}, {INTEGER}, 4)
        replace({text}, {PATTERN}, '')""",
    "test": """
        {code} ; {code} {equal} {CODE} ; {code} = {CODE} ; {CODE} {op} {code} ; {amount} {op} {NUMBER}
        {amount} {op} {NUMERAL} ; {NUMBER} {op} {amount} ; {search}({text}, {PART}) ; {search}({text}, {PART})
        {search}({changed}, {PART}) ; {search}(lower-case(t), {PART}) ; {changed} {equal} {PART}
        lower-case({code}) {equal} {CODE} ; {search}(translate({text}, {ALPHABETS_AND_WORD})
        translate({code}, 'AB', 'ab') {equal} {CODE} ; matches({text}, {PATTERN})
        matches({text}, {PATTERN}, {FLAGS}) ; matches({changed}, {PATTERN}, 'i')
        sx:contains-words({text}, {PHRASE}) ; sx:contains-words(t, {PHRASE})
        sx:search({text}, 'ne* -yorks*', 'prefixes') ; sx:search(t, '"new y*" OR a*', 'prefixes')
        sx:contains-words({changed}, {PHRASE}) ; count({code}) {op} {INTEGER} ; {INTEGER} {op} count({text})
        exists({code}) ; string-length({text}) {op} {INTEGER} ; ({amount} >= {NUMBER} and {amount} < {NUMBER})
        (n >= {NUMBER} and n <= {NUMBER} and @n > {NUMBER} and @n < {NUMBER}) ; number({amount}) {op} {NUMBER}
        {amount} * 2 {op} {NUMBER} + 1 ; sum({amount}) {op} {NUMBER} ; c = @k ; {code} = concat({CODE}, '')
        {code} = lower-case({CODE}) ; {text}[{search}(., {PART})] ; {code}[. {equal} {CODE}]
        (c = {CODE} or c = {CODE} or c = {CODE}) ; position() {op} {INTEGER} ; {CODE} = {CODE}""",
    "condition": "{test}",
}
_CONNECTIVES = """
    {condition} and {condition} ; {condition} and {condition} ; ({condition} or {condition}) ; not({condition})
    {test} and not({test}) ; {test} and not({test}) and not({test}) ; not({condition} or {condition})
    boolean({condition}) ; ({test} or {test}) and {condition} ; ({condition}) = false()
    boolean({condition}) != false() ; i[{condition}] ; self::*[{condition}] ; /r/i[{condition}]"""
_FILTERS = """
    /r/i[{condition}] ; /r/i[{condition}] ; //i[{condition}] ; //i[{condition}] ; //i[{test}] ; /r/i[not({test})]
    //i[{condition}][{condition}] ; /r/i[{condition}]/c ; (/r/i | /r/i/i)[{condition}] ; (//i)[{condition}]/t
    /r/i[{test}] | //i/i[{condition}] ; not(//i[{condition}]) ; /r/i[{test}] and not(/r/i[{test}])
    /r[i[{condition}]] ; /r/i[{INTEGER}][{condition}] ; /r/i[{condition}][{INTEGER}]
    (//i | //t)[{INTEGER}][{test}] ; //*[{test}] ; {condition} ; /r/i[{test}]/c = {CODE}
    count(//i[{test}]) {op} {INTEGER} ; (//t | //p:t)[{search}(., {PART})]"""

_MODERN = {
    "cmp": "{op} ; {op} ; eq ; eq ; ne ; lt ; le ; gt ; ge",
    "sign": "+ ; - ; -",
    "when": "d ; @d ; xs:dateTime(d) ; xs:dateTime(@d) ; d/xs:dateTime(.) ; (d | @d) ; xs:dateTime(d[1])",
    "span": "xs:dayTimeDuration({DURATION})",
    "nodes": """
        ({code}, {amount}) ; ({code}, {text})[. = {CODE}] ; ({code}, {code})[2] ; (., i)[{test}]
        (c, t)[./text() ! (. = {CODE})] ; (i ! {code}) ; (../i ! c[last()]) ; (c ! .[position() = 1])
        (for $x in ../i return $x/c[. {op} {CODE}]) ; (for $x in (c, t) return ($x, $x/..))
        (for $x in c return @k[. = $x]) ; (c, zero-or-one(t) | n)""",
    "codes": "{CODES} ; {CODES} ; {MORE_CODES} ; {MORE_CODES} ; {MANY_CODES} ; ({CODE}, {NUMBER})",
    "amounts": "{NUMBERS} ; {NUMBERS} ; {MORE_NUMBERS} ; {MANY_NUMBERS} ; (1 to {INTEGER})",
    "typed": """
        xs:decimal({amount}) ; xs:decimal(n) ; xs:double({amount}) ; xs:integer({amount}) ; xs:float({amount})
        sum({amount}) ; n/xs:decimal(.) ; (xs:decimal(n) + xs:decimal(@n)) ; max({amount}) ; round({amount})
        (-{amount}) ; data({amount}) ; (xs:decimal(n) div 3) ; xs:untypedAtomic({amount}) ; xs:byte({amount})
        year-from-date(xs:date(y)) ; number({amount}) ; count({code})""",
    "test": """
        {code} {cmp} {CODE} ; {code} eq {CODE} ; {code} {equal} {codes} ; {code} = {codes} ; {codes} = {code}
        {amount} {op} {amounts} ; {amount} = {amounts} ; lower-case({code}) = {codes} ; {typed} = {amounts}
        empty({code}) ; {typed} {cmp} {NUMBER} ; {typed} {cmp} {NUMBER} ; {typed} {cmp} {DOUBLE}
        {amount} {cmp} xs:decimal({NUMERAL}) ; {amount} {op} xs:float({NUMERAL})
        ({typed} ge {NUMBER} and {typed} lt {NUMBER}) ; {changed} {cmp} {PART} ; tokenize({text}) = {WORD}
        tokenize(lower-case(t), '\\W+') {equal} {WORD} ; tokenize({code}) = {codes} ; {code}/lower-case(.) = {CODE}
        {text} ! {search}(., {PART}) ; {text}/{search}(., {PART}) ; {code} ! string() = {codes}
        sx:contains-words((t, p:t), {PHRASE}) ; sx:contains-words((lower-case(t), c), {PHRASE})
        contains-token({text}, {WORD}) ; {when} {cmp} xs:dateTime({MOMENT})
        ({when} >= xs:dateTime({MOMENT}) and {when} < xs:dateTime({MOMENT}))
        {when} {cmp} current-dateTime() {sign} {span} ; current-dateTime() {sign} {span} {op} {when}
        xs:dateTime(d) {sign} {span} {cmp} current-dateTime() ; current-dateTime() - xs:dateTime(d) {cmp} {span}
        y {op} xs:date({DAY}) ; xs:date(y) {cmp} xs:date({DAY}) {sign} {span} ; y {op} current-date() {sign} {span}
        xs:date(y) {sign} {span} {cmp} current-date() {sign} {span} ; xs:date(xs:dateTime(d)) {cmp} current-date()
        y = (xs:date({DAY}), xs:date({DAY})) ; {when} {op} xs:date({DAY})
        xs:date(y) {op} current-dateTime() - {span} ; h {op} xs:time({TIME}) ; xs:time(h) {cmp} xs:time({TIME})
        u {op} {span} ; xs:duration(u) {cmp} {span} ; xs:dayTimeDuration(u) {cmp} {span}
        u {op} xs:yearMonthDuration({MONTHS}) ; b {equal} true() ; xs:boolean(b) ; xs:boolean(b) eq false()
        format-number({amount}, '0') = {NUMERAL} ; {amount} castable as xs:unsignedInt
        {amount} castable as xs:integer ; (c, @k) = {CODE} ; (c except c[1]) = {CODE}
        (some $x in {text} satisfies {search}($x, {PART})) ; (every $x in {amount} satisfies $x {op} {NUMBER})
        (every $x in {code} satisfies $x {cmp} {CODE})
        (some $x in {amount} satisfies xs:decimal($x) {cmp} {NUMBER})
        (some $x in ({PART}, {PART}) satisfies {search}({text}, $x)) ; (every $x in {codes} satisfies {code} != $x)
        (every $x in ({PHRASE}, {PHRASE}) satisfies sx:contains-words({text}, $x))
        (some $x in i satisfies $x/c = {CODE})
        (let $x := lower-case({text}) return contains($x, {PART}) or starts-with($x, {PART}))
        xs:string({code}) {cmp} {CODE} ; {search}(xs:string({text}), {PART}) ; matches(xs:string(t), {PATTERN})
        {code} = tokenize({PART}) ; contains-token({changed}, {PART}) ; contains-token({text}, {CODE})
        sx:contains-words(xs:string(t), {PHRASE}) ; (some $x in tokenize({text}) satisfies $x {cmp} {WORD})
        (some $x in ({code}, {amount} + 1) satisfies $x eq {CODE}) ; {nodes} ; exists({nodes}) ; empty({nodes})
        head({nodes}) ; (count({nodes}) or false()) ; {nodes} {op} {CODE} ; {nodes} {op} {NUMBER}
        {nodes} = {codes} ; (every $x in {nodes} satisfies $x {op} {CODE})
        (let $x := {CODE} return {code}[. = $x]) ; (let $x := @k return c[. = $x] or $x = {CODE})""",
}
_MODERN_CONNECTIVES = """
    (if ({condition}) then {condition} else {condition}) ; (if ({test}) then {test} else false())
    (let $held := {condition} return {condition} and not($held)) ; (some $i in (., i) satisfies $i[{condition}])
    (every $i in i satisfies $i[{condition}])"""
_MODERN_FILTERS = """
    /r/(i | i/i)[{condition}] ; /r/i[{test}]/(t | c) ; some $i in //i satisfies $i[{condition}]
    exists(//i[{condition}]) ; every $i in /r/i satisfies $i/({test}) ; /r/i ! ({condition}) ; /r/i/({condition})
    not(/r/i/({test}))"""


def _grammar(leaves: list[dict[str, str]], connectives: str, filters: str) -> Grammar:
    kinds = {kind for table in leaves for kind in table}
    merged = {kind: sum((templates(table[kind]) for table in leaves if kind in table), ()) for kind in kinds}
    return Grammar({"condition": templates(connectives), "filter": templates(filters)}, merged, {})


GRAMMARS: dict[Language, Grammar] = {
    "xpath": _grammar([_BOTH], _CONNECTIVES, _FILTERS),
    "xpath3": _grammar([_BOTH, _MODERN], _CONNECTIVES + _MODERN_CONNECTIVES, _FILTERS + _MODERN_FILTERS),
}
ROWS = (1, 1, 1, 3, 7, 8, 8, 20, 20, 200)
"""Of one form, on either side of the numbers at which the index changes its ways."""


@dataclass(frozen=True)
class Filter:
    """A query and its language."""

    query: str
    language: Language
    ignore_namespaces: bool


def population(pick: Pick, forms: int) -> list[Filter]:
    """The filters of so many forms. They test the same few values, so that even forms of one row share some."""
    filters = []
    for _ in range(forms):
        language: Language = pick.of(("xpath", "xpath3", "xpath3"))
        grammar = EXPRESSIONS if language == "xpath3" and pick.chance(20) else GRAMMARS[language]
        form = grammar.form(pick, "filter", pick.of((0, 1, 1, 2, 3)))
        form = partly_filled(pick, form, pick.of((0, 0, 40)))
        rows = min(pick.of(ROWS), 20 if "{MANY_" in form else 200)
        ignore_namespaces = pick.chance(10)
        filters += [Filter(filled(pick, form), language, ignore_namespaces) for _ in range(rows)]
    return filters
