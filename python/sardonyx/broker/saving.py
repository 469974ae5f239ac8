"""The calls of a broker that write its index, and that write and read its join state."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from warnings import warn

from sardonyx.broker.internals import BrokerInternals
from sardonyx.errors import IndexFormatError
from sardonyx.joins.restarts import dropped_state_warnings
from sardonyx.joins.state_file import last_save
lazy from sardonyx.broker.files import state_file, time_settings, write_index
lazy from sardonyx.settings import checked
lazy from sardonyx.subscriptions.saved import spare_subscriptions
lazy from sardonyx.system.locations import local_path

__all__ = ["BrokerSaving"]


class BrokerSaving(BrokerInternals):
    """The members of `Broker` that save it, and restore its join state."""

    def save(self, path: str | os.PathLike[str]) -> str:
        """Write the compiled subscriptions to one binary file, atomically, for `load`; returns the hash of its content.

        The file also has the settings of time, but no document. The join state goes into a second file, whose name adds
        `.join-state`, and which only its owner may read. A broker without join state removes that file. Raises
        `SubscriptionFileError` if the index would replace a file of subscriptions, such as a YAML file.

        >>> import tempfile, pathlib
        >>> broker = Broker()
        >>> broker.register("1", "/a")
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     hash = broker.save(pathlib.Path(folder) / "one.sdx")
        ...     Broker.load(pathlib.Path(folder) / "one.sdx").match("<a/>")
        ['1']
        """
        file = self._saved_file(path, "the index file", "save")
        has_joins = self._index.joins > 0
        is_rewrite = self._serves_runner and has_joins and os.path.exists(file)
        # The state comes first: after a crash between the two, an outdated state would repeat alarms.
        if has_joins and self._joins.has_joined and not self._serves_runner:
            self._state_writer.save(state_file(file))
        elif not is_rewrite and os.path.exists(state_file(file)):
            state_file(file).unlink(missing_ok=True)
        joins = checked(self._settings).joins
        return write_index(file, self._index, time_settings(joins, self._declared_time, self._file_time))

    def _saved_file(self, path: str | os.PathLike[str], what: str, method: str) -> Path:
        file = local_path(path, what)
        if spare_subscriptions(file):
            self._losses.mistake("index_suffix", os.fspath(path), method)
        return file

    def save_state(self, path: str | os.PathLike[str], offsets: Mapping[str, int] | None = None) -> None:
        """Write only the join state, to a file that only its owner may read: waiting documents, and the watermarks.

        `offsets` say how far the program has read each of its inputs, as in `{"orders/0": 17}`. They are saved
        atomically with the state, so a program that resumes from them publishes no document twice.

        If this broker wrote the same file last, it appends only the changes since then. Now and then it replaces the
        file, as after an edit of joins. After a crash during a save, the file has the state of the save before.

        `restore_state` loads it into a broker that has the same subscriptions. Raises `OSError` if writing fails, and
        `SubscriptionFileError` as `save` does.
        """
        self._state_writer.save(self._saved_file(path, "the state file", "save_state"), offsets)

    def restore_state(self, path: str | os.PathLike[str]) -> dict[str, int] | None:
        """Replace the join state with the one that `save_state` wrote, and return the `offsets` of that save, if any.

        Subscriptions that had the same meaning then join the documents of that time; others join those published
        from now on. A warning names the saved joins that have changed or are not registered, since their state is
        dropped. Raises `IndexFormatError` if the file is not a saved state, is damaged, or is from a newer release.

        >>> import tempfile, pathlib
        >>> query = "//order->o[sku->a] JOIN{a = b, 1 h} //ship->s[sku->b]"
        >>> one, two = Broker(), Broker()
        >>> one.register("shipped", query, language="xscl")
        >>> two.register("shipped", query, language="xscl")
        >>> len(one.publish(Document("o1", "<order><sku>K</sku></order>")))
        0
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     one.save_state(pathlib.Path(folder) / "joins.state", {"orders/0": 1})
        ...     two.restore_state(pathlib.Path(folder) / "joins.state")
        {'orders/0': 1}
        >>> len(two.publish(Document("s1", "<ship><sku>K</sku></ship>")))
        1
        """
        with open(local_path(path, "the state file"), "rb") as file:
            _, offsets = self._restore(path, file.read())
        return offsets

    def _restore(self, path: str | os.PathLike[str], saved: bytes) -> tuple[int, dict[str, int] | None]:
        """Returns the number of saved joins whose state is dropped, and the saved offsets."""
        try:
            state, offsets = last_save(saved)
            changed, missing = self._joins.restore(state)
        except IndexFormatError as error:
            raise IndexFormatError(f"state file '{os.fspath(path)}': {error.message}") from None
        self._batches.holds.report()
        for warning in dropped_state_warnings(changed, missing) if self._joins.has_joined else ():
            warn(f"state file '{os.fspath(path)}': {warning}", stacklevel=3)
        return len(changed) + len(missing), offsets
