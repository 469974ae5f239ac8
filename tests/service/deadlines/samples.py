"""Uploading samples to a rig."""

from sardonyx.publishing.identity import content_id
from sardonyx.service.accounts import tenants
from sardonyx.store import samples
from sardonyx.store.scope import Tenant


def become(rig, tenant):
    if tenant is not None:
        streams = ("shop", "depot")
        rig.run(tenants.put(rig.service, Tenant(tenant, streams, publish_streams=streams)))
    rig.become(tenant)


def upload(rig, *documents):
    payloads = {document: document.payload.encode() for document in documents}
    rows = [
        samples.Sample(document.stream, content_id(payload), document.document_id, None, None, payload)
        for document, payload in payloads.items()
    ]
    samples.add(rig.account.store, rig.account.scope, rows, rig.clock.now())


def finish_replay(rig):
    while rig.service.stages.joins.rebuild():
        pass
