"""Kafka clients with safe settings, for the service, sites and Spark. Making a client needs the extra `kafka`."""
