"""Programs and stored data of earlier releases keep working."""
