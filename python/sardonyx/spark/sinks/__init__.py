"""Sinks store rows in directories, Delta tables and Kafka topics."""
