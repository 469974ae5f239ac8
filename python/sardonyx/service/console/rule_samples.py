"""The stored or pasted document whose fields the form of a rule offers."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count, groupby, islice

from pydantic import TypeAdapter

from sardonyx.errors import DocumentError
from sardonyx.fields.drafts import Draft, Value
from sardonyx.inputs.envelopes import root_name
from sardonyx.profiles import Profile
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import holding
from sardonyx.service.accounts.rules import label_of
from sardonyx.service.accounts.searches import Formats
from sardonyx.service.joins.details.wording import short
from sardonyx.store.records import StoredDocument
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["FEED_ROOTS", "Prefixes", "Sample", "Samples", "likely_request"]

FEED_ROOTS = ("rss", "RDF", "Channel", "feed")
_OFFERED = 30
_MOST_VALUES = 500
_LARGEST_BYTES = 8_000_000
_GLANCED_BYTES = 256 * 1024
"""The root of a larger document is not looked at, unless the document is chosen."""
_CANDIDATES = 5
"""Documents among which one with the root of a saved rule is looked for."""
_BINDINGS = TypeAdapter(dict[str, str | list[str]])


class Prefixes:
    """Gives each namespace a prefix of its own, which stays the same while a form is filled in.

    A namespace that a profile knows gets the profile's prefix, which also covers the other versions of the format.
    """

    def __init__(self, kept: str, profile: Profile | None) -> None:
        """`kept` is an earlier result of `json`, and `profile` that of the stream."""
        self.bound: dict[str, str | Sequence[str]] = {}
        with suppress(ValueError):
            self.bound |= _BINDINGS.validate_json(kept or "{}")
        for usual in (Formats.of(profile).namespaces, *(Profile.load(name).prefixes() for name in Profile.names())):
            self.bound |= {prefix: uris for prefix, uris in usual.items() if prefix not in self.bound}

    def of(self, uri: str, own: str) -> str:
        """The prefix for a URI that a document binds to `own`."""
        listed = {prefix: [uris] if isinstance(uris, str) else uris for prefix, uris in self.bound.items()}
        exact = (prefix for prefix, uris in listed.items() if uri in uris)
        alike = (prefix for prefix, uris in listed.items() if any(_covers(each, uri) for each in uris))
        if (known := next(exact, None) or next(alike, None)) is not None:
            return known
        own = "ns" if own in ("sx", "xs", "fn") else own  # the query languages bind these
        free = next(
            each for each in (f"{own}{number if number > 1 else ''}" for number in count(1)) if each not in listed
        )
        self.bound[free] = uri
        return free

    def json(self, used: Collection[str]) -> str:
        """Some of the prefixes, for a hidden field."""
        return json.dumps({prefix: uris for prefix, uris in self.bound.items() if prefix in used})


def _covers(pattern: str, uri: str) -> bool:
    return pattern.endswith("*") and uri.startswith(pattern[:-1])


@dataclass(slots=True)
class Sample:
    """The documents that one side of a rule offers, and the fields of the chosen one."""

    offered: list[StoredDocument]
    number: int | None = None
    """None for a pasted document, or if there is none."""
    root: str = ""
    values: dict[str, Value] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    error: str | None = None
    roots: dict[int, str] = field(default_factory=dict)
    """By number, the local name of the root of each small document that is offered."""

    def name_of(self, document: StoredDocument, title: str) -> str:
        """What a menu calls a document. An id alone does not tell a request from its reply."""
        root = self.roots.get(document.number) if title == document.document_id else None
        return f"<{root}> {title}" if root else title

    def groups(self) -> list[tuple[str, list[tuple[str, str]]]]:
        """The options of a menu: by the path of an element, each of its fields with its label."""
        rows = [(_parent(path), path, short(value.example, 40) or "(empty)") for path, value in self.values.items()]
        order = {parent: at for at, (parent, *_) in reversed(list(enumerate(rows)))}
        return [
            (parent or label_of(self.root), [(path, f"{_name(path)}: {text}") for _, path, text in own])
            for parent, own in groupby(sorted(rows, key=lambda row: order[row[0]]), lambda row: row[0])
        ]  # fmt: skip


def _split(path: str) -> tuple[list[str], list[str]]:
    """An attribute is listed beside its element."""
    steps = path.split("/")
    length = 2 if steps[-1].startswith("@") else 1
    return steps[:-length], steps[-length:]


def _parent(path: str) -> str:
    return " › ".join(map(label_of, _split(path)[0]))


def _name(path: str) -> str:
    return " ".join(map(label_of, _split(path)[1]))


class Samples:
    """Chooses and reads samples, of the documents that an account may read. It blocks."""

    def __init__(self, account: Account, prefixes: Prefixes) -> None:
        self._account, self._prefixes = account, prefixes

    def of(self, stream: str, document: str, pasted: str, root: str, other_root: str = "") -> Sample:
        """The pasted document, or else the stored one of that number, if it is in the stream.

        Without either, the newest one with `root`; if none is wanted, preferably one without `other_root`.
        """
        account = self._account
        newest = account.documents(stream=stream or None, limit=_OFFERED)
        sample = Sample([each for each in newest if stream or each.stream != prefix_in(each.stream) + NOTICES])
        if pasted.strip():
            return self._read(sample, pasted)
        small = (each.number for each in sample.offered if each.size <= _GLANCED_BYTES)
        roots = {number: root_name(payload) or "json" for number, payload in account.payloads(list(small)).items()}
        sample.roots = roots
        asked = account.documents(numbers=[int(document)]) if document.isdecimal() and len(document) < 19 else []
        if chosen := next((each for each in asked if stream in ("", each.stream)), None):
            sample.offered += [] if any(each.number == chosen.number for each in sample.offered) else [chosen]
        elif root:
            alike = (each for each in sample.offered if roots.get(each.number) == label_of(root))
            chosen = next((it for it in islice(alike, _CANDIDATES) if self._stored(Sample([]), it).root == root), None)
        if chosen is None and (document or not root):  # a saved rule does not take the fields of other documents
            others = (each for each in sample.offered if other_root and roots.get(each.number) != label_of(other_root))
            chosen = next(others, None) or next(iter(sample.offered), None)
        if chosen is not None:
            self._stored(sample, chosen)
            sample.notes += _other_roots(sample.root, roots)
        return sample

    def _stored(self, sample: Sample, document: StoredDocument) -> Sample:
        sample.number = document.number
        if document.size > _LARGEST_BYTES:
            sample.error = f"this document has more than {_LARGEST_BYTES // 10**6} MB; choose or paste a smaller one"
            return sample
        with holding(document.size):
            return self._read(sample, self._account.payloads([document.number]).get(document.number, b""))

    def _read(self, sample: Sample, payload: bytes | str) -> Sample:
        draft = Draft(self._account.owner.budget().limits, self._prefixes.of)
        try:
            draft.add(payload.strip() if isinstance(payload, str) else payload)
        except DocumentError as error:
            sample.error = f"the document cannot be read: {error}"
            return sample
        values = list(draft.values())
        sample.root, sample.values = draft.roots[0], {each.path: each for each in values[:_MOST_VALUES]}
        if draft.is_cut_short or len(values) > _MOST_VALUES:
            sample.notes.append(
                "The menus lack some fields of this document. Paste it without the parts that you do not need."
            )
        return sample


def likely_request(account: Account, newest: Sequence[StoredDocument]) -> StoredDocument | None:
    """Of the last two kinds among some documents, the newest document of the kind that came first. It blocks."""
    small = [each for each in newest[:_OFFERED] if each.size <= _GLANCED_BYTES]
    payloads = account.payloads([each.number for each in small])
    kinds: dict[tuple[str | None, str | None], list[StoredDocument]] = {}
    for each in small:
        if (root := root_name(payloads.get(each.number, b""))) not in FEED_ROOTS:
            kinds.setdefault((each.stream, root), []).append(each)
    return min(islice(kinds.values(), 2), key=lambda own: own[-1].number)[0] if kinds else None


def _other_roots(root: str, roots: Mapping[int, str]) -> list[str]:
    """Invoices come in two syntaxes, and feeds in three."""
    for family in (("Invoice", "CreditNote", "CrossIndustryInvoice"), ("rss", "RDF", "feed")):
        others = Counter(each for each in roots.values() if each in family and each != label_of(root))
        if others and label_of(root) in family:
            names = " and ".join(f"<{name}> ({number})" for name, number in others.items())
            return [f"This rule reads only <{label_of(root)}>. Make further rules for the recent {names}."]
    return []
