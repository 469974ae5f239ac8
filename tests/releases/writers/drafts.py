"""Saves drafts, and the tables that the release makes with them and without them.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.drafts FOLDER`.

Within an input, no two paths have the same values, so the values of a column show which path it reads.
"""

import contextlib
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
from click.testing import CliRunner

from sardonyx import __version__
from sardonyx.cli import main as command_line
from tests.releases.archives import pack


def invoice(number: int, more: str = "") -> str:
    """Its short names clash: `id` as an attribute, as an element and with a prefix, `name`, and `document_id`."""
    lines = "".join(
        f"<line position='{line}'><item><name>Pen {number}.{line}</name><id>P-{number}-{line}</id></item>"
        f"<price currency='EUR'>{number}{line}.25</price><tag>blue {number}{line}</tag><tag>new {number}{line}</tag>"
        f"<t:tax rate='8'><t:amount>{line}.{number}5</t:amount></t:tax><t:tax rate='19'/></line>"
        for line in range(1, number + 1)
    )
    return (
        f"<invoice xmlns='urn:shop' xmlns:t='urn:tax' id='I-{number}' paid='{str(number == 1).lower()}'>"
        f"<id>004{number}</id><t:id>T-{number}</t:id><issued>2026-05-0{number}</issued>"
        f"<sent>2026-06-0{number}T09:30:00Z</sent><document_id>D-{number}</document_id>"
        f"<seller><name>Mill {number}</name><bank><iban>CH-{number}</iban></bank></seller>"
        f"<buyer><name>Zoë {number}</name><address><city>Bern {number}</city></address>{more}</buyer>"
        f"<ship_to><zone>north {number}</zone></ship_to><ship><to_zone>south {number}</to_zone></ship>"
        f"<archive><city/></archive><note>Pay <b>soon {number}</b>, please.</note>{lines}</invoice>"
    )


def dump(first: int, header: str = "", more: str = "") -> str:
    """Three records, in a root that is named for them."""
    books = "".join(
        f"<book key='B-{number}'><title>Title {number}</title><year>{1950 + number}</year>"
        f"<author><name>Ana {number}</name></author><author><name>Bo {number}</name></author>{more}</book>"
        for number in range(first, first + 3)
    )
    return f"<books>{header}{books}</books>"


def export(day: int, more: str = "") -> str:
    """Several kinds of records, two of which have an amount: a header, sales, refunds and a trailer."""
    sales = "".join(
        f"<sale id='S-{day}-{number}'><amount>{day}{number}.50</amount>"
        f"<item><sku>K-{day}-{number}</sku></item><item><sku>L-{day}-{number}</sku></item>{more}</sale>"
        for number in range(1, 4)
    )
    refunds = "".join(f"<refund><reason>Broken {day}.{number}</reason></refund>" for number in (1, 2))
    return (
        f"<sales shop='Bern {day}'><header><made>2026-05-0{day}</made></header>{sales}{refunds}"
        f"<trailer><amount>{day}00.75</amount></trailer></sales>"
    )


def order(number: int, more: str = "") -> str:
    """An instance of `XSD`, unless it has more elements."""
    return (
        f"<order xmlns='urn:orders' id='O-{number}'><id>{700 + number}</id><placed>2026-05-0{number}</placed>"
        f"<seller><name>Mill {number}</name><city>Basel {number}</city></seller>"
        f"<buyer><name>Zoë {number}</name><city>Bern {number}</city></buyer>"
        + (f"<card>K-{number}</card>" if number % 2 else f"<account>A-{number}</account>")
        + "".join(
            f"<line><item>Pen {number}.{line}</item><price unit='EUR'>{number}{line}.25</price>"
            f"<weight>{line}.{number}5</weight><tag>blue {number}{line}</tag></line>"
            for line in (1, 2)
        )
        + f"{more}</order>"
    )


def notice(number: int, more: str = "") -> str:
    """It has padded values, versions that look like decimals, a local time, and a time with seven decimal places."""
    lots = "".join(
        f"<lot code=' L-{number}.{lot} '><title>\n    Roads {number}.{lot}\n  </title>"
        f"<value> {number}{lot}.50 </value></lot>"
        for lot in (1, 2)
    )
    return (
        f"<notice><region>{' ' * number}North {number} </region><version>1.{'1'.ljust(number, '0')}</version>"
        f"<opens>2026-05-0{number}T09:30:00</opens><sent>2026-04-0{number}T09:30:00.1234567Z</sent>"
        f"<text xml:space='preserve'>  Line {number}  </text><buyer><name> City {number}</name></buyer>"
        f"<bids>{'N/A' if number == 2 else number}</bids><blank>{' ' * number}</blank>{lots}{more}</notice>"
    )


XSD = """\
<schema xmlns="http://www.w3.org/2001/XMLSchema" xmlns:o="urn:orders" targetNamespace="urn:orders"
        elementFormDefault="qualified">
  <complexType name="Party">
    <sequence><element name="name" type="string"/><element name="city" type="string"/></sequence>
  </complexType>
  <simpleType name="Weight">
    <restriction base="decimal"><totalDigits value="6"/><fractionDigits value="2"/></restriction>
  </simpleType>
  <complexType name="Price">
    <simpleContent><extension base="decimal"><attribute name="unit" type="string"/></extension></simpleContent>
  </complexType>
  <complexType name="Line">
    <sequence>
      <element name="item" type="string"/><element name="price" type="o:Price"/><element name="weight" type="o:Weight"/>
      <element name="tag" type="string" maxOccurs="unbounded"/>
    </sequence>
  </complexType>
  <element name="order">
    <complexType>
      <sequence>
        <element name="id" type="int"/><element name="placed" type="date"/>
        <element name="seller" type="o:Party"/><element name="buyer" type="o:Party"/>
        <choice><element name="card" type="string"/><element name="account" type="string"/></choice>
        <element name="line" type="o:Line" maxOccurs="unbounded"/>
      </sequence>
      <attribute name="id" type="string"/>
    </complexType>
  </element>
</schema>
"""
_BANK = "<bank><iban>DE-{}</iban></bank>"
_HEADER = "<header><publisher>Press</publisher></header>"
FILES = {
    "invoices/1.xml": invoice(1),
    "invoices/2.xml": invoice(2),
    "invoices/3.xml": invoice(3, _BANK.format(3)),
    "books/1.xml": dump(0),
    "catalog/1.xml": dump(0, _HEADER),
    "orders/1.xml": order(1),
    "orders/2.xml": order(2),
    "order.xsd": XSD,
    "exports/1.xml": export(1),
    "exports/2.xml": export(2),
    "mixed/1.xml": export(1),
    "mixed/2.xml": dump(0),
    "mixed/3.xml": "<note><to>Ana</to><text>Call back</text></note>",
    "notices/1.xml": notice(1),
    "notices/2.xml": notice(2),
    "later/notices/3.xml": notice(3, "<winner><name> Mill </name></winner>"),
    "later/invoices/4.xml": invoice(4, _BANK.format(4)).replace("2026-05-04", "soon"),
    "later/invoices/5.xml": "<invoice",
    "later/books/2.xml": dump(3, more="<isbn>none</isbn>"),
    "later/catalog/2.xml": dump(3, _HEADER, "<isbn>none</isbn>"),
    "later/orders/3.xml": order(3, "<gift>yes</gift>"),
    "later/exports/3.xml": export(3, "<coupon>May</coupon>").replace("<trailer>", "<void>V-1</void><trailer>"),
    "later/mixed/4.xml": export(4).replace("400.75", "unknown"),
    "later/mixed/5.xml": "<note><to>Bo</to><urgent>yes</urgent></note>",
}
"""The folder `later` has new paths, a value that its type refuses, and a malformed file."""
INPUTS_OF_0_5 = {
    "invoices": ("invoices", "line"),
    # The sample lacks the buyer's account, so `iban` is the seller's.
    "sampled invoices": ("invoices --samples 2", "line"),
    "books": ("books", "author"),
    "catalog": ("catalog", "author"),
    "orders": ("orders order.xsd", "line"),
}
"""The arguments from which a draft is made, and an array of that draft."""
INPUTS_OF_0_6 = INPUTS_OF_0_5 | {
    "exports": ("exports", "item"),
    "exports by path": ("exports --names path", "sale"),
    "mixed": ("mixed", "item"),
}
"""Release 0.6.0 adds several kinds of records, in one dump and under different roots, and names by path."""
INPUTS = INPUTS_OF_0_6 | {"notices": ("notices", "lot")}
INPUTS_BY_VERSION = {"0.5.0": INPUTS_OF_0_5, "0.6.0": INPUTS_OF_0_6, "0.7.0": INPUTS}
LAYOUTS = {"plain": "", "exploded": "--explode {}", "linked": "--linked"}


def write_files() -> None:
    """Write the `FILES` into the current folder."""
    for name, text in FILES.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text, encoding="utf-8")


def convert(*arguments: str) -> dict[str, dict[str, list[Any]]]:
    """The tables that `sardonyx convert` makes of `FILES`, each with its `columns` and `rows` as JSON values."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        write_files()
        result = CliRunner().invoke(command_line, ["convert", *arguments, "-o", "out"], catch_exceptions=False)
        assert result.exit_code in (0, 3), result.output  # 3 reports dead letters
        tables = {file.stem: pq.read_table(file) for file in sorted(Path("out").iterdir())}
    if "dead_letters" in tables:  # the wording of messages may change
        tables["dead_letters"] = tables["dead_letters"].select(["document_id", "kind"])
    return {
        name: {
            "columns": [[column.name, str(column.type)] for column in table.schema],
            "rows": json.loads(json.dumps(table.to_pylist(), default=str)),
        }
        for name, table in tables.items()
    }


def drafted(name: str, layout: str, *more: str) -> dict[str, dict[str, list[Any]]]:
    """The tables of one of the `INPUTS` with a new draft."""
    arguments, array = INPUTS[name]
    return convert(*arguments.split(), *LAYOUTS[layout].format(array).split(), *more)


def with_draft(name: str, layout: str, draft: Path) -> dict[str, dict[str, list[Any]]]:
    """The tables of one of the `INPUTS` and of its later delivery with a saved draft."""
    arguments, array = INPUTS[name]
    folder = arguments.split()[0]
    return convert(folder, f"later/{folder}", "--fields", str(draft), *LAYOUTS[layout].format(array).split())


def draft_name(version: str, name: str, layout: str) -> str:
    """The file of a saved draft. Since release 0.6.0, its records and options can depend on the layout."""
    return f"{name}.yaml" if version == "0.5.0" else f"{name}, {layout}.yaml"


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        for name in INPUTS_BY_VERSION[__version__]:
            for layout in LAYOUTS:
                draft = Path(scratch, draft_name(__version__, name, layout))
                if not draft.exists():
                    drafted(name, layout, "--save-fields", str(draft))
                tables = {"drafted": drafted(name, layout), "with the draft": with_draft(name, layout, draft)}
                Path(scratch, f"{name}, {layout}.json").write_text(json.dumps(tables, indent=1))
        pack(Path(scratch), target / "drafts.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
