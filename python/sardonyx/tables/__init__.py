"""From files to Arrow tables, and from these to Parquet, CSV or JSON Lines.

`reading.py` is the public call. It takes batches of documents from `sources.py` or `in_memory.py`, and gives them to
the picklable `converter.py`, which arranges the fields by one of the `layouts.py`. `writing.py` puts the tables into
files, and `former_tables.py` removes the tables that these replace.

A draft begins with a sample. In the first pass (`passes.py`), the core reports the documents with new features, and
only these extend the draft. Keys are a record's byte offset and its positions in arrays, not counters, so they do not
depend on how the input is divided.
"""
