//! What the documents of a stream or stream set have shown of time, separately for dated and undated documents.

use sardonyx_index::bytes::{Read, Reader, Writer};

/// The time before the first document.
pub(crate) const NEVER: i64 = i64::MIN;

/// Where the timestamp of a document comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimeOrigin {
    /// The document is dated, and has arrived at this time.
    Stated { arrival: i64 },
    /// The document is undated.
    Arrival,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Clocks {
    /// The largest timestamp of all documents.
    pub(crate) latest: i64,
    /// The largest timestamp of a dated document.
    pub(super) dated: i64,
    /// When the last dated document arrived.
    pub(super) dated_arrival: i64,
    /// The largest and the smallest timestamp of an undated document.
    pub(super) undated: i64,
    pub(super) first_undated: i64,
    /// Whether stored data did not say which of its documents were dated.
    pub(super) has_unknown_origins: bool,
}

impl Default for Clocks {
    fn default() -> Clocks {
        Clocks {
            latest: NEVER,
            dated: NEVER,
            dated_arrival: NEVER,
            undated: NEVER,
            first_undated: i64::MAX,
            has_unknown_origins: false,
        }
    }
}

impl Clocks {
    /// The clocks after documents that may have been dated or undated.
    pub(crate) fn of_unknown_origins(latest: i64) -> Clocks {
        Clocks { latest, has_unknown_origins: latest != NEVER, ..Clocks::default() }
    }

    /// Lets the documents of unknown origins count as undated, unless a dated document has followed them.
    pub(super) fn assume_undated(&mut self) {
        if self.has_unknown_origins && self.dated == NEVER {
            self.has_unknown_origins = false;
            self.undated = self.latest;
            self.first_undated = self.first_undated.min(self.latest);
        }
    }

    #[inline]
    pub(super) fn observe(&mut self, clock: i64, origin: TimeOrigin) {
        self.latest = self.latest.max(clock);
        if let TimeOrigin::Stated { arrival } = origin {
            self.dated = if self.undated == NEVER { self.latest } else { self.dated.max(clock) };
            self.dated_arrival = self.dated_arrival.max(arrival).max(self.undated);
        } else {
            self.undated = self.undated.max(clock);
            self.first_undated = self.first_undated.min(clock);
        }
    }

    pub(super) fn merge(&mut self, other: &Clocks) {
        self.latest = self.latest.max(other.latest);
        self.dated = self.dated.max(other.dated);
        self.dated_arrival = self.dated_arrival.max(other.dated_arrival);
        self.undated = self.undated.max(other.undated);
        self.first_undated = self.first_undated.min(other.first_undated);
        self.has_unknown_origins |= other.has_unknown_origins;
    }

    pub(super) fn clamp(&mut self, now: i64) {
        for time in [&mut self.latest, &mut self.dated, &mut self.dated_arrival, &mut self.undated] {
            *time = now.min(*time);
        }
        if self.undated != NEVER {
            self.first_undated = self.first_undated.min(now);
        }
    }

    /// The lateness that applies: none after only undated documents. Documents of unknown origins count as undated once
    /// only undated documents have followed them for the length of the `setting`.
    #[inline]
    pub(super) fn lateness(&self, setting: i64) -> i64 {
        let is_undated = self.dated == NEVER
            && self.undated != NEVER
            && (!self.has_unknown_origins || self.undated - self.first_undated >= setting);
        if is_undated { 0 } else { setting }
    }

    /// Encodes everything except `latest`.
    pub(crate) fn write(&self, writer: &mut Writer) {
        for time in [self.dated, self.dated_arrival, self.undated, self.first_undated] {
            writer.write_i64(time);
        }
        writer.bytes.push(u8::from(self.has_unknown_origins));
    }

    pub(super) fn read(latest: i64, reader: &mut Reader<'_>) -> Read<Clocks> {
        Ok(Clocks {
            latest,
            dated: reader.read_i64()?,
            dated_arrival: reader.read_i64()?,
            undated: reader.read_i64()?,
            first_undated: reader.read_i64()?,
            has_unknown_origins: reader.take(1)?[0] != 0,
        })
    }
}
