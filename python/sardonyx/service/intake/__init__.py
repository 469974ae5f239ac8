"""From a payload and its origin to documents with their final ids."""
