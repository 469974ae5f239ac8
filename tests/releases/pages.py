"""The frozen examples of the releases, and the files that they expect their reader to have."""

import gzip
import json
import re
import shutil
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import yaml

from sardonyx import Broker
from tests.releases.writers.pages import FIXTURES, examples_of

ROOT = Path(__file__).parents[2]
ORDER = "<order total='250'><sku>K</sku><Who><Date>2026-05-01T12:00:00</Date></Who><title>Pens</title></order>"
SHIPMENT = "<ship><sku>K</sku><Who><Date>2026-05-01T12:30:00</Date></Who></ship>"
SHIPPED = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"
UNSHIPPED = SHIPPED.replace("FOLLOWED", "NOT FOLLOWED")
PAID = "/payment[card->c] GROUP{c, 1 h} HAVING count() >= 1"
INVOICE = "<invoice><line><item>Pen</item></line></invoice>"
INVOICE_XSD = """<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="invoice"><complexType><sequence>
<element name="line" maxOccurs="unbounded"><complexType><sequence><element name="item" type="string"/></sequence>
</complexType></element></sequence></complexType></element></schema>"""


def frozen(release: str, name: str) -> Path:
    return FIXTURES / release / "pages" / name


def today(name: str) -> Path:
    """The page of that name in any folder of docs/; the path does not exist if the page is gone."""
    top = ROOT / name if name == "README.md" else ROOT / "docs" / name
    return top if top.exists() else next(ROOT.glob(f"docs/*/{name}"), top)


def has_changed(page: Path) -> bool:
    """Whether today's page has other examples; if not, the tests of today's page run the frozen ones."""
    return not today(page.name).exists() or examples_of(today(page.name)) != page.read_text(encoding="utf-8")


def versions(name: str) -> list[Path]:
    """Today's page and the frozen ones that differ from it."""
    return [today(name), *filter(has_changed, sorted(FIXTURES.glob(f"*/pages/{name}")))]


def label(page: Path) -> str:
    """The id of a test."""
    return f"{page.parents[1].name if FIXTURES in page.parents else 'today'}/{page.name}"


def blocks(page: Path, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)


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
