"""The frozen examples of the last release's manual, the exceptions to them, and the files that they expect."""

import gzip
import json
import shutil
from pathlib import Path
from typing import NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
import yaml

from sardonyx import Broker
from tests.support import manual

ROOT = Path(__file__).parents[2]
FOLDER = Path(__file__).with_name("fixtures") / "30c70b4" / "manual"
PAGES = sorted(page.relative_to(FOLDER).as_posix() for page in FOLDER.rglob("*.md"))


class Break(NamedTuple):
    """A part of an example that no longer works, and the text that a user writes or sees instead."""

    page: str
    old: str
    new: str
    step: str
    """Words of the upgrade step in CHANGELOG.md that tells users so."""


_VERSIONS = "If you use an older Python than 3.15"

BREAKS: list[Break] = [
    Break(
        "reference/api-connectors.md", "    is_known_by_content: bool = False,\n", "", "`Message.is_known_by_content`"
    ),
    Break("guides/why-not.md", "not a number in XPath 1.0;", "not a number;", "they now count as numbers"),
    Break("guides/spark-pipelines.md", "lake, all_files: true, ", "lake, ", "If you set `all_files`"),
    Break("reference/api-spark.md", "    all_files: bool = False,\n", "", "If you set `all_files`"),
    Break(
        "guides/spark-joins.md",
        "source: {path: inbox}",
        "source: {path: inbox, timestamp: modificationTime}",
        "set `source.timestamp: modificationTime`",
    ),
    Break(
        "tutorial.md",
        'Broker(ignore_namespaces=True)\nbroker.register("unanswered"',
        'Broker(ignore_namespaces=True, timestamp="fileOrder")\nbroker.register("unanswered"',
        "If a join reads files that have no timestamp",
    ),
    Break("reference/cli.md", "--python 3.12 --with pandas==2.1.4", "--python 3.15 --with pandas==3.1.2", _VERSIONS),
    Break("guides/spark-cluster.md", "python=3.12", "python=3.15", _VERSIONS),
    Break("guides/spark-pipelines.md", "kafka-0-10_2.13:4.1.4", "kafka-0-10_2.13:4.3.0", _VERSIONS),
    Break("guides/service-operations.md", "kafka-0-10_2.13:4.1.4", "kafka-0-10_2.13:4.3.0", _VERSIONS),
]


def read(page: str, *headings: str) -> str:
    """The examples of a page such as "guides/service.md", or of these sections, after the upgrade steps."""
    text = (FOLDER / page).read_text(encoding="utf-8")
    steps = manual.section((ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), "Upgrade from 0.7.0")
    for change in BREAKS:
        assert change.page in PAGES, f"the manual has no page {change.page}"
        if change.page == page:
            assert change.step in steps, f"CHANGELOG.md has no upgrade step with {change.step!r}"
            assert change.old in text, f"{page} has no example with {change.old!r}"
            text = text.replace(change.old, change.new)
    return "".join(manual.section(text, heading) for heading in headings) if headings else text


ORDER = "<order total='250'><sku>K</sku><Who><Date>2026-05-01T12:00:00</Date></Who><title>Pens</title></order>"
SHIPMENT = "<ship><sku>K</sku><Who><Date>2026-05-01T12:30:00</Date></Who></ship>"
SHIPPED = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"
UNSHIPPED = SHIPPED.replace("FOLLOWED", "NOT FOLLOWED")
PAID = "/payment[card->c] GROUP{c, 1 h} HAVING count() >= 1"
INVOICE = "<invoice><line><item>Pen</item></line></invoice>"
INVOICE_XSD = """<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="invoice"><complexType><sequence>
<element name="line" maxOccurs="unbounded"><complexType><sequence><element name="item" type="string"/></sequence>
</complexType></element></sequence></complexType></element></schema>"""


def write_inputs() -> None:
    """Write what examples name and do not show into the current folder. Every file of subscriptions matches."""
    documents = "message.xml order.xml shop.xml inbox/a.xml alerts/a.xml events/a.xml"
    texts = {
        documents: ORDER,
        "invoices/a.xml january/a.xml": INVOICE,
        "invoice.xsd": INVOICE_XSD,
        "posts.xml": "<posts><post id='1'/><post id='2'/></posts>",
        "invoice.yaml": "fields: {lines: {each: /invoice/line, fields: {item: item}}}",
        "shipment.xml alerts/b.xml": SHIPMENT,
        "dump.xml": f"<dump><article>{ORDER}</article></dump>",
        "dblp.xml": f"<!DOCTYPE dblp SYSTEM 'dblp.dtd'><dblp>{ORDER.replace('Pens', 'B&uuml;ro')}<book n='1'/></dblp>",
        "dblp.dtd": "<!ELEMENT dblp ANY> <!ENTITY uuml '&#252;'>",
        "all.xml": f"<all>{f'<paper>{ORDER}</paper>' * 50}</all>",
        "queries.txt": "".join(f"//order[@total > {total}]\n" for total in range(50)),
        "alerts.yaml floods.yaml subscriptions.yaml subscriptions/a.yaml": "- {id: bright, query: /order}",
        "shipped.yaml same-burst.yaml": yaml.safe_dump([{"id": "shipped", "language": "xscl", "query": SHIPPED}]),
        "orders/a.xml": "<order at='2026-05-01'><sku>K</sku></order>",
        "unshipped.yaml": yaml.safe_dump([{"id": "unshipped", "language": "xscl", "query": UNSHIPPED}]),
        "payments/a.xml": "<payment time='2026-05-01'><card>K</card></payment>",
        "limits.yaml": yaml.safe_dump([{"id": "too-much", "language": "xscl", "query": PAID}]),
        "all_day.geojson": json.dumps({"features": [{"mag": 6}]}),
        "quakes.txt": "//mag[. > 5]",
        "cheap.xq titles.xq": "<titles>{//title}</titles>",
        "feeds.csv rules.csv summaries.csv": "id,query\nbig-orders,/order\nbooks,//book\n",
        "more.jsonl": json.dumps({"id": "more", "query": "/more"}),
        "london.yaml oslo.yaml paris.yaml service.yaml monday.db dist/sardonyx-1.whl": "",  # only parsed
        "sardonyx-data/sardonyx.db": "",
    }
    for names, text in texts.items():
        for file in map(Path, names.split()):
            file.parent.mkdir(exist_ok=True)
            file.write_text(text)
    for name in ("queries.txt", "dblp.xml", "all.xml", "posts.xml"):
        Path(f"{name}.gz").write_bytes(gzip.compress(texts[name].encode()))
    Path("more.jsonl.gz").write_bytes(gzip.compress(json.dumps({"payload": ORDER}).encode()))
    shutil.make_archive("february", "zip", "january")
    pq.write_table(pa.table({"payload": [ORDER]}), "orders.parquet")
    for name in ("order.dtd", "nitf-2-5.dtd"):
        shutil.copy(ROOT / "tests" / "support" / "generators" / "news.dtd", name)
    for name in ("base.sdx", "queries.sdx"):
        Broker.open("queries.txt").save(name)
