"""Several processes of one service, whose source is a Spark job."""

from pathlib import Path
from typing import Any

from sardonyx.service import Service
from sardonyx.service.sharing import share_settings
from sardonyx.store.pipelines import Key
from tests.service.conftest import make

KEY = Key("pipeline:job", "s")


def streams(**options: Any) -> dict[str, Any]:
    repeats = {"skip_repeated_records": True} if "record" in options else {}
    return {"s": {"sources": [{"pipeline": "job", **repeats, **options}]}}


class Services:
    """The processes of one store. None of them works in the background."""

    def __init__(self, folder: Path, url: str) -> None:
        self.folder, self.url, self.all = folder, url, list[Service]()
        self.active = self.standby()
        self.take_over(self.active)

    def standby(self, **settings: Any) -> Service:
        self.all.append(make(self.folder / str(len(self.all)), **{"store": self.url, "streams": streams(), **settings}))
        return self.all[-1]

    def take_over(self, service: Service) -> None:
        if self.active.stages.claim is not None:
            self.active.stages.claim.release()
        service.claim()
        share_settings(service.stages)
        self.active = service

    def restart(self, **settings: Any) -> None:
        self.take_over(self.standby(**settings))
