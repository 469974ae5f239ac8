"""Restoring the active session of Spark."""

from unittest.mock import Mock

import pytest

from sardonyx.system.spark_sessions import keeping_active_session


def test_a_stopped_spark_does_not_hide_why_it_stopped():
    private = Mock()
    activate = private.active.return_value.createDataFrame
    activate.side_effect = AttributeError("'NoneType' object has no attribute 'sc'")
    with pytest.raises(RuntimeError, match="removed our application"), keeping_active_session(private):
        raise RuntimeError("Master removed our application")
    activate.assert_called_once()
