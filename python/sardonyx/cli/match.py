"""`sardonyx match`: documents against subscriptions, in process."""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from typing import get_args

import click

from sardonyx.cli import codes, common
from sardonyx.cli.documents import (
    EXTRACT,
    PAYLOAD,
    PROFILE,
    RECORD,
    RECORD_IDS,
    as_objects,
    load_profile,
    reported,
    unwrapped_runs,
)
from sardonyx.cli.fields import (
    EXPLODE,
    FIELD,
    FIELD_LANGUAGE,
    FIELDS_FILE,
    OUTPUT,
    OVERWRITE,
    fields_of,
)
from sardonyx.cli.help import SectionedCommand
from sardonyx.cli.joined import TIME_ZONE, TIMESTAMP, Joiner, clock_of
from sardonyx.cli.likely_causes import LikelyCauses
from sardonyx.cli.match_output import JsonLines
from sardonyx.cli.match_table import MatchTable
from sardonyx.cli.matched import BatchMatcher, Matched
from sardonyx.document_batches import processors
from sardonyx.explanation import printable
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import Batch, ListBatch, batches, read_ahead
from sardonyx.inputs.files import Run, has_pipes, read_runs
from sardonyx.inputs.pipes import calling_in_silence
from sardonyx.inputs.reading import file_documents, modified_at
from sardonyx.joins.file_times import MODIFICATION_TIME
from sardonyx.joins.output import Joined
from sardonyx.model import DeadLetter, Language
from sardonyx.settings import MatcherName
from sardonyx.subscriptions.likely_causes import misplaced_paths
from sardonyx.subscriptions.streams import StreamTally
from sardonyx.subscriptions.unreadable import CUT_SHORT, UnreadableTally
from sardonyx.tables.writing import check_new, table_files
from sardonyx.wording import counted

_SHOWN_UNREADABLE = 20

_SECTIONS = {
    "Subscriptions": ("--subscriptions", "--query", "--language", "--namespace", "--ignore-namespaces"),
    "Documents": ("--profile", "--record", "--record-ids", "--payload", "--extract", "--stream", "--dtd"),
    "Joins and time": ("--timestamp", "--until", "--arrival"),
    "Output": (
        "--json",
        "--nodes",
        "--hits",
        "--field",
        "--fields",
        "--field-language",
        "--output",
        "--explode",
        "--overwrite",
    ),
}
_JSON_LINES = """
\b
With --json each line has at least the keys of one of these
  {"document_id": "a.xml", "subscription_id": "7"}
      a notification; for a transformation it has a "result", which is XML
      text, with --nodes it has "nodes", with --hits "hits", and with --field
      "fields"
  {"document_id": "a.xml", "fields": {"total": 12.50}}
      with --field, a document that satisfies no filter or transformation
  {"document_id": "b.xml", "documents": ["a.xml", "b.xml"],
   "subscription_id": "7", "result": "<result>...</result>"}
      a notification of a join; an absence or a total also has "kind"
      ("absence" or "total") and "due", its event time; one that may be
      false has "uncertainty"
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
@common.query_options
@RECORD
@RECORD_IDS
@PAYLOAD
@EXTRACT
@PROFILE
@click.option("--stream", metavar="NAME", help="The stream of documents that name none.")
@TIMESTAMP
@TIME_ZONE
@common.UNTIL
@common.ARRIVAL
@click.option("--matcher", type=click.Choice(get_args(MatcherName)),
              help="The shared index, the reference machine of the XPush paper, or each query separately "
                   "(the slow reference implementation).  [default: inverted]")  # fmt: skip
@click.option("--threads", type=click.IntRange(1, 1024), help="Threads to match with.  [default: all CPUs]")
@click.option("--nodes", is_flag=True, help="Also show what each filter selected.")
@click.option("--hits", is_flag=True, help="Also show the terms that sx:search found, each with a passage.")
@FIELD
@FIELDS_FILE
@FIELD_LANGUAGE
@OUTPUT
@EXPLODE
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
    queries: tuple[str, ...],
    language: Language | None,
    record: str | None,
    record_ids: str | None,
    payload: str,
    extract: str | None,
    profile_name: str | None,
    stream: str | None,
    timestamp: str | None,
    time_zone: str | None,
    until: datetime | None,
    arrival: datetime | None,
    matcher: MatcherName | None,
    threads: int | None,
    nodes: bool,
    hits: bool,
    field_specs: dict[str, tuple[str, str]],
    fields_path: Path | None,
    field_language: str | None,
    table_path: Path | None,
    explode: str | None,
    overwrite: bool,
    as_json: bool,
    documents: tuple[str, ...],
) -> None:
    """Show which subscriptions each DOCUMENT satisfies.

    It also shows the results of transformations and joins, and with --field typed values of every document. Fields
    need no subscriptions, and their paths use the prefixes of --namespace and --profile.

    With transformations or joins, the table of --output has the column subscription_results. Each notification of a
    join is a further row, without fields.

    DOCUMENT is a file, a folder (all its files except hidden ones), a glob pattern, or - for standard input. Files
    named .jsonl, .ndjson or .parquet hold many documents, each with a payload and optionally document_id, stream and
    timestamp. Other files may be compressed (gzip, bzip2, xz, zstd) or archives (zip, tar). JSON documents need --limit
    json_documents=true; with --record '*' as well, each line of a .jsonl file is itself a document.

    From a pipe that stays open, each match is printed when its document is complete. With --record '*', the pipe may
    carry one document after another.

    Bad documents and bad subscriptions are reported, and all others still work. If several subscriptions have the same
    id, the last one wins, and the others are reported. Values that a filter cannot read, such as 1,5 where it compares
    a number, are counted in warnings on standard error, with examples. If nothing matches, hints there give the likely
    causes that `sardonyx explain` finds for the first few subscriptions and documents.

    Joins compare all documents of the command line by their timestamps, which --timestamp finds. A file has no time
    of arrival, so a join refuses it without that option. Files stay in the join state; `sardonyx run` evicts those that
    no window needs. Absences, totals and NEXT pairs are reported after the last document, as far as they are due by
    --until. A warning counts the deadlines that are still open. On an open pipe without --until, each is printed when
    it is due and `lateness` and `grace` have passed, and a document without a timestamp gets its arrival time.

    \b
    Examples:
      sardonyx match -q '/order[@total > 100]' inbox/
      sardonyx match -s queries.txt message.xml
      sardonyx match -s alerts.yaml --nodes 'inbox/**/*.xml'
      sardonyx match -s cheap.xq --json inbox/ | jq -r .result
      sardonyx match -f customer=/order/customer -f 'total:double=/order/total' -o orders.parquet inbox/
      sardonyx match --fields invoice.yaml --explode lines -o lines.parquet invoices/
      sardonyx match -s queries.txt orders.parquet more.jsonl.gz
      sardonyx match -s queries.txt --record '/dblp/*' --dtd dblp.dtd dblp.xml.gz
      sardonyx match -s quakes.txt --limit json_documents=true --record features all_day.geojson
      sardonyx match -s same-burst.yaml --timestamp /*/Who/Date alerts/
      sardonyx match -s unshipped.yaml --timestamp /*/@at --until 2026-06-01 orders/
      tail -f alarms.log | sardonyx match -q '/alarm[@level > 2]' --record '*' --json -
      curl -s https://example.org/feed | sardonyx match -s feeds.csv --json -
      sardonyx match -s queries.txt -n v=http://www.ivoa.net/xml/VOEvent/v2.0 events/
    """
    if not sources and not queries and not field_specs and fields_path is None:
        raise click.UsageError(
            "Missing option '-s' / '--subscriptions', or '-q' / '--query', or '-f' / '--field', or '--fields'."
        )
    inline = common.inline_subscriptions(queries, language)
    if explode is not None and table_path is None:
        raise click.UsageError("--explode is for the table of --output.")
    if hits and table_path is not None:
        raise click.UsageError("The table of --output has a row for each document, and no hits. Use --json for --hits.")
    with common.failures(), ExitStack() as files:
        settings = common.settings_from(limits=limits, dtd=dtd, matcher=matcher, threads=threads, hits=hits or None)
        profile = load_profile(profile_name)
        prefixes = {**(profile.prefixes() if profile else {}), **namespaces}
        fields = fields_of(field_specs, fields_path, prefixes, ignore_namespaces, field_language)
        record = fields._record if record is None and fields is not None else record
        reader = replace(FileReader.of(record, settings.dtd, settings.limits, extract), payload=payload)
        reader = replace(
            reader, by_offset=record_ids == "offset", is_whole=fields._whole_files(record) if fields else None
        )
        if fields is not None and fields.rescued is not None and record == fields._record:
            reader = replace(reader, needs_records=True, needs_all_values=True)
        population = common.load_population([*sources, inline], namespaces, ignore_namespaces, settings, profile)
        names = common.expand(documents)
        stats = population.broker.stats()
        has_results = stats["transformations"] + stats["joins"] > 0
        written = None
        if table_path is not None:
            check_new([table_path], [*sources, *names], overwrite)
            written = MatchTable(fields, explode, has_results=has_results, has_joins=stats["joins"] > 0)
            files.enter_context(common.interruptible())
            write = files.enter_context(
                table_files(dict.fromkeys(written.schemas, table_path), written.schemas, common.warn)
            )
        index = population.broker.index
        output: JsonLines | NodeList | ResultTable = JsonLines(nodes)
        if not as_json:
            from sardonyx.cli.match_text import NodeList, ResultTable  # Rich is slow to import

            table = ResultTable(index, has_results, fields.names if fields else (), only_results=bool(table_path))
            output = NodeList(index) if nodes or settings.hits else table
        clock = clock_of(timestamp, time_zone, settings, prefixes, ignore_namespaces)
        joiner = Joiner(population.broker, clock, timestamp, time_zone) if stats["joins"] else None
        if timestamp is not None and joiner is None:
            common.warn("--timestamp has no effect, because no subscription is a join")
        if until is not None and not population.broker.index.has_deadlines:
            common.warn("--until has no effect, because no subscription has NOT FOLLOWED BY, NEXT or GROUP")
        output.refused(list(population.report.refused))
        index.watch_relative_paths(index.ids())
        now = arrival or datetime.now(UTC)
        matching = BatchMatcher(population.broker, reader, fields, nodes, now, profile)
        unreadable, tally = matching.unreadable, matching.tally
        streams, causes = StreamTally("--stream"), LikelyCauses()
        done = found = letters = parsed = unmatched = 0
        reads_pipe = has_pipes(names)
        is_caught_up = False

        def report(matched: Matched) -> None:
            nonlocal found, letters, parsed, unmatched
            output.add(matched)
            if written is not None:
                write(written.document_rows(matched))
                unmatched += len(matched.batch) - len(matched.failed) - len(matched.report.matches["document"].unique())
            found += matched.report.matches.num_rows
            letters += sum(map(len, matched.letters.values())) + sum(map(len, matched.field_errors.values()))
            parsed += len(matched.batch) - len(matched.failed)

        def report_joined(joined: Joined, failed: Sequence[DeadLetter]) -> None:
            nonlocal found, letters
            output.add_joined(failed, joined.notifications)
            if written is not None:
                write(written.join_rows(joined.notifications))
            found, letters = found + len(joined.notifications), letters + len(failed)
            if joined.derived:
                derived = matching.match(ListBatch(list(joined.derived)), is_derived=True)
                derived.uncertainties = joined.derived_uncertainties()
                report(derived)

        def report_due(*, is_last: bool = False) -> None:
            if joiner is not None and is_caught_up and until is None:
                for fired in joiner.due(is_last=is_last):
                    report_joined(fired, fired.dead_letters)
                output.flush()

        def warn_of_documents() -> None:
            for warning in streams.warnings(dict(index.input_streams()), is_complete=True):
                common.warn(warning)
            for warning in () if tally is None else tally.warnings(is_complete=True):
                common.warn(warning)
            if tally is not None and (rescued := tally.rescued_summary()):
                common.warn(rescued)

        def warn_at_interrupt() -> None:
            """Ctrl-C is the usual end of a live pipe, so it must not swallow the warnings of the run."""
            if done and reads_pipe:
                report_due(is_last=True)
                if joiner is not None and (still_open := joiner.still_open()):
                    common.warn(still_open)
                _warn_of(unreadable)
                warn_of_documents()

        stop = threading.Event()
        repairer = reported(population.broker._repairer)

        def batches_of(some: Sequence[str | DeadLetter], *, is_piped: bool) -> Iterator[Batch]:
            runs: Iterable[Run] = read_runs(some, stream, reader, common.warn, stop)
            if joiner is not None and joiner.file_time == MODIFICATION_TIME and not is_piped:
                runs = file_documents(some, stream, reader, common.warn, stop)
            # Nodes and joins read a document again after matching. As an object, it keeps its repairs and its tree.
            if (nodes or joiner) and (repairer.is_on or profile):
                runs = as_objects(runs, repairer)
            if profile:
                runs = unwrapped_runs(runs, profile, reader, repairer)
            # The lines of joins follow their batch, so only the pauses of a pipe may change its size.
            read = batches(runs, are_even=joiner is not None, with_pauses=True)
            if (settings.threads or processors()) > 1 and not nodes and not reads_pipe:
                return files.enter_context(closing(read_ahead(read, stop)))
            return read

        inputs = _inputs(names) if reads_pipe else [(list(names), False)]
        given = (
            (batch, is_piped, number == len(inputs))
            for number, (some, is_piped) in enumerate(inputs, 1)
            for batch in batches_of(some, is_piped=is_piped)
        )
        is_split = record or extract or profile
        is_one_each = not is_split and all(str(name).lower().endswith((".xml", ".json")) for name in names)
        with _on_interrupt(warn_at_interrupt), calling_in_silence(report_due), ExitStack() as bar:
            advance = bar.enter_context(common.progress("documents", len(names) if is_one_each else None))
            for batch, is_piped, is_last in given:
                is_caught_up = is_piped and is_last and not len(batch)
                if done and not len(batch):  # a pipe has paused; from now on, a bar would garble the output
                    bar.close()
                    output.flush()
                    if joiner is not None:
                        joiner.follow_clock()
                    report_due()
                if reads_pipe and arrival is None:  # a pipe may stay open for days
                    now = matching.now = datetime.now(UTC)
                for matched in matching.in_parts(batch):
                    streams.add(matched.batch.streams())
                    causes.add(matched)
                    if misplaced := misplaced_paths(index):
                        common.warn(misplaced)
                    if joiner is None:
                        report(matched)
                    else:
                        joined = joiner.join(matched.batch, now, is_piped=is_piped)
                        of_others = matched.add_letters(joined.dead_letters)
                        report(matched)
                        report_joined(joined, of_others)
                    done += len(matched.batch)
                    advance(done)
        for fired in () if joiner is None else joiner.finish(until, now):
            report_joined(fired, fired.dead_letters)
        output.end(done, len(population.broker))
        for warning in () if joiner is None else filter(None, (joiner.made_up_times(), joiner.still_open())):
            common.warn(warning)
        if unmatched and found and not as_json and joiner is None:
            hint = (
                f"hint: {table_path} also has {counted(unmatched, 'row')} without a match, with empty subscription_ids"
            )
            click.echo(printable(hint), err=True)
        _warn_of(unreadable)
        explained = {name for each in unreadable.found for name in each.subscription_ids}
        for hint in () if found else causes.hints(population.broker, now, explained):
            click.echo(printable(f"hint: {hint}"), err=True)
        warn_of_documents()
    context.exit(codes.of(found if sources or queries else parsed, letters + len(population.report.refused)))


def _inputs(names: Sequence[str | DeadLetter]) -> list[tuple[list[str | DeadLetter], bool]]:
    """Each pipe and each run of files, with whether it is a pipe. Standard input may be a file too."""
    inputs: list[tuple[list[str | DeadLetter], bool]] = []
    for is_piped, run in groupby(names, lambda name: has_pipes([name]) and modified_at(str(name)) is None):
        some = list(run)
        inputs += [([name], True) for name in some] if is_piped else [(some, False)]
    return inputs


@contextmanager
def _on_interrupt(report: Callable[[], None]) -> Iterator[None]:
    """Call a function if Ctrl-C ends the block."""
    try:
        yield
    except KeyboardInterrupt:
        report()
        raise


def _warn_of(unreadable: UnreadableTally) -> None:
    """Count the values that filters could not read, and show examples."""
    found = unreadable.found
    for each in found[:_SHOWN_UNREADABLE]:
        common.warn(f"{each.counts}, for subscriptions such as {', '.join(map(repr, each.subscription_ids))}:")
        for example in each.examples:
            click.echo(printable(f"  {example.document_id}: {each.describe(example)}"), err=True)
    if more := sum(each.values for each in found[_SHOWN_UNREADABLE:]):
        common.warn(f"{counted(more, 'more unreadable value')} of other nodes")
    if unreadable.cut_short:
        common.warn(f"{CUT_SHORT} in {counted(unreadable.cut_short, 'document')}")
