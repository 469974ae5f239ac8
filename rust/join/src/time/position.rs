//! How far the time of one stream set has come, and which kind of document moves it. `mod.rs` gives the reasons.

use super::clocks::{Clocks, NEVER};
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::ops::Range;

/// The part of a stream set's time that is saved.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Position {
    pub(super) clocks: Clocks,
    /// Earlier documents are late, and earlier timers have fired.
    pub(super) watermark: i64,
    /// The state before this time is freed, and earlier results are final. This is the watermark, except after only
    /// undated documents: then it stays `lateness` behind, for the sake of a first dated document.
    pub(super) settled: i64,
    /// Set while arrivals move the watermark. A dated document takes the watermark back, but not below this time.
    pub(super) floor: Option<i64>,
    /// The times that arrivals had settled before the watermark went back.
    pub(super) passed: Range<i64>,
}

impl Default for Position {
    fn default() -> Position {
        Position::at(Clocks::default(), NEVER)
    }
}

impl Position {
    /// A position whose watermark no document can take back further than to `watermark`.
    pub(crate) fn at(clocks: Clocks, watermark: i64) -> Position {
        let floor = (clocks.dated == NEVER).then_some(watermark);
        Position { clocks, watermark, settled: watermark, floor, passed: NEVER..NEVER }
    }

    /// Lets no document take the watermark back if the documents so far may have been dated.
    pub(super) fn keep_unknown_past(&mut self) {
        if self.clocks.has_unknown_origins {
            self.floor = self.floor.map(|_| self.watermark);
        }
    }

    #[inline]
    pub(super) fn lateness(&self, setting: i64) -> i64 {
        if self.floor.is_some() { self.clocks.lateness(setting) } else { setting }
    }

    /// The watermark that the documents so far allow, if no input is read beyond `limit`.
    #[inline]
    pub(super) fn goal(&self, setting: i64, limit: i64) -> i64 {
        let clock = if self.floor.is_some() { self.clocks.latest } else { self.clocks.dated };
        clock.min(limit).saturating_sub(self.lateness(setting))
    }

    /// Whether dated documents hold the watermark behind undated ones.
    #[inline]
    pub(super) fn is_lagging(&self) -> bool {
        self.floor.is_none() && self.clocks.dated != NEVER && self.clocks.dated < self.clocks.undated
    }

    /// Lets dated documents move the watermark from now on. If arrivals have moved it so far, it goes back to
    /// `watermark`. Returns whether it went back.
    #[inline]
    pub(super) fn follow_dated(&mut self, watermark: i64) -> bool {
        let Some(floor) = self.floor.take() else { return false };
        let watermark = watermark.max(floor);
        if watermark < self.settled {
            let start = if self.clocks.has_unknown_origins { floor } else { self.clocks.first_undated };
            let start = if self.passed.end > watermark { start.min(self.passed.start) } else { start };
            self.passed = start..self.settled.max(self.passed.end);
            self.settled = watermark;
        }
        let goes_back = watermark < self.watermark;
        self.watermark = self.watermark.min(watermark);
        goes_back
    }

    /// Lets arrivals move the watermark. That frees the dated documents, so their partners are late from now on.
    pub(super) fn follow_arrivals(&mut self, longest_window: i64) {
        self.floor = Some(self.clocks.dated.saturating_add(longest_window).saturating_add(1).max(self.watermark));
    }

    /// Sets all times back to `now`, after the system clock was wrong.
    pub(super) fn clamp(&mut self, now: i64, setting: i64) {
        self.clocks.clamp(now);
        self.watermark = self.watermark.min(now.saturating_sub(self.lateness(setting)));
        self.settled = self.settled.min(self.watermark);
        self.floor = self.floor.map(|floor| floor.min(self.watermark));
        self.passed.end = self.passed.end.min(self.watermark);
    }

    /// Encodes everything except the largest timestamp and the watermark.
    pub(crate) fn write(&self, writer: &mut Writer) {
        self.clocks.write(writer);
        [self.settled, self.passed.start, self.passed.end].into_iter().for_each(|time| writer.write_i64(time));
        writer.option(self.floor, Writer::write_i64);
    }

    pub(super) fn read(latest: i64, watermark: i64, reader: &mut Reader<'_>) -> Read<Position> {
        Ok(Position {
            clocks: Clocks::read(latest, reader)?,
            watermark,
            settled: reader.read_i64()?,
            passed: reader.read_i64()?..reader.read_i64()?,
            floor: reader.option(Reader::read_i64)?,
        })
    }
}
