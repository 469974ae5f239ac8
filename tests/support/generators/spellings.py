"""Many ways to write one filter, for documents whose items have each child exactly once.

A spelling is a form with open constants, such as `{code0}`; the digit tells the tests of one filter apart.
"""

from dataclasses import dataclass
from datetime import date, timedelta

from tests.support.generators.grammar import templates
from tests.support.generators.pick import Pick

VALUES = 400
"""Different values of each child."""
_UPPER, _LOWER = "ABCDEFGHIJKLMNOPQRSTUVWXYZ", "abcdefghijklmnopqrstuvwxyz"
_LIST = [f"'{{code#}}{suffix}'" for suffix in ("", *"abcdefghijk")]

# For each test its spellings in both languages, and those in `xpath3` only.
TESTS = {
    "code": (
        """
        c = '{code#}' ; '{code#}' = c ; c[. = '{code#}'] ; ./c = '{code#}' ; c/text() = '{code#}'
        string(c) = '{code#}' ; c = concat('{code#}', '') ; c = lower-case('{CODE#}') ; not(string(c) != '{code#}')
        count(c[. = '{code#}']) > 0 ; exists(c[. = '{code#}']) ; (c = '{code#}' or c = '{code#}x')""",
        f"""
        c eq '{{code#}}' ; c = ('{{code#}}') ; c = ('{{code#}}', '{{code#}}x') ; c = ({", ".join(_LIST)})
        c = '{{code#}}' || '' ; (some $x in c satisfies $x = '{{code#}}')
        (some $x in ('{{code#}}', 'x') satisfies c = $x) ; (let $x := '{{code#}}' return c = $x)
        (let $x := c return $x eq '{{code#}}') ; c = xs:string('{{code#}}') ; not(empty(c[. eq '{{code#}}']))
        xs:string(c) eq '{{code#}}' ; c = tokenize('{{code#}} x') ; head(c[. = '{{code#}}'])""",
    ),
    "attribute": (
        "@k = '{code#}' ; '{code#}' = @k ; @k[. = '{code#}'] ; string(@k) = '{code#}' ; attribute::k = '{code#}'",
        "@k eq '{code#}' ; @k = ('{code#}', 'x') ; (let $x := @k return $x = '{code#}')",
    ),
    "list": (
        "("
        + " or ".join(f"c = {member}" for member in _LIST)
        + ") ; c["
        + " or ".join(f". = {one}" for one in _LIST)
        + "]",
        f"c = ({', '.join(_LIST)}) ; (some $x in ({', '.join(_LIST)}) satisfies c eq $x)",
    ),
    "number": (
        """
        n = {number#} ; {number#} = n ; n = {number#}.0 ; number(n) = {number#} ; n = {number#} + 1 - 1
        n[. = {number#}]""",
        "xs:decimal(n) eq {number#} ; xs:integer(n) = {number#} ; xs:double(n) eq {number#}e0 ; n = ({number#}, -1)",
    ),
    "range": (
        """
        (n >= {number#} and n <= {number#}) ; n[. >= {number#}][. <= {number#}]
        ({number#} >= n and n > {number#} - 1)""",
        """
        (xs:decimal(n) ge {number#} and xs:decimal(n) le {number#})
        y[. >= xs:date('{day#}')][. <= xs:date('{day#}')]
        (let $x := xs:date(y) return $x ge xs:date('{day#}') and $x le xs:date('{day#}'))""",
    ),
    "search": (
        """
        contains(t, '{word#}') ; t[contains(., '{word#}')] ; contains(string(t), '{word#}') ; matches(t, '{word#}')
        contains(t, concat('{word#}', '')) ; contains(t, '{word#}') = true()""",
        """
        (t => contains('{word#}')) ; (some $x in t satisfies contains($x, '{word#}')) ; t/contains(., '{word#}')
        contains(xs:string(t), '{word#}') ; contains-token(t, '{word#}')
        (some $x in tokenize(t) satisfies $x eq '{word#}')""",
    ),
    "caseless": (
        f"""
        contains(lower-case(p), '{{word#}}') ; contains(upper-case(p), '{{WORD#}}') ; matches(p, '{{word#}}', 'i')
        contains(translate(p, '{_UPPER}', '{_LOWER}'), '{{word#}}')
        contains(translate(p, '{{WORD#}}', '{{word#}}'), '{{word#}}')
        p[contains(lower-case(.), lower-case('{{WORD#}}'))] ; sx:contains-words(p, '{{word#}}')""",
        "tokenize(lower-case(p)) = '{word#}' ; (let $x := lower-case(p) return contains($x, '{word#}'))",
    ),
    "either": (
        """
        (contains(t, '{word#}') or contains(s, '{word#}')) ; (t | s)[contains(., '{word#}')]
        (t[contains(., '{word#}')] | s[contains(., '{word#}')]) ; sx:contains-words(t | s, '{word#}')""",
        """
        (some $x in (t | s) satisfies contains($x, '{word#}')) ; sx:contains-words((t, s), '{word#}')
        (t, s)[contains(., '{word#}')] ; (some $x in (t, s) satisfies contains($x, '{word#}'))""",
    ),
    "day": (
        "y = '{day#}'",
        """
        y = xs:date('{day#}') ; xs:date(y) eq xs:date('{day#}') ; xs:date('{day#}') = xs:date(y)
        xs:date(y) = xs:date('{day#}') + xs:dayTimeDuration('P0D')""",
    ),
}
_CONNECTIVES = {
    "and": (
        "{a} and {b} ; {b} and {a} ; not(not({a}) or not({b})) ; {a}][{b} ; {b}][{a}",
        "if ({a}) then boolean({b}) else false() ; let $a := {a} return $a and {b}",
    ),
    "or": ("{a} or {b} ; {b} or {a} ; not(not({a}) and not({b}))", "if ({a}) then true() else boolean({b})"),
    "and not": (
        "{a} and not({b}) ; not({b}) and {a} ; not(not({a}) or {b}) ; {a}][not({b})",
        "if ({b}) then false() else boolean({a})",
    ),
    "alone": ("{a} ; not(not({a})) ; boolean({a}) ; {a} and true() ; {a} or false()", "let $a := {a} return $a"),
}
_FILTERS = (
    """
    /r/i[#] | /r/j[#] ; (/r/i | /r/j)[#] ; /r/j[#] or /r/i[#] ; /r[i[#] or j[#]] ; /r[(i | j)[#]]
    exists((/r/i | /r/j)[#]) ; count(/r/i[#] | /r/j[#]) > 0 ; not(count((/r/i | /r/j)[#]) = 0)
    not(not(/r/i[#]) and not(/r/j[#]))""",
    """
    /r/(i | j)[#] ; /r/(i[#] union j[#]) ; some $i in /r/(i | j) satisfies $i[#] ; not(empty(/r/(i | j)[#]))
    let $all := /r/(i | j) return $all[#] ; if (/r/i[#]) then true() else exists(/r/j[#]) ; (/r/i, /r/j)[#]
    for $i in /r/(i | j) return $i[#] ; exists((/r/i[#], /r/j[#])) ; /r/(i | j) ! .[#] ; count(/r/(i | j)[#])""",
)


@dataclass(frozen=True)
class Meaning:
    """Two tests and how they are joined."""

    connective: str
    first: str
    second: str

    def spelling(self, pick: Pick, language: str) -> str:
        """One of its forms in a language."""

        def one(choices: tuple[str, str]) -> str:
            return pick.of(templates(choices[0]) + (templates(choices[1]) if language == "xpath3" else ()))

        first, second = one(TESTS[self.first]).replace("#", "0"), one(TESTS[self.second]).replace("#", "1")
        condition = one(_CONNECTIVES[self.connective]).replace("{a}", first).replace("{b}", second)
        return one(_FILTERS).replace("#", condition)


def meaning(pick: Pick) -> Meaning:
    """Any meaning."""
    return Meaning(pick.of(list(_CONNECTIVES)), pick.of(list(TESTS)), pick.of(list(TESTS)))


def _word(number: int) -> str:
    """No word is part of another one, and they differ in their letters."""
    return f"q{_LOWER[number // 16 % 16]}{_LOWER[number % 16]}{'rst'[number // 256]}z"


def _day(number: int) -> str:
    return (date(2025, 1, 1) + timedelta(days=number)).isoformat()


def constants(first: int, second: int) -> dict[str, object]:
    """What fills a spelling so that its tests ask for the values of these numbers."""
    found: dict[str, object] = {}
    for digit, number in enumerate((first, second)):
        own = {"code": f"c{number}", "CODE": f"C{number}", "number": number, "day": _day(number)}
        own |= {"word": _word(number), "WORD": _word(number).upper()}
        found |= {f"{name}{digit}": value for name, value in own.items()}
    return found


def document(pick: Pick) -> str:
    """Three items; the children of each have the value of one number, so that tests hold together."""

    def item(name: str, number: int) -> str:
        texts = f"<t>the {_word(number)} way</t><s>{_word(pick.below(VALUES))}</s><p>A {_word(number).title()} Day</p>"
        return f"<{name} k='c{number}'><c>c{number}</c><n>{number}</n><y>{_day(number)}</y>{texts}</{name}>"

    return f"<r>{''.join(item(name, pick.below(VALUES)) for name in 'iij')}</r>"
