"""Makes a rule of the fields that somebody has chosen. The console renders the form, and receives it.

`inputs.py` holds the typed and chosen texts, and `samples.py` the document whose fields are offered. `form.py` makes
the rule of both. It reads typed numbers and days with `values.py`, and checks the streams' clocks with `clocks.py`.
"""
