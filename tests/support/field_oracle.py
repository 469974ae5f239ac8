"""The typed fields of real documents as lxml and Python read them, and these documents in other encodings."""

import gzip
from collections.abc import Callable
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

from lxml import etree

from tests.support.shared_data import DATA

NAMESPACES = {
    "cbc": "urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2",
    "cac": "urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2",
}
FIELDS: dict[str, Any] = {
    "root": ("local-name(/*)", "string"),
    "elements": ("count(//*)", "int"),
    "first text": ("(//*[not(*)][text()])[1]", "string"),
    "names": ("//cbc:Name | //*[local-name() = 'Nm' or local-name() = 'title'] | //tag/@v", "array<string>"),
    "sent": {"path": "/*/Who/Date", "type": "timestamp", "time_zone": "UTC"},
    "packet": ("/*/What/Param[@name = 'Packet_Type']/@value", "smallint"),
    "position": ("//Position2D/Value2/* | //node/@lat", "array<double>"),
    "is_test": ("/*/@role = 'test'", "boolean"),
    "issued": ("/*/cbc:IssueDate", "date"),
    "payable": ("/*/cac:LegalMonetaryTotal/cbc:PayableAmount", "decimal(12,2)"),
    "amounts": ("//*[local-name() = 'Amt'][not(*)]", "array<decimal(18,5)>"),
    "node.ids": ("//node/@id", "array<bigint>"),
}
FOLDERS = ("voevent", "invoices-xrechnung", "iso20022", "osm", "jats-elife", "feeds-news", "gpx")

_PARSER = etree.XMLParser(no_network=True, load_dtd=False)


def _instant(text: str) -> datetime:
    moment = datetime.fromisoformat(text.strip())
    return moment.replace(tzinfo=UTC) if moment.tzinfo is None else moment


_READERS: dict[str, Callable[[Any], Any]] = {
    "string": str,
    "int": int,
    "smallint": int,
    "bigint": int,
    "double": float,
    "decimal": Decimal,
    "boolean": bool,
    "date": date.fromisoformat,
    "timestamp": _instant,
}


def expected(document: bytes) -> dict[str, Any]:
    """The values of `FIELDS`."""
    tree, row = etree.fromstring(document, _PARSER).getroottree(), {}
    for name, spec in FIELDS.items():
        path, kind = (spec["path"], spec["type"]) if isinstance(spec, dict) else spec
        found = tree.xpath(path, namespaces=NAMESPACES)
        read = _READERS[kind.removeprefix("array<").rstrip(">").partition("(")[0]]
        items = found if isinstance(found, list) else [found]
        values = [read(each.xpath("string()") if etree.iselement(each) else each) for each in items]
        if kind.startswith("array"):
            row[name] = values or None
        else:
            (row[name],) = values or [None]
    return row


def documents(most: int) -> list[bytes]:
    """So many well-formed documents of each corpus."""
    found = []
    for folder in FOLDERS:
        files = sorted(path for path in (DATA / "docs" / folder).rglob("*") if path.suffix in (".xml", ".gpx", ".osm"))
        found += [content for file in files[:: len(files) // most + 1] if _is_well_formed(content := file.read_bytes())]
    return found


def _is_well_formed(document: bytes) -> bool:
    try:
        etree.fromstring(document, _PARSER)
    except etree.XMLSyntaxError:
        return False
    return True


def forms(document: bytes) -> list[bytes]:
    """The document as it is, with a byte order mark, in UTF-16, in Latin-1, and compressed."""
    root = etree.fromstring(document, _PARSER)
    marked = etree.tostring(root, encoding="unicode").encode("utf-8-sig")
    encoded = [etree.tostring(root, encoding=name, xml_declaration=True) for name in ("UTF-16", "ISO-8859-1")]
    return [document, marked, *encoded, gzip.compress(document)]
