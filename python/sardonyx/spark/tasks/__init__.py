"""Tasks turn the documents of a source into rows. They run in Python workers, and need no JVM."""
