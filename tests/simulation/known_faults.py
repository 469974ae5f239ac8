"""What fails today, by runner and switch. Delete a row when its fault is fixed: the switch then joins the mixes."""

EVERY_RUNNER = "*"

PROGRESS = "rule 2: each input caps the watermark of the streams that it may carry"
DERIVED = "rule 2: a derived stream is an input, whose progress is what its producer has completed"
UPSTREAM = "rule 2: the progress of a pipeline or site is what its producer has completed"
HOLD_ENDS = "rule 3: what fires past a failing input is marked as uncertain"
SHRINKS = "the state shrinks to its windows, but replies are kept for the slowest stream of requests"
MARKED_TIE = "rule 6: an absence that a tie has decided is marked as uncertain"

KNOWN_FAULTS = {
    ("service", "slow_clock"): SHRINKS,
    ("service", "batches"): PROGRESS,
    ("service", "backlogs"): PROGRESS,
    ("service", "outages"): PROGRESS,
    ("service", "long_outages"): HOLD_ENDS,
    ("service", "derived_streams"): DERIVED,
    ("service", "marked_ties"): MARKED_TIE,
    ("prefilter", "partitions"): UPSTREAM,
    ("prefilter", "batches"): UPSTREAM,
    ("prefilter", "backlogs"): UPSTREAM,
    ("prefilter", "outages"): UPSTREAM,
    ("prefilter", "derived_streams"): DERIVED,
    ("prefilter", "marked_ties"): MARKED_TIE,
}
