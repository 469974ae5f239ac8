"""Expands a table of templates into forms, and forms into queries.

In a template `{kind}` stands for an expression of that kind. `{let kind}` and `{in kind}` bind a variable for the rest
of the template. Names in capitals are constants: they stay open in a form, so that many queries can share it.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from tests.support.generators import typed_documents as values
from tests.support.generators.pick import Pick

PATTERNS = (
    "rust", "^rust", "rust$", "^(go|rust)", "py.*n", "caf[eé]", "\\d+", "(^|\\W)go(\\W|$)", "stra(ß|ss)e",
    "k?elvin", "o{1,2}", "\\p{Lu}\\p{Ll}+", "^[a-c]$", "t?rust|python", "οδος", "iz", "\\s", "a.b",
    "[a-z-[aeiou]]{2}", "(r)(u)+?",
)  # fmt: skip
_HOLE = re.compile(r"\{(?:(let|in) )?([a-z_]+)\}")
_CONSTANT = re.compile(r"\{([A-Z_]+)\}")


def quoted(text: str) -> str:
    """A string literal of every language."""
    return f'"{text}"'


def _part(pick: Pick) -> str:
    word = pick.of(values.WORDS)
    return pick.of((word, word, word.lower(), word.lower(), word[:2], word[-2:], word.upper(), "", values.text(pick)))


def _alphabets(pick: Pick) -> str:
    word = pick.of(("rust", "python", "go", "café", "οδος", "kelvin"))
    return f"{quoted(word.upper())}, {quoted(word)}), {quoted(word)}"


def _list(pick: Pick, pool: Sequence[str], length: int, show: Callable[[str], str]) -> str:
    """A few values of a pool among others that no document has."""
    members = (pick.of(pool) if pick.below(length) < 3 else str(1000 + pick.below(500)) for _ in range(length))
    return f"({', '.join(map(show, members))})"


CONSTANTS: dict[str, Callable[[Pick], str]] = {
    "CODE": lambda pick: quoted(pick.of(values.CODES)),
    "WORD": lambda pick: quoted(pick.of(values.WORDS)),
    "PART": lambda pick: quoted(_part(pick)),
    "PHRASE": lambda pick: quoted(" ".join(pick.of(values.WORDS) for _ in range(pick.of((1, 1, 1, 2))))),
    "PATTERN": lambda pick: quoted(pick.of(PATTERNS)),
    "FLAGS": lambda pick: quoted(pick.of(("", "i", "i", "s", "m", "x", "q", "iq"))),
    "ALPHABETS_AND_WORD": _alphabets,
    "INTEGER": lambda pick: pick.of(("0", "1", "1", "2", "2", "3", "5")),
    "NUMBER": lambda pick: pick.of(values.NUMBERS),
    "SHORT_NUMBER": lambda pick: pick.of([number for number in values.NUMBERS if len(number) < 8]),
    "NUMERAL": lambda pick: quoted(pick.of(values.NUMBERS + values.NUMBER_SPELLINGS)),
    "DOUBLE": lambda pick: pick.of(("1e0", "0.1e0", "5.1e0", "2.5e0", "0e0", "-0e0", "1e21", "3e-1")),
    "MOMENT": lambda pick: quoted(pick.of(values.MOMENTS)),
    "DAY": lambda pick: quoted(pick.of(values.DAYS)),
    "TIME": lambda pick: quoted(pick.of(values.TIMES)),
    "DURATION": lambda pick: quoted(pick.of(values.DURATIONS)),
    "MONTHS": lambda pick: quoted(pick.of(values.MONTHS)),
    "CODES": lambda pick: _list(pick, values.CODES, 3, quoted),
    "MORE_CODES": lambda pick: _list(pick, values.CODES, 11, quoted),
    "MANY_CODES": lambda pick: _list(pick, values.CODES, 135, quoted),
    "NUMBERS": lambda pick: _list(pick, values.NUMBERS, 2, str),
    "MORE_NUMBERS": lambda pick: _list(pick, values.NUMBERS[:7], 10, str),
    "MANY_NUMBERS": lambda pick: _list(pick, values.NUMBERS[:7], 131, str),
}


@dataclass(frozen=True)
class Grammar:
    """Templates by kind."""

    rules: Mapping[str, Sequence[str]]
    leaves: Mapping[str, Sequence[str]]
    """Those that end the recursion. A kind that has none is not counted as a level."""
    members: Mapping[str, str]
    """The kind of the items of each kind of sequence."""

    def form(self, pick: Pick, kind: str, depth: int, variables: Sequence[tuple[str, str]] = ()) -> str:
        """An expression of about so many levels whose constants are open."""
        usable = [name for name, own in variables if own == kind]
        if usable and pick.chance(60):
            return pick.of(usable)
        is_leaf = kind in self.leaves and (kind not in self.rules or depth <= 0 or pick.chance(20))
        template, scope = pick.of((self.leaves if is_leaf else self.rules)[kind]), list(variables)

        def expanded(hole: re.Match[str]) -> str:
            binder, inner = hole.groups()
            text = self.form(pick, inner, depth - (kind in self.leaves), scope)
            if binder is None:
                return text
            name = f"$v{len(scope)}"
            scope.append((name, inner if binder == "let" else self.members[inner]))
            return f"{name} {':=' if binder == 'let' else 'in'} {text}"

        return _HOLE.sub(expanded, template)


def filled(pick: Pick, form: str) -> str:
    """A query of a form."""
    return _CONSTANT.sub(lambda hole: CONSTANTS[hole[1]](pick), form)


def partly_filled(pick: Pick, form: str, percent: int) -> str:
    """The form with about so many of its constants chosen: its queries have those in common."""
    return _CONSTANT.sub(lambda hole: CONSTANTS[hole[1]](pick) if pick.chance(percent) else hole[0], form)


def templates(text: str) -> tuple[str, ...]:
    """Templates that are separated by ` ; ` or stand on lines of their own."""
    return tuple(one.strip() for line in text.strip().splitlines() for one in line.split(" ; "))
