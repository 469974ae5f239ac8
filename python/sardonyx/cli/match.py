"""`sardonyx match`: documents against subscriptions, in process."""

from __future__ import annotations

import functools
import warnings
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Literal, get_args

import click

from sardonyx.broker import Broker
from sardonyx.cli import codes, common
from sardonyx.cli.documents import EXTRACT, PROFILE, RECORD, load_profile, read_all, unwrapped, with_hints
from sardonyx.cli.fields import FIELD, FIELD_LANGUAGE, OUTPUT, OVERWRITE, check_not_read, python_rows, table_file
from sardonyx.cli.help import SectionedCommand
from sardonyx.cli.joined import TIMESTAMP, Clock, Joiner
from sardonyx.cli.likely_causes import LikelyCauses
from sardonyx.cli.match_output import JsonLines, NodeList, Outcome, ResultTable
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.explanation import printable
from sardonyx.fields import Fields, FieldTally
from sardonyx.inputs.documents import FileReader
from sardonyx.joins.output import Joined
from sardonyx.model import DeadLetter, Document
from sardonyx.reports import MatchResult, omitted_nodes
from sardonyx.settings import MatcherName
from sardonyx.subscriptions.streams import StreamTally
from sardonyx.subscriptions.unreadable import CUT_SHORT, UnreadableTally

_BATCH_DOCUMENTS = 256
_BATCH_BYTES = 32 * 1024 * 1024
_SHOWN_UNREADABLE = 20

_Batch = list[Document | DeadLetter]

_SECTIONS = {
    "Subscriptions": ("--subscriptions", "--namespace", "--ignore-namespaces"),
    "Documents": ("--profile", "--record", "--extract", "--stream", "--dtd"),
    "Joins and time": ("--timestamp", "--until", "--arrival"),
    "Output": ("--json", "--nodes", "--field", "--field-language", "--output", "--overwrite"),
}
_JSON_LINES = """
\b
With --json each line has at least the keys of one of these
  {"document_id": "a.xml", "subscription_id": "7"}
      a notification; for a transformation it has a "result", which is XML
      text, with --nodes it has "nodes", and with --field "fields"
  {"document_id": "a.xml", "fields": {"total": 12.50}}
      with --field, a document that satisfies no filter or transformation
  {"document_id": "b.xml", "documents": ["a.xml", "b.xml"],
   "subscription_id": "7", "result": "<result>...</result>"}
      a notification of a join; an absence or a total also has "kind"
      ("absence" or "total") and "due", its event time
  {"document_id": "a.xml",
   "error": {"kind": ..., "message": ..., "line": ..., "column": ...}}
      a dead letter; it has a "subscription_id" if only that query
      failed on the document, and "field" and "value" if only that
      field is null
  {"subscription_id": "7", "error": {..., "source": "queries.txt:7"}}
      a refused subscription
"""


@click.command(cls=SectionedCommand, sections=_SECTIONS, epilog=_JSON_LINES)
@functools.partial(common.subscription_options, required=False)
@RECORD
@EXTRACT
@PROFILE
@click.option("--stream", metavar="NAME", help="The stream of documents that name none.")
@TIMESTAMP
@common.UNTIL
@common.ARRIVAL
@click.option("--matcher", type=click.Choice(get_args(MatcherName)),
              help="The shared index, the XPush machine (for very many similar documents), or each query separately "
                   "(the slow reference implementation).  [default: inverted]")  # fmt: skip
@click.option("--threads", type=click.IntRange(1, 1024), help="Threads to match with.  [default: all CPUs]")
@click.option("--nodes", is_flag=True, help="Also show what each filter selected.")
@FIELD
@FIELD_LANGUAGE
@OUTPUT
@OVERWRITE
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
    extract: str | None,
    profile_name: str | None,
    stream: str | None,
    timestamp: str | None,
    until: datetime | None,
    arrival: datetime | None,
    matcher: MatcherName | None,
    threads: int | None,
    nodes: bool,
    field_specs: dict[str, tuple[str, str]],
    field_language: Literal["xpath", "xpath3"],
    table_path: Path | None,
    overwrite: bool,
    as_json: bool,
    documents: tuple[str, ...],
) -> None:
    """Show which subscriptions each DOCUMENT satisfies.

    It also shows the results of transformations and joins, and with --field typed values of every document. Fields
    need no subscriptions, and their paths use the prefixes of --namespace and --profile.

    DOCUMENT is a file, a folder (all its files except hidden ones), a glob pattern, or - for standard input. Files
    named .jsonl, .ndjson or .parquet hold many documents, each with a payload and optionally document_id, stream and
    timestamp. Other files may be compressed (gzip, bzip2, xz, zstd) or archives (zip, tar). JSON documents need --limit
    json_documents=true; with --record '*' as well, each line of a .jsonl file is itself a document.

    Bad documents and bad subscriptions are reported, and all others still work. If several subscriptions have the same
    id, the last one wins, and the others are reported. Values that a filter cannot read, such as 1,5 where it compares
    a number, are counted in warnings on standard error, with examples. If nothing matches, hints there give the likely
    causes that `sardonyx explain` finds for the first few subscriptions and documents.

    Joins compare all documents of the command line by their timestamps, which --timestamp finds. A document without a
    timestamp gets its arrival time: the start of the command, and a microsecond more for each document. All stay in
    the join state; `sardonyx run` evicts those that no window needs. Absences, totals and NEXT pairs are reported after
    the last document, as far as they are due by --until. A warning counts the deadlines that are still open.

    \b
    Examples:
      sardonyx match -s queries.txt message.xml
      sardonyx match -s alerts.yaml --nodes 'inbox/**/*.xml'
      sardonyx match -s cheap.xq --json inbox/ | jq -r .result
      sardonyx match -f customer=/order/customer -f 'total:double=/order/total' -o orders.parquet inbox/
      sardonyx match -s queries.txt orders.parquet more.jsonl.gz
      sardonyx match -s queries.txt --record '/dblp/*' --dtd dblp.dtd dblp.xml.gz
      sardonyx match -s quakes.txt --limit json_documents=true --record features all_day.geojson
      sardonyx match -s same-burst.yaml --timestamp /*/Who/Date alerts/
      sardonyx match -s unshipped.yaml --timestamp /*/@at --until 2026-06-01 orders/
      curl -s https://example.org/feed | sardonyx match -s feeds.csv --json -
      sardonyx match -s queries.txt -n v=http://www.ivoa.net/xml/VOEvent/v2.0 events/
    """
    if not sources and not field_specs:
        raise click.UsageError("Missing option '-s' / '--subscriptions', or '-f' / '--field'.")
    with common.failures(), ExitStack() as files:
        settings = common.settings_from(limits=limits, dtd=dtd, matcher=matcher, threads=threads)
        reader = FileReader.of(record, settings.dtd, settings.limits, extract)
        profile = load_profile(profile_name)
        prefixes = {**(profile.prefixes() if profile else {}), **namespaces}
        with common.plain_warnings():
            fields = Fields(field_specs, prefixes, ignore_namespaces, field_language) if field_specs else None
        population = common.load_population(sources, namespaces, ignore_namespaces, settings, profile)
        names = common.expand(documents)
        write = None
        if table_path is not None:
            check_not_read(table_path, [*sources, *(name for name in names if isinstance(name, str))])
            write = files.enter_context(table_file(table_path, fields, overwrite))
        stats = population.broker.stats()
        has_results = stats["transformations"] + stats["joins"] > 0
        table = ResultTable(has_results, list(field_specs), only_results=write is not None)
        output = JsonLines(nodes) if as_json else NodeList() if nodes else table
        clock = None if timestamp is None else Clock(timestamp, settings, prefixes, ignore_namespaces)
        joiner = Joiner(population.broker, settings, clock) if stats["joins"] else None
        if clock is not None and joiner is None:
            common.warn("--timestamp has no effect, because no subscription is a join")
        if until is not None and not population.broker.index.has_deadlines:
            common.warn("--until has no effect, because no subscription has NOT FOLLOWED BY, NEXT or GROUP")
        unreadable = UnreadableTally(population.broker.index)
        output.refused(list(population.report.refused))
        now = arrival or datetime.now(UTC)
        tally = None if fields is None else FieldTally(fields, "--namespace or --ignore-namespaces")
        match_batch = functools.partial(_match, population.broker, fields, tally, nodes, now, unreadable)
        streams, causes = StreamTally("--stream"), LikelyCauses()
        done = found = letters = parsed = 0

        def report(outcomes: list[Outcome]) -> None:
            nonlocal found, letters, parsed
            output.add(outcomes)
            if write is not None:
                write([_row(outcome) for outcome in outcomes if outcome.fields is not None])
            found += sum(len(outcome.found) + len(outcome.joined) for outcome in outcomes)
            letters += sum(len(outcome.letters) + len(outcome.field_errors) for outcome in outcomes)
            parsed += sum(outcome.fields is not None for outcome in outcomes)

        is_split = record or extract or profile
        is_one_each = not is_split and all(str(name).lower().endswith((".xml", ".json")) for name in names)
        with common.progress("documents", len(names) if is_one_each else None) as advance:
            for batch in _batches(unwrapped(read_all(names, stream, reader), profile, reader)):
                outcomes = match_batch(batch)
                streams.add(each.stream for each in batch if isinstance(each, Document))
                for document, outcome in zip(batch, outcomes, strict=True):
                    if isinstance(document, Document) and not outcome.letters:
                        causes.add(document)
                    if outcome.letters and isinstance(document, Document):
                        outcome.letters[:] = [with_hints(letter, reader) for letter in outcome.letters]
                if joiner is not None:
                    outcomes += match_batch(_join(joiner, batch, outcomes, now))
                report(outcomes)
                done += len(batch)
                advance(done)
        for fired in () if joiner is None else joiner.finish(until, now):
            report(_outcomes_of(fired) + match_batch(list(fired.derived)))
        output.end(done, len(population.broker))
        for warning in () if joiner is None else filter(None, (joiner.made_up_times(), joiner.still_open())):
            common.warn(warning)
        _warn_of(unreadable)
        explained = {name for each in unreadable.found for name in each.subscription_ids}
        for hint in () if found else causes.hints(population.broker, now, explained):
            click.echo(printable(f"hint: {hint}"), err=True)
        for warning in streams.warnings(dict(population.broker.index.input_streams()), is_complete=True):
            common.warn(warning)
        for warning in () if tally is None else tally.warnings(is_complete=True):
            common.warn(warning)
    context.exit(codes.of(found if sources else parsed, letters + len(population.report.refused)))


def _row(outcome: Outcome) -> dict[str, Any]:
    """A document as a row of `--output`. Bytes of a file name that are not UTF-8 are escaped."""
    name = outcome.name.encode(errors="backslashreplace").decode()
    return {"document_id": name, "subscription_ids": outcome.found, **(outcome.fields or {})}


def _batches(documents: Iterator[Document | DeadLetter]) -> Iterator[_Batch]:
    batch: _Batch = []
    size = 0
    for document in documents:
        batch.append(document)
        size += len(document.payload or b"") if isinstance(document, Document) else 0
        if len(batch) >= _BATCH_DOCUMENTS or size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _join(joiner: Joiner, batch: _Batch, outcomes: list[Outcome], now: datetime) -> _Batch:
    """Add what joins say to the outcomes of their documents; gives the documents that joins made."""
    joined = joiner.join([document for document in batch if isinstance(document, Document)], now)
    of = {outcome.name: outcome for outcome in outcomes}
    for letter in joined.dead_letters:
        if (name := letter.document_id or "") not in of:  # an earlier document, or a derived one
            outcomes.append(of.setdefault(name, Outcome(name, [], {}, [], [])))
        of[name].letters.append(letter)
    outcomes[-1].joined.extend(joined.notifications)
    return list(joined.derived)


def _outcomes_of(fired: Joined) -> list[Outcome]:
    """What time has fired. Its documents have had their own outcomes before."""
    failed = [Outcome(letter.document_id or "", [], {}, [], [letter]) for letter in fired.dead_letters]
    return [*failed, Outcome("", [], {}, [], [], list(fired.notifications))]


def _match(
    broker: Broker,
    fields: Fields | None,
    tally: FieldTally | None,
    nodes: bool,
    now: datetime,
    unreadable: UnreadableTally,
    batch: _Batch,
) -> list[Outcome]:
    outcomes = [
        Outcome(document.document_id or "", [], {}, [], [document] if isinstance(document, DeadLetter) else [])
        for document in batch
    ]
    readable = [(row, document) for row, document in enumerate(batch) if isinstance(document, Document)]
    documents = [document for _row, document in readable]
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "field ")  # the tally knows of all batches
        report = broker.match_batch(documents, arrival=now, fields=fields)
    if tally is not None:
        tally.add(report.fields, report.errors, report.field_errors)
    unreadable.add(documents, now, report.threads)
    own = [outcomes[row] for row, _document in readable]
    values = [{} for _ in own] if report.fields is None else python_rows(report.fields)
    for outcome, found, texts, record in zip(own, report.ids(), report.results(), values, strict=True):
        outcome.found, outcome.texts, outcome.fields = found, texts, record
    for error in report.errors.to_pylist():
        outcome = own[error.pop("document")]
        outcome.letters.append(DeadLetter(document_id=outcome.name, **error))
        if error["subscription_id"] is None:
            outcome.fields = None
    for error in [] if report.field_errors is None else report.field_errors.to_pylist():
        own[error["document"]].field_errors.append(error)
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
