"""One package or module for each protocol: a kind of source, a kind of endpoint, or both."""
