"""`sardonyx run --prefilter`: Spark selects the documents that the service may need, and the service does the rest."""
