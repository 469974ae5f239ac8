"""The words that a search sees in an element, and where a term occurs among them. It shares no code with Sardonyx."""

from __future__ import annotations

import html
import re
import unicodedata
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import pairwise
from typing import NamedTuple

from lxml import etree

from tests.support.oracles import visible

_PARAGRAPHS = ("p", "div", "li")
_BREAK = "\n"
_IDEOGRAPHS = "\u3400-\u9fff"
_WORD = re.compile(rf"([{_IDEOGRAPHS}]|[^\W_{_IDEOGRAPHS}]+)([+#]*)")
_WORD_OF_TERM = re.compile(r"([^\W_]+(?:(?<!\d)\?+(?!\d)[^\W_]+)*)(?:(\*|[+#]++)(?![^\W_]))?")
_NO_UNIT = re.compile(r"[A-Z]m[²³]")
"""Here the superscript separates words, unlike that of `km²`."""
_AFTER_UNIT = re.compile(r"(?<=[²³])\w")
"""An exponent ends its word, as in `m²g`."""
_ENTITY = re.compile(r"&#?\w+;")


@cache
def _folded(character: str) -> str:
    letters = unicodedata.normalize("NFKD", character).casefold().translate(visible.LETTERS)
    return "".join(one for one in letters if unicodedata.category(one) not in ("Mn", "Me", "Cf"))


def _fold(text: str) -> tuple[str, Sequence[int]]:
    """The text without case, accents and addresses, and the offset in `text` of each character and of the end.

    No phrase spans an address.
    """
    text = visible.ADDRESS.sub(lambda address: _BREAK * len(address[0]), text)
    text = visible.SEPARATOR.sub(" ", _NO_UNIT.sub(lambda found: found[0][:-1] + " ", text))
    if text.isascii():
        return text.lower(), range(len(text) + 1)
    pieces = list(map(_folded, text))
    for unit in _AFTER_UNIT.finditer(text):
        pieces[unit.start()] = " " + pieces[unit.start()]
    return "".join(pieces), [*(at for at, piece in enumerate(pieces) for _ in piece), len(text)]


class Word(NamedTuple):
    """A word, or a part of one."""

    letters: str
    symbols: str
    """The run of `+` and `#` directly after it."""
    number: int
    """Its place in the block. The parts of a word have the word's number."""
    start: int
    end: int


class Occurrence(NamedTuple):
    """Where a term stands: its offsets in the visible text, and the numbers of its block and its outer words."""

    start: int
    end: int
    block: int
    first_word: int
    last_word: int

    def is_near(self, other: Occurrence, distance: int) -> bool:
        earlier, later = sorted((self, other))
        between = later.first_word - earlier.last_word - 1
        return self.block == other.block and earlier.end <= later.start and between <= distance


class _Pattern(NamedTuple):
    beginning: str
    letters: re.Pattern[str]
    symbols: str

    def accepts(self, word: Word) -> bool:
        return bool(self.letters.fullmatch(word.letters)) and self.symbols in ("", word.symbols)


@cache
def _patterns(term: str) -> list[_Pattern]:
    return [
        _Pattern(letters.partition("?")[0], re.compile(letters.replace("?", ".") + ".*" * (end == "*")), end.strip("*"))
        for letters, end in _WORD_OF_TERM.findall(_fold(term)[0])
    ]


class Text:
    """What a reader sees of an element."""

    def __init__(self, element: etree._Element) -> None:
        self.path = element.getroottree().getpath(element)
        self.visible = ""
        self._edges: set[int] = set()
        """The offsets at which a superscript or subscript with a letter begins or ends."""
        self._read(element, is_running=False)
        self._folded, origins = _fold(self.visible)
        self.blocks: list[list[Word]] = [
            [
                Word(found[1], found[2], number, origins[found.start()], origins[found.end(1)])
                for number, found in enumerate(_WORD.finditer(self._folded, *block.span()))
            ]
            for block in re.finditer(f"[^{_BREAK}]+", self._folded)
        ]
        self.blocks_by_parts = self.blocks
        if self._edges:
            self.blocks_by_parts = [[part for word in block for part in self._parts(word)] for block in self.blocks]

    def _add(self, text: str | None) -> None:
        if text and "</" in text:
            self._read(etree.fromstring(f"<span>{text}</span>"), is_running=True)
        elif text:
            self.visible += re.sub(r"\s", " ", _ENTITY.sub(lambda entity: html.unescape(entity[0]), text))

    def _read(self, element: etree._Element, is_running: bool) -> None:
        is_running = is_running or any(text.strip() for text in element.xpath("text()"))
        self._add(element.text)
        for child in element:
            name = etree.QName(child).localname
            is_inline = bool(visible.INLINE.fullmatch(name))
            boundary = _BREAK if name in _PARAGRAPHS or not is_running else "" if is_inline else " "
            self.visible += boundary
            start = len(self.visible)
            self._read(child, is_inline or name in _PARAGRAPHS)
            if name in ("sup", "sub") and any(map(str.isalpha, self.visible[start:])):
                self._edges |= {start, len(self.visible)}
            self.visible += boundary
            self._add(child.tail)

    def _parts(self, word: Word) -> Iterator[Word]:
        cuts = sorted(edge for edge in self._edges if word.start < edge < word.end)
        if not cuts:
            yield word
            return
        for start, end in pairwise([word.start, *cuts, word.end]):
            letters = "".join(map(_folded, self.visible[start:end]))
            yield Word(letters, word.symbols if end == word.end else "", word.number, start, end)

    def occurrences(self, term: str) -> set[Occurrence]:
        """Where a word or phrase stands. Without symbols and inner wildcards, it reads all words whole or in parts."""
        patterns = _patterns(term)
        if not all(pattern.beginning in self._folded for pattern in patterns):
            return set()
        readings = [self.blocks_by_parts, self.blocks] if self._edges else [self.blocks]
        may_mix = any(pattern.symbols for pattern in patterns)
        may_mix |= "." in " ".join(pattern.letters.pattern for pattern in patterns).removesuffix(".*")
        return {
            Occurrence(run[0].start, run[-1].end + len(patterns[-1].symbols), block, run[0].number, run[-1].number)
            for allowed in ([readings] if may_mix else [[reading] for reading in readings])
            for block, spellings in enumerate(zip(*allowed, strict=True))
            for run in _runs(patterns, spellings)
        }


def _runs(patterns: Sequence[_Pattern], spellings: Sequence[list[Word]]) -> list[list[Word]]:
    """The words in a row that satisfy the patterns. Each word may be of any spelling of a block, the finest first."""
    first, *others = patterns
    runs = [[word] for words in spellings for word in words if first.accepts(word)]
    for pattern in others:
        runs = [[*run, word] for run in runs for word in _following(run[-1], spellings) if pattern.accepts(word)]
    return runs


def _following(word: Word, spellings: Sequence[list[Word]]) -> list[Word]:
    start = next((later.start for later in spellings[0] if later.start >= word.end), None)
    return [later for words in spellings for later in words if later.start == start]
