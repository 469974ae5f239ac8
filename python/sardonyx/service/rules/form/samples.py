"""The stored or pasted document whose fields the form of a rule offers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice

from sardonyx import _core
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.fields.drafts import Draft, Value
from sardonyx.inputs.encoding import as_text
from sardonyx.inputs.envelopes import root_name
from sardonyx.profiles.display import formatted
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import holding
from sardonyx.service.rules.prefixes import Prefixes
from sardonyx.service.rules.records import FEED_ROOTS
from sardonyx.service.rules.rule import label_of
from sardonyx.service.rules.vocabulary import Vocabulary, vocabularies
from sardonyx.service.summaries.rule_comments import NAMED
from sardonyx.service.summaries.wording import short
from sardonyx.service.value_paths import MOST_PATHS, Choice, Occurrence, occurrences
from sardonyx.store.records import StoredDocument
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["Sample", "Samples", "likely_request"]

_OFFERED = 30
_LISTED_PATHS = 40
"""With more paths than this, the menus list only the values that the user has picked."""
_EXAMPLE_CHARACTERS = 200
_LARGEST_BYTES = 8_000_000
_GLANCED_BYTES = 256 * 1024
"""The root of a larger document is not looked at, unless the document is chosen."""
_CANDIDATES = 5
"""Documents among which one with the root of a saved rule is looked for."""


@dataclass(slots=True)
class Sample:
    """The documents that one side of a rule offers, and the fields of the chosen one."""

    offered: list[StoredDocument]
    stream: str = ""
    number: int | None = None
    """None for a pasted document, or if there is none."""
    root: str = ""
    values: dict[str, Value] = field(default_factory=dict)
    """By path, including the named fields."""
    text: str = ""
    vocabulary: Vocabulary | None = None
    has_type: bool = False
    """Whether the document has one of the vocabulary's types."""
    units: dict[str, str] = field(default_factory=dict)
    """The currency of each named amount; empty if the document states none."""
    notes: list[str] = field(default_factory=list)
    error: str | None = None
    roots: dict[int, str] = field(default_factory=dict)
    """By number, the local name of the root of each small document that is offered."""

    @property
    def profile(self) -> str:
        """The name of the profile whose fields it has, if any."""
        return "" if self.vocabulary is None else self.vocabulary.profile.name

    def name_of(self, document: StoredDocument, title: str) -> str:
        """What a menu calls a document. An id alone does not tell a request from its reply."""
        root = self.roots.get(document.number) if title == document.document_id else None
        return f"<{root}> {title}" if root else title

    def groups(self, labels: Mapping[str, str], chosen: str, use: str) -> dict[str, dict[str, str]]:
        """The options of a menu, by group and path. `use` is `key`, `summand` or `path`, which is a condition's."""
        named = {
            path: _option(entry.label, formatted(self._example(path), entry.type, self.units.get(path, "")))
            for path, entry in (self.vocabulary.fields if self.vocabulary else {}).items()
            if {"key": entry.can_be_key, "summand": entry.type == "number"}.get(use, True)
        }
        picked = {path: _option(label, self._example(path)) for path, label in labels.items()}
        groups = {"Named fields": named, "Your fields": picked}
        listed = self.values if self.vocabulary is None and len(self.values) <= _LISTED_PATHS else ()
        for path in (*listed, chosen):
            if path and path not in named and path not in picked:
                groups.setdefault(self._group(path), {})[path] = _option(_name(path), self._example(path))
        return {group: options for group, options in groups.items() if options}

    def occurrences(self, prefixes: Prefixes) -> list[Occurrence]:
        """The values that can be clicked."""
        paths = (path for path in self.values if not path.startswith(NAMED))
        return occurrences(self.text, self.root, paths, prefixes.bound)

    def choices(self, prefixes: Prefixes) -> list[Choice]:
        """The clickable values as a menu offers them."""
        return [
            Choice(start, at, self._group(path), _option(_name(path), node.value))
            for path, node, start, at in self.occurrences(prefixes)
        ]

    def adopt(self, vocabulary: Vocabulary, document: _core.Document | None) -> None:
        """Add the named fields, with the values of a document as their examples."""
        self.vocabulary, self.has_type = vocabulary, document is None or bool(vocabulary.types_of(document))
        for path, named in vocabulary.fields.items():
            example = "" if document is None else vocabulary.first_text(document, named.paths)[:_EXAMPLE_CHARACTERS]
            self.values[path] = Value(path, "decimal" if named.type == "number" else "string", example, "")
            if named.has_unit:
                self.units[path] = "" if document is None else short(vocabulary.first_text(document, named.unit_paths))

    def _example(self, path: str) -> str:
        return self.values[path].example if path in self.values else ""

    def _group(self, path: str) -> str:
        return _parent(path) or label_of(self.root) or "Other fields"


def _option(label: str, example: str) -> str:
    return f"{label}: {short(example, 40)}" if example.strip() else label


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
        newest = account.documents(stream=stream or None, limit=_OFFERED, with_samples=True)
        sample = Sample([each for each in newest if stream or each.stream != prefix_in(each.stream) + NOTICES], stream)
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
            other_kind = _kind(label_of(other_root))
            others = (each for each in sample.offered if other_root and _kind(roots.get(each.number)) != other_kind)
            chosen = next(others, None) or next(iter(sample.offered), None)
        if chosen is not None:
            self._stored(sample, chosen)
            sample.notes += _other_roots(sample.root, roots)
        return sample

    def adopt_profile(self, sample: Sample, name: str) -> None:
        """Give a sample without a document the named fields of a profile, since a rule over them needs no example."""
        candidates = vocabularies(self._account.profile(sample.stream))
        vocabulary = next((candidate for candidate in candidates if candidate.profile.name == name), None)
        if vocabulary is not None and self._prefixes.agree_with(vocabulary.profile):
            sample.adopt(vocabulary, None)

    def _stored(self, sample: Sample, document: StoredDocument) -> Sample:
        sample.number = document.number
        if document.size > _LARGEST_BYTES:
            sample.error = f"this document has more than {_LARGEST_BYTES // 10**6} MB; choose or paste a smaller one"
            return sample
        with holding(document.size):
            return self._read(sample, self._account.payloads([document.number]).get(document.number, b""))

    def _read(self, sample: Sample, payload: bytes | str) -> Sample:
        limits = self._account.owner.budget().limits
        draft, payload = Draft(limits, self._prefixes.of), payload.strip() if isinstance(payload, str) else payload
        try:
            draft.add(payload)
            self._read_named_fields(sample, _core.Document.parse(payload, limits.for_core()))
        except (DocumentError, EvaluationError) as error:
            sample.error = f"the document cannot be read: {error}"
            return sample
        values = list(draft.values())
        sample.root, sample.text = draft.roots[0], payload if isinstance(payload, str) else as_text(payload)
        sample.text = sample.text.replace("\r\n", "\n")  # browsers send either, and a click names an offset
        sample.values |= {value.path: value for value in values[:MOST_PATHS]}
        if draft.is_cut_short or len(values) > MOST_PATHS:
            sample.notes.append(
                "Some values of this document cannot be picked. Paste it without the parts that you do not need."
            )
        return sample

    def _read_named_fields(self, sample: Sample, document: _core.Document) -> None:
        candidates = vocabularies(self._account.profile(sample.stream))
        if (vocabulary := next((found for found in candidates if found.recognises(document)), None)) is None:
            return
        if self._prefixes.agree_with(vocabulary.profile):
            sample.adopt(vocabulary, document)
        else:
            title = vocabulary.profile.title
            sample.notes.append(f"The fields of “{title}” are not offered: this rule binds their prefixes differently.")


def likely_request(account: Account, newest: Sequence[StoredDocument]) -> StoredDocument | None:
    """Of the last two kinds among some documents, the newest document of the kind that came first. It blocks."""
    small = [each for each in newest[:_OFFERED] if each.size <= _GLANCED_BYTES]
    payloads = account.payloads([each.number for each in small])
    kinds: dict[tuple[str | None, str | None], list[StoredDocument]] = {}
    for each in small:
        if (root := root_name(payloads.get(each.number, b""))) not in FEED_ROOTS:
            kinds.setdefault((each.stream, _kind(root)), []).append(each)
    return min(islice(kinds.values(), 2), key=lambda own: own[-1].number)[0] if kinds else None


def _kind(root: str | None) -> str | None:
    """The root by which requests are told from replies. An invoice in one syntax is no reply to one in another."""
    return "Invoice" if root in ("CreditNote", "CrossIndustryInvoice") else root


def _other_roots(root: str, roots: Mapping[int, str]) -> list[str]:
    """Feeds come in several syntaxes, and have no named fields that would cover them all."""
    others = Counter(other for other in roots.values() if other in FEED_ROOTS and other != label_of(root))
    if not others or label_of(root) not in FEED_ROOTS:
        return []
    names = " and ".join(f"<{name}> ({number})" for name, number in others.items())
    return [f"This rule reads only <{label_of(root)}>. Make further rules for the recent {names}."]
