"""Tests of `sardonyx.kafka` that need no broker. The others share the Kafka of tests/routing/."""
