"""Reference data: look-ups over the operator's tables, and the matching of filters that call `sx:lookup`."""
