"""Modules that have moved since a release. Tests import the writers with today's code, and releases run them."""

import importlib
from types import ModuleType


def first_of(*paths: str) -> ModuleType:
    """The first of these modules below `sardonyx` that the installed version has."""
    for path in paths[:-1]:
        try:
            return importlib.import_module(f"sardonyx.{path}")
        except ModuleNotFoundError as error:
            if not f"sardonyx.{path}".startswith(str(error.name)):
                raise
    return importlib.import_module(f"sardonyx.{paths[-1]}")
