"""The area of an envelope that is stored whole: the areas of the documents in it."""

from __future__ import annotations

from collections.abc import Sequence

from sardonyx import _core
from sardonyx.inputs.envelopes import root_name
from sardonyx.inputs.splitting import decode
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.parts import PartPath
from sardonyx.publishing.areas.selection import MOST_REMARKS, DocumentArea, Part, union
from sardonyx.settings import Limits

__all__ = ["envelope_area"]


def envelope_area(
    profile: Profile, payload: bytes | str, contents: Sequence[DocumentArea], limits: Limits
) -> DocumentArea:
    """Combine the areas of an envelope's documents, given in document order. Raises `DocumentError`.

    The parts of the envelope are the parts of its documents, and each document that has no parts.
    """
    # A path of child steps also works from a document's element inside an envelope.
    steps = next((path for path in profile.document.part if _core.query_summary(path)["child_steps"] > 1), None)
    parts: list[Part] = []
    count = 0
    for area in contents:
        own = sum(len(part.positions) for part in area.parts) if steps else 0
        if own:
            parts += [Part(part.shape, positions=tuple(count + at for at in part.positions)) for part in area.parts]
        else:
            parts.append(Part(union([part.shape for part in area.parts]), positions=(count,)))
        count += own or 1
    remarks = tuple(dict.fromkeys(remark for area in contents for remark in area.remarks))[:MOST_REMARKS]
    unresolved = next(filter(None, (area.unresolved for area in contents)), None)
    tree, root = _core.Document.parse(decode(payload), limits.for_core(), payload), root_name(payload)
    for envelope in (each for each in profile.envelopes if each.root == root):
        documents = f"({envelope.documents})"
        xpath = f"{documents}/self::{steps[1:]} | {documents}[not(self::{steps[1:]})]" if steps else documents
        path = PartPath(xpath, profile.prefixes() | {"env": (envelope.namespace,)})
        if len(tree.extents(*path, limits.cost_limit)) == count:
            return DocumentArea(tuple(parts), remarks, unresolved, path)
    # Documents are nested in each other, so their positions are not known.
    return DocumentArea((Part(union([part.shape for part in parts])),), remarks, unresolved)
