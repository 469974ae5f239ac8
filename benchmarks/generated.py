"""Generated stand-ins for the third-party inputs of `benchmarks.data`, the same in every run.

A stand-in has the element names that the benchmarks ask for, and made-up values. It is more regular than its corpus.
"""

from __future__ import annotations

import string
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from functools import cache
from itertools import accumulate
from pathlib import Path
from random import Random

from lxml import etree

from benchmarks.schematron import Assert, Rules
from sardonyx.workloads import load

__all__ = ["citations", "corpus", "invoices", "paths", "rules"]

_NEWS_DTD = Path(__file__).resolve().parents[1] / "tests" / "support" / "generators" / "news.dtd"
_NEWS_DEPTH = 9
"""Articles with fewer levels have too few distinct paths for the largest populations."""
_WORDS = 20_000
_UBL = "urn:oasis:names:specification:ubl:schema:xsd:"
_CII = "urn:un:unece:uncefact:data:standard:"


@cache
def _vocabulary() -> tuple[list[str], list[float]]:
    """Made-up words, and their cumulative weights by Zipf's law."""
    random = Random(1)
    words = ["".join(random.choices(string.ascii_lowercase, k=random.randint(3, 10))) for _ in range(_WORDS)]
    return words, list(accumulate(1 / rank for rank in range(1, _WORDS + 1)))


class _Values(Random):
    """The random values of one corpus."""

    def words(self, count: int) -> str:
        words, weights = _vocabulary()
        return " ".join(self.choices(words, cum_weights=weights, k=count))

    def amount(self) -> str:
        return f"{self.uniform(1, 5_000):.2f}"

    def time(self) -> datetime:
        return datetime(2015, 1, 1, tzinfo=UTC) + timedelta(seconds=self.randrange(10 * 365 * 86_400))


def _alert(values: _Values, number: int) -> str:
    parameters = "".join(
        f'<Param name="Reading_{place}" value="{values.amount()}" unit="cts" ucd="phot.count" dataType="float"/>'
        for place in range(values.randint(20, 45))
    )
    time = f"{values.time():%Y-%m-%dT%H:%M:%S}"
    return (
        '<voe:VOEvent xmlns:voe="http://www.ivoa.net/xml/VOEvent/v2.0" version="2.0" role="observation" '
        f'ivorn="ivo://gammasat.example/bursts#{number}">'
        f"<Who><AuthorIVORN>ivo://gammasat.example/operations</AuthorIVORN><Date>{time}</Date></Who>"
        f'<What><Param name="Packet_Type" value="{values.randrange(40, 130)}"/>'
        f'<Param name="TrigID" value="{731_000 + number // 5}"/>{parameters}'
        f"<Description>{values.words(8)}</Description></What>"
        '<WhereWhen><ObsDataLocation><ObservationLocation><AstroCoords coord_system_id="UTC-FK5-GEO">'
        f'<Time unit="s"><TimeInstant><ISOTime>{time}</ISOTime></TimeInstant></Time><Position2D unit="deg">'
        f"<Value2><C1>{values.uniform(0, 360):.2f}</C1><C2>{values.uniform(-90, 90):.2f}</C2></Value2>"
        f"<Error2Radius>{values.uniform(0, 5):.2f}</Error2Radius></Position2D>"
        "</AstroCoords></ObservationLocation></ObsDataLocation></WhereWhen></voe:VOEvent>"
    )


def _bank_message(values: _Values, number: int) -> str:
    entries = "".join(
        f'<Ntry><Amt Ccy="EUR">{values.amount()}</Amt><CdtDbtInd>{values.choice(("CRDT", "DBIT"))}</CdtDbtInd>'
        f"<BookgDt><Dt>{values.time():%Y-%m-%d}</Dt></BookgDt><NtryDtls><TxDtls>"
        f"<Refs><EndToEndId>E{values.randrange(10**9)}</EndToEndId></Refs>"
        f"<RltdPties><Dbtr><Nm>{values.words(2)}</Nm></Dbtr></RltdPties>"
        f"<RmtInf><Ustrd>{values.words(5)}</Ustrd></RmtInf></TxDtls></NtryDtls></Ntry>"
        for _ in range(values.randint(5, 30))
    )
    return (
        '<Document xmlns="urn:iso:std:iso:20022:tech:xsd:camt.054.001.04"><BkToCstmrDbtCdtNtfctn>'
        f"<GrpHdr><MsgId>M{number}</MsgId><CreDtTm>{values.time():%Y-%m-%dT%H:%M:%S}</CreDtTm></GrpHdr>"
        f"<Ntfctn><Id>N{number}</Id><Acct><Id><IBAN>DE{values.randrange(10**20):020}</IBAN></Id></Acct>{entries}"
        "</Ntfctn></BkToCstmrDbtCdtNtfctn></Document>"
    )


def _ubl_invoice(values: _Values, number: int) -> str:
    lines = "".join(
        f"<cac:InvoiceLine><cbc:ID>{line}</cbc:ID>"
        f'<cbc:InvoicedQuantity unitCode="C62">{values.randint(1, 50)}</cbc:InvoicedQuantity>'
        f'<cbc:LineExtensionAmount currencyID="EUR">{values.amount()}</cbc:LineExtensionAmount>'
        f"<cac:Item><cbc:Description>{values.words(12)}</cbc:Description>"
        f"<cbc:Name>{values.words(2)}</cbc:Name></cac:Item>"
        f'<cac:Price><cbc:PriceAmount currencyID="EUR">{values.amount()}</cbc:PriceAmount></cac:Price>'
        "</cac:InvoiceLine>"
        for line in range(1, values.randint(5, 35))
    )
    return (
        f'<Invoice xmlns="{_UBL}Invoice-2" xmlns:cac="{_UBL}CommonAggregateComponents-2" '
        f'xmlns:cbc="{_UBL}CommonBasicComponents-2"><cbc:ID>R{number}</cbc:ID>'
        f"<cbc:IssueDate>{values.time():%Y-%m-%d}</cbc:IssueDate>"
        f"<cbc:BuyerReference>B{values.randrange(40)}</cbc:BuyerReference>"
        "<cac:AccountingSupplierParty><cac:Party><cac:PartyLegalEntity>"
        f"<cbc:RegistrationName>{values.words(2)}</cbc:RegistrationName>"
        "</cac:PartyLegalEntity></cac:Party></cac:AccountingSupplierParty><cac:LegalMonetaryTotal>"
        f'<cbc:PayableAmount currencyID="EUR">{values.amount()}</cbc:PayableAmount></cac:LegalMonetaryTotal>'
        f"{lines}</Invoice>"
    )


def _cii_invoice(values: _Values, number: int) -> str:
    lines = "".join(
        "<ram:IncludedSupplyChainTradeLineItem>"
        f"<ram:AssociatedDocumentLineDocument><ram:LineID>{line}</ram:LineID></ram:AssociatedDocumentLineDocument>"
        f"<ram:SpecifiedTradeProduct><ram:Name>{values.words(2)}</ram:Name>"
        f"<ram:Description>{values.words(12)}</ram:Description></ram:SpecifiedTradeProduct>"
        f"<ram:SpecifiedLineTradeDelivery><ram:BilledQuantity>{values.randint(1, 50)}</ram:BilledQuantity>"
        "</ram:SpecifiedLineTradeDelivery></ram:IncludedSupplyChainTradeLineItem>"
        for line in range(1, values.randint(5, 35))
    )
    return (
        f'<rsm:CrossIndustryInvoice xmlns:rsm="{_CII}CrossIndustryInvoice:100" '
        f'xmlns:ram="{_CII}ReusableAggregateBusinessInformationEntity:100">'
        f"<rsm:ExchangedDocument><ram:ID>R{number}</ram:ID></rsm:ExchangedDocument>"
        f"<rsm:SupplyChainTradeTransaction>{lines}</rsm:SupplyChainTradeTransaction></rsm:CrossIndustryInvoice>"
    )


def _feed(values: _Values, number: int) -> str:
    items = "".join(
        f"<item><title>{values.words(8).capitalize()}</title><link>https://news{number}.example/{item}</link>"
        f"<description>{values.words(values.randint(30, 300))}</description><category>{values.words(1)}</category>"
        f"<pubDate>{format_datetime(values.time(), usegmt=True)}</pubDate></item>"
        for item in range(values.randint(10, 40))
    )
    return (
        f'<rss version="2.0"><channel><title>{values.words(2)}</title><link>https://news{number}.example/</link>'
        f"<language>{values.choice(('en', 'de', 'fr'))}</language><ttl>{values.randint(1, 60)}</ttl>{items}"
        "</channel></rss>"
    )


def _article(values: _Values, number: int) -> str:
    def paragraph() -> str:
        citation = f'<xref ref-type="bibr" rid="bib{values.randrange(60)}">{values.words(2)}</xref>'
        return f"<p>{values.words(60)} {citation} <italic>{values.words(2)}</italic> {values.words(60)}</p>"

    sections = "".join(
        f'<sec id="s{section}"><title>{values.words(4)}</title>{"".join(paragraph() for _ in range(6))}</sec>'
        for section in range(values.randint(8, 16))
    )
    references = "".join(
        f'<ref id="bib{reference}"><element-citation><name><surname>{values.words(1)}</surname></name>'
        f"<year>{values.time().year}</year><article-title>{values.words(7)}</article-title>"
        f"<fpage>{values.randint(1, 900)}</fpage></element-citation></ref>"
        for reference in range(60)
    )
    return (
        f"<article><front><article-meta><title-group><article-title>{values.words(9)}</article-title></title-group>"
        f"<volume>{values.randint(1, 12)}</volume><elocation-id>e{number}</elocation-id></article-meta></front>"
        f"<body>{sections}</body><back><ref-list>{references}</ref-list></back></article>"
    )


def _news_item(values: _Values, number: int) -> str:
    subjects = "".join(
        f'<subject qcode="topic:{values.randrange(500)}"><name>{values.words(2)}</name></subject>' for _ in range(8)
    )
    paragraphs = "".join(f"<p>{values.words(50)}</p>" for _ in range(values.randint(3, 15)))
    return (
        f'<newsItem xmlns="http://iptc.org/std/nar/2006-10-01/" guid="urn:example:{number}" '
        f'version="{values.randint(1, 9)}"><itemMeta><versionCreated>{values.time().isoformat()}</versionCreated>'
        f"</itemMeta><contentMeta><urgency>{values.randint(1, 9)}</urgency>{subjects}"
        f"<headline>{values.words(7)}</headline></contentMeta>"
        f"<contentSet><inlineXML>{paragraphs}</inlineXML></contentSet></newsItem>"
    )


def _citation(values: _Values, number: int) -> str:
    paragraphs = "".join(f"<AbstractText>{values.words(90)}</AbstractText>" for _ in range(values.randint(1, 4)))
    keywords = "".join(f"<Keyword>{values.words(2)}</Keyword>" for _ in range(values.randint(1, 6)))
    references = "".join(f"<Reference><Citation>{values.words(20)}</Citation></Reference>" for _ in range(50))
    return (
        f"<PubmedArticle><MedlineCitation><PMID>{number}</PMID><Article>"
        f"<Journal><Title>{values.words(3)}</Title></Journal><ArticleTitle>{values.words(14)}</ArticleTitle>"
        f"<Abstract>{paragraphs}</Abstract></Article><KeywordList>{keywords}</KeywordList></MedlineCitation>"
        f"<PubmedData><ReferenceList>{references}</ReferenceList></PubmedData></PubmedArticle>"
    )


_Writer = Callable[[_Values, int], str]
_CORPORA: dict[str, tuple[_Writer, int]] = {
    "VOEvent": (_alert, 750),
    "ISO 20022": (_bank_message, 30),
    "XRechnung": (_ubl_invoice, 30),
    "news feeds": (_feed, 50),
    "JATS": (_article, 8),
    "NewsML-G2": (_news_item, 30),
}
"""The function that writes one document of each corpus, and the number of documents."""


def _documents(write: _Writer, count: int) -> list[bytes]:
    values = _Values(1)
    return [write(values, number).encode() for number in range(count)]


def corpus(name: str) -> list[bytes]:
    """The stand-in for one corpus."""
    if name == "NITF":
        shape = {"doc_depth": _NEWS_DEPTH, "max_repeats": 4}
        articles = load("nitf", dtd=_NEWS_DTD, documents=500, document_shape=shape).documents
        # The benchmark `spark_fields` reads `body/@dir`, which the small DTD lacks.
        return [article.replace(b' lang="', b' dir="') for article in articles]
    return _documents(*_CORPORA[name])


def citations(count: int) -> list[bytes]:
    """Records of PubMed."""
    return _documents(_citation, count)


def paths(count: int, distinct: bool) -> list[str]:
    """Path queries over the stand-in for NITF."""
    shape = {"depth": _NEWS_DEPTH, "wildcard": 0.2, "distinct": distinct}
    return list(load("nitf", samples=corpus("NITF"), subscriptions=count, query_shape=shape).subscriptions)


def invoices(syntax: str) -> list[bytes]:
    """Invoices in the syntax `UBL` or `CII`."""
    return _documents({"UBL": _ubl_invoice, "CII": _cii_invoice}[syntax], 15)


def rules(examples: Sequence[bytes]) -> Rules:
    """Business rules for each element with children: how often a child occurs, how long it is, and what is forbidden.

    As in EN 16931, most rules forbid an element. The examples violate some of the limits on lengths.
    """
    root = etree.fromstring(examples[0])
    prefixes = {uri: prefix or "main" for prefix, uri in root.nsmap.items()}

    def name(element: etree._Element) -> str:
        qualified = etree.QName(element)
        return f"{prefixes[qualified.namespace or '']}:{qualified.localname}"

    children = {name(parent): dict.fromkeys(map(name, parent)) for parent in root.iter("*") if len(parent)}
    asserts = []
    for rule, (context, names) in enumerate(children.items()):
        tests = [f"exists({child})" for child in names]
        tests += [f"string-length(({child})[1]) <= 100" for child in names if child not in children]
        tests += [f"not({child}Extension{number})" for child in names for number in range(40)]
        asserts += [Assert(f"R{rule}-{number}", 0, rule, context, test) for number, test in enumerate(tests)]
    return Rules(asserts, {prefix: uri for uri, prefix in prefixes.items()})
