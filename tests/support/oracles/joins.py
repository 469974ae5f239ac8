"""Joins by definition: `docs/reference/xscl.md` as nested loops over all documents, and libxml2 for paths.

Nothing here is clever, keeps state or forgets anything: a `Definition` holds every document and every subscription it
has heard of, and says at the end which notifications there are and with which batch each was complete.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice, product
from typing import Any, NamedTuple

from tests.support.oracles import totals
from tests.support.oracles.join_queries import Group, Message, Operator, Quiet, Subscription
from tests.support.oracles.join_results import canonical, result_of, total_result
from tests.support.oracles.join_time import NEVER, Clocks, Hold, StreamSet, Time, stream_sets
from tests.support.oracles.join_witnesses import Material, Plan, Row, bindings, in_time, satisfies


class RefusedError(Exception):
    """A subscription that may not be registered."""


class TiedError(Exception):
    """A quiet period chooses among results with one timestamp by their ids, which the definition does not know."""


class TooManyError(Exception):
    """More combinations than a test wants to wait for."""


class UnorderedError(TooManyError):
    """A derived document or a revision counts in the order of an id that is unknown here."""


@dataclass(frozen=True)
class Notification:
    """News of a join: ids of documents (of derived ones, their notifications), the nodes selected, and the result."""

    subscription_id: str
    documents: tuple[Any, ...]
    nodes: tuple[tuple[str, tuple[Any, ...]], ...]
    result: str
    timestamps_us: tuple[int, ...]
    timestamp_us: int = field(compare=False)
    batch: int = field(compare=False)
    kind: str = "match"
    quiet_key: tuple[str, ...] = field(default=(), compare=False)
    messages: tuple[Message, ...] = field(default=(), compare=False)

    def published(self, stream: str) -> Message:
        """Its result as a derived document."""
        tied = [each for each in self.messages if each.timestamp_us == self.timestamp_us]
        sources = frozenset(key for each in tied for key in (each.key, *each.sources))
        return Message(_identity(self), stream, self.timestamp_us, self.result, True, sources)

    @property
    def signature(self) -> tuple[str, tuple[Any, ...], str]:
        """What can be seen of it from outside: the numbers of its nodes can not, and its id is a hash of them."""
        return self.subscription_id, tuple(map(_visible, self.documents)), self.result


@dataclass(frozen=True)
class Report:
    """What became of the documents of one batch."""

    late: list[str]
    repetitions: int
    open: list[str] = field(default_factory=list, compare=False)
    """Documents behind a watermark of their stream that have no witness for its joins, or that came before. Nodes for a
    part of a block are enough to make these late."""


@dataclass
class Registered:
    """A subscription and the batches during which it was registered."""

    subscription: Subscription
    plan: Plan
    since: int
    until: int | None = None

    def covers(self, batch: int) -> bool:
        """Whether it was registered when a batch was published."""
        return self.since <= batch and (self.until is None or batch < self.until)


class Definition:
    """All subscriptions and all documents, batch by batch; `notifications` says what they mean."""

    def __init__(self, lateness_us: int = 0, material: Material | None = None, most: int = 1_000_000) -> None:
        """`most`: combinations of one query beyond which `TooManyError` is raised."""
        self.material = Material() if material is None else material
        self.clocks = Clocks(lateness_us, self.material.tree)
        self.most = most
        self.batch = 0
        self.seen: dict[tuple[str | None, str, int, str], tuple[Message, int]] = {}
        self.copies: dict[tuple[Message, int], int] = {}
        """For a document that a batch has accepted again, the batch that accepted it before."""
        self.published: set[tuple[str | None, str, int, str]] = set()
        self.accepted: list[tuple[Message, int]] = []
        self.messages: list[tuple[Message, int]] = []
        self.times: list[Time] = []
        self.registered: list[Registered] = []
        self.derivations: list[tuple[str | None, Notification]] = []
        """Each notification, with the stream to which it is published."""
        self.hears = False
        self.holds: Collection[Hold] = ()
        """The result of `owed` from an earlier run of the same documents."""
        self.minds_ties = True
        """Whether `TiedError` is raised; otherwise any of the tied results is chosen."""

    def register(self, subscription: Subscription) -> None:
        """Register a subscription, which replaces one of its id; a cycle of streams is refused."""
        others = [each for each in self.registered if each.until is None and each.subscription.id != subscription.id]
        if _has_cycle([each.subscription for each in others] + [subscription]):
            raise RefusedError("a cycle of streams")
        self.unregister(subscription.id)
        self.registered.append(Registered(subscription, self.material.plan(subscription.query), self.batch))

    def unregister(self, subscription_id: str) -> None:
        """End a subscription."""
        for each in self.registered:
            if each.until is None and each.subscription.id == subscription_id:
                each.until = self.batch

    def publish(self, messages: Iterable[Message]) -> Report:
        """A batch of documents, judged against the watermarks that the batches before it left."""
        late, repetitions, undecided, messages = [], 0, [], list(messages)
        self._begin_batch()
        self.hears = self.hears or any(each.until is None for each in self.registered)
        if not self.hears:
            self._end_batch(self.clocks.advance(NEVER))
            return Report([], 0)
        self.clocks.find_paths(messages)
        for message in messages:
            verdicts = self._verdicts(message, self.batch, self.clocks.watermarks)
            if self.clocks.is_behind(message) and (True not in verdicts or message.key in self.published):
                undecided.append(message.id)
            self.published.add(message.key)
            is_remembered = message.timestamp_us >= self.clocks.remembered_from(message.stream)
            earlier = self.seen.get(message.key) if is_remembered else None
            if verdicts == {True}:
                late.append(message.id)
                self.accepted.append((message, self.batch))  # it may still be the reply of an absence
            elif earlier and not self._is_new_to_some(earlier[1]):
                repetitions += 1
            else:
                late += [message.id] * (True in verdicts)
                if earlier:
                    self.copies[message, self.batch] = earlier[1]
                self.seen[message.key] = message, self.batch
                self.accepted.append((message, self.batch))
        self._end_batch(self.clocks.publish(messages, [each for each in self.holds if self.batch in each.batches]))
        return Report(late, repetitions, undecided)

    def _is_new_to_some(self, batch: int) -> bool:
        """Whether a subscription was registered after the batch of a document's original."""
        return any(each.until is None and each.since > batch for each in self.registered)

    def _verdicts(self, message: Message, batch: int, watermarks: Mapping[StreamSet, int]) -> set[bool]:
        """For each operator that a document has a witness for, whether the document is late."""
        return {
            message.timestamp_us < watermarks[streams]
            for each in self.registered
            if each.covers(batch)
            for number, block in enumerate(each.subscription.query.blocks)
            if each.plan.hears(block, each.subscription, message) and self.material.rows(each.plan, number, message)
            for streams in stream_sets(each.subscription)[max(number - 1, 0) :]
        }

    def advance(self, time_us: int) -> None:
        """Let time pass without documents; that counts as a batch."""
        self._begin_batch()
        self._end_batch(self.clocks.advance(time_us))

    def _begin_batch(self) -> None:
        self.seen = {
            key: earlier for key, earlier in self.seen.items() if key[2] >= self.clocks.remembered_from(key[0])
        }
        self.clocks.follow([each.subscription for each in self.registered if each.until is None])

    def _end_batch(self, time: Time) -> None:
        self.times.append(time)
        self.batch += 1

    def notifications(self) -> list[Notification]:
        """Every notification there is, also those that need documents made of others."""
        derived: list[tuple[Message, int]] = []
        # Streams form no cycle, so each round is right for one more step of derivation.
        while True:
            self.messages = self.accepted + derived
            found = [(each, Reading(self, each).notifications()) for each in self.registered]
            made = [
                (one.published(each.subscription.query.publish), one.batch)
                for each, ones in found
                if each.subscription.query.publish is not None
                for one in ones
            ]
            if set(made) == set(derived):
                self.derivations = [(each.subscription.query.publish, one) for each, ones in found for one in ones]
                return [one for _, ones in found for one in ones]
            derived = made

    def owed(self) -> set[Hold]:
        """The published results whose documents came in an earlier batch; ask after `notifications`."""
        arrivals = dict(reversed(self.messages))
        return {
            Hold(stream, one.timestamp_us, batches)
            for stream, one in self.derivations
            if stream is not None
            if (batches := range(max(arrivals[each] for each in one.messages), one.batch))
        }

    def may_be_passed(self, hold: Hold) -> bool:
        """Whether the watermark of any reader of derived streams is beyond a result while that is owed."""
        derived = {each.subscription.query.publish for each in self.registered}
        watermarks = (each for batch in hold.batches for each in self.times[batch].after.items())
        return any(watermark_us > hold.timestamp_us for streams, watermark_us in watermarks if streams & derived)

    def late_results(self) -> list[int]:
        """The batch of each derived document that is late for a join; ask after `notifications`."""
        derived = ((message, batch) for message, batch in self.messages if message.derived)
        return [batch for message, batch in derived if True in self._verdicts(message, batch, self.times[batch].before)]

    def unsummed(self) -> list[tuple[str, int]]:
        """The subscription and batch of each document with a summand that is no number; ask after `notifications`."""
        return [
            (each.subscription.id, batch)
            for each in self.registered
            if (group := each.subscription.query.group) is not None
            if (names := [own.variable or "" for own in group.aggregates if own.reads_numbers])
            for batch, rows in Reading(self, each).heard[0]
            if any(totals.number(row.nodes[name].value) is None for row in rows for name in names)
        ]


class Choice(NamedTuple):
    """A witness for each block so far, and the batch with which they were known to belong together."""

    rows: tuple[Row, ...]
    batch: int

    @property
    def timestamp_us(self) -> int:
        return max(row.message.timestamp_us for row in self.rows)


class Reading:
    """What one registration makes of the documents that it heard."""

    def __init__(self, definition: Definition, registered: Registered) -> None:
        self.definition, self.registered = definition, registered
        self.plan, self.query = registered.plan, registered.subscription.query
        self.stream_sets = stream_sets(registered.subscription)
        self.quiet_keys = () if self.query.quiet is None else self.query.quiet.keys
        self.streams = self.stream_sets[0]
        """The stream set of the operator that is being read."""
        replies = len(self.query.operators) if self.query.is_absence else None
        self.heard = [
            [
                (batch, rows)
                for message, batch in definition.messages
                if registered.covers(batch) and self.plan.hears(block, registered.subscription, message)
                if definition.copies.get((message, batch), -1) < registered.since
                if number == replies or not self.is_late(message, batch, self.stream_sets[max(number - 1, 0)])
                if (rows := definition.material.rows(self.plan, number, message))
            ]
            for number, block in enumerate(self.query.blocks)
        ]

    def is_late(self, message: Message, batch: int, streams: StreamSet) -> bool:
        """Whether the operators of a stream set ignore a document."""
        return message.timestamp_us < self.definition.times[batch].before[streams]

    def notifications(self) -> list[Notification]:
        """Each with the first batch that gives it."""
        results = self.results()
        return results if self.query.quiet is None else list(self.unsuppressed(self.query.quiet, results))

    def unsuppressed(self, quiet: Quiet, results: list[Notification]) -> Iterator[Notification]:
        """QUIET: the results that no other one of their key precedes closely, as far as is known when they are due."""
        period_us = math.inf if quiet.period_us is None else quiet.period_us
        due = [(one, next(self.passing(one.timestamp_us, one.batch), None)) for one in results]
        for one, fired in due:
            if fired is None:
                continue
            known = [(own, at) for own, at in due if own.quiet_key == one.quiet_key and own.batch <= fired]
            tied = [(own, at) for own, at in known if own.timestamp_us == one.timestamp_us]
            if any(0 < one.timestamp_us - own.timestamp_us <= period_us for own, _ in known):
                continue
            if any(at is not None and at < fired for _, at in tied):
                continue
            is_published = self.query.publish is not None
            if self.definition.minds_ties and any(
                own.signature != one.signature or (is_published and own is not one) for own, _ in tied
            ):
                raise TiedError(self.registered.subscription.id)
            if tied[0][0] is one:
                yield replace(one, batch=fired)

    def results(self) -> list[Notification]:
        """The notifications that there would be without a quiet period."""
        if self.query.group is not None:
            return list(self.crossings(self.query.group))
        steps = {"NEXT": self.next_pairs, "NOT FOLLOWED BY": self.absent}
        chosen = [Choice((row,), batch) for batch, rows in self.heard[0] for row in rows]
        for number, operator in enumerate(self.query.operators, 1):
            step, self.streams = steps.get(operator.kind, self.pairs), self.stream_sets[number - 1]
            late = {
                rows[0].message
                for own in self.heard[:number]
                for batch, rows in own
                if self.is_late(rows[0].message, batch, self.streams)
            }
            chosen = [left for left in chosen if not any(row.message in late for row in left.rows)]
            chosen = [made for left in chosen for made in step(operator, left, self.partners(number, left))]
            if len(chosen) > self.definition.most:
                raise TooManyError
        distinct: dict[Any, Notification] = {}
        for choice in sorted(chosen, key=lambda one: one.batch):
            identity = tuple(row.message.key for row in choice.rows), self.nodes(choice.rows)
            if identity not in distinct:
                distinct[identity] = self.notification(choice, identity[1])
        return list(distinct.values())

    def passing(self, due_us: int, since: int, reaching: bool = False) -> Iterator[int]:
        """The batches from `since` on after which time is past `due_us`, while the subscription is registered."""
        for batch in range(since, self.definition.batch):
            if self.registered.covers(batch) and self.definition.times[batch].is_past(self.streams, due_us, reaching):
                yield batch

    def partners(self, number: int, left: Choice) -> list[tuple[Row, int]]:
        """The witnesses of a block that are in the window and satisfy the equalities, with their batches."""
        operator, left_us = self.query.operators[number - 1], left.timestamp_us
        return [
            (row, batch)
            for batch, rows in self.heard[number]
            if in_time(operator, left_us, rows[0].message.timestamp_us)
            for row in rows
            if self.plan.holds(operator, left.rows, row)
            if operator.kind == "JOIN"
            or row.message.timestamp_us > left_us
            or self.counts_if_not_later(number, left, row)
            if not (self.is_late(row.message, batch, self.streams) and self.is_next_request(number, left, row))
        ]

    def counts_if_not_later(self, number: int, left: Choice, right: Row) -> bool:
        """Whether a right witness in the window is a partner, although it is not later than the left side."""
        operator, message = self.query.operators[number - 1], right.message
        is_tied = message.timestamp_us == left.timestamp_us
        for other in (row.message for row in left.rows):
            if other.key == message.key or (is_tied and (other.key in message.sources or message.key in other.sources)):
                return False
        if operator.is_look_back and not is_tied:
            return True
        if not self.plan.compares_sides(number):
            return not self.is_left_too(number, left, right)
        if operator.is_two_sided or not self.is_mutual(number, left, right):
            return True
        first, second = (message, left.rows[-1].message)[:: 1 if operator.is_look_back else -1]
        if first.derived or second.derived or (first.id, first.stream) == (second.id, second.stream):
            raise UnorderedError
        return (first.id, first.stream or "") < (second.id, second.stream or "")

    def is_next_request(self, number: int, left: Choice, right: Row) -> bool:
        """Whether a partner would take over the deadline. A late one opens none, so it must not end that of `left`."""
        operator, gap_us = self.query.operators[number - 1], right.message.timestamp_us - left.timestamp_us
        return (gap_us > 0 or (operator.lower_us or 0) == 0) and self.is_left_too(number, left, right)

    def is_mutual(self, number: int, left: Choice, right: Row) -> bool:
        """Whether the last left document has the timestamp of the right one, and would be its partner with this key."""
        operator, last = self.query.operators[number - 1], left.rows[-1].message
        if last.timestamp_us != right.message.timestamp_us:
            return False
        if number > 1:
            exchanged = self.is_left_too(number, left, right) and self.plan.exchanged(number, left.rows, right)
            return bool(exchanged) and satisfies(operator, exchanged)
        return any(
            self.plan.holds(operator, (twin,), reply) and satisfies(operator, (twin, reply))
            for twin in self.witnesses(0, right.message)
            if self.plan.holds(operator, (twin,), right)
            for reply in self.witnesses(1, last)
        )

    def witnesses(self, number: int, message: Message) -> list[Row]:
        """The witnesses of a block in one document."""
        is_heard = self.plan.hears(self.query.blocks[number], self.registered.subscription, message)
        return self.definition.material.rows(self.plan, number, message) if is_heard else []

    def is_left_too(self, number: int, left: Choice, right: Row) -> bool:
        """Whether the document of a right witness matches the left block with the same key."""
        if number > 1:
            return self.plan.is_reflexive(number, self.registered.subscription)
        return any(self.plan.holds(self.query.operators[0], (row,), right) for row in self.witnesses(0, right.message))

    def pairs(self, operator: Operator, left: Choice, partners: list[tuple[Row, int]]) -> Iterator[Choice]:
        """JOIN and FOLLOWED BY."""
        names = {(row.message.stream, row.message.id, row.message.xml) for row in left.rows}
        for row, batch in partners:
            is_copy = (row.message.stream, row.message.id, row.message.xml) in names
            if not is_copy and satisfies(operator, (*left.rows, row)):
                yield Choice((*left.rows, row), max(left.batch, batch))

    def next_pairs(self, operator: Operator, left: Choice, partners: list[tuple[Row, int]]) -> Iterator[Choice]:
        """NEXT: the pairs that are the earliest when they are due."""
        for row, batch in partners:
            due_us = row.message.timestamp_us
            for fired in islice(self.passing(due_us, max(left.batch, batch), reaching=True), 1):
                earliest_us = min(other.message.timestamp_us for other, known in partners if known <= fired)
                if earliest_us == due_us and satisfies(operator, (*left.rows, row)):
                    yield Choice((*left.rows, row), fired)

    def absent(self, operator: Operator, left: Choice, partners: list[tuple[Row, int]]) -> Iterator[Choice]:
        """NOT FOLLOWED BY: the left side, if it has no partner when its deadline passes."""
        assert operator.window_us is not None
        for fired in islice(self.passing(left.timestamp_us + operator.window_us, left.batch), 1):
            if not any(known <= fired and satisfies(operator, (*left.rows, row)) for row, known in partners):
                yield Choice(left.rows, fired)

    def nodes(self, rows: Sequence[Row]) -> tuple[tuple[str, tuple[Any, ...]], ...]:
        """The nodes that tell notifications about the same documents apart."""
        used = set() if self.query.select is None else self.query.select.variables()
        used.update(self.quiet_keys)
        unkeyed = []
        if self.query.is_absence:
            last = self.query.operators[-1]
            unkeyed = [] if last.equalities else [("", rows[-1].root.place)]
            used.update(last.tested, (side.name for each in last.equalities for side in (each.left, each.right)))
        roots = [(str(number), row.root.place) for number, row in enumerate(rows) if self.query.select is None]
        return (*roots, *unkeyed, *sorted((name, node.place) for name, node in bindings(rows).items() if name in used))

    def notification(self, choice: Choice, nodes: tuple[tuple[str, tuple[Any, ...]], ...]) -> Notification:
        """A match or an absence."""
        window_us = self.query.operators[-1].window_us if self.query.is_absence else 0
        return Notification(
            self.registered.subscription.id,
            tuple(row.message.id for row in choice.rows),
            nodes,
            result_of(self.query, self.plan.paths, choice.rows),
            tuple(row.message.timestamp_us for row in choice.rows),
            choice.timestamp_us + (window_us or 0),
            choice.batch,
            "absence" if self.query.is_absence else "match",
            tuple(bindings(choice.rows)[name].value for name in self.quiet_keys),
            tuple(row.message for row in choice.rows),
        )

    def crossings(self, group: Group) -> Iterator[Notification]:
        """GROUP: each key and timestamp is judged whenever time passes it, until it is a crossing."""
        series: dict[tuple[str, ...], list[tuple[totals.Share, int]]] = {}
        selected = totals.selectable(group, () if self.query.select is None else self.query.select.variables())
        aggregates = {*group.aggregates, *selected.values()}
        # A sum that is only asked to rise knows nothing of the documents without a summand.
        is_plain = totals.only_rises(group) and len(aggregates) == 1
        variables = {each.variable for each in aggregates} | (set() if is_plain else {None})
        for batch, rows in self.heard[0]:
            for row, variable in product(rows, variables):
                node = row.root if variable is None else row.nodes[variable]
                if not (is_plain and group.aggregates[0].reads_numbers) or totals.number(node.value) is not None:
                    share = totals.Share(row.message, node.place, node.value, variable)
                    series.setdefault(tuple(row.nodes[name].value for name in group.keys), []).append((share, batch))
        for key, shares in series.items():
            times = {share.message.timestamp_us for share, _ in shares}
            for time_us in times | {each + (group.window_us or 0) for each in times if not is_plain}:
                count = None
                for fired in self.passing(time_us, 0):
                    known = {share for share, batch in shares if batch <= fired}
                    if count != (count := len(known)) and (found := totals.crossing(group, known, time_us)):
                        messages = {share.message for share in known if share.message.timestamp_us == found.cause_us}
                        named = dict(zip(group.keys, key, strict=True))
                        result = total_result(self.query, self.plan.paths, named, selected, found.window)
                        yield self.total(named, result, messages, time_us, fired)
                        break

    def total(self, key: dict[str, str], result: str, messages: set[Message], time_us: int, batch: int) -> Notification:
        """The notification of a crossing."""
        return Notification(
            self.registered.subscription.id,
            tuple(sorted((message.id for message in messages), key=lambda name: repr(_visible(name)))),
            tuple((name, (value,)) for name, value in key.items()),
            canonical(result),
            (time_us,),
            time_us,
            batch,
            "total",
            tuple(key[name] for name in self.quiet_keys),
            tuple(messages),
        )


def _visible(document: Any) -> Any:
    """An id, or the signature of the notification that a derived document's id stands for."""
    if isinstance(document, str):
        return document
    subscription_id, documents, _, result, _, _ = document
    return subscription_id, tuple(map(_visible, documents)), result


def _identity(notification: Notification) -> Any:
    """What stands for the id of a document made of a join: everything about it, which its real id is a hash of."""
    return (
        notification.subscription_id,
        notification.documents,
        notification.nodes,
        notification.result,
        notification.timestamp_us,
        notification.timestamps_us,
    )


def _has_cycle(subscriptions: Sequence[Subscription]) -> bool:
    """Whether documents of some stream could lead to documents of the same stream."""
    edges = {
        (heard, each.query.publish)
        for each in subscriptions
        if each.query.publish is not None
        for block in each.query.blocks
        if (heard := each.stream if block.stream is None else block.stream) is not None
    }
    reached = set(edges)
    while True:
        further = reached | {(start, end) for start, middle in reached for again, end in edges if middle == again}
        if further == reached:
            return any(start == end for start, end in reached)
        reached = further
