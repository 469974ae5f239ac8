"""A Kafka site whose documents Spark routes."""
