"""From files to Arrow tables, and from these to Parquet, CSV or JSON Lines.

`reading.py` is the public call. It takes batches of documents from `sources.py`, and gives them to the picklable
`converter.py`, which arranges the fields by one of the `layouts.py`. `writing.py` puts the tables into files.
"""
