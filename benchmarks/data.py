"""The third-party inputs: corpora, business rules, and the queries of the YFilter suite.

They are read from the folder `shared` beside the checkout. Without it, `benchmarks.generated` supplies stand-ins.
"""

from __future__ import annotations

import gzip
from dataclasses import replace
from itertools import islice
from pathlib import Path

import pyarrow as pa
from lxml import etree

from benchmarks import generated
from benchmarks.schematron import Rules
from sardonyx import Broker
from sardonyx.workloads import QueryShape, load, queries

__all__ = [
    "CORPORA",
    "EN16931",
    "REAL_CORPORA",
    "alerts",
    "citations",
    "corpus",
    "distinct_paths",
    "feed_files",
    "invoices",
    "is_generated",
    "nested_queries",
    "nitf_documents",
    "predicate_queries",
    "random_paths",
    "repeated",
    "rules_of",
    "table",
    "two_predicate_queries",
]

TWO_PREDICATES = QueryShape(depth=1000, predicates=2, descendant=0.2, wildcard=0.1)
"""Two equalities on the way to any element: about one query in a hundred matches a document."""

SHARED = Path(__file__).resolve().parents[2] / "shared" / "data"
EN16931 = SHARED / "modern-filters" / "en16931"

CORPORA = {
    "NITF": "yfilter-1.0/docs-500",
    "VOEvent": "docs/voevent",
    "ISO 20022": "docs/iso20022",
    "XRechnung": "docs/invoices-xrechnung",
    "news feeds": "docs/feeds-news",
    "JATS": "docs/jats-elife",
}
REAL_CORPORA = {name: folder for name, folder in CORPORA.items() if name != "NITF"} | {"NewsML-G2": "docs/newsml-g2"}
"""The corpora that no generator has made."""

_BATCH_BYTES = 2_000_000


def is_generated() -> bool:
    """Whether stand-ins replace the third-party inputs. They replace all or none, so that no run mixes the two."""
    return not SHARED.is_dir()


def corpus(name: str) -> list[bytes]:
    """The well-formed documents of one of `CORPORA` or `REAL_CORPORA`."""
    if is_generated():
        return generated.corpus(name)
    folder = SHARED / (CORPORA | REAL_CORPORA)[name]
    documents = [file.read_bytes() for file in sorted(folder.rglob("*.xml"))]
    if not documents:
        raise FileNotFoundError(f"there are no *.xml files in {folder}; docs/benchmarks.md describes the corpora")
    malformed = set(Broker().match_batch(documents).errors["document"].to_pylist())
    return [document for number, document in enumerate(documents) if number not in malformed]


def repeated(documents: list[bytes]) -> list[bytes]:
    """A small corpus repeated up to about 2 MB, so that the fixed cost of a batch weighs the same in all."""
    return documents * max(1, round(_BATCH_BYTES / sum(map(len, documents))))


def nitf_documents() -> list[bytes]:
    """The 500 NITF documents of the benchmark."""
    return corpus("NITF")


def alerts() -> list[bytes]:
    """The VOEvent alerts, several hundred messages of about 4 KB."""
    return corpus("VOEvent")


def citations(count: int) -> list[bytes]:
    """The first `count` of 5,000 records of PubMed, each a `PubmedArticle` of about 14 KB."""
    if is_generated():
        return generated.citations(count)
    with gzip.open(SHARED / "pubmed" / "pubmed21n1298-first-5000.xml.gz") as dump:
        records = islice(etree.iterparse(dump, tag="PubmedArticle"), count)
        return [etree.tostring(record, encoding="UTF-8", with_tail=False) for _, record in records]


def feed_files() -> list[bytes]:
    """The feeds of news sites and blogs, including those that are not well-formed."""
    if is_generated():
        return generated.corpus("news feeds")
    return [file.read_bytes() for file in sorted((SHARED / "docs").glob("feeds-*/*"))]


def invoices(syntax: str) -> list[bytes]:
    """The example invoices of EN 16931 in the syntax `UBL` or `CII`."""
    if is_generated():
        return generated.invoices(syntax)
    return [file.read_bytes() for file in sorted((EN16931 / "examples" / syntax.lower()).iterdir())]


def rules_of(syntax: str) -> Rules:
    """The business rules of EN 16931 for the syntax `UBL` or `CII`."""
    if is_generated():
        return generated.rules(invoices(syntax))
    return Rules.read(EN16931 / "rules" / f"EN16931-{syntax}-validation-preprocessed.sch")


def _paths(name: str, count: int, distinct: bool) -> list[str]:
    if is_generated():
        return generated.paths(count, distinct)
    with gzip.open(SHARED / "yfilter-1.0" / "benchmark_simple_paths" / name, "rt", encoding="utf-8") as lines:
        return [line.strip() for line, _ in zip(lines, range(count), strict=False)]


def distinct_paths(count: int) -> list[str]:
    """The first `count` of the 153,928 distinct path queries."""
    return _paths("queries-153928-d.txt.gz", count, distinct=True)


def random_paths(count: int) -> list[str]:
    """The first `count` of the 500,000 random path queries, of which many are equal."""
    return _paths("queries-500000.txt.gz", count, distinct=False)


def two_predicate_queries(count: int, documents: list[bytes]) -> list[str]:
    """`count` distinct queries with two value predicates each, drawn from the documents."""
    return predicate_queries(count, documents, 2)


def predicate_queries(count: int, documents: list[bytes], predicates: int) -> list[str]:
    """The same with another number of predicates."""
    return list(queries(documents, replace(TWO_PREDICATES, predicates=predicates), count))


def nested_queries(count: int, documents: list[bytes]) -> list[str]:
    """`count` distinct queries with one nested path each."""
    workload = load("nitf", samples=documents, subscriptions=count, kind="nested")
    return list(workload.subscriptions)


def table(texts: list[str]) -> pa.Table:
    """Subscriptions as `Broker.register_many` takes them, numbered from 1."""
    return pa.table({"subscription_id": [str(number) for number in range(1, len(texts) + 1)], "query": texts})
