"""`sardonyx match`: documents against subscriptions, in process."""

from __future__ import annotations

import functools
import json
import warnings
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import get_args

import click
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from sardonyx.broker import Broker
from sardonyx.cli import codes, common
from sardonyx.cli.documents import PROFILE, RECORD, load_profile, read_all, unwrapped, with_hints
from sardonyx.cli.joined import TIMESTAMP, Clock, Joiner
from sardonyx.compat.cli import json_line
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.explanation import printable
from sardonyx.inputs.documents import FileReader
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.reports import MatchResult, omitted_nodes
from sardonyx.settings import MatcherName
from sardonyx.subscriptions.unreadable import CUT_SHORT, UnreadableTally

_BATCH_DOCUMENTS = 256
_BATCH_BYTES = 32 * 1024 * 1024
_TABLE_ROWS = 1000
"""A longer table is printed in parts, so that a dump need not fit in memory."""
_SHOWN_IDS = 20
_SHOWN_UNREADABLE = 20
_SHOWN_CHARACTERS = 500


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of one document."""

    name: str
    """The document, as given."""
    found: list[str]
    """The subscriptions that it satisfies."""
    texts: dict[str, str]
    """The results of those among them that are transformations."""
    selections: list[MatchResult]
    """The subscriptions with the nodes that they selected, where these were asked for."""
    letters: list[DeadLetter]
    """Why it, or a subscription on it, could not be processed."""
    joined: list[Notification] = field(default_factory=list)
    """The notifications of joins that were complete with it or soon after."""


@click.command()
@common.subscription_options
@RECORD
@PROFILE
@click.option("--stream", metavar="NAME", help="The stream of documents that name none.")
@TIMESTAMP
@common.ARRIVAL
@click.option("--matcher", type=click.Choice(get_args(MatcherName)),
              help="The shared index, the XPush machine (for very many similar documents), or each query separately "
                   "(the slow reference implementation).  [default: inverted]")  # fmt: skip
@click.option("--threads", type=click.IntRange(1, 1024), help="Threads to match with.  [default: all CPUs]")
@click.option("--nodes", is_flag=True, help="Also show what each filter selected.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON lines instead of a table.")
@click.argument("documents", nargs=-1, required=True, metavar="DOCUMENT...")
@click.pass_context
def match(
    context: click.Context,
    sources: tuple[Path, ...],
    namespaces: dict[str, str],
    ignore_namespaces: bool,
    dtd: str | None,
    limits: dict[str, str],
    record: str | None,
    profile_name: str | None,
    stream: str | None,
    timestamp: str | None,
    arrival: datetime | None,
    matcher: MatcherName | None,
    threads: int | None,
    nodes: bool,
    as_json: bool,
    documents: tuple[str, ...],
) -> None:
    """Show which subscriptions each DOCUMENT satisfies.

    It also shows the results of transformations and joins.

    DOCUMENT is a file, a folder (all its files except hidden ones), a glob pattern, or - for standard input. Files
    named .jsonl, .ndjson or .parquet hold many documents, each with a payload and optionally document_id, stream and
    timestamp. Other files may be compressed (gzip, bzip2, xz, zstd) or archives (zip, tar).

    Bad documents and bad subscriptions are reported, and all others still work. If several subscriptions have the same
    id, the last one wins, and the others are reported. Values that a filter cannot read, such as 1,5 where it compares
    a number, are counted in warnings on standard error, with examples.

    Joins compare all documents of the command line, in the order in which you name them, or with --timestamp in
    event-time order. All stay in the join state; `sardonyx run` evicts those that no window needs.

    \b
    With --json each line has at least the keys of one of these
      {"document_id": "a.xml", "subscription_id": "7"}
          a notification; for a transformation it has a "result", which is XML
          text, and with --nodes it has "nodes"
      {"document_id": "b.xml", "documents": ["a.xml", "b.xml"],
       "subscription_id": "7", "result": "<result>...</result>"}
          a notification of a join
      {"document_id": "a.xml",
       "error": {"kind": ..., "message": ..., "line": ..., "column": ...}}
          a dead letter; it has a "subscription_id" if only that query
          failed on the document
      {"subscription_id": "7", "error": {..., "source": "queries.txt:7"}}
          a refused subscription

    \b
    Examples:
      sardonyx match -s queries.txt message.xml
      sardonyx match -s alerts.yaml --nodes 'inbox/**/*.xml'
      sardonyx match -s cheap.xq --json inbox/ | jq -r .result
      sardonyx match -s queries.txt orders.parquet more.jsonl.gz
      sardonyx match -s queries.txt --record '/dblp/*' --dtd dblp.dtd dblp.xml.gz
      sardonyx match -s same-burst.yaml --timestamp /*/Who/Date alerts/
      curl -s https://example.org/feed | sardonyx match -s feeds.csv --json -
      sardonyx match -s queries.txt -n v=http://www.ivoa.net/xml/VOEvent/v2.0 events/
    """
    with common.failures():
        settings = common.settings_from(limits=limits, dtd=dtd, matcher=matcher, threads=threads)
        reader = FileReader.of(record, settings.dtd, settings.limits)
        profile = load_profile(profile_name)
        population = common.load_population(sources, namespaces, ignore_namespaces, settings, profile)
        names = common.expand(documents)
        stats = population.broker.stats()
        has_results = stats["transformations"] + stats["joins"] > 0
        output = _Lines(nodes) if as_json else _Nodes() if nodes else _Table(has_results)
        prefixes = {**(profile.prefixes() if profile else {}), **namespaces}
        clock = None if timestamp is None else Clock(timestamp, settings, prefixes, ignore_namespaces)
        joiner = Joiner(population.broker, settings, clock) if stats["joins"] else None
        if clock is not None and joiner is None:
            common.warn("--timestamp has no effect, because no subscription is a join")
        unreadable = UnreadableTally(population.broker.index)
        output.refused(list(population.report.refused))
        now = arrival or datetime.now(UTC)
        done = found = letters = 0
        is_one_each = not (record or profile) and all(str(name).lower().endswith(".xml") for name in names)
        with common.progress("documents", len(names) if is_one_each else None) as advance:
            for batch in _batches(unwrapped(read_all(names, stream, reader), profile, reader)):
                outcomes = _match(population.broker, batch, nodes, now, unreadable)
                for document, outcome in zip(batch, outcomes, strict=True):
                    if outcome.letters and isinstance(document, Document):
                        outcome.letters[:] = [with_hints(letter, reader) for letter in outcome.letters]
                if joiner is not None:
                    outcomes += _join(population.broker, joiner, batch, outcomes, nodes, now, unreadable)
                output.add(outcomes)
                found += sum(len(outcome.found) + len(outcome.joined) for outcome in outcomes)
                letters += sum(len(outcome.letters) for outcome in outcomes)
                done += len(batch)
                advance(done)
        output.end(done, len(population.broker))
        _warn_of(unreadable)
    context.exit(codes.of(found, letters + len(population.report.refused)))


def _batches(documents: Iterator[Document | DeadLetter]) -> Iterator[list[Document | DeadLetter]]:
    batch: list[Document | DeadLetter] = []
    size = 0
    for document in documents:
        batch.append(document)
        size += len(document.payload or b"") if isinstance(document, Document) else 0
        if len(batch) >= _BATCH_DOCUMENTS or size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _join(
    broker: Broker,
    joiner: Joiner,
    batch: list[Document | DeadLetter],
    outcomes: list[Outcome],
    nodes: bool,
    now: datetime,
    unreadable: UnreadableTally,
) -> list[Outcome]:
    """Add what joins say to the outcomes of their documents; gives the outcomes of documents that joins made."""
    joined = joiner.join([document for document in batch if isinstance(document, Document)], now)
    of = {outcome.name: outcome for outcome in outcomes}
    for letter in joined.dead_letters:
        of[letter.document_id or ""].letters.append(letter)
    outcomes[-1].joined.extend(joined.notifications)
    return _match(broker, list(joined.derived), nodes, now, unreadable)


def _match(
    broker: Broker, batch: list[Document | DeadLetter], nodes: bool, now: datetime, unreadable: UnreadableTally
) -> list[Outcome]:
    outcomes = [
        Outcome(document.document_id or "", [], {}, [], [document] if isinstance(document, DeadLetter) else [])
        for document in batch
    ]
    readable = [(row, document) for row, document in enumerate(batch) if isinstance(document, Document)]
    documents = [document for _row, document in readable]
    report = broker.match_batch(documents, arrival=now)
    unreadable.add(documents, now, report.threads)
    for (row, _document), found, texts in zip(readable, report.ids(), report.results(), strict=True):
        outcomes[row].found.extend(found)
        outcomes[row].texts.update(texts)
    letters = report.dead_letters([document.document_id for _row, document in readable])
    for number, letter in zip(report.errors["document"].to_pylist(), letters, strict=True):
        outcomes[readable[number][0]].letters.append(letter)
    for row, document in readable if nodes else ():
        if outcomes[row].found:
            _select(broker, replace(document, arrival=now), outcomes[row])
    return outcomes


def _select(broker: Broker, document: Document, outcome: Outcome) -> None:
    """Add the nodes that the filters select. If that fails, the matches stay, without their nodes."""
    try:
        with warnings.catch_warnings(action="ignore"):  # of omitted nodes, which are reported below
            outcome.selections.extend(broker.match(document, nodes=True))
    except (DocumentError, EvaluationError) as error:
        outcome.selections.extend(MatchResult(who, ()) for who in outcome.found)
        if outcome.letters:
            common.warn(f"{outcome.name}: no nodes are shown, because a subscription failed on this document")
        else:
            error.document_id = document.document_id
            outcome.letters.append(DeadLetter.of(error))
    if warning := omitted_nodes(outcome.selections):
        common.warn(f"{outcome.name}: {warning}")


def _warn_of(unreadable: UnreadableTally) -> None:
    """Count the values that filters could not read, and show examples."""
    found = unreadable.found
    for each in found[:_SHOWN_UNREADABLE]:
        common.warn(f"{each.counts}, for subscriptions such as {', '.join(map(repr, each.subscription_ids))}:")
        for example in each.examples:
            click.echo(printable(f"  {example.document_id}: {each.describe(example)}"), err=True)
    if more := sum(each.values for each in found[_SHOWN_UNREADABLE:]):
        common.warn(f"{common.counted(more, 'more unreadable value')} of other nodes")
    if unreadable.cut_short:
        common.warn(f"{CUT_SHORT} in {common.counted(unreadable.cut_short, 'document')}")


class _Lines:
    """Output as JSON lines, written as soon as known."""

    def __init__(self, nodes: bool) -> None:
        self._nodes = nodes
        # Large populations repeat their ids over many documents; each is encoded once.
        self._encode = functools.cache(json.dumps)

    def refused(self, letters: list[DeadLetter]) -> None:
        for letter in letters:
            click.echo(json_line(subscription_id=letter.subscription_id, error=letter.error()))

    def add(self, outcomes: list[Outcome]) -> None:
        lines = []
        for outcome in outcomes:
            document = {"document_id": outcome.name}
            for letter in outcome.letters:
                failed = {} if letter.subscription_id is None else {"subscription_id": letter.subscription_id}
                lines.append(json_line(**document, **failed, error=letter.error()))
            encode, texts = self._encode, outcome.texts
            if self._nodes:
                for selection in outcome.selections:
                    who = selection.subscription_id
                    result = {"result": texts[who]} if who in texts else {}
                    nodes = [asdict(node) for node in selection.nodes]
                    lines.append(json_line(**document, subscription_id=who, **result, nodes=nodes))
            else:
                # What `json_line` gives, put together from parts that are encoded once.
                name = json.dumps(outcome.name)
                head, old = f'{{"document_id": {name}, "subscription_id": ', f', "document": {name}, "subscription": '
                lines += [
                    f"{head}{(one := encode(who))}{self._result(texts, who)}{old}{one}}}" for who in outcome.found
                ]
            for joined in outcome.joined:
                said = {"document_id": joined.document_id, "documents": joined.documents}
                lines.append(json_line(**said, subscription_id=joined.subscription_id, result=joined.result))
        if lines:
            click.echo("\n".join(lines))

    @staticmethod
    def _result(texts: dict[str, str], who: str) -> str:
        return f', "result": {json.dumps(texts[who])}' if who in texts else ""

    def end(self, documents: int, subscriptions: int) -> None:
        """Nothing: every line is a finding."""


class _Text(ABC):
    """What both outputs for people share: notifications on standard output, refusals on standard error."""

    def __init__(self) -> None:
        self._out = common.console()
        self._found = 0
        self._letters: list[DeadLetter] = []
        self._refused = 0

    def refused(self, letters: list[DeadLetter]) -> None:
        self._refused = len(letters)
        if letters:
            common.console(stderr=True).print(common.refusals("Refused subscriptions", letters))

    def add(self, outcomes: list[Outcome]) -> None:
        for outcome in outcomes:
            self._letters += outcome.letters
            self._found += len(outcome.found) + len(outcome.joined)
            self._show(outcome)

    @abstractmethod
    def _show(self, outcome: Outcome) -> None:
        """Show what became of a document."""

    def end(self, documents: int, subscriptions: int) -> None:
        if self._letters:
            common.console(stderr=True).print(common.refusals("Dead letters", self._letters))
        counts = [
            common.counted(self._found, "notification"),
            common.counted(len(self._letters), "dead letter"),
            common.counted(self._refused, "refused subscription"),
        ]
        given = f"{common.counted(documents, 'document')}, {common.counted(subscriptions, 'subscription')}"
        self._out.print(f"{given}: {', '.join(counts)}")


class _Table(_Text):
    """A table: all filters of a document share a row, every transformation and join has its own."""

    def __init__(self, has_results: bool) -> None:
        super().__init__()
        self._has_results = has_results
        self._start()

    def _start(self) -> None:
        self._table = Table(border_style="dim", header_style="bold")
        self._table.add_column("document", overflow="fold")
        self._table.add_column("subscriptions", overflow="fold", style="green")
        if self._has_results:
            self._table.add_column("result", overflow="fold")

    def _show(self, outcome: Outcome) -> None:
        for one in outcome.joined:
            names = Text(" + ".join(map(printable, one.documents)))
            self._table.add_row(names, Text(printable(one.subscription_id)), _shown(one.result or ""))
        name = Text(printable(outcome.name))
        filters = [who for who in outcome.found if who not in outcome.texts]
        if filters:
            ids = ", ".join(map(printable, filters[:_SHOWN_IDS]))
            more = len(filters) - _SHOWN_IDS
            self._table.add_row(name, Text(ids + (f" and {more} more (--json lists all)" if more > 0 else "")))
        for who, text in outcome.texts.items():
            self._table.add_row(name, Text(printable(who)), _shown(text))
        if self._table.row_count >= _TABLE_ROWS:
            self._out.print(self._table)
            self._start()

    def end(self, documents: int, subscriptions: int) -> None:
        if self._table.row_count:
            self._out.print(self._table)
        super().end(documents, subscriptions)


class _Nodes(_Text):
    """A list: below each document its subscriptions, and below these the nodes with line, path and value."""

    def _show(self, outcome: Outcome) -> None:
        for one in outcome.joined:
            self._line(0, Text(" + ".join(map(printable, one.documents)), "bold"))
            self._line(1, Text(printable(one.subscription_id), "green"))
            self._line(2, _shown(one.result or ""))
        if outcome.selections:
            self._line(0, Text(printable(outcome.name), "bold"))
        for selection in outcome.selections:
            self._line(1, Text(printable(selection.subscription_id), "green"))
            if selection.subscription_id in outcome.texts:
                self._line(2, _shown(outcome.texts[selection.subscription_id]))
            for node in selection.nodes:
                self._line(2, Text(f"line {node.line}: {printable(node.path)}"))
                value = Text(printable(" ".join(node.value.split())), "dim", no_wrap=True, overflow="ellipsis")
                if value:
                    self._line(3, value)

    def _line(self, level: int, text: Text) -> None:
        text.overflow = text.overflow or "fold"
        self._out.print(Padding.indent(text, 2 * level))


def _shown(result: str) -> Text:
    """A result for a cell: on one line, and cut where it is long."""
    if not result:
        return Text("(empty)", "dim")
    text = printable(" ".join(result[: 2 * _SHOWN_CHARACTERS].split()))
    if len(result) <= _SHOWN_CHARACTERS:
        return Text(text)
    return Text(f"{text[:_SHOWN_CHARACTERS]} ... ({len(result):,} characters; --json has all)")
