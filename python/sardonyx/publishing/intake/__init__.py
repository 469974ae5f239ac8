"""From messages to documents: decoding, envelopes, ids and duplicates, for every origin."""
