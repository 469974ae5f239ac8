"""Reads for the HTTP API and the console; none waits for a writer."""
