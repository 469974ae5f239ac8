"""First drafts of fields. Sample documents or a schema fill an `Outline`, from which `Columns` makes the fields."""

from sardonyx.fields.drafts.columns import Columns, Naming
from sardonyx.fields.drafts.dumps import FoundDump, find_dump
from sardonyx.fields.drafts.outline import Outline
from sardonyx.fields.drafts.samples import SAMPLES, Draft, Value

__all__ = ["SAMPLES", "Columns", "Draft", "FoundDump", "Naming", "Outline", "Value", "find_dump"]
