"""What fails today, by runner and switch. Delete a row when its fault is fixed: the switch then joins all mixes."""

OWN_TIME = "rule 1: a join has the time of the streams that it reads"
PROGRESS = "rule 2: each input caps the watermark of the streams that it may carry"
LOWER_BOUND = "rule 5: a window may have a lower bound"
MARKED_TIE = "rule 6: an absence that a tie has decided is marked as uncertain"
ONE_PAUSE = "rule 6: one pause notifies once"

KNOWN_FAULTS = {
    ("engine", "slow_clock"): OWN_TIME,
    ("engine", "fast_clock"): OWN_TIME,
    ("engine", "batches"): PROGRESS,
    ("engine", "backlogs"): PROGRESS,
    ("engine", "outages"): PROGRESS,
    ("engine", "long_outages"): PROGRESS,
    ("engine", "lower_bounds"): LOWER_BOUND,
    ("engine", "marked_ties"): MARKED_TIE,
    ("engine", "tied_pauses"): ONE_PAUSE,
}
