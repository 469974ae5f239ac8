"""The inputs of the rule form: as a browser has sent them, for a new rule, or for a saved rule."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from itertools import islice, zip_longest
from typing import Any

from starlette.datastructures import ImmutableMultiDict

from sardonyx.profiles import Profile
from sardonyx.profiles.rule_terms import FinishedRule
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.form.samples import likely_request
from sardonyx.service.rules.queries import MOST_CONDITIONS
from sardonyx.service.rules.records import possible_records
from sardonyx.service.rules.rule import PATH, TESTS, Condition, Rule, Selection
from sardonyx.service.rules.widening import can_settle, widened
from sardonyx.service.summaries.rule_comments import NAMED
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["EQUAL_FIELDS", "KINDS", "NO_RECORD", "ONE_SYNTAX", "Naming", "RuleFields", "Side", "bank_streams"]

KINDS = {"filter": "Field values", "absence": "Missing reply", "total": "Total"}
ONE_SYNTAX = "-"
"""As the type of a side: the documents with its root element."""
NO_RECORD = "-"
"""As the record of a side: none, as in the rules that release 0.5.0 has saved."""
EQUAL_FIELDS = "-"
"""As the direction of a rule: none, so that a reply needs only an equal field."""
_LABEL_CHARACTERS = 40
_MOST_LABELS = 100
_GLANCED, _GLANCED_BYTES = 30, 256 * 1024
"""The number and size of the documents among which a bank message is looked for."""
_GLANCED_STREAMS = 10


@dataclass(frozen=True, slots=True)
class Naming:
    """A value that was clicked, with the name and the use that the user gives it."""

    path: str
    label: str
    value: str
    use: str
    """`key`, `summand`, or `path` for a condition."""


@dataclass(slots=True)
class Side:
    """The form's values for the documents of a rule, or for their replies."""

    prefix: str
    """Begins the names of its controls."""
    stream: str = ""
    document: str = ""
    pasted: str = ""
    root: str = ""
    """The root element from which its paths start."""
    key: str = ""
    rows: list[Condition] = field(default_factory=list)
    profile: str = ""
    """The profile whose named fields it uses."""
    type: str = ""
    """A document type of that profile, or `ONE_SYNTAX`; empty for the default."""
    currency: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    """The names that the user has given to paths."""
    record: str = ""
    """As `Selection.record`, or `NO_RECORD`; empty for the default."""
    clicked: str = ""
    """The offset of the value that has just been clicked."""
    named: Naming | None = None
    """The value that has just been named."""
    unconfirmed: Naming | None = None
    """The clicked value that was neither used nor cancelled when the user pressed the button that saves."""

    @classmethod
    def of(cls, given: ImmutableMultiDict[str, Any], prefix: str) -> Side:
        """Rows without a field and a value are left out."""

        def text(name: str) -> str:
            return _text(given.get(prefix + name))

        columns = (map(_text, given.getlist(prefix + name)) for name in Condition._fields)
        rows = [Condition(*row) for row in zip_longest(*columns, fillvalue="") if row[0] or row[2]]
        paths, names = (map(_text, given.getlist(prefix + name)) for name in ("labelled", "label"))
        pairs = islice(zip(paths, map(_label, names), strict=False), _MOST_LABELS)
        naming = Naming(text("picked"), _label(text("picked_name")), text("picked_value"), text("picked_use"))
        return cls(
            prefix, text("stream"), text("document"), text("pasted"), text("root"), text("key"),
            rows[: MOST_CONDITIONS + 1], text("profile"), text("type"), _label(text("currency")),
            labels={path: label for path, label in pairs if label and PATH.fullmatch(path)},
            record=text("record"),
            clicked=text("pick") or text("pick_menu") if prefix + "pick" in given else "",
            named=naming if prefix + "use" in given else None,
            unconfirmed=naming if naming.path and given.get("do") == "save" else None,
        )  # fmt: skip

    @classmethod
    def saved(cls, rule: Rule, selection: Selection | None, prefix: str, *, widen: bool) -> Side:
        """The side of a saved rule."""
        if selection is None:
            return cls(prefix)
        return cls(
            prefix, selection.stream or "", "", "", selection.root, selection.key, list(selection.conditions),
            selection.vocabulary.profile.name if selection.vocabulary else "", selection.type or ONE_SYNTAX,
            selection.currency, dict(selection.labels),
            selection.record or (NO_RECORD if not widen and possible_records(rule, selection) else ""),
        )  # fmt: skip


@dataclass(slots=True)
class RuleFields:
    """What somebody typed and chose."""

    kind: str
    documents: Side
    replies: Side
    window: str = "1"
    unit: str = "d"
    aggregate: str = "sum"
    summand: str = ""
    comparison: str = "above"
    threshold: str = ""
    notation: str = ""
    namespaces: str = ""
    """JSON."""
    earlier: str = ""
    """How long before its request a reply still counts. Empty: as long as the window for a payment, otherwise 0."""
    direction: str = ""
    """As `Rule.direction`, or `EQUAL_FIELDS`; empty for the default."""
    discount: str = ""

    @classmethod
    def of(cls, given: ImmutableMultiDict[str, Any]) -> RuleFields | None:
        """The fields of a form; None for an alert that looks for words."""
        if given.get("kind") not in KINDS:
            return None
        names = (name for name in cls.__dataclass_fields__ if name not in ("documents", "replies"))
        own = {name: _text(given[name]) for name in names if name in given}
        return cls(documents=Side.of(given, ""), replies=Side.of(given, "reply_"), **own)

    @classmethod
    def new(cls, account: Account, kind: str, stream: str, document: int | None) -> RuleFields:
        """The fields of a new rule, in the stream of a stored document; by default of the newest one or request."""
        found = account.documents(
            stream=stream or None, numbers=None if document is None else [document], with_samples=True
        )
        found = [each for each in found if each.stream != NOTICES and not prefix_in(each.stream)]
        first = (likely_request(account, found) if kind == "absence" else None) or next(iter(found), None)
        stream, number = (stream, "") if first is None else (first.stream or "", str(first.number))
        fields = cls(kind, Side("", stream, number), Side("reply_", stream))
        if kind == "absence" and (profile := account.profile(stream)) is not None and profile.payable:
            fields.replies, fields.window, fields.direction = _bank_side(account, stream), "30", "outgoing"
        return fields

    @classmethod
    def finished(cls, account: Account, profile: Profile, rule: FinishedRule, stream: str) -> RuleFields:
        """The fields of a rule that a profile offers, for a stream with documents of that format."""
        rows = [Condition(NAMED + label, test, value) for label, test, value in rule.conditions]
        documents = Side("", stream, key=rule.key and NAMED + rule.key, rows=rows, profile=profile.name)
        replies = _bank_side(account, stream) if rule.kind == "absence" else Side("reply_", stream)
        return cls(
            rule.kind, documents, replies, str(rule.days), aggregate="count", threshold="1", direction=rule.direction
        )

    @classmethod
    def saved(cls, account: Account, rule: Rule, *, widen: bool) -> RuleFields:
        """The fields of a saved rule. `widen` proposes all syntaxes, records, and the best payment rule."""
        rule = widened(account, rule) if widen else rule
        return cls(
            rule.kind, Side.saved(rule, rule.documents, "", widen=widen),
            Side.saved(rule, rule.replies, "reply_", widen=widen), rule.window, rule.unit,
            rule.aggregate, rule.summand, rule.comparison, rule.threshold,
            rule.notation if _reads_numbers(rule) else "", json.dumps(dict(rule.namespaces)),
            "" if rule.direction and rule.earlier == rule.window else rule.earlier or "0",
            rule.direction or ("outgoing" if widen and can_settle(rule) else EQUAL_FIELDS), rule.discount,
        )  # fmt: skip

    @property
    def sides(self) -> list[Side]:
        """Those that its kind has."""
        return [self.documents, self.replies] if self.kind == "absence" else [self.documents]


def _text(value: object) -> str:
    return value.strip() if isinstance(value, str) else ""


def _label(text: str) -> str:
    return "".join(filter(str.isprintable, " ".join(text[:_LABEL_CHARACTERS].split())))


def bank_streams(account: Account) -> list[str]:
    """The streams whose profiles describe payments."""
    return [name for name in account.streams if (profile := account.profile(name)) is not None and profile.payments]


def _bank_side(account: Account, invoices: str) -> Side:
    """The stream that has bank messages, or all sources if there are several. Otherwise where an upload puts them."""
    streams, is_operator = bank_streams(account), account.tenant_id is None
    if streams and (profile := account.profile(streams[0])) is not None:
        return Side("reply_", "" if len(streams) > 1 and is_operator else streams[0], profile=profile.name)
    bank = next(profile for profile in map(Profile.load, Profile.names()) if profile.payments)

    def has_bank_messages(stream: str) -> bool:
        newest = account.documents(stream=stream, limit=_GLANCED, with_samples=True)
        payloads = account.payloads([document.number for document in newest if document.size <= _GLANCED_BYTES])
        return any(bank.mismatch(payload) is None for payload in payloads.values())

    # A tenant cannot give a stream a profile, so only the documents show which of its streams is for the bank.
    others = [] if is_operator else [name for name in account.streams if account.profile(name) is None]
    found = next(filter(has_bank_messages, [invoices, *others[:_GLANCED_STREAMS]]), None)
    return Side("reply_", (bank.name if is_operator else invoices) if found is None else found, profile=bank.name)


def _reads_numbers(rule: Rule) -> bool:
    sides = filter(None, (rule.documents, rule.replies))
    return any(TESTS[each.test].operand == "number" for side in sides for each in side.conditions)
