"""Forms of XPath 3.1 for the generators of XQuery; capital letters in braces stand for expressions of a type.

B: a boolean, I: an integer, N: nodes, E: at most one node, S: a string, O: a string, a node or nothing, T: strings,
D: a dateTime, P: a duration.
"""

from collections.abc import Callable, Mapping
from string import Formatter

MOMENTS = ("2024-02-29T23:30:00+01:00", "1999-12-31T00:00:00.5Z", "2024-03-01T04:05:06-05:00")
DURATIONS = ("P1Y2M3DT4H5M6.5S", "-P13M", "PT36H")

BOOLEANS = (
    "matches({O}, '^[a-d]|\\d$', 'i')",
    "({S} castable as xs:decimal)",
    "({N} instance of element()+)",
    "(data({E}) instance of xs:untypedAtomic?)",
    "(deep-equal({N}, {N}) or has-children({E}))",
    "(contains-token({T}, 'a') or codepoint-equal({S}, {S}))",
    "exists(({N})[lang('en')] | id({S}))",
    "({D} lt current-dateTime() and current-date() gt xs:date({D}) and exists((current-time(), implicit-timezone())))",
    "({D} + xs:dayTimeDuration('PT5H') > {D})",
)
"""Each gives exactly one boolean."""

ITEMS = (
    "({N} ! (name() || ':' || position()))",
    "({T} ! <t>{{., last()}}</t>)",
    "({O} => upper-case() => tokenize('[ ,]+'))",
    "replace({O}, '(\\w)\\w', '[$1]')",
    "(head({N}), tail({N}))",
    "remove(insert-before({N}, 2, {N}), 1)",
    "(innermost({N}), outermost({N}))",
    "({N} treat as node()*)",
    "(({I} cast as xs:float) div 4, round-half-to-even({I} div 4, 1))",
    "codepoints-to-string(reverse(string-to-codepoints(normalize-unicode({O}, 'NFD'))))",
    "(encode-for-uri({O}), iri-to-uri({S}), escape-html-uri({S}))",
    "(if ({B} and 1 = 2) then error() else Q{{http://www.w3.org/2005/xpath-functions}}count({N}/Q{{}}*))",
    "({D} ! (year-from-dateTime(.), month-from-dateTime(.), day-from-dateTime(.), timezone-from-dateTime(.)))",
    "({D} ! (hours-from-dateTime(.), minutes-from-dateTime(.), seconds-from-dateTime(.)))",
    "(xs:date({D}) ! (year-from-date(.), month-from-date(.), day-from-date(.), timezone-from-date(.)))",
    "(xs:time({D}) ! (hours-from-time(.), minutes-from-time(.), seconds-from-time(.), timezone-from-time(.)))",
    "({P} ! (years-from-duration(.), months-from-duration(.), days-from-duration(.), hours-from-duration(.)))",
    "(minutes-from-duration({P}), seconds-from-duration({P}), parse-ietf-date('Thu, 29 Feb 2024 07:29:35 GMT') - {D})",
    "dateTime(adjust-date-to-timezone(xs:date({D}), ()), adjust-time-to-timezone(xs:time({D}), ()))",
    "adjust-dateTime-to-timezone({D}, xs:dayTimeDuration('PT2H'))",
    "(format-number(number({E}), '#,##0.00'), format-number({I} div 8, '0.#%;(0.#%)'))",
    "(format-dateTime({D}, '[FNn,*-3], [D1o] [MNn] [Y] [h]:[m] [P] [Z]'), format-time(xs:time({D}), '[H01][m][s]'))",
    "format-date(xs:date({D}), '[D01].[M01].[Y0001], week [W]')",
    "(xs:int(-count({N})), {I} castable as xs:unsignedByte, {S} castable as xs:positiveInteger)",
)
"""Each gives any items but attributes."""

TESTS = (
    "{L} eq {S}",
    "{S} ne {L}",
    "{L} = ({S}, {S})",
    "{L} = ({C}, 2)",
    "{L} = true()",
    "{L} eq {C}",
    "ends-with(normalize-space({L}), {S})",
    "contains(lower-case({L}), lower-case({S}))",
    "contains(lower-case({L}), {S})",
    "starts-with({L} || {L}, {S})",
    "contains(substring({L}, 2), {S})",
    "matches({L}, '^1|x?0$')",
    "sx:contains-words({L}, {S})",
    "sx:search({L}, '1* -x*', 'prefixes')",
    "sx:contains-words({L} ! xs:integer(.), '10')",
    "tokenize({L}, ' ') = {S}",
    "string-length({L}) > {C}",
    "xs:decimal({L}) >= {C}",
    "{L} ! xs:integer(.) = 1 + 1",
    "{L} * 2 = {C}",
    "xs:int({L}) > {C}",
    "{L} ! xs:positiveInteger(.) = {C}",
    "format-number({L}, '00') = {S}",
    "format-date(xs:date('20' || {L} || '-01-01'), '[Y01]') = {S}",
    "(switch ({L}) case {S} case {C} return true() case {S} return {L} = {C} default return false())",
    "xs:date('20' || {L} || '-01-01') > xs:date('2009-06-01')",
    "xs:dateTime('20' || {L} || '-01-01T00:00:00') < current-dateTime() - xs:dayTimeDuration('P1D')",
    "{L} = xs:decimal({S})",
    "(some $t in {L} satisfies $t = {L})",
)
"""Tests of the values `L` against the strings `S` and any constants `C`; most of them may fail."""


def filled(form: str, draw: Mapping[str, Callable[[], str]]) -> str:
    """A form with an expression drawn anew for each of its letters."""
    return "".join(text + (draw[letter]() if letter else "") for text, letter, _, _ in Formatter().parse(form))
