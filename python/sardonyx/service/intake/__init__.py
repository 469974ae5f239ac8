"""From the documents of sources and requests to the log: reading, backpressure and the publishing thread."""
