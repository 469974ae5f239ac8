"""Invoices and payments, and the alarms that a bookkeeper expects of them, calculated with lxml."""

from collections import Counter
from dataclasses import dataclass
from decimal import Decimal
from random import Random
from xml.sax.saxutils import escape

from lxml import etree

from sardonyx.profiles import Profile
from tests.support.shared_data import DATA, IS_GENERATED

UBL = Profile.load("ubl")
LARGE, LIMIT = 1000, 5000
_OTHER_CURRENCY, _NUMBER_TWICE = "total~second-alert", "unpaid~second-alert"
_UBL_PATHS = (
    "ID",
    "AccountingSupplierParty/Party/PartyLegalEntity/RegistrationName AccountingSupplierParty/Party/PartyName/Name",
    "LegalMonetaryTotal/PayableAmount",
    "IssueDate",
    "InvoiceTypeCode CreditNoteTypeCode",
)
_CII_PATHS = (
    "ExchangedDocument/ID",
    "*/ApplicableHeaderTradeAgreement/SellerTradeParty/Name",
    "*/ApplicableHeaderTradeSettlement/*/DuePayableAmount",
    "ExchangedDocument/IssueDateTime/DateTimeString",
    "ExchangedDocument/TypeCode",
)


@dataclass(frozen=True)
class Invoice:
    name: str
    payload: bytes
    number: str
    supplier: str
    amount: Decimal
    currency: str
    month: str
    is_credit: bool

    @classmethod
    def read(cls, name, payload):
        root = etree.fromstring(payload)

        def text(paths):
            texts = (root.findtext("{*}" + path.replace("/", "/{*}"), "") for path in paths.split())
            return " ".join(next(filter(str.strip, texts)).split())

        is_cii = root.tag.endswith("CrossIndustryInvoice")
        number, supplier, amount, issued, code = map(text, _CII_PATHS if is_cii else _UBL_PATHS)
        currency = text("*/*/InvoiceCurrencyCode") if is_cii else root.find("*/{*}PayableAmount").get("currencyID")
        month = issued.replace("-", "")[:6]
        return cls(name, payload, number, supplier, Decimal(amount), currency, month, code in ("381", "261"))


def variant(sample, *replacements):
    """A sample of the profile, in which each pair of texts is replaced."""
    text = UBL.sample(sample).decode()
    for old, new in replacements:
        assert old in text, old
        text = text.replace(old, new)
    return text


def invoice(syntax, number, supplier, amount, currency="EUR", code=None):
    sample, *old = {
        "ubl": ("paper.xml", ">77<", "Paper Mill", "61.50", "EUR", ">380<"),
        "credit": ("paper-returned.xml", ">78<", "Paper Mill", "12.00", "EUR", ">381<"),
        "cii": ("crane-cii.xml", ">C-2026-31<", "Morven Crane Hire", "18400.00", "EUR", ">380<"),
    }[syntax]
    new = (f">{number}<", supplier, amount, currency, f">{code}<" if code else old[-1])
    return variant(sample, *zip(old, new, strict=True))


def payment(name, *references, status="BOOK", is_reversal=False):
    entries = "".join(
        f"<Ntry><Amt Ccy='EUR'>1.00</Amt><CdtDbtInd>DBIT</CdtDbtInd><RvslInd>{str(is_reversal).lower()}</RvslInd>"
        f"<Sts><Cd>{status}</Cd></Sts><NtryDtls><TxDtls><Refs><EndToEndId>NOTPROVIDED</EndToEndId></Refs><RmtInf>"
        + ("<Ustrd>{}</Ustrd>", "<Strd><CdtrRefInf><Ref>{}</Ref></CdtrRefInf></Strd>")[at % 2].format(escape(reference))
        + "</RmtInf></TxDtls></NtryDtls></Ntry>"
        for at, reference in enumerate(references)
    )
    return (
        "<Document xmlns='urn:iso:std:iso:20022:tech:xsd:camt.053.001.08'><BkToCstmrStmt>"
        f"<GrpHdr><MsgId>{name}</MsgId></GrpHdr><Stmt>{entries}</Stmt></BkToCstmrStmt></Document>"
    )


class Books:
    """A few samples, and the shuffled documents that are published after the rules have been made."""

    def __init__(self):
        files = [] if IS_GENERATED else sorted(DATA.glob("docs/invoices-xrechnung/*.xml"))
        real = [Invoice.read(file.stem, file.read_bytes()) for file in files]
        sample, *made = (
            Invoice.read(f"{row[1]}-{row[0]}", invoice(*row).encode())
            for row in (
                ("ubl", "S-1", "Below Ltd", "4000.00"),
                # Only both syntaxes together pass the limit.
                ("ubl", "R-17", "Both Ltd", "3000.5"),
                ("cii", "R-18", "Both Ltd", "3000"),
                # The sample, any credit note or any other currency would take this supplier over the limit.
                ("ubl", "B-1", "Below Ltd", "4000.00"),
                ("credit", "B-2", "Below Ltd", "2000.00"),
                ("cii", "B-3", "Below Ltd", "2000.00", "EUR", 261),
                ("ubl", "B-4", "Below Ltd", "2000.00", "EUR", 381),
                ("cii", "B-5", "Below Ltd", "2000.00", "USD"),
                ("ubl", "B-6", "Below Ltd", "2000.00", "USD"),
                # The payment for another supplier's B-1 ends this deadline too.
                ("cii", "B-1", "Namesake Ltd", "10.00"),
                ("cii", "prepaid", "Below Ltd", "0.00"),
            )
        )
        self.samples, invoices = [sample, *real[:3]], [*made, *real[3:]]
        self.paid = ["B-1", "B-5", *sorted({document.number for document in real})[::2]]
        payments = {f"P-{at}": payment(f"P-{at}", *self.paid[at : at + 2]) for at in range(0, len(self.paid), 2)}
        payments["pending"] = payment("pending", "R-17", status="PDNG")
        payments["reversed"] = payment("reversed", "R-18", is_reversal=True)
        self.published = [("ubl", document.name, document.payload) for document in invoices]
        self.published += [("camt", name, payload) for name, payload in payments.items()]
        Random(7).shuffle(self.published)
        by_name = {document.name: document for document in invoices}
        self.invoices = [by_name[name] for stream, name, _ in self.published if stream == "ubl"]

    def alarms(self):
        """For each rule, the sorted pairs of a document's name and the summary."""
        alarms = {name: [] for name in ("large", "total", "unpaid", _OTHER_CURRENCY, _NUMBER_TWICE)}
        sums, numbers = Counter(), Counter()
        for document in self.invoices:
            if document.amount > LARGE:
                alarms["large"].append((document.name, None))
            if document.is_credit:
                continue
            if document.amount > 0 and document.number not in self.paid:
                summary = f"No payment followed payable invoice {document.number} within 1 hour"
                alarms["unpaid"].append((document.name, summary))
            numbers[document.number] += document.amount > 0
            if document.amount > 0 and numbers[document.number] == 2:
                summary = f"Count of payable invoice for Number {document.number} is 2 within 2 hours (more than 1)"
                alarms[_NUMBER_TWICE].append((document.name, summary))
            if document.currency != "EUR":
                alarms[_OTHER_CURRENCY].append((document.name, None))
            before = sums[document.supplier]
            sums[document.supplier] += document.amount if document.currency == "EUR" else 0
            if before <= LIMIT < (total := sums[document.supplier]):
                summary = f"Sum of Amount for Supplier {document.supplier} is {total:,.2f} EUR within 30 days"
                alarms["total"].append((document.name, f"{summary} (more than 5,000 EUR)"))
        assert all(alarms.values())
        return {name: sorted(found) for name, found in alarms.items()}
