"""The titles, texts and uncertainty marks of the notifications of joins."""
