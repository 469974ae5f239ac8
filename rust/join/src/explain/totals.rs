//! Formats the history of a total for an explanation: one line for each key and timestamp, with the aggregates before
//! and after. `operators/totals/inspect.rs` computes those changes.

use super::{Line, listed, quoted};
use crate::operators::totals::inspect::TotalChange;
use crate::time::format_timestamp;
use sardonyx_query::syntax::xscl::ast::Total;

/// At most this many crossings are shown, and as many other changes.
const MAX_SHOWN: usize = 20;

/// Whether a change turns the condition from false to true. `before` and `after` each have a text and that truth value.
pub(super) fn crosses(change: &TotalChange) -> bool {
    change.after.1 && !change.before.1
}

/// Returns a heading with `text`, followed by the lines of the changes.
pub(super) fn total_lines(text: String, total: &Total, changes: &[TotalChange]) -> Vec<Line> {
    let mut counts = [0, 0];
    let shown = changes.iter().filter(|change| {
        let count = &mut counts[usize::from(crosses(change))];
        *count += 1;
        *count <= MAX_SHOWN
    });
    let mut lines: Vec<Line> = shown.map(|change| change_line(total, change)).collect();
    let ([_, crossings], all) = (counts, changes.len());
    let left_out = if lines.len() < all { format!(", of which {} are shown", lines.len()) } else { String::new() };
    let reason = format!("crosses at {crossings} of {all} timestamps of its keys{left_out}");
    lines.insert(0, Line::new(0, text, crossings > 0, reason));
    lines
}

fn change_line(total: &Total, change: &TotalChange) -> Line {
    let TotalChange { keys, time, documents, is_departure, is_too_early, before, after } = change;
    let keys = total.keys.iter().zip(keys).map(|(key, value)| format!("{} = {}", key.name, quoted(value)));
    let text =
        format!("{} at {}", keys.collect::<Vec<_>>().join(", "), format_timestamp(*time)).trim_start().to_owned();
    let verdict = match (before.1, after.1) {
        (false, true) => "it crosses, and is reported once time is past this timestamp",
        (true, true) => "the condition held already",
        (_, false) if *is_too_early => "the condition does not hold, and no whole window has been seen yet",
        (_, false) => "the condition does not hold",
    };
    let ids = listed(documents.iter().map(|id| format!("{id:?}")));
    let names: Vec<&str> = total.having.aggregates.iter().map(|aggregate| &*aggregate.text).collect();
    let subject = if names.len() == 1 { "the total goes".to_owned() } else { format!("{} go", names.join(", ")) };
    let cause = if *is_departure { "without" } else { "with" };
    let reason = format!("{subject} from {} to {} {cause} {ids}: {verdict}", before.0, after.0);
    Line::new(1, text, crosses(change), reason)
}
