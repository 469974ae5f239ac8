//! Finds the filters of a registration that cannot mean what they say, before anybody matches with them.

use super::never::Hopeless;
use super::register::{Refusal, Refused, SubscriptionSpec};
use super::screening::screened;
use super::warnings::Misleading;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_index::population::PopulationSegment as _;
use sardonyx_index::{Compiler, Segment};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::lint::{Severity, lint_of_filter};
use sardonyx_query::syntax::xpath::parser::{ParsedQuery, QueryLimits};

/// Those of the `rows` whose lint has at least this severity, in their order. `segment` was built from all of them.
///
/// Only the ids that stand out in the segment are compiled again. That includes their earlier rows, which the segment
/// lacks, and which count once the last one is refused.
pub(super) fn misleading_filters(
    segment: &Segment,
    rows: &[&SubscriptionSpec<'_>],
    limits: QueryLimits,
    least: Severity,
) -> Refused {
    let standing_out = [screened(segment, usize::MAX, Hopeless::new), screened(segment, usize::MAX, Misleading::new)];
    let ids: HashSet<&str, FixedState> = standing_out.iter().flatten().flatten().map(|own| segment.id(*own)).collect();
    if ids.is_empty() {
        return Vec::new();
    }
    let (mut compiler, mut symbols) = (Compiler::default(), Symbols::default());
    let refusal = |row: &&SubscriptionSpec<'_>| {
        let compiled = row.compile(&mut compiler, limits, &mut symbols).ok()?;
        let source = ParsedQuery { builder: compiled.builder, root: compiled.source };
        let lint = lint_of_filter(source, &symbols, row.query, row.namespaces).filter(|lint| lint.severity >= least)?;
        Some((row.row, Refusal::Misleading(lint.message)))
    };
    rows.iter().filter(|row| ids.contains(row.id)).filter_map(refusal).collect()
}
