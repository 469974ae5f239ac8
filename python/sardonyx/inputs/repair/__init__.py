"""The setting `Limits.repair`: mend the characters of a malformed document, but never its structure.

A recovering parser, such as libxml2's, is not used: it drops text, and closes the elements of a truncated file.
"""

from sardonyx.inputs.repair.repairer import Repairer
from sardonyx.inputs.repair.tally import RepairTally

__all__ = ["RepairTally", "Repairer"]
