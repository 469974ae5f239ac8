"""Excel workbooks, read by openpyxl (the extra `xlsx`)."""

from __future__ import annotations

import posixpath
import warnings
import zipfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import IO, Any
from xml.parsers import expat

from sardonyx.errors import MissingExtraError, SardonyxError, SubscriptionFileError
from sardonyx.subscriptions import columns
from sardonyx.subscriptions.kinds import SUBSCRIPTIONS, RowKind
from sardonyx.subscriptions.options import TOO_LARGE, ReadOptions
from sardonyx.subscriptions.tabular import SubscriptionBatch, notices

__all__ = ["has_header", "read_workbook"]

_Rows = Iterator[tuple[int, list[str]]]
_SHEET_ROWS = 1_048_576
"""The most that Excel has."""
_HELD_NODES = 500_000
"""How many elements and attributes of an untrusted workbook openpyxl may have to keep as objects."""
_STREAMED = (["worksheet", "sheetData", "row"], ["sst", "si"])


def has_header(path: Path) -> bool:
    """Whether a visible sheet starts like a table of subscriptions."""
    with _opened(path, ReadOptions()) as (book, _):
        visible = (sheet for sheet in book.worksheets if sheet.sheet_state == "visible")
        return any(_find_header(_rows(sheet), SUBSCRIPTIONS)[0] for sheet in visible)


def read_workbook(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.xlsx`: every visible sheet that has a header as in CSV. Formulas count with their saved values."""
    skipped = []
    found = size = 0
    with _opened(path, options) as (book, archive):
        members = _sheet_members(archive)
        for sheet in book.worksheets:
            rows, prefix = _rows(sheet), f"{path}[{sheet.title}]"
            line, cells, above = _find_header(rows, options.kind)
            if not line or sheet.sheet_state != "visible":
                if line or any(map(columns.may_be_row, above)):
                    skipped.append(repr(sheet.title))
                elif above:
                    options.note(f"{prefix}: the sheet has no table, and is skipped")
                continue
            found += 1
            header = columns.read_header(cells, f"{prefix}:{line}", options, above=above)
            yield from notices(*header.warnings)
            with archive.open(members[sheet.title]) as source:
                check = _unsaved_formulas(source, header.positions)
            for batch in columns.from_rows(_fitted(rows, len(cells)), header, path, prefix, options, check):
                size += batch.table.nbytes
                options.check(path, size=size)
                yield batch
    if not found:
        needed = f"{options.kind.fields[0]!r} (or 'id') and {options.kind.needed_in_words}"
        raise SubscriptionFileError(f"{path}: no visible sheet has the columns {needed}")
    if skipped:
        yield from notices(f"{path}: sheets that are hidden or have no header are skipped: {', '.join(skipped)}")


@contextmanager
def _opened(path: Path, options: ReadOptions) -> Iterator[tuple[Any, zipfile.ZipFile]]:
    try:
        import openpyxl
    except ModuleNotFoundError:
        message = f"{path}: reading it needs openpyxl: pip install '.[xlsx]' (see docs/install.md), or save it as CSV"
        raise MissingExtraError(message) from None
    try:
        if options.limits is not None:
            _check_size(path, options)
        with open(path, "rb") as file:
            with warnings.catch_warnings():
                # They are about styles that saving the workbook would lose.
                warnings.filterwarnings("ignore", module="openpyxl")
                book = openpyxl.load_workbook(file, read_only=True, data_only=True, keep_links=False)
            with closing(book), zipfile.ZipFile(file) as archive:
                yield book, archive
    except SardonyxError:
        raise
    except Exception as error:  # openpyxl has no error class: damage surfaces as KeyError, TypeError and others
        raise SubscriptionFileError(f"{path}: cannot be read as an unencrypted .xlsx workbook: {error}") from error


def _rows(sheet: Any) -> _Rows:
    sheet.reset_dimensions()  # some programs state a wrong range, which would cut off rows
    for line, values in enumerate(sheet.iter_rows(values_only=True), 1):
        if line > _SHEET_ROWS:
            raise ValueError(f"the sheet {sheet.title!r} has more than {_SHEET_ROWS:,} rows")
        yield line, ["" if value is None else _text(value) for value in values]


def _sheet_members(archive: zipfile.ZipFile) -> dict[str, str]:
    """For each sheet's title, the member of the archive that holds its XML."""
    parts = _attributes_of("Override", archive, "[Content_Types].xml")
    main_parts = (part["PartName"] for part in parts if part["ContentType"].endswith(".main+xml"))
    workbook = next(main_parts, "xl/workbook.xml").lstrip("/")
    folder, name = posixpath.split(workbook)
    relationships = _attributes_of("Relationship", archive, posixpath.join(folder, "_rels", f"{name}.rels"))
    targets = {relationship.get("Id"): relationship["Target"] for relationship in relationships}
    return {
        sheet["name"]: posixpath.normpath(posixpath.join(folder, targets[sheet["id"]])).lstrip("/")
        for sheet in _attributes_of("sheet", archive, workbook)
        if sheet.get("id")
    }


def _attributes_of(element: str, archive: zipfile.ZipFile, member: str) -> list[dict[str, str]]:
    """The attributes of each element with some name in a member of the archive. Prefixes are ignored."""
    found = []

    def start(tag: str, attributes: dict[str, str]) -> None:
        if tag.rpartition(":")[2] == element:
            found.append({name.rpartition(":")[2]: value for name, value in attributes.items()})

    parser = expat.ParserCreate()
    parser.StartElementHandler = start
    parser.Parse(archive.read(member))
    return found


def _unsaved_formulas(source: IO[bytes], positions: dict[str, int]) -> Callable[[int, list[str]], str | None]:
    """A check for rows in which a field is a formula without a value: openpyxl reads that as an empty cell."""
    from openpyxl.utils import get_column_letter

    fields = {get_column_letter(position + 1): name for name, position in positions.items()}
    lines: dict[str, set[int]] = {name: set() for name in positions}
    cell: dict[str, str] = {}

    def start(tag: str, attributes: dict[str, str]) -> None:
        nonlocal cell
        tag = tag.rpartition(":")[2]
        if tag == "c":
            cell = attributes
        elif tag == "f" and cell.get("t") != "str":  # that type marks a saved text, which may be empty
            column = cell.get("r", "").rstrip("0123456789")
            if column in fields:
                lines[fields[column]].add(int(cell["r"][len(column) :]))
        else:
            cell = {}

    parser = expat.ParserCreate()
    parser.StartElementHandler = start
    # To show formulas, openpyxl would have to load the workbook a second time, with all its strings.
    while block := source.read(1 << 20):
        parser.Parse(block)

    def check(line: int, cells: list[str]) -> str | None:
        for name, position in positions.items():
            if not cells[position] and line in lines[name]:
                return f"{name} is a formula without a saved value; open and save the workbook in a spreadsheet program"
        return None

    return check


def _text(value: object) -> str:
    if isinstance(value, str):
        return value.replace("_x000D_", "\r")  # how Excel stores a carriage return
    return str(int(value) if isinstance(value, float) and value.is_integer() else value)


def _fitted(rows: _Rows, width: int) -> _Rows:
    """Rows as wide as the header: a sheet omits empty cells at the end, and may have notes beside the table."""
    for line, cells in rows:
        yield line, cells[:width] + [""] * (max(width, len(cells)) - min(width, len(cells)))


def _find_header(rows: _Rows, kind: RowKind) -> tuple[int, list[str], list[list[str]]]:
    """The header's row number (0 without one), its cells, and the first two texts of each row above it."""
    above: list[list[str]] = []
    for line, cells in islice(rows, columns.HEADER_ROWS):
        names = [cell[:100] for cell in cells]
        if kind.is_header(names):
            return line, names, above
        if texts := list(islice(filter(str.strip, names), 2)):
            above.append(texts)
    return 0, [], above


def _check_size(path: Path, options: ReadOptions) -> None:
    """Enforce the limits before openpyxl runs: it streams rows and shared strings, and keeps all other elements."""
    names: list[str] = []
    held = before = rows = 0

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal held, before
        names.append(name.rpartition(":")[2])
        if names in _STREAMED:
            before = held
        held += 1 + len(attributes)
        if held > _HELD_NODES:
            message = f"{path}: more than {_HELD_NODES:,} XML nodes in one row or in formatting; save it as CSV"
            raise SubscriptionFileError(message, kind=TOO_LARGE)

    def end(_name: str) -> None:
        nonlocal held, rows
        if names in _STREAMED:
            held = before
            rows += names[-1] == "row"
            options.check(path, rows=rows)
        names.pop()

    def doctype(*_: object) -> None:
        raise ValueError("a part has a DOCTYPE")

    with zipfile.ZipFile(path) as archive:
        # zipfile never returns more than a member's stated size.
        options.check(path, size=sum(member.file_size for member in archive.infolist()))
        for member in archive.infolist():
            names.clear()
            parser = expat.ParserCreate()
            parser.StartElementHandler, parser.EndElementHandler, parser.StartDoctypeDeclHandler = start, end, doctype
            with archive.open(member) as part, suppress(expat.ExpatError):  # pictures are not XML
                while block := part.read(1 << 20):
                    parser.Parse(block)
