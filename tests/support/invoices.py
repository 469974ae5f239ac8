"""Real invoices out of the order of their dates, and what two rules must report of them by arrival."""

from collections import Counter
from decimal import Decimal
from random import Random
from typing import NamedTuple
from xml.etree.ElementTree import fromstring
from xml.sax.saxutils import escape

from sardonyx import Subscription
from sardonyx.profiles import Profile
from tests.support.shared_data import DATA

LIMIT = 5000
_AMOUNT = "cac:LegalMonetaryTotal/cbc:PayableAmount"
_SUPPLIER = "cac:AccountingSupplierParty/cac:Party/cac:PartyLegalEntity/cbc:RegistrationName"


class Invoice(NamedTuple):
    payload: bytes
    document_id: str
    number: str
    supplier: str
    amount: Decimal
    issued: str

    @property
    def payment(self):
        return f"<payment><invoice>{escape(self.number)}</invoice></payment>"


def shuffled_invoices():
    """Invoices in UBL with distinct numbers and positive amounts."""
    profile, by_number = Profile.load("ubl"), {}
    for path in sorted(DATA.glob("docs/invoices-xrechnung/*_ubl.xml")):
        root, facts = fromstring(payload := path.read_bytes()), profile.facts(payload)
        number, supplier, amount = (
            root.findtext(field, "", dict(profile.namespaces)) for field in ("cbc:ID", _SUPPLIER, _AMOUNT)
        )
        if root.tag.endswith("}Invoice") and Decimal(amount) > 0:
            issued = facts.timestamp.isoformat()
            by_number[number] = Invoice(payload, facts.document_id, number, supplier, Decimal(amount), issued)
    invoices = Random(1).sample(list(by_number.values()), len(by_number))
    assert invoices != sorted(invoices, key=lambda invoice: invoice.issued)
    return invoices


def rules(window, invoices="invoices", payments="payments"):
    """The subscriptions `unpaid` and `total`."""
    queries = {
        "unpaid": f"{invoices}/ubl:Invoice[cbc:ID->a] NOT FOLLOWED BY{{a = b, -1 h TO {window}}} "
        f"{payments}/payment[invoice->b]",
        "total": f"{invoices}/ubl:Invoice[{_SUPPLIER}->s][{_AMOUNT}->v] GROUP{{s, 30 d}} HAVING sum(v) > {LIMIT}",
    }
    return [Subscription(name, query, "xscl", Profile.load("ubl").namespaces) for name, query in queries.items()]


def passing_the_limit(invoices):
    """The ids of the invoices with which a supplier's sum passes `LIMIT`."""
    sums, found = Counter(), []
    for invoice in invoices:
        if sums[invoice.supplier] <= LIMIT < sums[invoice.supplier] + invoice.amount:
            found.append(invoice.document_id)
        sums[invoice.supplier] += invoice.amount
    assert found
    return found


def dated_invoice(number, day):
    """The smallest UBL invoice that was issued on a day of May 2025."""
    namespace = "urn:oasis:names:specification:ubl:schema:xsd:"
    return (
        f"<Invoice xmlns='{namespace}Invoice-2' xmlns:cbc='{namespace}CommonBasicComponents-2'>"
        f"<cbc:ID>{number}</cbc:ID><cbc:IssueDate>2025-05-{day:02}</cbc:IssueDate></Invoice>"
    )
