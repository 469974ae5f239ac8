"""The console counts only a bounded number of the matches that the stored count lacks."""

from unittest.mock import AsyncMock

from sardonyx.service.console import alert_list
from sardonyx.service.maintenance import Maintenance
from sardonyx.store.service import matches
from sardonyx.store.service.maintenance.counting import count_matches
from tests.service.tenants.conftest import on_both


@on_both
def test_a_count_that_is_cut_short_says_so(site, monkeypatch):
    def shown():
        pages = (user.get(f"/subscriptions/{name}") for name in "ab")
        return [page.partition("Matches since saved</dt><dd>")[2].partition("<")[0] for page in pages]

    monkeypatch.setattr(matches, "_MOST_UNCOUNTED", 3)
    monkeypatch.setattr(alert_list, "SMALL_CHART_ROWS", 2)
    monkeypatch.setattr(Maintenance, "watch", AsyncMock())
    user = site.start()
    for name in "ab":
        user.subscribe(name, f"/{name}")
    user.publish_many("shop", {str(at): f"<{name}/>" for at, name in enumerate("aaaaabb")})
    assert shown() == ["3+", "2"]
    assert "<b>3+</b>" in user.get("/subscriptions")
    while count_matches(site.service.store, 7, can_wait=False):
        pass
    assert shown() == ["5", "2"]
