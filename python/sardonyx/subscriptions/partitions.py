"""The columns of a partitioned table that are in the names of its folders, such as `stream=acme`."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.subscriptions.kinds import SERVICE_FIELDS, SUBSCRIPTIONS
from sardonyx.subscriptions.switches import is_switch
from sardonyx.subscriptions.tabular import FIELDS
from sardonyx.system.folders import with_slashes
from sardonyx.system.table_logs import table_folder

__all__ = [
    "Partition",
    "fields_of",
    "filling",
    "lacking",
    "partition_at",
    "partition_of",
    "values_in",
    "with_partition",
]

type Partition = Mapping[str, str | None]
"""The value of each column, by the name that its folder has."""

_NULL = "__HIVE_DEFAULT_PARTITION__"


def values_in(path: str) -> dict[str, str | None]:
    """The values of all steps `name=value` in a path with slashes."""
    steps = (step.partition("=") for step in path.split("/") if "=" in step)
    return {unquote(name): None if value == _NULL else unquote(value) for name, _, value in steps}


def partition_at(folder: str) -> dict[str, str | None]:
    """The values of the steps at the end of a folder's path.

    >>> partition_at("/runs/day=1/rules/stream=a%2Fb/team=__HIVE_DEFAULT_PARTITION__")
    {'stream': 'a/b', 'team': None}
    """
    return values_in(folder.removeprefix(table_folder(folder)))


def partition_of(given: Path, file: Path) -> dict[str, str | None]:
    """The partition of a local file, which is the `given` path or lies below it. A link may lead into a partition."""
    root = file.parent if file == given else given
    values: dict[str, str | None] = {}
    for folder in (os.path.dirname(os.path.realpath(file)), os.path.realpath(root), os.path.abspath(root)):
        values |= partition_at(with_slashes(folder))
    return values | values_in((file if file.is_dir() else file.parent).relative_to(root).as_posix())


def fields_of(partition: Partition) -> dict[str, str | None]:
    """The values of a partition that are optional fields or switches."""
    return {
        name: value
        for name, value in partition.items()
        if SUBSCRIPTIONS.field_name(name) in (*FIELDS[2:], *SERVICE_FIELDS) or is_switch(name)
    }


def filling(partition: Partition, columns: Iterable[str]) -> dict[str, str]:
    """By the name of each column that a partition has too, the value for its empty cells."""
    values = {SUBSCRIPTIONS.field_name(name).lower(): value for name, value in partition.items()}
    return {column: value for column in columns if (value := values.get(SUBSCRIPTIONS.field_name(column).lower()))}


def lacking(partition: Partition, columns: Iterable[str]) -> dict[str, str | None]:
    """The values of a partition for which there is no column."""
    present = {SUBSCRIPTIONS.field_name(column).lower() for column in columns}
    return {name: value for name, value in partition.items() if SUBSCRIPTIONS.field_name(name).lower() not in present}


def with_partition(table: pa.Table, partition: Partition) -> pa.Table:
    """A table with the values of a partition, as further columns or in the empty cells of its columns."""
    fillers = filling(partition, table.column_names)
    for position, name in enumerate(table.column_names):
        if name in fillers and not pa.types.is_nested((column := table.column(position)).type):
            texts = column.cast(pa.string()).fill_null("")
            table = table.set_column(position, name, pc.if_else(pc.equal(texts, ""), fillers[name], texts))
    for name, value in lacking(partition, table.column_names).items():
        table = table.append_column(name, pa.repeat(pa.scalar(value, pa.string()), table.num_rows))
    return table
