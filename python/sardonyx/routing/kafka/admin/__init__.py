"""What operators ask of a site. Everything is read from Kafka, so no worker has to run."""
