//! Reads the measures of stored tuples, and derives how long a tuple is needed.
//!
//! A tuple is kept only for the queries whose thresholds it passes. A small order need not stay for the long window of
//! a query on large orders.

use super::tuple::Tuple;
use super::values::Values;
use crate::plan::parts::OperandId;
use crate::plan::parts::Parts;
use crate::plan::patterns::bounds::{Dimension, Measures};
use crate::plan::patterns::measures::Measure;
use crate::plan::population::Population;

impl Tuple {
    pub(crate) fn root_measure(&self, operand: OperandId, values: &Values) -> Option<Measure> {
        self.value(operand, 0).map(|value| values.measure(value))
    }
}

impl Measures {
    /// Collects the measures of each operand in a pair, and its gap. A single tuple counts as the right side.
    pub(crate) fn of(right: &Tuple, left: Option<&Tuple>, parts: &Parts, values: &Values) -> Measures {
        let mut measures = Measures::default();
        for (is_left, tuple) in [(false, right)].into_iter().chain(left.map(|left| (true, left))) {
            for cells in tuple.cells.chunk_by(|a, b| a.operand == b.operand) {
                let operand = cells[0].operand;
                if parts
                    .operands
                    .get(operand)
                    .is_some_and(|stored_operand| stored_operand.reading.measure_number().is_some())
                {
                    let measure = match cells {
                        [only] => values.measure(only.value),
                        _ => Measure::union(&Vec::from_iter(
                            cells.chunk_by(|a, b| a.value == b.value).map(|same| values.measure(same[0].value)),
                        )),
                    };
                    measures.0.push((Dimension { is_left, operand }, measure));
                }
            }
        }
        if let Some(gap) = left.map(|left| right.time.saturating_sub(left.time)) {
            measures.add_gaps(gap, gap);
        }
        measures
    }
}

impl Population {
    /// Returns the last watermark at which a tuple may find a partner (`i64::MAX`: for ever), or `None` if no query
    /// needs the tuple.
    pub(crate) fn needed_until(&self, tuple: &Tuple, values: &Values) -> Option<i64> {
        let bounded = self
            .bounded_readers(tuple.source)
            .and_then(|readers| readers.pairs.longest_window(&Measures::of(tuple, None, self.parts(), values)));
        let window = self.parts().sources.get(tuple.source)?.longest_window().max(bounded)?;
        Some(if window == i64::MAX { window } else { tuple.time.saturating_add(window) })
    }
}
