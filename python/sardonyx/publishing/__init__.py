"""The stages from a message to the log: ids, envelopes, recipients, areas, `once_per` and quotas, on batches.

It has no HTTP and no event loop. The service runs it on its publishing thread, and Spark's executors through `writer`.
"""

from sardonyx.errors import MissingExtraError

try:
    import shapely  # noqa: F401
except ImportError as error:
    raise MissingExtraError(f"publishing needs more packages: pip install 'sardonyx[service]' ({error})") from error
