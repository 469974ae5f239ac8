"""The rule for missing payments: a ledger in the store keeps the balance of each invoice, and reports unpaid invoices.

`settle` in `balances.py` is the only place that decides the amount owed. It is a pure function of the records in
`facts.py`, and its result does not depend on their order. It uses `bookings.py` to count each booking once,
`mentions.py` to find the names that a payment mentions, and `namesakes.py` to find the debts with these names.

- `reading.py` reads the facts from a document.
- `ledger.py` adds new facts to a rule's ledger, and settles the facts that they are linked with (`links.py`).
- `reports.py` writes the notifications of the invoices that are due.
- `keeper.py` keeps the ledgers of all rules current, and says when their deadlines must wait. `quota.py` bounds
  the ledgers of a tenant.
- `opening.py` decides which stored invoices a new rule watches, and `upgrade.py` converts a rule that ran as a join.
- `preview.py` settles the newest stored documents for a draft, and `views.py` reads the balances for pages.
"""
