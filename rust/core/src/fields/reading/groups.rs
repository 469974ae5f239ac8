//! Keeping the values of two elements out of one row.

use super::super::path_tree::Selections;
use super::super::shared_steps::Source;
use super::{Reading, Stop, start_of};
use sardonyx_document::NodeId;
use smallvec::SmallVec;

impl Reading<'_> {
    /// Reports the fields whose values are in another element than the rest of their row, and leaves them no nodes.
    #[cold]
    pub(super) fn refuse_merged(&mut self, merged: &[(usize, usize, NodeId)], selections: &mut Selections) {
        for (field, branch, element) in merged {
            self.report_merged(*field, selections[*branch][selections[*branch].len() - 1], *element);
        }
        merged.iter().for_each(|(_, branch, _)| selections[*branch].clear());
    }

    /// Notes the elements that a field of the path tree reads from. Returns the cost.
    pub(super) fn add_sources_in_tree(&mut self, field: usize, selections: &Selections) -> u64 {
        match self.fields.plans[field].branch.map(|branch| &selections[branch][..]) {
            Some([node, further @ ..]) if further.is_empty() || self.fields.rescued.is_some() => {
                let (sources, cost) = self.sources(field, *node);
                self.add_sources(field, &sources);
                cost
            }
            _ => 0,
        }
    }

    /// Removes the only item of a field outside the path tree, if another field has read from a different element of a
    /// shared step. The item is then rescued, or reported. The field's items begin at `first`.
    pub(super) fn check_sources(&mut self, field: usize, first: usize) -> Result<(), Stop> {
        let plan = &self.fields.plans[field];
        if plan.shared_steps.is_empty() || plan.branch.is_some() || self.scratch.items.len() != first + 1 {
            return Ok(());
        }
        let Some(node) = self.scratch.items[first].node() else { return Ok(()) };
        let (sources, cost) = self.sources(field, node);
        self.charge(cost)?;
        let known = &self.scratch.sources[plan.tree];
        match sources.iter().find(|source| known.iter().any(|other| source.conflicts_with(other, self.document))) {
            Some(source) => {
                self.scratch.items.truncate(first);
                if self.fields.rescued.is_none() {
                    self.report_merged(field, node, source.element);
                }
            }
            None => self.add_sources(field, &sources),
        }
        Ok(())
    }

    /// The elements of a field's shared steps above its node, and the cost of finding them.
    fn sources(&self, field: usize, node: NodeId) -> (SmallVec<Source, 4>, u64) {
        let (mut sources, mut cost) = (SmallVec::new(), 0);
        for step in &self.fields.plans[field].shared_steps {
            let (source, visits) = step.source(self.document, &self.names[0].1, node);
            sources.extend(source);
            cost += visits;
        }
        (sources, cost)
    }

    fn add_sources(&mut self, field: usize, sources: &[Source]) {
        let known = &mut self.scratch.sources[self.fields.plans[field].tree];
        for source in sources {
            if !known.iter().any(|other| source.is_like(other)) {
                known.push(*source);
            }
        }
    }

    #[cold]
    fn report_merged(&mut self, field: usize, node: NodeId, element: NodeId) {
        let value = start_of(self.document.string_value(node));
        let name = start_of(&self.document.name(element).local);
        let reason = format!(
            "{value:?} is in another <{name}> than the other values of its row; read the elements with each, or select \
             one, as in {name}[1]"
        );
        self.bytes_left = self.bytes_left.saturating_sub(reason.len() as u64);
        self.report(field, Some(value), "cast", &reason);
    }
}
