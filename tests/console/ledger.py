"""Invoices and bank statements as companies write them."""

from xml.sax.saxutils import escape

_UBL = "urn:oasis:names:specification:ubl:schema:xsd:"
_CII = "urn:un:unece:uncefact:data:standard:"
_CII_DAY = f"<DateTimeString xmlns='{_CII}UnqualifiedDataType:100' format='102'>{{}}</DateTimeString>"
OWN_ACCOUNT = "XX00TEST0000000001"


def _element(name, content):
    return content and f"<{name}>{content}</{name}>"


def invoice(
    number, amount="100.00", currency="EUR", *, reference="", accounts=(), supplier="Paper Mill", syntax="ubl",
    issued="", due="", corrects=None, customer="",
):  # fmt: skip
    """`issued` and `due` are days. With `corrects`, it is a credit note for the invoice with that number, if any."""
    is_credit_note = corrects is not None
    number, reference, corrects = escape(number), escape(reference), escape(corrects or "")
    if syntax == "cii":
        issued, due = (day and _CII_DAY.format(str(day).replace("-", "")) for day in (issued, due))
        means = "".join(
            "<SpecifiedTradeSettlementPaymentMeans><PayeePartyCreditorFinancialAccount>"
            f"<IBANID>{account}</IBANID></PayeePartyCreditorFinancialAccount></SpecifiedTradeSettlementPaymentMeans>"
            for account in accounts
        )
        return (
            f"<r:CrossIndustryInvoice xmlns:r='{_CII}CrossIndustryInvoice:100' "
            f"xmlns='{_CII}ReusableAggregateBusinessInformationEntity:100'>"
            f"<r:ExchangedDocument><ID>{number}</ID>{'<TypeCode>381</TypeCode>' * is_credit_note}"
            f"{_element('IssueDateTime', issued)}</r:ExchangedDocument><r:SupplyChainTradeTransaction>"
            f"<ApplicableHeaderTradeAgreement><SellerTradeParty><Name>{supplier}</Name></SellerTradeParty>"
            f"{_element('BuyerTradeParty', _element('Name', customer))}"
            "</ApplicableHeaderTradeAgreement><ApplicableHeaderTradeSettlement>"
            f"{reference and f'<PaymentReference>{reference}</PaymentReference>'}"
            f"<InvoiceCurrencyCode>{currency}</InvoiceCurrencyCode>{means}"
            f"{_element('SpecifiedTradePaymentTerms', _element('DueDateDateTime', due))}"
            f"{_element('InvoiceReferencedDocument', _element('IssuerAssignedID', corrects))}"
            f"<SpecifiedTradeSettlementHeaderMonetarySummation><DuePayableAmount>{amount}</DuePayableAmount>"
            "</SpecifiedTradeSettlementHeaderMonetarySummation></ApplicableHeaderTradeSettlement>"
            "</r:SupplyChainTradeTransaction></r:CrossIndustryInvoice>"
        )
    means = [f"<a:PayeeFinancialAccount><ID>{account}</ID></a:PayeeFinancialAccount>" for account in accounts]
    means += [f"<PaymentID>{reference}</PaymentID>"] * bool(reference)
    buyer = _element("a:PartyName", _element("Name", customer))
    root = "CreditNote" if is_credit_note else "Invoice"
    return (
        f"<i:{root} xmlns:i='{_UBL}{root}-2' xmlns:a='{_UBL}CommonAggregateComponents-2' "
        f"xmlns='{_UBL}CommonBasicComponents-2'><ID>{number}</ID>"
        f"{_element('IssueDate', issued)}{_element('DueDate', due)}"
        f"{_element('a:BillingReference', _element('a:InvoiceDocumentReference', _element('ID', corrects)))}"
        "<a:AccountingSupplierParty><a:Party>"
        f"<a:PartyName><Name>{supplier}</Name></a:PartyName></a:Party></a:AccountingSupplierParty>"
        + _element("a:AccountingCustomerParty", _element("a:Party", buyer))
        + "".join(f"<a:PaymentMeans>{content}</a:PaymentMeans>" for content in means)
        + f"<a:LegalMonetaryTotal><PayableAmount currencyID='{currency}'>{amount}</PayableAmount>"
        f"</a:LegalMonetaryTotal></i:{root}>"
    )


def transaction(text="", *, structured="", account="", end_to_end="NOTPROVIDED", more=""):
    remittance = text and f"<Ustrd>{escape(text)}</Ustrd>"
    remittance += structured and f"<Strd><CdtrRefInf><Ref>{escape(structured)}</Ref></CdtrRefInf></Strd>"
    payee = account and f"<RltdPties><CdtrAcct><Id><IBAN>{account}</IBAN></Id></CdtrAcct></RltdPties>"
    return (
        f"<TxDtls><Refs><EndToEndId>{escape(end_to_end)}</EndToEndId></Refs>{more}{payee}"
        f"{remittance and f'<RmtInf>{remittance}</RmtInf>'}</TxDtls>"
    )


def part(amount, *, reference="", number="", kind="RmtdAmt", currency="EUR", code="CINV"):
    """Structured remittance information with its own amount."""
    document = number and f"<RfrdDocInf><Tp><CdOrPrtry><Cd>{code}</Cd></CdOrPrtry></Tp><Nb>{number}</Nb></RfrdDocInf>"
    creditor = reference and f"<CdtrRefInf><Ref>{reference}</Ref></CdtrRefInf>"
    return f"<Strd>{document}<RfrdDocAmt><{kind} Ccy='{currency}'>{amount}</{kind}></RfrdDocAmt>{creditor}</Strd>"


def in_parts(*parts, text="", more="", **options):
    """A transaction with such parts."""
    return transaction(more=f"{more}<RmtInf>{text and f'<Ustrd>{text}</Ustrd>'}{''.join(parts)}</RmtInf>", **options)


def entry(*transactions, amount="100.00", currency="EUR", direction="DBIT", status="BOOK", more="", day="", ref=""):
    """`ref` is the bank's reference."""
    more += _element("BookgDt", _element("Dt", day)) + _element("AcctSvcrRef", ref)
    return (
        f"<Ntry><Amt Ccy='{currency}'>{amount}</Amt><CdtDbtInd>{direction}</CdtDbtInd>{more}<Sts>{status}</Sts>"
        f"<NtryDtls>{''.join(transactions)}</NtryDtls></Ntry>"
    )


def returned(text="RETOUR", *, amount="100.00", day="", ref="", **options):
    """An entry in which an outgoing payment comes back."""
    details = transaction(text, more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>", **options)
    return entry(details, amount=amount, direction="CRDT", day=day, ref=ref)


def statement(name, *entries, kind="053", account=OWN_ACCOUNT):
    message, record = {
        "052": ("BkToCstmrAcctRpt", "Rpt"),
        "053": ("BkToCstmrStmt", "Stmt"),
        "054": ("BkToCstmrDbtCdtNtfctn", "Ntfctn"),
    }[kind]
    return (
        f"<Document xmlns='urn:iso:std:iso:20022:tech:xsd:camt.{kind}.001.02'><{message}>"
        f"<GrpHdr><MsgId>{name}</MsgId></GrpHdr><{record}><Acct><Id><IBAN>{account}</IBAN></Id></Acct>"
        f"{''.join(entries)}</{record}></{message}></Document>"
    )
