"""Documents in several streams, and their notification ids under both rules."""

from sardonyx import Document
from sardonyx.notification_ids import notification_id

STREAMS = ["acme", "bolt", None]
DOCUMENTS = [Document("m1", "<a/>", stream) for stream in STREAMS]
PLAIN = "26755900aa8442d395e377d8cdde78de"
WITH_STREAM = [notification_id("acme", PLAIN), notification_id("bolt", PLAIN), PLAIN]
EXPECTED = {None: WITH_STREAM, "without_stream": [PLAIN] * 3, "with_stream": WITH_STREAM}
"""By rule, the ids of `DOCUMENTS` for the subscription `s1`."""
