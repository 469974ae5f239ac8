"""A private copy of a document with looked-up values: the enriched message of Tian et al., section 3.1.

For a filter such as `/order[sx:lookup('tier', customer) = 'gold']`, the values are fetched before matching, and added
to a copy of the document as attributes. The call becomes a path to these attributes, so the core knows nothing of
databases, and the comparison is indexed.

The attributes have random names, which wildcards skip, so a document cannot forge values. A look-up's SQL is declared
in the settings, so write access to the store does not allow running SQL.

Substituting values into each filter would compile it for every document. Cached values would not
show the table as it is when the document is published.
"""

from __future__ import annotations

import codecs
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from xml.sax.saxutils import quoteattr

from sardonyx import _core
from sardonyx.model import Document, MatchedNode
from sardonyx.settings import Limits
from sardonyx.store.reference_data.queries import Values
from sardonyx.subscriptions.lookups import Use, label
from sardonyx.wording import cut

__all__ = ["LONG_KEY_CHARACTERS", "Enrichment", "shown"]

LONG_KEY_CHARACTERS = 4 * 2**20
"""What the long keys of all documents of one call may have together."""
_LONG_KEY = 1000
"""A key of more characters is long. Nested elements repeat their text, so long keys are measured first."""
_LONGEST_KEY = 16_000
_LONG_KEYS = 64
"""So many long keys may one use have in a document."""
_ADDED_CHARACTERS = 16 * 2**20
"""What one use may add to a document."""
_SHORT_NAMES = 200
_NO_NAME = re.compile(r"[ \t\r\n<>=/:]+")
_NAME = re.compile(r"<?([^ \t\r\n=/>]+)")


class Enrichment:
    """Finds the keys of a document, and then adds their values. Raises `DocumentError` and `CostLimitError`.

    Every node with the local name of a use counts as a key; the filter's own path then selects among their values.
    """

    def __init__(
        self, document: Document, uses: Collection[Use], limits: Limits, room: int = LONG_KEY_CHARACTERS
    ) -> None:
        self.room = room
        """How many characters are left for long keys, also of further documents."""
        payload = document.payload or b""
        self._document = document
        self._json = _core.Document.parse(payload, limits.for_core()) if _core.is_json(payload) else None
        if self._json is not None:  # values are added as attributes, which only XML has
            payload = self._json.serialize()
        self._text = payload if isinstance(payload, str) else _core.decode(payload)
        self._nodes: dict[Use, list[tuple[str, int, str]]] = {use: [] for use in uses}
        """Each key, where its values go, and what their names start with."""
        self._added: list[tuple[int, str]] = []
        self.failed: dict[Use, str] = {}
        """The uses that are not served, with the reason."""
        parsed = _core.Document.parse(self._text, limits.for_core(), payload)
        if sum(len(use.local_name) + 1 for use in uses) > _SHORT_NAMES and "<!ENTITY" not in self._text:
            # Otherwise one subscriber's many names could use up the budget that finds everybody's keys.
            words = set(_NO_NAME.split(self._text))
            uses = [use for use in uses if use.local_name in words]
        for is_attribute in {use.is_attribute for use in uses}:
            by_name: dict[str, list[Use]] = {}
            for use in (each for each in uses if each.is_attribute == is_attribute):
                by_name.setdefault(use.local_name, []).append(use)
            if len(self._text) > _LONG_KEY or "<!ENTITY" in self._text:
                for name, reason in self._too_long(parsed, by_name, is_attribute, limits).items():
                    self.failed |= dict.fromkeys(by_name.pop(name), reason)
            for node in _selected(parsed, _named(by_name, is_attribute), limits):
                self._note(node, by_name, is_attribute)
                self.room -= len(node["value"]) if len(node["value"]) > _LONG_KEY else 0

    def _too_long(
        self, parsed: _core.Document, names: Collection[str], is_attribute: bool, limits: Limits
    ) -> dict[str, str]:
        """The names whose long keys are beyond the limits, each with the reason."""

        def longer_than(characters: int) -> Counter[str]:
            # An element's namespace node tells its path without its text. Attributes do not nest.
            path = f"{_named(names, is_attribute)}[string-length() > {characters}]"
            nodes = _selected(parsed, path if is_attribute else f"{path}/namespace::xml", limits)
            return Counter(_local_name(node["path"].removesuffix("/namespace::xml")) for node in nodes)

        counts, room, reasons = longer_than(_LONG_KEY), self.room, {}
        beyond = longer_than(_LONGEST_KEY) if counts else counts
        for name, count in reversed(counts.most_common()):
            if name in beyond:
                reasons[name] = f"a key {name!r} has more than {_LONGEST_KEY:,} characters"
            elif count > _LONG_KEYS:
                reasons[name] = f"more than {_LONG_KEYS} keys {name!r} have over {_LONG_KEY:,} characters"
            elif count * _LONGEST_KEY > room:
                reasons[name] = f"this batch has too many keys of over {_LONG_KEY:,} characters; publish fewer at once"
            else:
                room -= count * _LONGEST_KEY
        return reasons

    def _note(self, node: _core.MatchedNode, uses: Mapping[str, list[Use]], is_attribute: bool) -> None:
        written = None if node["start"] is None else _NAME.match(self._text, node["start"])
        if written is None:
            for use in uses[_local_name(node["path"])]:
                self.failed[use] = f"the key {node['path']} comes from an entity or the DTD"
            return
        at, stem = (node["end"] or 0, f"{written[1]}.") if is_attribute else (written.end(), "")
        for use in uses[written[1].rpartition(":")[2]]:
            self._nodes[use].append((node["value"], at, stem))

    def all_keys(self) -> Iterator[tuple[str, str]]:
        """Look-up and key, in document order for each use."""
        return ((use.lookup, key) for use, nodes in self._nodes.items() for key, _, _ in nodes)

    def uses_with_keys(self) -> Iterator[Use]:
        """The others have no value, whatever their look-up says."""
        return (use for use, nodes in self._nodes.items() if nodes)

    def add(self, values: Mapping[str, Values]) -> Document:
        """The enriched document, given values by look-up; the uses that cannot be served are in `failed`."""
        for use, nodes in self._nodes.items():
            added, size = [], 0
            for key, at, stem in nodes if use.lookup in values else ():
                if (texts := values[use.lookup].get(key, ())) is None:
                    self.failed[use] = (
                        f"the value for {shown(key)} is not a text, number, boolean or time that XML can hold"
                    )
                    break
                name = stem + label(use.lookup)
                added.append((at, "".join(f" {name}{n}={quoteattr(text)}" for n, text in enumerate(texts))))
                if (size := size + len(added[-1][1])) > _ADDED_CHARACTERS:
                    self.failed[use] = f"its values for this document have more than {_ADDED_CHARACTERS:,} characters"
                    break
            else:
                self._added += added
        self._added.sort()
        pieces, start = list[str](), 0
        for at, text in self._added:
            pieces += (self._text[start:at], text)
            start = at
        return replace(self._document, payload="".join(pieces) + self._text[start:])

    def original_node(self, node: MatchedNode) -> MatchedNode:
        """A node of the enriched document, with its position in the original."""
        if self._json is not None:
            found = _selected(self._json, node.path, Limits())[0]
            return replace(node, line=found["line"], start=found["start"], end=found["end"])
        start, end = (None if at is None else self._original_offset(at) for at in (node.start, node.end))
        return replace(node, start=start, end=end)

    def _original_offset(self, offset: int) -> int:
        """An offset in the enriched document as one in the original, in the unit of `MatchedNode.start`."""
        for at, text in self._added:
            if offset <= at:
                break
            offset = max(at, offset - len(text))
        payload = self._document.payload
        if isinstance(payload, bytes) and payload.removeprefix(codecs.BOM_UTF8) == (encoded := self._text.encode()):
            return len(payload) - len(encoded) + len(self._text[:offset].encode())
        return offset


def shown(key: str) -> str:
    """A key for a message: in quotes, and cut if it is long."""
    return repr(cut(key, _LONG_KEY))


def _named(names: Collection[str], is_attribute: bool) -> str:
    """The path to all nodes with one of some local names."""
    return f"//{'@' * is_attribute}*[contains(' {' '.join(names)} ', concat(' ', local-name(), ' '))]"


def _local_name(path: str) -> str:
    """That of the node at a path."""
    return re.split("[@:}]", path.rpartition("/")[2].partition("[")[0])[-1]


def _selected(document: _core.Document, path: str, limits: Limits) -> list[_core.MatchedNode]:
    nodes = document.evaluate(path, cost_limit=limits.cost_limit)
    assert isinstance(nodes, list)
    return nodes
