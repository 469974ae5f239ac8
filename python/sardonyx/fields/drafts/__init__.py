"""First drafts of fields. Sample documents or a schema fill an `Outline`, which names the fields and writes them."""

from sardonyx.fields.drafts.dumps import FoundDump, find_dump
from sardonyx.fields.drafts.outline import Outline
from sardonyx.fields.drafts.samples import SAMPLES, Draft, Value

__all__ = ["SAMPLES", "Draft", "FoundDump", "Outline", "Value", "find_dump"]
