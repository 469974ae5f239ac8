"""Joins with many varying constants, which bind the key `h` for a `QUIET`, and documents that often satisfy them."""

import re

from sardonyx import Document

# Each `#` becomes a digit of the subscription, and each `%` a 1 or a 2.
TESTS = ("", "", "[@v > #]", "[@v > #][@v < 1#]", "[@v mod 11 != #]", "[p[@n > #][@k->KEY]]", "[xs:integer(@v) > #]")
CONDITIONS = (
    *("", "", "w - v > #", "w > v * 0.#5", "w - v > # or w = #", "w != # and not(v > w + #)", "w mod 2 = % - 1"),
    *("w = 1% and v > #", "contains(w, '%') or w > v + #", "xs:integer(w) > xs:integer(v) - #", "n > v - #"),
    *("not(xs:integer(w) > 1#) or (v > # and w != '#')", "w > v - # and w < v + #"),
)
OPERATORS = {
    "JOIN": ("9 s", "1# s", "9# s"),
    "FOLLOWED BY": ("1# s", "9# s", "# s TO 1# s", "-# s TO 1# s"),
    "PRECEDED BY": ("9 s", "1# s"),
    "NEXT": ("9 s", "% s", "1# s"),
    "NOT FOLLOWED BY": ("3 s", "% s", "0.# s TO 3 s", "-% s TO 2 s"),
    "NOT PRECEDED BY": ("3 s", "1.# s"),
}
HAVINGS = ("count() > #", "sum(v) >= #.#", "avg(v) > #.#", "max(v) < 1# or count() > #", "avg(v) < 9.000000#")


def rule(random):
    left_test, right_test = random.choices(TESTS, k=2)
    left = f"/l{left_test.replace('KEY', 'j')}[@host->h][@v->v]"
    operator = random.choice([*OPERATORS, "NOT FOLLOWED BY", "GROUP"])
    if operator == "GROUP":
        return f"{left} GROUP{{h, {random.choice(('4', '%', '3.#'))} s}} HAVING {random.choice(HAVINGS)}"
    if random.random() < 0.2:
        left += f" {random.choice(('NEXT', 'FOLLOWED BY'))}{{h = f WHERE u > #, 2.# s}} /r[@host->f][@v->u]"
    if random.random() < 0.2:
        left = left.replace("/l", "/*", 1)
    condition = random.choice(CONDITIONS)
    right = f"/{random.choice('rrl*')}{right_test.replace('KEY', 'k')}[@host->g][@v->w]" + "[p/@n->n]" * (
        "n >" in condition
    )
    equalities = random.choice(("h = g", "h = g", "lower-case(h) = lower-case(g)"))
    if "KEY" in left_test:
        equalities += " AND j = k" if "KEY" in right_test else " AND j = g"
    where = f" WHERE {condition}" * bool(condition)
    contents = ("{string($v)}", "{string($v)}", "%", "{1 idiv (xs:integer($v) mod 6)}")
    select = f'SELECT <r h="{{$h}}">{random.choice(contents)}</r> FROM '
    return f"{select}{left} {operator}{{{equalities}{where}, {random.choice(OPERATORS[operator])}}} {right}"


def with_constants(text, random):
    return re.sub("[#%]", lambda found: random.choice("0123456789" if found[0] == "#" else "12"), text)


def document(random, number, time):
    """The id begins with the host."""
    host, name = random.choice("AAAAaB"), random.choice("lr")
    parts = "".join(f'<p n="{random.randrange(14)}" k="{random.choice("AAB")}"/>' for _ in range(random.randrange(4)))
    value = "n/a" if random.random() < 0.03 else random.randrange(20)
    return Document(f"{host}{number}", f'<{name} host="{host}" v="{value}">{parts}</{name}>', "S", time)
