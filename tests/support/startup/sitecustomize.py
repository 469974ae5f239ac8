"""Installs the loopback guard in the Python processes that tests start; this folder is on their `PYTHONPATH`."""

import importlib.util
import os

_spec = importlib.util.spec_from_file_location("loopback", os.path.join(os.path.dirname(__file__), "..", "loopback.py"))
_loopback = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_loopback)
_loopback.install()
