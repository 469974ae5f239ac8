"""Whether source, subscriptions and sink of a pipeline are there: asked before Spark starts, which is slow to tell."""

from __future__ import annotations

import glob
import os
import re
from collections import deque
from collections.abc import Mapping
from urllib.parse import urlsplit

from sardonyx.broker import load_index
from sardonyx.errors import SettingsError
from sardonyx.subscriptions import is_index
from sardonyx.subscriptions.sources import read

_WILDCARD = re.compile(r"(?<!\\)[*?\[{]")


def default_file_system_is_local(spark: Mapping[str, str]) -> bool:
    """Whether Spark, with these settings, is sure to take a path without a scheme for a local one."""
    configured = any(name in os.environ for name in ("HADOOP_CONF_DIR", "PYSPARK_GATEWAY_PORT"))
    return not configured and spark.get("spark.hadoop.fs.defaultFS", "file:").startswith("file:")


def check_source(path: str, is_stream: bool) -> None:
    """Raise `SettingsError` if nothing is at a source's path; of a pattern a stream needs only the folder.

    Paths on other file systems than the local one are left to Spark.
    """
    local = _local(path)
    if local is None:
        return
    # As in a pipeline, a name that exists is literal, whatever signs it has.
    steps = local.split("/")
    literal = next(filter(os.path.exists, ("/".join(steps[:count]) for count in range(len(steps), 0, -1))), "")
    wild = _WILDCARD.search(local, len(literal))
    if wild is None:
        _need(os.path.exists(local), f"the source {path} does not exist")
        _need(_allows(local, os.R_OK), f"the source {path} cannot be read: permission denied")
        return
    folder = os.path.dirname(local[: wild.start()]) or os.curdir
    _need(os.path.isdir(folder), f"the source {path} is a glob pattern below {folder}, which is not a folder")
    # Python knows no alternatives in braces.
    pattern = local[len(literal) :]
    has_match = is_stream or "{" in pattern or any(glob.iglob(glob.escape(literal) + pattern, recursive=True))
    _need(has_match, f"the source {path} is a glob pattern that matches no file")


def check_subscriptions(path: str) -> None:
    """Read subscriptions through, without compiling them; raises the errors of `sardonyx.subscriptions`."""
    if is_index(path):
        load_index(path, mapped=True)
    else:
        deque(read(path), maxlen=0)


def check_sink(path: str, is_new: bool) -> None:
    """Raise `SettingsError` if a folder for results cannot be made or written to, or `is_new` and holds something."""
    from sardonyx.spark.sinks.results import INCOMPLETE, incomplete_message  # needs the extra `spark`
    from sardonyx.spark.sinks.run_files import STAGING

    local = _local(path)
    if local is None:
        return
    place = os.path.abspath(local)
    while not os.path.lexists(place):
        place = os.path.dirname(place)
    entries = set(os.listdir(local)) - {STAGING} if is_new and os.path.isdir(local) else set()
    _need(INCOMPLETE not in entries, incomplete_message(path))
    remedy = "replace them with --overwrite (sink.overwrite), or use another folder, or a stream with --checkpoint"
    _need(not entries, f"the sink {path} holds results already; {remedy}")
    _need(os.path.isdir(place), f"the sink {path} cannot be a folder: {place} is not a folder")
    _need(_allows(place, os.W_OK | os.X_OK), f"the sink {path} cannot be written: permission denied for {place}")


def _local(path: str) -> str | None:
    parts = urlsplit(path)
    return path if not parts.scheme else parts.path if parts.scheme == "file" else None


def _allows(path: str, mode: int) -> bool:
    return os.access(path, mode, effective_ids=os.access in os.supports_effective_ids)


def _need(holds: bool, message: str) -> None:
    if not holds:
        raise SettingsError(message)
