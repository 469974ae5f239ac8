"""From bytes to documents, for the command line, Spark and the service alike."""
