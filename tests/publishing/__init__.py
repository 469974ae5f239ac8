"""The layer `publishing`, as processes beside the service run it."""
