"""Invented alerts, invoices and statements, and the envelopes that they travel in."""

SENDER = "desk@lake.example"
SENT = "2026-03-02T08:00:00+01:00"
HERE = '{"type": "Point", "coordinates": [9.3, 47.6]}'
THERE = '{"type": "Point", "coordinates": [20, 60]}'
NEAR = "<circle>47.6,9.3 10</circle>"
FAR = "<circle>60,20 10</circle>"
SEVERE = "//cap:info[cap:severity = 'Severe']"
SBDH = "http://www.unece.org/cefact/namespaces/StandardBusinessDocumentHeader"
HEADER = "<AppHdr xmlns='urn:iso:std:iso:20022:tech:xsd:head.001.001.02'><BizMsgIdr>7</BizMsgIdr></AppHdr>\n"
_UBL = "urn:oasis:names:specification:ubl:schema:xsd"


def alert(
    name: str,
    *areas: str,
    severity: str = "Severe",
    kind: str = "Alert",
    references: str = "",
    sender: str = SENDER,
    status: str = "Actual",
    sent: str = SENT,
) -> str:
    """A CAP message; without areas it has no `info`."""
    blocks = "".join(f"<area><areaDesc>Shore</areaDesc>{each}</area>" for each in areas)
    info = f"<info><severity>{severity}</severity>{blocks}</info>" if areas else ""
    return (
        f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{name}</identifier><sender>{sender}</sender>"
        f"<sent>{sent}</sent><status>{status}</status><msgType>{kind}</msgType>"
        f"<references>{references}</references>{info}</alert>"
    )


def refer(*names: str) -> str:
    """The content of `references`."""
    return "\n ".join(f"{SENDER},{name},{SENT}" for name in names)


def cancel(name: str, *earlier: str) -> str:
    """A cancellation without `info`."""
    return alert(name, kind="Cancel", references=refer(*earlier))


def edxl(*contents: str) -> str:
    """An EDXL-DE 1.0 envelope; each content has an excerpt beside it."""
    objects = "".join(
        f"<contentObject><xmlContent><keyXMLContent>{alert('excerpt')}</keyXMLContent>"
        f"<embeddedXMLContent>{each}</embeddedXMLContent></xmlContent></contentObject>"
        for each in contents
    )
    return f"<EDXLDistribution xmlns='urn:oasis:names:tc:emergency:EDXL:DE:1.0'>{objects}</EDXLDistribution>"


def atom(*contents: str) -> str:
    """An Atom feed with inline content."""
    entries = "".join(f"<entry><content type='text/xml'>{each}</content></entry>" for each in contents)
    return f"<feed xmlns='http://www.w3.org/2005/Atom'>{entries}</feed>"


def invoice(number: str = "1", supplier: str = "mill", root: str = "Invoice", note: str = "") -> str:
    """A UBL document whose supplier is known by `PartyIdentification` alone."""
    return (
        f"<{root} xmlns='{_UBL}:{root}-2' xmlns:a='{_UBL}:CommonAggregateComponents-2' "
        f"xmlns:b='{_UBL}:CommonBasicComponents-2'><b:ID>{number}</b:ID><b:Note>{note}</b:Note>"
        f"<a:AccountingSupplierParty><a:Party><a:PartyIdentification><b:ID>{supplier}</b:ID></a:PartyIdentification>"
        f"</a:Party></a:AccountingSupplierParty></{root}>"
    )


def sbdh(content: str, receiver: str = "harbour") -> str:
    """A Standard Business Document."""
    return (
        f"<StandardBusinessDocument xmlns='{SBDH}'><StandardBusinessDocumentHeader><Receiver>{receiver}</Receiver>"
        f"</StandardBusinessDocumentHeader>{content}</StandardBusinessDocument>"
    )


def statement(namespace: str = "urn:iso:std:iso:20022:tech:xsd:camt.053.001.08", account: str = "4711") -> str:
    """A statement of an account without an IBAN."""
    return (
        f"<Document xmlns='{namespace}'><BkToCstmrStmt><GrpHdr><MsgId>S-7</MsgId></GrpHdr><Stmt>"
        f"<Acct><Id><Othr><Id>{account}</Id></Othr></Id></Acct><Ntry><Amt>5</Amt></Ntry></Stmt></BkToCstmrStmt></Document>"
    )
