"""Another name for `sardonyx.workloads`, which programs written for release f61aa92 import."""

from sardonyx.workloads import *  # noqa: F403
from sardonyx.workloads import __all__ as __all__
