title: Invoices (UBL and CII)
about: Companies send each other invoices and credit notes in UBL or CII, on the Peppol network too.

namespaces:
  ubl: urn:oasis:names:specification:ubl:schema:xsd:*
  cac: urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2
  cbc: urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2
  rsm: urn:un:unece:uncefact:data:standard:CrossIndustryInvoice:100
  ram: urn:un:unece:uncefact:data:standard:ReusableAggregateBusinessInformationEntity:100
  udt: urn:un:unece:uncefact:data:standard:UnqualifiedDataType:100

time_is_business_date: true

document:
  root: /ubl:* | /rsm:CrossIndustryInvoice
  # Every supplier has a number 1.
  id:
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/*[self::cbc:EndpointID or self::cac:PartyTaxScheme or self::cac:PartyName]
    - /ubl:*/cbc:ID
    - /rsm:*/*/*/ram:SellerTradeParty/ram:Name
    - /rsm:*/rsm:ExchangedDocument/ram:ID
  sender:
    # Other documents than invoices are numbered by other parties.
    - >-
      (/ubl:*/cac:SenderParty | /ubl:DespatchAdvice/cac:DespatchSupplierParty/cac:Party | /ubl:Catalogue/cac:ProviderParty
      | /ubl:OrderResponse/cac:SellerSupplierParty/cac:Party
      | (/ubl:Order | /ubl:OrderChange | /ubl:OrderCancellation)/cac:BuyerCustomerParty/cac:Party)
      /*[self::cbc:EndpointID or self::cac:PartyIdentification or self::cac:PartyName]
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyTaxScheme/cbc:CompanyID
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyLegalEntity/cbc:CompanyID
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cbc:EndpointID
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyIdentification/cbc:ID
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyLegalEntity/cbc:RegistrationName
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyName/cbc:Name
    - /rsm:*/*/*/ram:SellerTradeParty/ram:SpecifiedTaxRegistration/ram:ID
    - /rsm:*/*/*/ram:SellerTradeParty/ram:SpecifiedLegalOrganization/ram:ID
    - /rsm:*/*/*/ram:SellerTradeParty/ram:URIUniversalCommunication/ram:URIID
    - /rsm:*/*/*/ram:SellerTradeParty/*[self::ram:ID or self::ram:GlobalID]
    - /rsm:*/*/*/ram:SellerTradeParty/ram:Name
  qualifiers: [/ubl:*/cbc:InvoiceTypeCode, /ubl:*/cbc:CreditNoteTypeCode, /rsm:*/rsm:ExchangedDocument/ram:TypeCode]
  time: [/ubl:*/cbc:IssueDate, /rsm:*/rsm:ExchangedDocument/ram:IssueDateTime/udt:DateTimeString]
  title:
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyLegalEntity/cbc:RegistrationName
    - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyName/cbc:Name
    - /ubl:*/cbc:ID
    - /rsm:*/*/*/ram:SellerTradeParty/ram:Name
    - /rsm:*/rsm:ExchangedDocument/ram:ID

# An invoice with one of these type codes is a credit note: see the rule BR-CL-01 of EN 16931.
display:
  - label: Invoice
    path:
      - /ubl:Invoice[not(cbc:InvoiceTypeCode[matches(., '^\s*(81|83|261|262|296|308|381|396|420|458|502|503|532)\s*$')])]/cbc:ID
      - /rsm:*/rsm:ExchangedDocument[not(ram:TypeCode[matches(., '^\s*(81|83|261|262|296|308|381|396|420|458|502|503|532)\s*$')])]/ram:ID
    headline: Invoice {}
    in_rules: false
  - label: Credit note
    path:
      - /ubl:CreditNote/cbc:ID
      - /ubl:Invoice[cbc:InvoiceTypeCode[matches(., '^\s*(81|83|261|262|296|308|381|396|420|458|502|503|532)\s*$')]]/cbc:ID
      - /rsm:*/rsm:ExchangedDocument[ram:TypeCode[matches(., '^\s*(81|83|261|262|296|308|381|396|420|458|502|503|532)\s*$')]]/ram:ID
    headline: Credit note {}
    in_rules: false
  - label: Order
    path: /ubl:Order/cbc:ID
    headline: Order {}
    in_rules: false
  - label: Number
    path: /ubl:*[not(self::ubl:Invoice or self::ubl:CreditNote or self::ubl:Order)]/cbc:ID
    headline: Document {}
  - label: Supplier
    path:
      - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyLegalEntity/cbc:RegistrationName
      - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyName/cbc:Name
      - /ubl:*/cac:AccountingSupplierParty/cac:Party/cbc:EndpointID
      - /rsm:*/*/*/ram:SellerTradeParty/ram:Name
    headline: " from {}"
  - label: Customer
    path:
      - /ubl:*/*[self::cac:AccountingCustomerParty or self::cac:BuyerCustomerParty]/cac:Party/cac:PartyLegalEntity/cbc:RegistrationName
      - /ubl:*/*[self::cac:AccountingCustomerParty or self::cac:BuyerCustomerParty]/cac:Party/cac:PartyName/cbc:Name
      - /rsm:*/*/*/ram:BuyerTradeParty/ram:Name
  - label: Amount
    path:
      - /ubl:*/*[self::cac:LegalMonetaryTotal or self::cac:AnticipatedMonetaryTotal]/cbc:PayableAmount
      - /rsm:*/*/*/ram:SpecifiedTradeSettlementHeaderMonetarySummation/ram:DuePayableAmount
    type: number
    unit: [/ubl:*/*/cbc:PayableAmount/@currencyID, /ubl:*/cbc:DocumentCurrencyCode, /rsm:*/*/*/ram:InvoiceCurrencyCode]
    headline: ": {}"
  - label: Issued
    path: [/ubl:*/cbc:IssueDate, /rsm:*/rsm:ExchangedDocument/ram:IssueDateTime/udt:DateTimeString]
    type: date
  - label: Due
    path:
      - /ubl:*/cbc:DueDate
      - /ubl:*/cac:PaymentMeans/cbc:PaymentDueDate
      - /rsm:*/*/*/ram:SpecifiedTradePaymentTerms/ram:DueDateDateTime/udt:DateTimeString
    type: date
    headline: ", due {}"

rule_fields:
  - label: Number
    path: [/ubl:*/cbc:ID, /rsm:*/rsm:ExchangedDocument/ram:ID]
  - label: Supplier's VAT number
    path:
      - /ubl:*/cac:AccountingSupplierParty/cac:Party/cac:PartyTaxScheme[cac:TaxScheme/cbc:ID = 'VAT']/cbc:CompanyID
      - /rsm:*/*/*/ram:SellerTradeParty/ram:SpecifiedTaxRegistration/ram:ID[@schemeID = 'VA']
  - label: Buyer reference
    path: [/ubl:*/cbc:BuyerReference, /rsm:*/*/*/ram:BuyerReference]
  - label: Order number
    path: [/ubl:*/cac:OrderReference/cbc:ID, /rsm:*/*/*/ram:BuyerOrderReferencedDocument/ram:IssuerAssignedID]
  - label: Payment reference
    path: [/ubl:*/cac:PaymentMeans/cbc:PaymentID, /rsm:*/*/*/ram:PaymentReference]
  # Different accounts do not make equal references safe, because a bank need not report the payee's account.
  - label: Reference
    path:
      - /ubl:*/cac:PaymentMeans/cbc:PaymentID[normalize-space()]
      - /rsm:*/*/*/ram:PaymentReference[normalize-space()]
      - /ubl:*/cbc:ID
      - /rsm:*/rsm:ExchangedDocument/ram:ID
    repeats: true
    caveat: Reference is an invoice's number or its payment reference.

# A credit note states a positive amount, so it must neither raise a total of invoices nor wait for a payment.
types:
  - name: invoice
    test:
      - &invoice_root /ubl:Invoice or /rsm:CrossIndustryInvoice
      - &no_credit not((/*/cbc:InvoiceTypeCode | /*/rsm:ExchangedDocument/ram:TypeCode)[matches(., '^\s*(81|83|261|262|296|308|381|396|420|458|502|503|532)\s*$')])
    default_for: [total, reply]
    caveats:
      filter: Credit notes do not count.
      total: Credit notes are neither added nor subtracted. An invoice that comes again, corrected or in another syntax, counts again.
      absence: Credit notes await no reply, and do not end an invoice's deadline.
  - name: payable invoice
    test:
      - *invoice_root
      - *no_credit
      - not((/*/cac:LegalMonetaryTotal/cbc:PayableAmount | /rsm:*/*/*/*/ram:DuePayableAmount)[number() <= 0])
    default_for: [absence]
    caveats:
      filter: Credit notes, and invoices with nothing to pay, do not count.
      total: Credit notes and negative invoices are neither added nor subtracted.
      absence: >-
        Credit notes, and invoices with nothing to pay, await no payment. A credit note does not end an invoice's
        deadline, and the invoice's own due date does not move it.
  - name: credit note
    test: /ubl:CreditNote or (/*/cbc:InvoiceTypeCode | /*/rsm:ExchangedDocument/ram:TypeCode)[matches(., '^\s*(81|83|261|262|296|308|381|396|420|458|502|503|532)\s*$')]
  - name: invoice or credit note
    test: /ubl:Invoice or /ubl:CreditNote or /rsm:CrossIndustryInvoice
    default_for: [filter]
    caveats:
      total: Credit notes count like invoices, so their amounts are added, not subtracted.

payable:
  references: [cbc:ID, cac:PaymentMeans/cbc:PaymentID, rsm:ExchangedDocument/ram:ID, "*/*/ram:PaymentReference"]
  amount: Amount
  ambiguous: Reference
  payment_references: [cac:PaymentMeans/cbc:PaymentID, "*/*/ram:PaymentReference"]
  type: invoice or credit note
  credit_note_type: credit note
  credited: [cac:BillingReference/cac:InvoiceDocumentReference/cbc:ID, "*/*/ram:InvoiceReferencedDocument/ram:IssuerAssignedID"]
  number: Number
  suppliers: [Supplier's VAT number, Supplier]
  customer: Customer
  issued: Issued
  due: Due
  accounts:
    - cac:PaymentMeans/cac:PayeeFinancialAccount/cbc:ID
    - "*/*/*/ram:PayeePartyCreditorFinancialAccount/*[self::ram:IBANID or self::ram:ProprietaryID]"

rules:
  - {title: Unpaid after 30 days, kind: absence, direction: outgoing}
  - {title: Not paid by the customer after 30 days, kind: absence, direction: incoming}
  - {title: "Amount of 10,000 or more", kind: filter, conditions: [[Amount, at_least, "10000"]]}
  - {title: Same number twice, kind: total, key: Number, days: 90}

envelopes:
  - root: StandardBusinessDocument
    namespace: http://www.unece.org/cefact/namespaces/StandardBusinessDocumentHeader
    documents: /env:*/*[not(self::env:StandardBusinessDocumentHeader)]
    header: /env:*/env:StandardBusinessDocumentHeader  # receivers route by it

examples:
  - title: More than 10,000 to pay
    query: //cac:LegalMonetaryTotal[cbc:PayableAmount > 10000]
    matches: [machine.xml]
  - title: More than 10,000 to pay, in UBL or CII
    query: //cac:LegalMonetaryTotal/cbc:PayableAmount[. > 10000] | //ram:DuePayableAmount[. > 10000]
    matches: [crane-cii.xml, machine.xml]
  - title: Invoices to one customer
    query: //cac:AccountingCustomerParty//cbc:EndpointID[. = '0088:4000001000005']
    matches: [machine.xml, paper-returned.xml]
  - title: Credit notes
    query: //ubl:CreditNote
    matches: [paper-returned.xml]
  - title: Without a buyer reference
    query: //ubl:Invoice[not(cbc:BuyerReference or cac:OrderReference)]
    matches: [paper.xml]
