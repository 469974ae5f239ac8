"""The service's Kafka clients. Only `settings` and `cluster` can be imported without the extra `kafka`."""
