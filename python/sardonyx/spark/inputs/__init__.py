"""From files to rows of documents."""
