//! What the given documents add up to, and where a total crosses its threshold.

use super::{Line, listed, quoted};
use crate::operators::totals::Judgement;
use crate::time::written;
use sardonyx_query::syntax::xscl::ast::Total;

/// Most timestamps that are shown without a crossing, and most crossings.
const SHOWN: usize = 20;

/// Whether the documents of a key and timestamp take its total past the threshold.
pub(super) fn crosses(judgement: &Judgement) -> bool {
    judgement.after.1 && !judgement.before.1
}

/// The line of a total, which has this text, then one for each key and timestamp.
pub(super) fn lines(text: String, total: &Total, judgements: &[Judgement]) -> Vec<Line> {
    let mut counts = [0, 0];
    let shown = judgements.iter().filter(|judgement| {
        let count = &mut counts[usize::from(crosses(judgement))];
        *count += 1;
        *count <= SHOWN
    });
    let mut lines: Vec<Line> = shown.map(|judgement| line(total, judgement)).collect();
    let ([_, crossings], all) = (counts, judgements.len());
    let left_out = if lines.len() < all { format!(", of which {} are shown", lines.len()) } else { String::new() };
    let reason = format!("crosses at {crossings} of {all} timestamps of its keys{left_out}");
    lines.insert(0, Line::new(0, text, crossings > 0, reason));
    lines
}

fn line(total: &Total, judgement: &Judgement) -> Line {
    let Judgement { keys, time, documents, is_departure, is_too_early, before, after } = judgement;
    let keys = total.keys.iter().zip(keys).map(|(key, value)| format!("{} = {}", key.name, quoted(value)));
    let text = format!("{} at {}", keys.collect::<Vec<_>>().join(", "), written(*time)).trim_start().to_owned();
    let verdict = match (before.1, after.1) {
        (false, true) => "it crosses, and is reported once time is past this timestamp",
        (true, true) => "the condition held already",
        (_, false) if *is_too_early => "the condition does not hold, and no whole window has been seen yet",
        (_, false) => "the condition does not hold",
    };
    let ids = listed(documents.iter().map(|id| format!("{id:?}")));
    let names: Vec<&str> = total.having.aggregates.iter().map(|own| &*own.text).collect();
    let subject = if names.len() == 1 { "the total goes".to_owned() } else { format!("{} go", names.join(", ")) };
    let cause = if *is_departure { "without" } else { "with" };
    let reason = format!("{subject} from {} to {} {cause} {ids}: {verdict}", before.0, after.0);
    Line::new(1, text, crosses(judgement), reason)
}
