//! Describes the blocks of a subscription to the planner of pattern tables (`plan/tables/`).

use super::queries::ReducedBlocks;
use crate::plan::parts::SourceKind;
use crate::plan::patterns::paths::{PathId, Paths};
use crate::plan::population::Population;
use crate::plan::tables::TablePlace;
use crate::plan::tables::placement::{CandidateBlock, Placement};
use foldhash::fast::FixedState;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

/// An edit copies the list of a table's entries, which this keeps short.
const CAPACITY: usize = 4096;
/// The capacity where the work can grow with the square of the number of runs.
const SMALL_CAPACITY: usize = 128;

impl Population {
    /// Returns the place of the subscription's block that is in a table, if any, and its root path as written.
    pub(super) fn place_in_table(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        placement: Placement,
        context: &StaticContext<'_>,
    ) -> Option<(TablePlace, PathId)> {
        if let Placement::Fixed(place) = placement {
            let place = place.filter(|place| blocks.allows_table(place.block))?;
            let candidate = blocks.candidate(place.block, &mut self.paths, context)?;
            self.table_planner.iter_mut().for_each(|planner| planner.record(&candidate, place, &self.paths));
            return Some((place, candidate.path));
        }
        let planner = self.table_planner.as_mut()?;
        (0..2).filter(|block| blocks.allows_table(*block)).find_map(|block| {
            let (path, _) = blocks.intern_path(&blocks.reduced[block].nodes[0], &mut self.paths, context).ok()?;
            if self.parts.has_source(&SourceKind::Pattern { stream: blocks.stream(block).map(Arc::from), path })
                || self.paths.get(path).unselective_slots().is_empty()
            {
                return None;
            }
            let candidate = blocks.candidate(block, &mut self.paths, context)?;
            Some((planner.place(&candidate, &self.paths, &self.tables)?, candidate.path))
        })
    }
}

impl ReducedBlocks<'_> {
    /// A general `HAVING` cannot have bounds. The replies of an absence need doubts and possible losses for each path.
    fn allows_table(&self, block: usize) -> bool {
        match block {
            0 => self.query.total.as_ref().is_none_or(|total| total.having.rising_total().is_some()),
            1 => self.query.operators.first().is_some_and(|operator| operator.kind != OperatorKind::Absence),
            _ => false,
        }
    }

    /// Returns `None` if a path has an error, which compiling its block will report.
    fn candidate(&self, block: usize, paths: &mut Paths, context: &StaticContext<'_>) -> Option<CandidateBlock> {
        let root = &self.reduced[block].nodes[0];
        Some(CandidateBlock {
            block,
            stream: self.stream(block).map(Arc::from),
            path: paths.intern_as_written(&root.path, context).ok()?,
            shared_path: self.intern_path(root, paths, context).ok()?.0,
            context_hash: self.context_hash(block, paths, context)?,
            capacity: if self.compares_runs(block) { SMALL_CAPACITY } else { CAPACITY },
        })
    }

    /// Hashes the first step without the root of `block`, the window, and the constants of thresholds and of `WHERE`.
    fn context_hash(&self, block: usize, paths: &mut Paths, context: &StaticContext<'_>) -> Option<u64> {
        let mut hasher = FixedState::default().build_hasher();
        (block, self.query.total.is_some(), self.compares_runs(block)).hash(&mut hasher);
        for (number, reduced) in self.reduced.iter().enumerate().take(2) {
            self.stream(number).hash(&mut hasher);
            for node in &reduced.nodes[usize::from(number == block)..] {
                (node.parent, self.intern_path(node, paths, context).ok()?.0).hash(&mut hasher);
            }
        }
        if let Some(operator) = self.query.operators.first() {
            let condition = operator.condition.as_ref().map_or("", |condition| &condition.expression);
            let unquoted = condition.split(['\'', '"']).step_by(2).flat_map(str::chars);
            let words: String = unquoted.filter(|character| character.is_alphabetic()).collect();
            (operator.kind, &operator.equalities, words).hash(&mut hasher);
        }
        Some(hasher.finish())
    }

    /// Whether the tuples of one node meet each other: in a series, in a timeline, or as the partners or twins of a watch.
    fn compares_runs(&self, block: usize) -> bool {
        match self.query.operators.first().map(|operator| operator.kind) {
            None => self.query.total.is_some() || self.query.quiet.is_some(),
            Some(OperatorKind::Next) => block == 1,
            Some(OperatorKind::Absence) => self.element_name(0).zip(self.element_name(1)).is_none_or(|(a, b)| a == b),
            Some(_) => false,
        }
    }

    /// The name that a block requires of the document element, as it is written.
    fn element_name(&self, block: usize) -> Option<&str> {
        let first_step = self.reduced[block].nodes[0].path.split(['/', '[']).nth(1)?;
        (!first_step.is_empty() && !first_step.contains('*') && !first_step.contains("::")).then_some(first_step)
    }
}
