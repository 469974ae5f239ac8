"""Kafka clients with safe settings, for the service, sites and Spark. `clients` needs the extra `kafka`."""
