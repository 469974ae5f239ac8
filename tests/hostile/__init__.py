"""Documents and populations made to cost as much as they can, and what they do cost."""
