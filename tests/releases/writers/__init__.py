"""Scripts that write the fixtures. Run each with the Python of the release that it records."""
