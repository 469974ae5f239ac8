"""Planning the byte ranges of dumps: only cuts that a chain of scans reaches from the start of the file are used."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from math import ceil
from typing import Any

from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Warn
from sardonyx.inputs.ranges.cuts import Cut, first_cut
from sardonyx.inputs.ranges.reading import ByteRange
from sardonyx.inputs.ranges.scanning import DumpFile, Scan, Scanner, Scans
from sardonyx.inputs.streams import HEAD_BYTES

__all__ = ["RunTasks", "plan_ranges"]

type RunTasks = Callable[[Sequence[Callable[[], Any]]], Sequence[Any]]
"""Calls picklable functions, in parallel if it can, and returns their results in order."""


def plan_ranges(
    dumps: Sequence[DumpFile], reader: FileReader, range_bytes: int, run_tasks: RunTasks, warn: Warn
) -> list[list[ByteRange]]:
    """The ranges of each dump, of up to about `range_bytes`. A file without ranges must be read whole.

    `run_tasks` is called once to scan the ranges, and once more if a guess was wrong. A malformed or unreadable file
    raises no error. From the first range that cannot be verified, the rest of the file is one range, and `warn` is told
    the reason.
    """
    scanners = {index: found for index, dump in enumerate(dumps) if (found := _scanner(dump, reader, range_bytes))}
    scans: dict[int, Scans] = {index: {} for index in scanners}

    def add_scans(tasks: Sequence[tuple[int, Callable[[], Scans]]]) -> None:
        results = run_tasks([task for _, task in tasks]) if tasks else []
        for (index, _), result in zip(tasks, results, strict=True):
            scans[index] |= result

    add_scans(
        [
            (index, partial(scanner.scan_from_guess, boundary))
            for index, scanner in scanners.items()
            for boundary in range(0, scanner.end, scanner.scan_bytes)
        ]
    )
    add_scans(
        [
            (index, partial(_missing_scans, scanner, scans[index]))
            for index, scanner in scanners.items()
            if any(scan is None for _, scan in _chain(scanner, scans[index].get))
        ]
    )
    return [_ranges(scanners[index], scans[index], warn) if index in scanners else [] for index in range(len(dumps))]


def _scanner(dump: DumpFile, reader: FileReader, range_bytes: int) -> Scanner | None:
    """A scanner for ranges of equal size, if the file is a large dump of plain XML."""
    if dump.size <= range_bytes or reader.record is None or reader.extract is not None:
        return None
    try:
        with dump.open() as file:
            cut = first_cut(file.read(HEAD_BYTES))
    except OSError:  # the task that reads the file reports the error
        return None
    if cut is None:
        return None
    ranges = ceil(dump.size / range_bytes)
    scans_per_range = 2 if ranges == 2 else 1  # a single scan would leave the second core idle
    scan_bytes = ceil(dump.size / ranges / scans_per_range)
    range_bytes = scan_bytes * scans_per_range
    # No cut depends on the last range. But a repair of its encoding would shift its offsets, which only a scan notices.
    end = dump.size if reader.limits.repair else (ranges - 1) * range_bytes
    return Scanner(dump, reader, cut, scan_bytes, range_bytes, end)


def _chain(scanner: Scanner, scan_at: Callable[[Cut], Scan | str | None]) -> Iterator[tuple[Cut, Scan | str | None]]:
    """The verified cuts with their scans, up to the first scan that has failed or is missing."""
    cut: Cut | None = scanner.first_cut
    while cut is not None and cut.position < scanner.end:
        scan = scan_at(cut)
        yield cut, scan
        cut = scan.next_cut if isinstance(scan, Scan) else None


def _missing_scans(scanner: Scanner, known: Scans) -> Scans:
    """Scan, one after another, the ranges whose cuts were not guessed."""
    scans = _chain(scanner, lambda cut: known[cut] if cut in known else scanner.scan(cut))
    return {cut: scan for cut, scan in scans if scan is not None and cut not in known}


def _ranges(scanner: Scanner, scans: Scans, warn: Warn) -> list[ByteRange]:
    name, size, _ = scanner.dump
    ranges: list[ByteRange] = []
    records, can_resume = 0, True
    last_cut: Cut | None = scanner.first_cut
    for cut, scan in _chain(scanner, scans.get):
        if not isinstance(scan, Scan):
            warn(f"one task reads {name!r}{f' from byte {cut.position:,} on' if records else ''}, because {scan}")
            can_resume = False
            break
        if not ranges or ranges[-1].start // scanner.range_bytes < cut.position // scanner.range_bytes:
            ranges.append(ByteRange(cut, size, size, records))
        last_cut, records = scan.next_cut, records + scan.records
        if last_cut is not None:
            ranges[-1] = replace(ranges[-1], end=last_cut.position, records=records - ranges[-1].first_record)
        if scan.has_outer_values and scanner.reader.needs_all_values:
            can_resume = False  # only a read of the whole file gives that dead letter
    if last_cut is not None:
        ranges.append(ByteRange(last_cut, size, size, records))
    ranges[-1] = replace(ranges[-1], end=size, records=None, can_resume=can_resume)
    return ranges if len(ranges) > 1 else []
