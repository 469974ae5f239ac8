//! A cache that shortens the search for crossed constants on a long series.
//!
//! The totals of a long series change little from one document to the next. So one search with wider bounds
//! (`crossings.rs`) finds the few windows that the next documents can take past a constant, and those documents search
//! only these windows.
//!
//! Without forecasts, 10,000 limits on the turnover of one busy account, in 1,000 windows, cost nearly four times as
//! much.

use super::arrival::Arrival;
use crate::plan::totals::amount::Amount;

/// Shorter series are searched from the root each time.
pub(super) const LONG_SERIES: usize = 128;
const INITIAL_HORIZON: usize = 16;
const MIN_HORIZON: usize = 2;
const MAX_HORIZON: usize = LONG_SERIES;

/// The nodes of the grouping's merge sort tree that can be crossed soon. A forecast is valid until its time or its
/// slack runs out, or the population changes, so it never changes an answer.
#[derive(Debug)]
pub(super) struct Forecast {
    pub(super) nodes: Vec<u32>,
    version: u64,
    /// The last timestamp for which the forecast is valid.
    pub(super) until: i64,
    /// The remaining sum of absolute changes that the forecast allows for. Each appended value reduces it.
    pub(super) slack: Amount,
    /// The number of values that the next forecast should last for.
    horizon: usize,
}

impl Forecast {
    /// Creates a forecast without nodes, assuming that the next values resemble the last values in size and spacing.
    pub(super) fn new(arrival: &Arrival<'_>, version: u64, former: Option<&Forecast>) -> Forecast {
        let horizon = former.map_or(INITIAL_HORIZON, |former| former.horizon);
        let start = arrival.series.len() - horizon;
        let span = arrival.series.time(start).map_or(0, |time| arrival.time.saturating_sub(time));
        let slack = arrival.series.movement_from(start) + arrival.movement();
        Forecast { nodes: Vec::new(), version, until: arrival.time.saturating_add(span), slack, horizon }
    }

    pub(super) fn covers(&self, arrival: &Arrival<'_>, version: u64) -> bool {
        self.version == version && arrival.time <= self.until && arrival.movement() <= self.slack
    }

    /// Halves or doubles the horizon, to balance the cost of making a forecast (`visited` nodes) with that of using it.
    pub(super) fn adapt(&mut self, visited: u64) {
        let used = (self.nodes.len() * self.horizon) as u64;
        if used > 2 * visited {
            self.horizon = MIN_HORIZON.max(self.horizon / 2);
        } else if 2 * used < visited {
            self.horizon = MAX_HORIZON.min(self.horizon * 2);
        }
    }
}
