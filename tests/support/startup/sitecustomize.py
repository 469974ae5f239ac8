"""Prepares the Python processes that tests start; this folder is on their `PYTHONPATH`."""

import gc
import importlib.util
import os
import sys

_spec = importlib.util.spec_from_file_location("loopback", os.path.join(os.path.dirname(__file__), "..", "loopback.py"))
_loopback = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_loopback)
_loopback.install()

gc.set_threshold(5_000)  # most of these processes do little more than import, which makes no garbage

# Spark puts its archives first on the path of its workers. They hold no bytecode, so each worker would compile PySpark
# again; the installed package has the same code, compiled.
sys.path.sort(key=lambda entry: "/pyspark/python/lib/" in entry)
