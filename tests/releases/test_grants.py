"""A tenant's endpoint that release 30c70b4 allowed by the operator's networks waits for a grant."""

from pathlib import Path

from sardonyx.service.accounts.grants import NO_GRANT
from tests.releases.archives import extract
from tests.releases.writers import backlogs

FIXTURE = Path(__file__).with_name("fixtures") / "30c70b4" / "backlogs"


def test_the_endpoint_is_paused_with_its_backlog(tmp_path):
    """With the line of the notice, `test_backlogs.py` delivers that backlog."""
    extract(FIXTURE / "sqlite.tar.xz", tmp_path)
    with backlogs.resumed(tmp_path, None, grants=False) as (session, site):
        endpoint = session.tenant.get("/v1/endpoints/hook")
        assert endpoint["paused_reason"] == NO_GRANT
        assert endpoint["waiting"] > 0
        session.client.portal.call(session.service.report_conditions)
        notices = (session.service.document(each.number) for each in session.service.documents(stream="notices"))
        (notice,) = (each.payload.decode() for each in notices if b"grants-missing" in each.payload)
        assert 'tenant_networks: ["127.0.0.1/32"]' in notice
        assert site.received == []
