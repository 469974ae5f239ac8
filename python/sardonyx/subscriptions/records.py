"""From the objects of JSON and YAML files to batches."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import IO, Any

import pyarrow as pa

from sardonyx.errors import InvalidFieldError, SubscriptionError, SubscriptionFileError
from sardonyx.model import DeadLetter, is_unicode
from sardonyx.subscriptions import columns, tabular
from sardonyx.subscriptions.kinds import DELIVERY_FIELDS, SERVICE_FIELDS, SUBSCRIPTIONS, RowKind
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.partitions import Partition, filling, lacking
from sardonyx.subscriptions.switches import is_switch, says_off
from sardonyx.subscriptions.tabular import Defaults, SubscriptionBatch

__all__ = ["Record", "from_document", "from_objects"]

Record = tuple[tuple[int, object], int]
"""The line and value of an object (or the error that stands for it), and its size."""

_PLAIN = frozenset(("id", *tabular.FIELDS))
_FLAGS = dict.fromkeys(tabular.TRUE_WORDS, True) | dict.fromkeys(tabular.FALSE_WORDS, False)


def from_objects(records: Iterable[Record], path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """Batches of objects; one with an unknown field is refused."""
    if options.kind is not SUBSCRIPTIONS:
        yield from _as_text(records, path, options)
        return
    has_warned = False
    for chunk in columns.chunks(records, path, options):
        refused_off = []
        accepted, lines, extras, letters = [], [], [], []
        lacking_bits = []
        for line, value in chunk:
            extra = None
            try:
                if isinstance(value, dict):
                    if options.partition:
                        value = _with_partition(value, options.partition)
                    if not _PLAIN.issuperset(value):
                        value, extra = _split(value)
                elif isinstance(value, InvalidFieldError):
                    raise value
                accepted.append(tabular.check(tabular.subscription_of(value)))
            except SubscriptionError as error:
                if not isinstance(error.subscription_id, str):
                    error.subscription_id = None
                letters.append(DeadLetter.of(error, source=f"{path}:{line}"))
                if error.subscription_id and extra and says_off(extra):
                    refused_off.append(error.subscription_id)
                continue
            lines.append(line)
            extras.append(extra)
            if options.marks_lacking:
                lacking_bits.append(tabular.lacking_bits(_fields_in(value)))
        table = tabular.apply_defaults(columns.with_plain_languages(tabular.table_of(accepted)), options.defaults)
        if options.marks_lacking:
            table = table.append_column(tabular.LACKING, pa.array(lacking_bits, tabular.LACKING.type))
        given = {name for extra in extras if extra for name in extra}
        names = sorted(given.union(SERVICE_FIELDS) if options.for_service else filter(columns.is_control, given))
        cells = {
            name: pa.array([extra.get(name) if extra else None for extra in extras], pa.string()) for name in names
        }
        used = {name for extra in extras if extra for name in _set_in(extra)}
        if used and not has_warned and not options.for_service:
            has_warned = True
            yield from tabular.notices(f"{path}: only the service uses {', '.join(sorted(used))}; ignored here")
        locate = columns.places(str(path), lines)
        batch = SubscriptionBatch(table, tuple(letters), locate, refused_off=tuple(refused_off))
        yield columns.with_controls(batch, cells, options)


def _fields_in(record: Any) -> Container[str]:
    """The fields that an object or an array gives."""
    return record if isinstance(record, dict) else tabular.FIELDS[: len(record)]


def _with_partition(value: dict[str, Any], partition: Partition) -> dict[str, Any]:
    """An object with the fields that its folders give. A flag that is no known word stays text, and is refused."""
    added: dict[str, Any] = lacking(partition, value)
    added |= {name: text for name, text in filling(partition, value).items() if value[name] in (None, "")}
    for name, text in added.items():
        if SUBSCRIPTIONS.field_name(name) in tabular.FLAGS and text is not None:
            added[name] = _FLAGS.get(text.lower(), text)
    return value | added


def _set_in(extra: dict[str, str]) -> Iterator[str]:
    return (name for name, cell in extra.items() if cell and name in DELIVERY_FIELDS)


def _split(value: dict[str, Any]) -> tuple[dict[str, Any], dict[str, str]]:
    """The fields of the subscription, and those of the service and the switches as text."""
    fields, extra = {}, {}
    for written, item in value.items():
        name = SUBSCRIPTIONS.field_name(written)
        if name in fields or name in extra:
            raise InvalidFieldError(f"the field {name!r} occurs twice")
        if name in SERVICE_FIELDS or is_switch(name):
            extra[name] = columns.as_cell(item)
            if not is_unicode(extra[name]):
                raise InvalidFieldError(f"{name} must be text without lone surrogates")
        elif name not in SUBSCRIPTIONS.ignored:
            fields[name] = item
    return fields, extra


def _as_text(records: Iterable[Record], path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """Batches of objects that are not subscriptions."""
    schema = pa.schema(dict.fromkeys(options.kind.columns, pa.string()))
    for chunk in columns.chunks(records, path, options):
        rows, lines, letters = [], [], []
        for line, value in chunk:
            try:
                rows.append(_cells(value, options.kind))
            except InvalidFieldError as error:
                letters.append(DeadLetter.of(error, source=f"{path}:{line}"))
            else:
                lines.append(line)
        yield SubscriptionBatch(pa.Table.from_pylist(rows, schema), tuple(letters), columns.places(str(path), lines))


def _cells(value: object, kind: RowKind) -> dict[str, str]:
    """The fields of an object as text. Raises `InvalidFieldError`."""
    if not isinstance(value, dict):
        raise value if isinstance(value, InvalidFieldError) else InvalidFieldError("a row must be an object")
    fields = {kind.field_name(written): item for written, item in value.items()}
    cells = {name: columns.as_cell(item) for name, item in fields.items() if name in kind.columns}
    if len(fields) < len(value):
        reason = "a field occurs twice"
    elif unknown := [name for name in fields if name not in kind.known]:
        reason = f"unknown field {unknown[0][:100]!r}; the fields are {', '.join(kind.fields)}"
    elif not all(map(is_unicode, cells.values())):
        reason = "fields must be text without lone surrogates"
    else:
        return cells
    raise InvalidFieldError(reason, subscription_id=cells.get(kind.fields[0]) or cells.get("id"))


def from_document(entries: Iterable[tuple[str, Any]], path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """Batches of a file's top-level entries: `subscriptions`, an iterator of records, and `namespaces` for all."""
    with options.spool() as spool:
        yield from _from_entries(entries, spool, path, options)


def _from_entries(
    entries: Iterable[tuple[str, Any]], spool: IO[bytes], path: Path, options: ReadOptions
) -> Iterator[SubscriptionBatch]:
    """The rows wait in `spool`, since the namespaces may follow them."""
    defaults, empty = options.defaults or Defaults(), tabular.SCHEMA.empty_table()
    seen, row_count, rows, has_queries = set(), 0, options.kind.plural, options.kind is SUBSCRIPTIONS
    batches: list[SubscriptionBatch] | None = None
    for name, value in entries:
        if name in seen:
            raise SubscriptionFileError(f"{path}: {name!r} occurs twice")
        seen.add(name)
        if name == "namespaces" and has_queries:
            if not tabular.is_prefix_map(value):
                raise SubscriptionFileError(f"{path}: 'namespaces' must map prefixes to URIs or lists of URIs")
            defaults = defaults.binding(value)
        elif name != rows:
            raise SubscriptionFileError(f"{path}: unknown entry {name!r} beside {rows!r}")
        elif isinstance(value, Iterator) and not has_queries:
            batches = []
            yield from from_objects(value, path, options)
        elif isinstance(value, Iterator):
            batches = []
            for batch in from_objects(value, path, replace(options, defaults=None)):
                if batch.refused:
                    yield SubscriptionBatch(empty, batch.refused)
                with pa.ipc.new_stream(spool, batch.table.schema) as writer:
                    writer.write_table(batch.table)
                row_count += batch.table.num_rows
                batches.append(replace(batch, table=empty, refused=()))
    if batches is None:
        raise SubscriptionFileError(f"{path}: there must be a list of {rows}; write [] for none")
    options.check(path, size=row_count * len(columns.as_cell(defaults.namespaces)))
    spool.seek(0)
    for batch in batches:
        yield replace(batch, table=tabular.apply_defaults(pa.ipc.open_stream(spool).read_all(), defaults))
