"""The statements on the ledgers of the rules for missing payments. A ledger has the number of its subscription.

`heads.py` has the one row of each ledger and its unread documents, `entries.py` the facts with their links, and
`balances.py` the state of each invoice.
"""
