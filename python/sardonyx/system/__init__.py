"""The operating system: atomic files, folders, paths and URIs, environment variables, shutdown."""
