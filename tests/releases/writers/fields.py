"""Saves files of fields, and the tables that the release reads with them.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.fields FOLDER`.

`drafted.yaml` is what `sardonyx fields` prints for the first two documents. The other files are written as a user
would, with every key and type that the manual names.
"""

import contextlib
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from click.testing import CliRunner

from sardonyx import Broker, Fields
from sardonyx.cli import main as command_line
from tests.releases.archives import write_lists

DOCUMENTS = [
    """<invoice xmlns="urn:shop" xmlns:t="urn:tax" number="0042" paid="true">
    <issued>2026-05-04</issued><sent>2026-05-04T09:30:00Z</sent><printed>04/05/2026 11:30</printed>
    <total>1.234,50</total><weight>1.5e3</weight><customer t:id="7"><name>Zoë</name><city>Bern</city></customer>
    <entry quantity="2"><item>Pen</item><price>2.50</price><tag>blue</tag><tag>new</tag><t:tax rate="8"/></entry>
    <entry quantity="1"><item>Ink</item><price>9.00</price><t:tax rate="2"/><t:tax rate="3"/></entry>
    </invoice>""",
    """<invoice xmlns="urn:shop" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" number="0043" paid="false">
    <issued>2026-12-24</issued><printed>24/12/2026 08:00</printed><total>7,00</total><weight xsi:nil="true"/>
    </invoice>""",
    """<invoice xmlns="urn:shop" number="0044"><issued>soon</issued>
    <entry quantity="1.5"><item>Cap</item><item>Lid</item><price>0.10</price></entry>
    </invoice>""",
]
"""The second has no entries, and the third has values that their fields refuse."""
FILES = {
    "written.yaml": """\
field_options:
  namespaces: {"": "urn:shop", t: "urn:tax"}
fields:
  number: /invoice/@number
  paid: [/invoice/@paid, boolean]
  issued: {path: /invoice/issued, type: date}
  sent: {path: /invoice/sent, type: timestamp}
  printed: {path: /invoice/printed, type: timestamp, format: "dd/MM/yyyy HH:mm", time_zone: Europe/Berlin}
  printed_locally: {path: /invoice/printed, type: timestamp_ntz, format: "dd/MM/yyyy HH:mm"}
  total: {path: /invoice/total, type: "decimal(12,2)", decimal_mark: ","}
  weight: {path: /invoice/weight, type: double}
  rough_weight: {path: /invoice/weight, type: float}
  entries: {path: count(//entry), type: smallint}
  customer:
    path: /invoice/customer
    fields:
      id: {path: "@t:id", type: bigint}
      name: name
  entry:
    each: /invoice/entry
    fields:
      position: {path: position(), type: tinyint}
      invoice: ../@number
      item: item
      quantity: {path: "@quantity", type: int}
      tags: {path: tag, type: array<string>}
      taxes:
        each: t:tax
        fields:
          rate: {path: "@rate", type: int}
""",
    "xpath3.yaml": """\
field_options: {language: xpath3, ignore_namespaces: true}
fields:
  net: {path: "sum(//price/xs:decimal(.))", type: "decimal(12,2)"}
  entry:
    each: //entry
    fields:
      items: string-join(item ! upper-case(.), '+')
""",
}


def _run(*arguments: str) -> tuple[int, str]:
    """Run a command in the current folder; returns its exit code and what it has printed."""
    result = CliRunner().invoke(command_line, arguments, catch_exceptions=False)
    return result.exit_code, result.stdout


def _write_inbox(documents: list[str]) -> None:
    Path("inbox").mkdir()
    for number, text in enumerate(documents):
        Path("inbox", f"{number}.xml").write_text(text, encoding="utf-8")


def tables(file: Path) -> dict[str, list[Any]]:
    """What Python and the command line read from `DOCUMENTS` with a file of fields, as JSON values."""
    report = Broker().match_batch(DOCUMENTS, fields=Fields.read(file))
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        _write_inbox(DOCUMENTS)
        code, _ = _run("match", "--fields", str(file), "--explode", "entry", "-o", "entries.jsonl", "inbox")
        exploded = Path("entries.jsonl").read_text(encoding="utf-8").splitlines()
    return {
        "columns": [[column.name, str(column.type)] for column in report.fields.schema],
        "rows": json.loads(json.dumps(report.fields.to_pylist(), default=str)),
        "errors": report.field_errors.select(["document", "field", "kind"]).to_pylist(),
        "exit code": [code],
        "exploded rows": list(map(json.loads, exploded)),
    }


def main(target: Path) -> None:
    target.mkdir(parents=True)
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        _write_inbox(DOCUMENTS[:2])
        code, draft = _run("fields", "inbox")
    assert code == 0
    for name, text in {"drafted.yaml": draft, **FILES}.items():
        (file := target / name).write_text(text, encoding="utf-8")
        write_lists(tables(file), file.with_suffix(".json"))


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
