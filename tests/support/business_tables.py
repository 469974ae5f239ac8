"""Header and line fields of the shared invoices and bank statements, and their values as lxml reads them."""

from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple

from lxml import etree

from tests.support.shared_data import DATA

_UBL, _CII = "urn:oasis:names:specification:ubl:schema:xsd:", "urn:un:unece:uncefact:data:standard:"
NAMESPACES = {
    "cbc": f"{_UBL}CommonBasicComponents-2",
    "cac": f"{_UBL}CommonAggregateComponents-2",
    "rsm": f"{_CII}CrossIndustryInvoice:100",
    "ram": f"{_CII}ReusableAggregateBusinessInformationEntity:100",
    "c": "urn:iso:std:iso:20022:tech:xsd:camt.*",
}
_AMOUNT = "decimal(18,5)"
_TRADE = "/*/rsm:SupplyChainTradeTransaction"


class Format(NamedTuple):
    """Files, and fields whose array `lines` has their repeated elements."""

    pattern: str
    marker: bytes
    fields: dict[str, Any]

    def files(self) -> list[Path]:
        """Those with the marker."""
        return [file for file in sorted((DATA / "docs").glob(self.pattern)) if self.marker in file.read_bytes()]


FORMATS = {
    "ubl": Format("invoices-xrechnung/*.xml", b"CommonBasicComponents", {
        "number": "/*/cbc:ID",
        "issued": ("/*/cbc:IssueDate", "date"),
        "seller": {"path": "/*/cac:AccountingSupplierParty/cac:Party", "fields": {
            "name": "cac:PartyLegalEntity/cbc:RegistrationName", "postcode": "cac:PostalAddress/cbc:PostalZone"}},
        "payable": ("/*/cac:LegalMonetaryTotal/cbc:PayableAmount", _AMOUNT),
        "lines": {"each": "/*/cac:InvoiceLine | /*/cac:CreditNoteLine", "fields": {
            "line": "cbc:ID",
            "currency": "../cbc:DocumentCurrencyCode",
            "description": "cac:Item/cbc:Description",
            "quantity": ("cbc:InvoicedQuantity", _AMOUNT),
            "unit": "cbc:InvoicedQuantity/@unitCode",
            "amount": ("cbc:LineExtensionAmount", _AMOUNT),
            "discount": ("cac:Price/cac:AllowanceCharge[cbc:ChargeIndicator = 'false']/cbc:Amount", _AMOUNT),
            "charges": {"each": "cac:AllowanceCharge", "fields": {"charge": ("cbc:Amount", _AMOUNT)}}}},
    }),
    "cii": Format("invoices-xrechnung/*.xml", b"CrossIndustryInvoice", {
        "number": "/*/rsm:ExchangedDocument/ram:ID",
        "issued": ("/*/rsm:ExchangedDocument/ram:IssueDateTime", "date"),
        "seller": f"{_TRADE}/ram:ApplicableHeaderTradeAgreement/ram:SellerTradeParty/ram:Name",
        "payable": ("//ram:DuePayableAmount", _AMOUNT),
        "lines": {"each": f"{_TRADE}/ram:IncludedSupplyChainTradeLineItem", "fields": {
            "line": "ram:AssociatedDocumentLineDocument/ram:LineID",
            "currency": "//ram:InvoiceCurrencyCode",
            "description": "ram:SpecifiedTradeProduct/ram:Description",
            "quantity": ("ram:SpecifiedLineTradeDelivery/ram:BilledQuantity", _AMOUNT),
            "amount": (".//ram:LineTotalAmount", _AMOUNT),
            "notes": ("ram:AssociatedDocumentLineDocument/ram:IncludedNote/ram:Content", "array<string>")}},
    }),
    "camt": Format("iso20022/*.xml", b"<Ntry>", {
        "message_id": "/*/*/c:GrpHdr/c:MsgId",
        "lines": {"each": "/*/*/*/c:Ntry", "fields": {
            "account": "../c:Acct/c:Id/c:IBAN",
            "amount": ("c:Amt", _AMOUNT),
            "currency": "c:Amt/@Ccy",
            "is_credit": ("c:CdtDbtInd = 'CRDT'", "boolean"),
            "booked": ("c:BookgDt/c:Dt", "date"),
            "transactions": {"each": "c:NtryDtls/c:TxDtls", "fields": {
                "reference": "c:Refs/c:EndToEndId", "texts": ("c:RmtInf/c:Ustrd", "array<string>")}}}},
    }),
}  # fmt: skip

_READERS = {"string": str, _AMOUNT: Decimal, "boolean": bool, "date": lambda text: date.fromisoformat(text.strip())}


def expected(file: Path, fields: dict[str, Any]) -> dict[str, Any]:
    """The values of fields."""
    root = etree.fromstring(file.read_bytes())
    return _struct(root, fields, NAMESPACES | {"c": etree.QName(root).namespace})


def _struct(node: Any, fields: dict[str, Any], namespaces: dict[str, str]) -> dict[str, Any]:
    row = {}
    for name, spec in fields.items():
        if isinstance(spec, dict):
            nodes, is_array = node.xpath(spec.get("each") or spec["path"], namespaces=namespaces), "each" in spec
            values = [_struct(each, spec["fields"], namespaces) for each in nodes]
        else:
            path, kind = (spec, "string") if isinstance(spec, str) else spec
            found, is_array = node.xpath(path, namespaces=namespaces), kind.startswith("array<")
            read = _READERS[kind.removeprefix("array<").removesuffix(">")]
            items = found if isinstance(found, list) else [found]
            values = [read("".join(each.itertext()) if etree.iselement(each) else each) for each in items]
        assert is_array or len(values) <= 1, name
        row[name] = None if not values else values if is_array else values[0]
    return row
