//! Describes the blocks of a subscription to the planner of pattern tables (`plan/tables/`).

use super::queries::ReducedBlocks;
use crate::plan::parts::SourceKind;
use crate::plan::patterns::paths::{CompiledPath, PathId, Paths};
use crate::plan::patterns::selectivity::{hash_constant, selective_slots};
use crate::plan::population::Population;
use crate::plan::tables::placement::{CandidateBlock, Placement};
use crate::plan::tables::{TableId, TablePlace};
use foldhash::fast::FixedState;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use sardonyx_query::syntax::xscl::ast::{Operator, OperatorKind};
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

impl Population {
    /// Returns the places of the subscription's blocks that are in tables, each with its root path as written.
    pub(super) fn place_in_tables(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        placement: &Placement,
        context: &StaticContext<'_>,
    ) -> Vec<(TablePlace, PathId)> {
        let steps = 0..blocks.query.operators.len().max(1);
        steps.flat_map(|step| self.place_blocks(blocks, blocks.added_by(step), placement, context)).collect()
    }

    fn place_blocks(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        numbers: Range<usize>,
        placement: &Placement,
        context: &StaticContext<'_>,
    ) -> Vec<(TablePlace, PathId)> {
        let candidates: Vec<CandidateBlock> = numbers
            .filter_map(|block| {
                let is_wanted = match placement {
                    Placement::Fixed(places) => places.iter().any(|place| place.block == block),
                    Placement::Automatic => self.table_planner.is_some() && self.is_new_variant(blocks, block, context),
                };
                is_wanted.then(|| blocks.candidate(block, &mut self.paths, context))?
            })
            .collect();
        if candidates.is_empty() {
            return Vec::new();
        }
        let Population { table_planner, paths, tables, .. } = self;
        let is_joint = matches!(placement, Placement::Fixed(_))
            || table_planner.as_ref().is_some_and(|planner| planner.capacity(&candidates, paths).is_some());
        let mut place = |candidate: &CandidateBlock, previous_table: TableId| {
            let together = if is_joint { &candidates[..] } else { std::slice::from_ref(candidate) };
            let context_hash = blocks.context_hash(candidate.block, together, paths, context)? ^ previous_table;
            if let Placement::Fixed(places) = placement {
                let place = *places.iter().find(|place| place.block == candidate.block)?;
                table_planner.iter_mut().for_each(|planner| planner.record(candidate, context_hash, place, paths));
                return Some(place);
            }
            let planner = table_planner.as_mut()?;
            planner.place(candidate, context_hash, together, paths, tables)
        };
        let mut placed: Vec<(TablePlace, PathId)> = Vec::new();
        for candidate in &candidates {
            let found = place(candidate, placed.last().map_or(0, |(previous, _)| previous.table));
            placed.extend(found.map(|place| (place, candidate.path)));
            // Blocks that go into tables together need the first place, and otherwise one place is the limit.
            if found.is_some() != is_joint {
                break;
            }
        }
        if let Some(planner) = table_planner {
            candidates.iter().for_each(|candidate| planner.add_sample(candidate, paths));
        }
        placed
    }

    /// Whether the root of a block suits a table, and would need a new source.
    fn is_new_variant(&mut self, blocks: &ReducedBlocks<'_>, block: usize, context: &StaticContext<'_>) -> bool {
        blocks.intern_path(&blocks.reduced[block].nodes[0], &mut self.paths, context).is_ok_and(|(path, _)| {
            !self.parts.has_source(&SourceKind::Pattern { stream: blocks.stream(block).map(Arc::from), path })
                && self.paths.get(path).suits_table()
        })
    }
}

/// Hashes the selective constants that have no alternative in an `or` or a list.
fn hash_required_values(path: &CompiledPath, hasher: &mut impl Hasher) {
    let [first, second] = [0, 1].map(|choice| selective_slots(path.query(), path.query().root, Some(choice)));
    for slot in first.into_iter().filter(|slot| second.contains(slot)) {
        hash_constant(&path.parts().2[slot as usize], hasher);
    }
}

impl ReducedBlocks<'_> {
    /// The blocks that a step is the first to read. Their tables do not depend on earlier blocks, whose partial matches
    /// a step group merges into one source.
    fn added_by(&self, step: usize) -> Range<usize> {
        if step == 0 { 0..self.reduced.len().min(2) } else { step + 1..step + 2 }
    }

    /// The operator that first reads a block.
    fn operator_of(&self, block: usize) -> Option<&Operator> {
        self.query.operators.get(block.saturating_sub(1))
    }

    /// In the reply of an absence, a path that can raise an error needs a doubt filter. Only the root of a table has one.
    fn allows_table(&self, block: usize, paths: &mut Paths, context: &StaticContext<'_>) -> bool {
        let is_reply =
            block > 0 && self.operator_of(block).is_some_and(|operator| operator.kind == OperatorKind::Absence);
        let cannot_fail =
            |node| self.intern_path(node, paths, context).is_ok_and(|(path, _)| !paths.get(path).may_be_unknown());
        !is_reply || self.reduced[block].nodes[1..].iter().all(cannot_fail)
    }

    /// Returns `None` if the block cannot be in a table, or has an error that compiling it will report.
    fn candidate(&self, block: usize, paths: &mut Paths, context: &StaticContext<'_>) -> Option<CandidateBlock> {
        let root = self.allows_table(block, paths, context).then_some(&self.reduced[block].nodes[0])?;
        Some(CandidateBlock {
            block,
            stream: self.stream(block).map(Arc::from),
            path: paths.intern_as_written(&root.path, context).ok()?,
            shared_path: self.intern_path(root, paths, context).ok()?.0,
            compares_runs: self.compares_runs(block),
        })
    }

    /// Hashes the blocks that the step of `block` adds, and the operator of that step. Leaves out the window, and the constants
    /// of thresholds, of `WHERE` and of the roots that go into tables `together`.
    fn context_hash(
        &self,
        block: usize,
        together: &[CandidateBlock],
        paths: &mut Paths,
        context: &StaticContext<'_>,
    ) -> Option<u64> {
        let mut hasher = FixedState::default().build_hasher();
        (block, self.query.total.is_some(), self.compares_runs(block)).hash(&mut hasher);
        for number in self.added_by(block.saturating_sub(1)) {
            let in_table = together.iter().find(|candidate| candidate.block == number);
            (self.stream(number), in_table.map(|candidate| paths.get(candidate.path).parts().0)).hash(&mut hasher);
            // Blocks that require different values share few nodes, and their tuples should not have to meet.
            if let Some(candidate) = in_table.filter(|candidate| together.len() > 1 || candidate.compares_runs) {
                hash_required_values(paths.get(candidate.path), &mut hasher);
            }
            for node in &self.reduced[number].nodes[usize::from(in_table.is_some())..] {
                (node.parent, self.intern_path(node, paths, context).ok()?.0).hash(&mut hasher);
            }
        }
        if let Some(operator) = self.operator_of(block) {
            let condition = operator.condition.as_ref().map_or("", |condition| &condition.expression);
            let unquoted = condition.split(['\'', '"']).step_by(2).flat_map(str::chars);
            let words: String = unquoted.filter(|character| character.is_alphabetic()).collect();
            (operator.kind, &operator.equalities, words).hash(&mut hasher);
        }
        Some(hasher.finish())
    }

    /// Whether the tuples of one node meet each other: in a series, in a timeline, or as the partners or twins of a watch.
    fn compares_runs(&self, block: usize) -> bool {
        match self.operator_of(block).map(|operator| operator.kind) {
            None => self.query.total.is_some() || self.query.quiet.is_some(),
            Some(OperatorKind::Next | OperatorKind::Absence) if block > 0 => true,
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
