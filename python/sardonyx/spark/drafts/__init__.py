"""Fields that are drafted from a sample of a column or of files.

`samples.py` says which documents a sample has, and `columns.py` and `files.py` fetch it. `drafting.py` hands it to the
drafts of `sardonyx.tables` on the driver. The fields are fixed before the query runs, so it rescues all other values.
"""
