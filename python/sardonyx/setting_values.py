"""The one definition of a broker's settings: the type, unit, description and default of each.

`settings.py` derives the checked classes from these classes. A broker without stated settings uses them unchecked,
since importing pydantic takes longer than all the rest of its start. Only pydantic evaluates the annotations.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from datetime import timedelta
from typing import Any, Literal, Self, dataclass_transform

lazy from pydantic import Field

from sardonyx.notification_ids import IdRule
from sardonyx.system.durations import microseconds
lazy from sardonyx.setting_types import Dtd, Duration, Whole

__all__ = [
    "PREFIX",
    "BrokerValues",
    "DoctypePolicy",
    "JoinValues",
    "LimitValues",
    "MatcherName",
    "StrategyName",
    "XPushValues",
    "default_values",
    "is_environment_used",
]

DoctypePolicy = Literal["allow", "forbid"]
"""What to do with a DOCTYPE: read its internal subset within limits, or refuse the document."""

MatcherName = Literal["inverted", "xpush", "naive"]
"""What answers which subscriptions a document satisfies: the shared index, the XPush machine, or every query in turn.

The last is the oracle of the others.
"""

StrategyName = Literal["naive", "F", "FW", "FWR", "shared"]
"""What the plans of transformations share, each more than the one before it.

Nothing (every query is evaluated by itself), the paths of `for`, those of `where` too, those of `return` too, and
joins, selections, groups and whole plans too.
"""

PREFIX = "SARDONYX_"
_LARGEST = 2**63 - 1


class _Setting:
    """The definition of a setting. An object reads it as the default, and a class as a field of pydantic."""

    def __init__(self, default: Any, **options: Any) -> None:
        self._default = default
        self._options = options

    def __set_name__(self, owner: type[Values], name: str) -> None:
        self._name = name

    def __get__(self, values: Values | None, owner: type[Values]) -> Any:
        if values is not None:
            return self._default
        if self._name in getattr(owner, "__pydantic_fields__", ()):  # subclasses inherit the field, and may change it
            raise AttributeError(self._name)
        return Field(self._default, **self._options)


def _setting(default: Any, doc: str) -> Any:
    return _Setting(default, description=doc)


def _count(default: int | None, unit: str, doc: str, least: int = 1, most: int = _LARGEST) -> Any:
    return _Setting(default, description=doc, json_schema_extra={"unit": unit}, ge=least, le=most)


@dataclass_transform(kw_only_default=True, frozen_default=True)
class Values:
    """Unchecked settings. An object holds the stated values, and its class the defaults."""

    def __init__(self, **stated: Any) -> None:
        vars(self).update(stated)

    @property
    def model_fields_set(self) -> set[str]:
        """The names of the stated values, as in pydantic."""
        return set(vars(self))

    def model_copy(self, *, update: Mapping[str, Any] | None = None) -> Self:
        """A copy with other values, as in pydantic."""
        return type(self)(**{**vars(self), **(update or {})})

    def _plain(self, definition: type[Values], without: Collection[str] = ()) -> dict[str, Any]:
        values = ((name, getattr(self, name)) for name in definition.__annotations__ if name not in without)
        return {name: dict(value) if isinstance(value, Mapping) else value for name, value in values}


class LimitValues(Values):
    """The values of `Limits`."""

    document_bytes: Whole = _count(
        64 * 1024 * 1024,
        "bytes",
        "Size of one document. Its tree takes a few times as much memory. The string-values of all its elements "
        "together may have 64 times as many bytes. It also limits a mail, a PDF file, a signed file and a feed's "
        "response, which are read whole. The body of a POST to the service may be twice as large.",
        most=2**31 - 1,
    )
    depth: Whole = _count(1024, "levels", "Nesting depth of elements.", most=65_534)
    attributes: Whole = _count(
        1024,
        "attributes",
        "Attributes of one element, with its namespace declarations. The same limit holds for all declarations in "
        "scope of an element.",
    )
    name_bytes: Whole = _count(4096, "bytes", "Length of one name with its prefix, and of one namespace URI.")
    text_bytes: Whole = _count(
        16 * 1024 * 1024, "bytes", "Length of one text node, attribute value, comment or processing instruction."
    )
    nodes: Whole = _count(
        8 * 1024 * 1024,
        "nodes",
        "Nodes of one document, with its attributes. After the first thousand different names, each new name counts as "
        "eight nodes or more.",
        most=2**31 - 1,
    )
    entity_amplification: Whole = _count(
        10,
        "times the document's bytes",
        "Expansion of entities and default attributes, as a multiple of the document's size.",
    )
    entity_floor_bytes: Whole = _count(
        256 * 1024,
        "bytes",
        "Expansion of entities and default attributes that is always allowed, so that small documents are not refused.",
        least=0,
    )
    entity_bytes: Whole = _count(
        16 * 1024 * 1024,
        "bytes",
        "Absolute limit on the expansion of entities and default attributes.",
        least=0,
    )
    entity_depth: Whole = _count(32, "levels", "Nesting depth of entities.", most=1024)
    doctype: DoctypePolicy = _setting(
        "allow",
        "Whether a document may have a DOCTYPE. Its internal subset is read within these limits. External subsets "
        "and entities are never loaded.",
    )
    json_documents: bool = _setting(
        False,
        "Whether a document that begins with `{` or `[` is read as JSON: keys are elements below `/json`, and arrays "
        "repeat them. XML is read as before. If not, JSON documents are dead letters.",
    )
    repair: bool = _setting(
        False,
        "Whether faults such as control characters, a bare `&` and stray bytes are repaired, and reported by kind. "
        "A truncated document, or one with unbalanced tags, stays a dead letter. Well-formed documents never change.",
    )
    query_bytes: Whole = _count(1024 * 1024, "bytes", "Length of one query.")
    query_depth: Whole = _count(200, "levels", "Nesting of one query: parentheses, predicates, arguments.", most=1000)
    query_parts: Whole = _count(
        256 * 1024, "parts", "AST nodes of one query: steps, operators, literals and calls.", most=2**31 - 1
    )
    allow_misleading_queries: bool = _setting(
        False,
        "Whether a query that [cannot mean what it says](xpath.md#errors-and-warnings), such as `10 < n < 20`, is "
        "registered with a warning instead of being refused.",
    )
    cost_limit: Whole = _count(
        100_000_000,
        "node visits",
        "How much work all filters together may spend on one document; transformations may spend the same again, and "
        "so may joins, or three times as much with `QUIET`. Comparing values and writing text count, too. If that is "
        "not enough, the most expensive queries are undecided: they fail on this document with `cost_limit`, and all "
        "others are evaluated.",
    )
    output_bytes: Whole = _count(
        64 * 1024 * 1024,
        "bytes",
        "Size of the results of one document's transformations; the results and notifications of its joins may have "
        "the same size again. A result that many subscriptions share counts once, and the first notification of a "
        "subscription is free. If the results are longer, the subscriptions with the longest ones are undecided: they "
        "fail on this document with `cost_limit`, and all others are evaluated. It also limits the nodes of "
        "`match(nodes=True)`. On Spark, one document's row holds 128 MiB of results, with each copy counted, or this "
        "size if it is larger, up to 1 GiB.",
    )
    unpacked_bytes: Whole = _count(
        16 * 1024**3, "bytes", "What one compressed file or archive may decompress to, with all that is nested in it."
    )
    unpacked_ratio: Whole = _count(
        500,
        "times the file's bytes",
        "The same as a multiple of the compressed size. It applies above 256 MiB, and stops decompression bombs early.",
    )
    archive_members: Whole = _count(
        100_000, "members", "Members of one archive, with those of the archives in it; also documents in one envelope."
    )
    archive_depth: Whole = _count(
        4, "levels", "Nesting of compression and archives: a `.tar.gz` has 2. With 0 nothing is unpacked.", 0, 16
    )

    def for_core(self) -> dict[str, int | str]:
        """The limits as the core takes them: without `cost_limit`, `repair` and the limits for unpacking."""
        unpacking = {"unpacked_bytes", "unpacked_ratio", "archive_members", "archive_depth"}
        return self._plain(LimitValues, {"cost_limit", "repair", *unpacking})


class XPushValues(Values):
    """The values of `XPushSettings`."""

    top_down: bool = _setting(
        True, "Top-down pruning: consider only filters that the path from the root can still satisfy."
    )
    early: bool = _setting(
        False,
        "Early notification: report a filter as soon as it is true, and drop it from the states. Needs `top_down`.",
    )
    training: bool = _setting(False, "Warm up the machine with a synthetic document for each subscription.")
    precompute_values: bool = _setting(False, "Precompute the states for the subscriptions' constants.")
    store_bytes: Whole = _count(
        256 * 1024 * 1024,
        "bytes",
        "Cache for the states and transitions of one thread and segment. It is cleared when full.",
        least=0,
    )

    def for_core(self) -> dict[str, Any]:
        """The options as the core takes them."""
        return self._plain(XPushValues)


class JoinValues(Values):
    """The values of `JoinSettings`."""

    lateness: Duration = _setting(
        timedelta(minutes=1),
        "How far a stated timestamp may be behind the largest one of the streams that a join reads. A document that "
        "is further behind misses that join, and becomes a dead letter. Absences, `NEXT`, totals and `QUIET` wait for "
        "so long. Pairs do not, and neither do joins that have had only undated documents.",
    )
    grace: Duration = _setting(
        timedelta(seconds=10),
        "While no document arrives, the service and Spark streams let time pass, and report absences and totals. They "
        "wait so much longer than `lateness`, for documents that are still on their way. An absence is marked as "
        "uncertain if a reply came at most so long before its request.",
    )
    hold_timeout: Duration = _setting(
        timedelta(minutes=5),
        "How long an input that is behind and makes no progress, such as a failing source, holds back the watermark of "
        "its streams. Then time passes without it, and what fires past it is marked as uncertain. In the service "
        "and at sites, absences wait for an input that may have their replies, however long it fails. Among undated "
        "documents, dated ones hold the watermark for so long beyond the longest window.",
    )
    ahead: Duration = _setting(
        timedelta(hours=1),
        "How far the timestamp of a document may be ahead of its arrival. An hour allows for clock skew. A document "
        "further ahead joins nothing, and becomes a dead letter (`future_timestamp`).",
    )
    ahead_by_stream: Mapping[str, Duration] | None = _setting(
        None, "The same for single streams, such as forecasts, whose documents are about the future."
    )
    state_bytes: Whole = _count(
        1024 * 1024 * 1024,
        "bytes",
        "Memory for the join state. A document that does not fit is refused with "
        "`state_limit`; nothing is dropped silently. If the joins of all tenants of a service together need more, the "
        "largest join of the tenant with the most state is suspended.",
    )
    memory_bytes: Whole = _count(
        64 * 1024 * 1024,
        "bytes",
        "Cache of the joins that each set of common values satisfies. It is cleared when full.",
        least=0,
    )
    results: bool = _setting(
        True,
        "Whether to write the XML of results. If not, notifications only name documents, and the state keeps no text, "
        "except for joins that publish.",
    )
    timestamps: Mapping[str, str] | None = _setting(
        None,
        "For each stream, the XPath that selects the event time of a document without a timestamp: ISO 8601, RFC "
        "2822, HL7, or seconds or milliseconds since 1970. In other streams, the arrival time is used.",
    )
    namespaces: Mapping[str, str] | None = _setting(None, "The URIs of the prefixes in `timestamps`.")
    time_zone: str | Mapping[str, str] | None = _setting(
        None,
        "The zone of event times that state none, such as `Europe/Berlin` or `+02:00`: one for all streams, or one for "
        "each stream. It also applies to given timestamps, `until` and `advance`. Without it, a local time is refused "
        "if joins must compare it with the real clock, or with a time that has a zone.",
    )

    def for_core(self) -> dict[str, Any]:
        """The settings as the core takes them, times in microseconds."""
        said = self._plain(JoinValues, {"lateness", "grace", "hold_timeout", "ahead", "ahead_by_stream"})
        if self.time_zone is None:  # checkpoints compare these settings with those of earlier releases
            del said["time_zone"]
        by_stream = {stream: microseconds(time) for stream, time in (self.ahead_by_stream or {}).items()}
        times = {"lateness_us": microseconds(self.lateness), "ahead_us": microseconds(self.ahead)}
        waits = {"grace_us": microseconds(self.grace), "hold_timeout_us": microseconds(self.hold_timeout)}
        return {**said, **times, **waits, "ahead_us_by_stream": by_stream}


class BrokerValues(Values):
    """The values of `BrokerSettings`."""

    limits: LimitValues
    matcher: MatcherName = _setting(
        "inverted",
        "How to find the subscriptions that a document satisfies: with the shared index, with the XPush machine, or "
        "by evaluating each query separately. All give the same results; `naive` is the slow reference implementation.",
    )
    strategy: StrategyName = _setting(
        "shared",
        "How much transformations share: nothing, the paths of `for` (F), of `where` as well (FW), of `return` as well "
        "(FWR), or all they can. All give the same results; `naive` is the slow reference implementation.",
    )
    dtd: Dtd | None = _setting(
        None,
        "The DTD that most documents follow: a file, or text. It makes transformations faster, "
        "and changes no result: documents that do not follow it are still matched. A saved index keeps it. "
        "Commands and the service's sources also take entities from it, except a feed without `record`. A `Broker` "
        "and HTTP publishing do not, and default attributes are never added.",
    )
    xpush: XPushValues
    joins: JoinValues
    threads: Whole | None = _count(
        None, "threads", "Threads of one `match_batch`. None: one for each available CPU.", most=1024
    )
    hits: bool = _setting(False, "Whether matches and notifications list the terms that searches have found.")
    register_rows: Whole = _count(
        250_000,
        "subscriptions",
        "The batch size of `register_many`. Each batch is one generation.",
        most=4_000_000,
    )
    notification_ids: IdRule | None = _setting(
        None,
        "The rule for [notification ids](notifications.md#notification-ids): `with_stream`, or `without_stream` if one "
        "document may come in several streams or files. None: `SARDONYX_NOTIFICATION_IDS`, else `with_stream`. After a "
        "change the service keeps the ids in its log; elsewhere, notifications that are read or made again get the "
        "new ones.",
    )


def default_values() -> BrokerValues:
    """The settings of a broker if nothing is stated."""
    return BrokerValues(limits=LimitValues(), xpush=XPushValues(), joins=JoinValues())


def is_environment_used() -> bool:
    """Whether an environment variable may state a setting."""
    return any(name.upper().startswith(PREFIX) for name in os.environ)
