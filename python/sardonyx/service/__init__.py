"""The service: publish and subscribe over HTTP, in one process with one database.

`sardonyx serve` runs it. Needs the extra `service`.
"""

from sardonyx.errors import MissingExtraError
from sardonyx.system.platforms import require_posix

try:
    require_posix("the service")
    import aiohttp  # noqa: F401
    import fastapi  # noqa: F401
    import prometheus_client  # noqa: F401
    import standardwebhooks  # noqa: F401
except ImportError as error:
    raise MissingExtraError(f"the service needs more packages: pip install 'sardonyx[service]' ({error})") from error

from sardonyx.service.app import create_app
from sardonyx.service.service import Service
from sardonyx.service.settings import ServiceSettings

__all__ = ["Service", "ServiceSettings", "create_app"]
