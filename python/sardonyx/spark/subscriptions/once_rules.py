"""The `once_per` of a stream's subscriptions, which their index does not hold.

A *rule* is the `once_per` of one subscription. Its *tag* marks the subscription's keys. The tag passes from generation
to generation until the subscription is removed or gets another `once_per`, so the keys survive all other edits.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Self

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import GenerationError, InvalidFieldError
from sardonyx.profiles.articles import suppresses_copies
from sardonyx.subscriptions.key_paths import ONCE_FIELDS, KeyPath, check_once_per, window_ms_of
from sardonyx.subscriptions.tabular import SubscriptionBatch, fields_of, refusing
from sardonyx.system.arrays import packed

if TYPE_CHECKING:
    from sardonyx.broker import Broker
    from sardonyx.generations import Generation
    from sardonyx.store.once import Rule
    from sardonyx.system.storage import Folder

__all__ = ["NEEDS_SERVICE", "OnceRows", "OnceRules", "row_groups"]

NEEDS_SERVICE = (
    'this once_per is that of the console\'s "Send each article once", which also suppresses copies under other ids. '
    "Only the service recognises these: use sardonyx run --service, or give an XPath such as //item/guid"
)
"""Why a rule that `suppresses_copies` is refused."""
_RULES = pa.schema(
    {
        "subscription_id": pa.string(),
        "expression": pa.string(),
        "namespaces": pa.string(),
        "ignore_namespaces": pa.bool_(),
        "window_ms": pa.int64(),
        "tag": pa.int64(),
    }
)
_TERMS = (*ONCE_FIELDS, "language", "namespaces", "ignore_namespaces")
_NAME = re.compile(r"once-per-[0-9a-f]{32}\.arrow")


@dataclass(frozen=True, slots=True)
class OnceRules:
    """The rules of a generation as a compressed table, which travels inside tasks. Thread-safe.

    A stream saves it beside its generations, and a pin has its `name`, so a replayed batch gets the same rules.
    """

    name: str
    """A file name with the hash of the content."""
    content: bytes = field(compare=False, repr=False)

    @classmethod
    def of(cls, rules: pa.Table) -> Self:
        """Pack a table of rules."""
        rules = rules.combine_chunks()
        rules = rules.set_column(
            _RULES.names.index("expression"), "expression", rules["expression"].dictionary_encode()
        )
        return cls._named(packed(rules, "zstd"))

    @classmethod
    def _named(cls, content: bytes) -> Self:
        return cls(f"once-per-{hashlib.sha256(content).hexdigest()[:32]}.arrow", content)

    @classmethod
    def load(cls, directory: Folder, generation: Generation) -> Self | None:
        """The rules of a generation, if it has any. Raises `GenerationError` if their file is missing or damaged."""
        if (name := generation.once_per) is None:
            return None
        if (rules := cls._named(directory.read(name) or b"")).name != name:
            raise GenerationError(f"{directory / name} is missing or damaged; it has the once_per of subscriptions")
        return rules

    @staticmethod
    def clean(directory: Folder, used_names: Callable[[], Collection[str | None]]) -> None:
        """Delete the files that no generation needs. `used_names` is called only if there are several."""
        if len(names := set(filter(_NAME.fullmatch, directory.names()))) > 1:
            for name in names.difference(used_names()):
                directory.delete(name)

    def unpacked(self) -> pa.Table:
        """The `subscription_id`, the fields of the `KeyPath`, the `window_ms` and the `tag` of each rule."""
        return pa.ipc.open_stream(self.content).read_all().cast(_RULES)


class OnceRows:
    """Collects the rules in the rows of one version of a source. Not thread-safe."""

    def __init__(self) -> None:
        self._parts: list[tuple[pa.Table, pa.Table | None]] = []
        """The subscriptions of each batch, and a rule or nulls for each of its rows if it has any rule."""

    @classmethod
    def of_store(cls, rules: Mapping[str, Rule]) -> Self:
        """The rules of a store, which have the service's tags."""
        rows = [(name, *rule.path, max(1, rule.window_ms), rule.tag) for name, rule in rules.items()]
        collected = cls()
        if rows:
            table = pa.table(list(map(list, zip(*rows, strict=True))), schema=_RULES)
            collected._parts.append((table.select(["subscription_id"]), table))
        return collected

    def take(self, batch: SubscriptionBatch) -> SubscriptionBatch:
        """Keep the rules of a batch. Returns it without their columns, and with the invalid rules refused."""
        table = batch.table
        rules = None
        if "once_per" in table.column_names:
            rules, errors = _rules_in(table)
            batch = refusing(batch, errors)
            rules = rules.take(np.delete(np.arange(len(rules)), list(errors))) if errors else rules
        self._parts.append((fields_of(batch.table), rules))
        given = [name for name in ONCE_FIELDS if name in table.column_names]
        return replace(batch, table=batch.table.drop_columns(given)) if given else batch

    def rules(self, broker: Broker, troubled: Collection[str], previous: OnceRules | None) -> OnceRules | None:
        """The rules of the subscriptions in a broker, after the rules of the `previous` generation.

        `troubled` has the ids that are switched off or have a refused row. Such an id keeps its previous rule, unless
        the broker has the query of one of its rows.
        """
        parts = [rules for _, rules in self._parts if rules is not None]
        if not parts and previous is None:
            return None
        former = _RULES.empty_table() if previous is None else previous.unpacked()
        in_force = dict(self._rules_in_force(broker, [name for name in troubled if name in broker]))
        given = pa.concat_tables([_RULES.empty_table(), *parts])
        given = given.filter(pc.invert(_has_ids(given, troubled)))
        given = pa.concat_tables([given, *(rule for rule in in_force.values() if rule is not None)])
        kept = former.filter(_has_ids(former, [name for name in troubled if name not in in_force]))
        rules = pa.concat_tables([_tagged(given.filter(given["expression"].is_valid()), former), kept])
        return OnceRules.of(rules) if len(rules) else None

    def _rules_in_force(self, broker: Broker, ids: Collection[str]) -> Iterator[tuple[str, pa.Table | None]]:
        """The id and the rule of each row that gives the broker's subscription with one of these ids."""
        limits = broker.settings.limits.for_core()
        for rows, rules in self._parts if ids else ():
            for position in pc.indices_nonzero(_has_ids(rows, ids).combine_chunks()).to_pylist():
                name = rows["subscription_id"][position].as_py()
                alone = _core.Index(limits)  # an index keeps only the canonical text of a filter
                alone.register(rows.slice(position, 1), stored=True)
                if alone.get(name) == broker.index.get(name):
                    yield name, None if rules is None else rules.slice(position, 1)


def row_groups(table: pa.Table) -> Iterator[tuple[tuple[Any, ...], Any]]:
    """Each distinct row of a table, with its positions as a NumPy array."""
    numbered = table.append_column("position", pa.array(np.arange(len(table))))
    groups = numbered.group_by(table.column_names, use_threads=False).aggregate([("position", "list")])
    values = zip(*(groups[name].to_pylist() for name in table.column_names), strict=True)
    return zip(values, (positions.values.to_numpy() for positions in groups["position_list"]), strict=True)


def _rules_in(table: pa.Table) -> tuple[pa.Table, dict[int, InvalidFieldError]]:
    """A rule without a tag, or nulls, for each row of a batch, and the errors by row."""
    absent = pa.nulls(len(table), pa.string())
    terms = pa.table({name: table[name] if name in table.column_names else absent for name in _TERMS})
    distinct: list[dict[str, Any]] = [{}]
    chosen = np.zeros(len(table), np.int32)
    errors: dict[int, InvalidFieldError] = {}
    for (once_per, *others), positions in row_groups(terms):
        if expression := (once_per or "").strip():
            try:
                distinct.append(_rule(expression, *others))
                chosen[positions] = len(distinct) - 1
            except InvalidFieldError as error:
                names = zip(positions.tolist(), table["subscription_id"].take(positions).to_pylist(), strict=True)
                errors |= {row: InvalidFieldError(error.message, subscription_id=name) for row, name in names}
    rules = pa.Table.from_pylist(distinct, _RULES).take(chosen)
    return rules.set_column(0, _RULES.field(0), table["subscription_id"].cast(pa.string())), dict(
        sorted(errors.items())
    )


def _rule(once_per: str, seconds: str | None, language: str, namespaces: str | None, ignores: bool) -> dict[str, Any]:
    """The rule of a row, whose `once_per_seconds` is text. Raises `InvalidFieldError`."""
    try:
        window_s = float(seconds) if seconds and seconds.strip() else None
    except ValueError:
        raise InvalidFieldError(f"once_per_seconds is {seconds!r:.60}; it must be a number such as 90 or 1.5") from None
    check_once_per(once_per, window_s, language, namespaces, ignores)
    if suppresses_copies(once_per):
        raise InvalidFieldError(NEEDS_SERVICE)
    return KeyPath.of(once_per, namespaces, ignores)._asdict() | {"window_ms": max(1, window_ms_of(window_s))}


def _tagged(rules: pa.Table, former: pa.Table) -> pa.Table:
    """Give each rule without a tag the tag of its former rule with the same expression, or else a new one."""
    before = former.select(["expression", "tag"]).take(pc.index_in(rules["subscription_id"], former["subscription_id"]))
    kept = pc.if_else(pc.equal(before["expression"], rules["expression"]), before["tag"], None)
    new = pa.array(1 + secrets.randbits(62) + np.arange(len(rules)))  # consecutive tags compress well
    return rules.set_column(_RULES.names.index("tag"), "tag", pc.coalesce(rules["tag"], kept, new))


def _has_ids(table: pa.Table, ids: Collection[str]) -> pa.ChunkedArray:
    return pc.is_in(table["subscription_id"], pa.array(list(ids), pa.string()))
