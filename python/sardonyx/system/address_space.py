"""Running under a limit of address space, such as `ulimit -v` or `spark.executor.pyspark.memory`."""

from __future__ import annotations

import os
import sys

__all__ = ["spare_address_space"]


def spare_address_space() -> None:
    """Under such a limit, keep PyArrow's allocator from reserving 1 GiB at its first allocation.

    Once PyArrow is imported, only the allocator of its Python API can be replaced.
    """
    if sys.platform != "linux":
        return
    import resource

    if resource.getrlimit(resource.RLIMIT_AS)[0] == resource.RLIM_INFINITY:
        return
    if (pyarrow := sys.modules.get("pyarrow")) is None:
        os.environ.setdefault("MIMALLOC_ARENA_RESERVE", "64MiB")
    elif not pyarrow.default_memory_pool().max_memory():
        pyarrow.set_memory_pool(pyarrow.system_memory_pool())
