"""What fails today, by runner and switch. Delete a row when its fault is fixed: the switch then joins the mixes."""

EVERY_RUNNER = "*"

KNOWN_FAULTS = {}
