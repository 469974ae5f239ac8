title: Bank statements (camt)
about: Banks report balances and payments to their customers in the ISO 20022 messages camt.052, 053 and 054.

namespaces:
  camt:
    - urn:iso:std:iso:20022:tech:xsd:camt.*
    - ISO:camt.*                                       # Austria
    - http://www.six-interbank-clearing.com/de/camt.*  # Switzerland
    - urn:swift:xsd:camt.*

time_is_business_date: true

document:
  root: //camt:Document/* | /camt:*[camt:GrpHdr]
  # Message ids are unique only for one bank and customer.
  id: [//camt:Acct/camt:Id/camt:IBAN, //camt:GrpHdr/camt:MsgId]
  sender: [//camt:Acct/camt:Id/camt:IBAN, //camt:Acct/camt:Id/camt:Othr/camt:Id]
  qualifiers:
    # The pages of one message may share its id.
    - //camt:GrpHdr/camt:MsgPgntn/camt:PgNb
    - //camt:RptPgntn/camt:PgNb | //camt:StmtPgntn/camt:PgNb | //camt:NtfctnPgntn/camt:PgNb
    # Without an IBAN, an account number is unique only within its bank.
    - //camt:Acct[not(camt:Id/camt:IBAN)]/camt:Svcr//*[self::camt:BIC or self::camt:BICFI or self::camt:MmbId]
  time: //camt:GrpHdr/camt:CreDtTm
  title: [//camt:Acct/camt:Ownr/camt:Nm, //camt:Acct/camt:Id/camt:IBAN, //camt:GrpHdr/camt:MsgId]

# A message may report on several accounts; lists show the first, and mail shows those that matched.
display:
  - label: Bank message
    path: //camt:GrpHdr/camt:MsgId
    headline: Bank message {}
  - label: Account
    path: ["(//camt:Acct)[1]/camt:Id/camt:IBAN", "(//camt:Acct)[1]/camt:Id/camt:Othr/camt:Id"]
    headline: " for {}"
  - label: Owner
    path: (//camt:Acct)[1]/camt:Ownr/camt:Nm
  # Without a booked closing balance, the last interim booked balance takes its place, or else the last available one.
  - label: Closing balance
    path: >-
      (//camt:Acct)[1]/../camt:Bal[.//camt:Cd = 'CLBD' or not(../camt:Bal//camt:Cd = 'CLBD') and (.//camt:Cd = 'ITBD'
      or not(../camt:Bal//camt:Cd = 'ITBD') and .//camt:Cd[. = 'CLAV' or . = 'ITAV'])][last()][camt:CdtDbtInd = 'CRDT']/camt:Amt
    negative: >-
      (//camt:Acct)[1]/../camt:Bal[.//camt:Cd = 'CLBD' or not(../camt:Bal//camt:Cd = 'CLBD') and (.//camt:Cd = 'ITBD'
      or not(../camt:Bal//camt:Cd = 'ITBD') and .//camt:Cd[. = 'CLAV' or . = 'ITAV'])][last()][camt:CdtDbtInd = 'DBIT']/camt:Amt
    type: number
    unit: (//camt:Acct)[1]/../camt:Bal[1]/camt:Amt/@Ccy
  - label: Closing balance (debit)
    path: (//camt:Acct)[1]/../camt:Bal[camt:Tp//camt:Cd = 'CLBD'][camt:CdtDbtInd = 'DBIT']/camt:Amt
    type: number
    unit: &currency (//camt:Acct)[1]/../camt:Bal[camt:Tp//camt:Cd = 'CLBD']/camt:Amt/@Ccy
  - label: Created
    path: //camt:GrpHdr/camt:CreDtTm
    type: date

# Saved rules without a record must keep their queries, so these paths stay as they are.
rule_fields:
  - label: Closing balance
    path: (//camt:Acct)[1]/../camt:Bal[camt:Tp//camt:Cd = 'CLBD'][camt:CdtDbtInd = 'CRDT']/camt:Amt
    type: number
    unit: *currency
    caveat: Closing balance is that of a message's first statement, and an overdraft does not count.
  - label: Payment reference
    path: >-
      //camt:Ntry[not(camt:Sts[normalize-space() != 'BOOK'] or camt:RvslInd[. = 'true' or . = '1'])]//camt:TxDtls[not(camt:RtrInf)]
      //*[self::camt:EndToEndId[. != 'NOTPROVIDED'] or self::camt:Ustrd
      or self::camt:Ref[parent::camt:CdtrRefInf] or self::camt:Nb[parent::camt:RfrdDocInf]]
    repeats: true
    caveat: &reference_caveat >-
      Payment reference is a whole reference or remittance text of any booked entry, incoming or outgoing.
      A return or reversal is no payment, but does not undo an earlier one.

record:
  name: statement
  elements: [camt:Stmt, camt:Rpt, camt:Ntfctn]
  fields:
    - label: Account
      path: [camt:Acct/camt:Id/camt:IBAN, camt:Acct/camt:Id/camt:Othr/camt:Id]
    - label: Owner
      path: camt:Acct/camt:Ownr/camt:Nm
    - label: Closing balance
      path: >-
        camt:Bal[.//camt:Cd = 'CLBD' or not(../camt:Bal//camt:Cd = 'CLBD') and (.//camt:Cd = 'ITBD'
        or not(../camt:Bal//camt:Cd = 'ITBD') and .//camt:Cd[. = 'CLAV' or . = 'ITAV'])][last()][camt:CdtDbtInd = 'CRDT']/camt:Amt
      negative: &own_debit >-
        camt:Bal[.//camt:Cd = 'CLBD' or not(../camt:Bal//camt:Cd = 'CLBD') and (.//camt:Cd = 'ITBD'
        or not(../camt:Bal//camt:Cd = 'ITBD') and .//camt:Cd[. = 'CLAV' or . = 'ITAV'])][last()][camt:CdtDbtInd = 'DBIT']/camt:Amt
      type: number
      unit: &own_currency camt:Bal[1]/camt:Amt/@Ccy
    - {label: Closing balance (debit), path: *own_debit, type: number, unit: *own_currency}
    - label: Payment reference
      path: >-
        camt:Ntry[not(camt:Sts[normalize-space() != 'BOOK'] or camt:RvslInd[. = 'true' or . = '1'])]//camt:TxDtls[not(camt:RtrInf)]
        //*[self::camt:EndToEndId[. != 'NOTPROVIDED'] or self::camt:Ustrd
        or self::camt:Ref[parent::camt:CdtrRefInf] or self::camt:Nb[parent::camt:RfrdDocInf]]
      repeats: true
      caveat: *reference_caveat

types:
  - name: bank message
    test: //camt:Document/* | /camt:*[camt:GrpHdr]
  - name: payment
    test: //camt:Ntry
    default_for: [reply]
    states: {answered: paid}
    caveats:
      filter: &whole A bank message with several payments counts once.
      total: *whole

# An entry is one booking. It may have the details of one transaction, of several, or of none.
payments:
  entry: camt:Ntry
  day: camt:BookgDt/*
  transaction: "*[self::camt:TxDtls or self::camt:Ntry[not(camt:NtryDtls/camt:TxDtls)]]"
  payer_id: camt:Refs/camt:EndToEndId[not(matches(., '^\s*(NOT ?PROVIDED|NONREF)\s*$', 'i'))]
  reference: camt:Refs/camt:AcctSvcrRef
  entry_reference: ancestor-or-self::camt:Ntry/camt:AcctSvcrRef
  entry_amount: ancestor-or-self::camt:Ntry/camt:Amt
  booked: ancestor-or-self::camt:Ntry[not(camt:Sts[normalize-space() != 'BOOK'])]
  outgoing: normalize-space((camt:CdtDbtInd | ancestor::camt:Ntry/camt:CdtDbtInd)[last()]) = 'DBIT'
  incoming: normalize-space((camt:CdtDbtInd | ancestor::camt:Ntry/camt:CdtDbtInd)[last()]) = 'CRDT'
  # The codes are those of a returned transfer, an unpaid direct debit or cheque, and a cancelled payment.
  returned: >-
    camt:RtrInf or ancestor-or-self::camt:Ntry/camt:RvslInd[normalize-space() = 'true' or normalize-space() = '1']
    or (. | ancestor::camt:Ntry)/camt:BkTxCd//camt:SubFmlyCd[. = 'RRTN' or . = 'UPDD' or . = 'UPCQ' or . = 'RPCR']
  # Swiss banks put markers such as ?REJECT?0 among the remittance information.
  texts:
    - camt:RmtInf/camt:Ustrd
    # Banks cut a text into lines of 27 characters or more, even inside a number, so such lines are also read as one.
    - camt:RmtInf[camt:Ustrd[2]][string-length(camt:Ustrd[1]) >= 27][not(camt:Strd)]
    - camt:RmtInf/camt:Strd/camt:AddtlRmtInf[not(starts-with(., '?'))]
  # The payer chooses the id, so it may equal an invoice's number by chance. Some banks have the payer's text only
  # in their own description of the booking.
  fallback_texts:
    - camt:Refs/camt:EndToEndId
    - camt:AddtlTxInf
    - ancestor-or-self::camt:Ntry[not(camt:NtryDtls[2] or camt:NtryDtls/camt:TxDtls[2])]/camt:AddtlNtryInf
  structured:
    - camt:RmtInf/camt:Strd/camt:CdtrRefInf/camt:Ref
    - camt:RmtInf/camt:Strd/camt:RfrdDocInf[not(.//camt:Cd = 'CREN')]/camt:Nb
  creditor_references: [camt:RmtInf/camt:Strd/camt:CdtrRefInf/camt:Ref]
  # A part states what is remitted for one invoice, or it only sets off a credit note.
  parts:
    step: camt:Strd[camt:RfrdDocAmt[camt:RmtdAmt[normalize-space()] or camt:CdtNoteAmt and not(camt:DuePyblAmt)]]
    amount: self::*[not(camt:RfrdDocInf) or camt:RfrdDocInf[not(.//camt:Cd = 'CREN')]]/camt:RfrdDocAmt/camt:RmtdAmt
    texts: ["camt:AddtlRmtInf[not(starts-with(., '?'))]"]
    structured: [camt:CdtrRefInf/camt:Ref, "camt:RfrdDocInf[not(.//camt:Cd = 'CREN')]/camt:Nb"]
    creditor_references: [camt:CdtrRefInf/camt:Ref]
  amounts:
    - self::camt:TxDtls/camt:Amt
    - camt:AmtDtls/camt:TxAmt/camt:Amt
    - camt:AmtDtls/camt:InstdAmt/camt:Amt
    # The amount of the entry is that of its only transaction, but it may include fees.
    - ancestor-or-self::camt:Ntry[not(camt:NtryDtls[2] or camt:NtryDtls/camt:TxDtls[2] or camt:NtryDtls/camt:Btch[1]/camt:NbOfTxs > 1)]/camt:Amt
  currency: "@Ccy"
  payee_accounts: [camt:RltdPties/camt:CdtrAcct/camt:Id/camt:IBAN, camt:RltdPties/camt:CdtrAcct/camt:Id/camt:Othr/camt:Id]
  own_accounts:
    - ancestor-or-self::camt:Ntry/../camt:Acct[1]/camt:Id/camt:IBAN
    - ancestor-or-self::camt:Ntry/../camt:Acct[1]/camt:Id/camt:Othr/camt:Id
    # Swiss banks name the QR-IBAN here, which differs from the account's IBAN.
    - ancestor-or-self::camt:Ntry/camt:NtryRef[starts-with(., 'CH') or starts-with(., 'LI')]
  shown:
    Returned: [camt:Amt, camt:AmtDtls/camt:TxAmt/camt:Amt, ancestor::camt:Ntry/camt:Amt]
    Currency: [camt:Amt/@Ccy, camt:AmtDtls/camt:TxAmt/camt:Amt/@Ccy, ancestor::camt:Ntry/camt:Amt/@Ccy]
    Reference: [camt:RmtInf//camt:Ref, camt:RmtInf//camt:Nb, "camt:Refs/camt:EndToEndId[. != 'NOTPROVIDED']"]
    Text: [camt:RmtInf/camt:Ustrd, ancestor-or-self::camt:Ntry/camt:AddtlNtryInf]
    Payer: camt:RltdPties/camt:Dbtr//camt:Nm
    Payee: camt:RltdPties/camt:Cdtr//camt:Nm
    Reason: [camt:RtrInf/camt:AddtlInf, camt:RtrInf/camt:Rsn/*]

rules:
  # Notifications of bookings (camt.054) have no balance.
  - {title: Overdrawn account, kind: filter, conditions: [[Closing balance, present, ""], [Closing balance, below, "0"]]}
  - {title: Our payment came back, kind: filter, direction: outgoing}
  - {title: A payment to us was taken back, kind: filter, direction: incoming}

# A message with an element around header and document stays whole: the paths above look inside it.
envelopes:
  - root: AppHdr
    is_header: true
    documents: /*[local-name() != 'AppHdr']

examples:
  - title: Money received, 1,000 or more
    query: //camt:Ntry[camt:CdtDbtInd = 'CRDT' and camt:Amt >= 1000]
    matches: [statement.xml]
  - title: Returned payments
    query: //camt:Ntry[camt:RvslInd = 'true' or .//camt:RtrInf]
    matches: [returned.xml]
  - title: A payment reference
    query: //camt:EndToEndId[. = 'INV-2026-0815']
    matches: [statement.xml]
  - title: One account
    query: //camt:Acct/camt:Id/camt:IBAN[. = 'XX00TEST0000000001']
    matches: [returned.xml, statement.xml]
