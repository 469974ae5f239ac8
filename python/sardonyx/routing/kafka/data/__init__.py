"""The data plane of a site: documents are consumed, routed and matched in Kafka transactions."""
