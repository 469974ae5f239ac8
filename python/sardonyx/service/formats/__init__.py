"""What a stream's profile adds to publishing: envelopes, ids, areas and references."""
