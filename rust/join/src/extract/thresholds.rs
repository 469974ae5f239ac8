//! Computes the measures of an optional test that compares a threshold (`plan/variants/optional.rs`).

use crate::plan::patterns::measures::Measure;
use crate::plan::patterns::paths::CompiledPath;
use crate::plan::patterns::thresholds::AncestorMeasures;
use sardonyx_document::NodeId;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::ConstantRef;

/// The work on one comparison for one document.
///
/// Each comparison has its own allowance, so an expensive one fails only for the subscribers who use it.
pub(super) struct ThresholdSearch<'s> {
    comparison: &'s CompiledPath,
    /// The smallest bound of any query, and the constants with which the comparison holds for that bound.
    loosest: i64,
    constants: Vec<ConstantRef<'s>>,
    ancestors: AncestorMeasures,
    /// The last context node with its measure. The lines of an order may all have that order as their context.
    latest: Option<(NodeId, i64)>,
    pub(super) remaining: u64,
}

impl<'s> ThresholdSearch<'s> {
    pub(super) fn new(comparison: &'s CompiledPath, loosest: i64, allowance: u64) -> ThresholdSearch<'s> {
        ThresholdSearch {
            comparison,
            loosest,
            constants: comparison.constants(&[loosest]),
            ancestors: AncestorMeasures::default(),
            latest: None,
            remaining: allowance,
        }
    }

    /// Returns the measure at a context node, `Some(None)` if no query accepts it, and `None` if the allowance runs out.
    pub(super) fn measure(&mut self, evaluator: &mut Evaluator<'s>, node: NodeId) -> Option<Option<Measure>> {
        let rank = match self.latest {
            Some((latest, rank)) if latest == node => rank,
            _ => self.rank(evaluator, node)?,
        };
        self.latest = Some((node, rank));
        Some((rank >= self.loosest).then_some(Measure::UpTo(rank)))
    }

    fn rank(&mut self, evaluator: &mut Evaluator<'s>, node: NodeId) -> Option<i64> {
        let query = self.comparison.query();
        let threshold = &self.comparison.thresholds[0];
        if !threshold.decides(query) {
            evaluator.allow(self.remaining);
            let holds = evaluator.boolean_at(query, &self.constants, node);
            self.remaining = self.remaining.saturating_sub(evaluator.cost());
            if !holds.ok()? {
                return Some(Measure::NONE.limit());
            }
        }
        threshold.measure(evaluator, query, &self.constants, node, &mut self.ancestors, &mut self.remaining)
    }
}
