//! Detects the joins that must visit every pair of a hot key even if few pairs notify, so that registration can warn.
//!
//! A `WHERE` that no index can search is common with keys that never become hot, such as an invoice's number. It gets
//! a warning only once it is slow.

use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand};
use crate::plan::subscription::Subscription;
use sardonyx_query::syntax::xscl::ast::OperatorKind;

const FALLIBLE_CONSTRUCTOR: &str = "pairs are frequent, because SELECT may fail, and so is evaluated even for the \
    pairs that QUIET suppresses. Select only nodes and texts, and write number($x) in calculations";
const UNDETERMINED_KEY: &str = "a key of QUIET that the operator does not compare has more than 8 values there. \
    Use the compared variables as the keys of QUIET";

impl Population {
    /// The warning for a subscription whose cost for a document grows with the documents of its key.
    pub fn hot_key_warning(&self, id: &str) -> Option<String> {
        let reason = self.reason_for_every_pair(self.find(id)?)?;
        Some(format!(
            "the join gets slow when hundreds of documents in one window have the same key. Each is compared with all \
             the others if {reason}"
        ))
    }

    fn reason_for_every_pair(&self, subscription: &Subscription) -> Option<&'static str> {
        let last = &self.queries()[subscription.last_step()].key;
        let is_pair = last.left.is_some() && !matches!(last.kind, OperatorKind::Next | OperatorKind::Absence);
        let quiet_keys = last.quiet.as_deref().filter(|_| is_pair)?;
        if self.quiet_groups.get(subscription.quiet_group?)?.may_fail(true) {
            return Some(FALLIBLE_CONSTRUCTOR);
        }
        // In a chain, earlier equalities usually determine the key.
        let varies = subscription.steps.len() == 1 && quiet_keys.iter().any(|key| self.varies_with_partner(last, key));
        varies.then_some(UNDETERMINED_KEY)
    }

    /// Whether a quiet key is in no equality, and on a side whose document can be the earlier of a pair.
    fn varies_with_partner(&self, query: &QueryKey, key: &QuietOperand) -> bool {
        let (parts, output) = (self.parts(), query.outputs[key.position]);
        let is_compared = query.edges.iter().map(|edge| &parts.edges[*edge]).any(|edge| {
            parts.operands[if output.is_left { edge.left } else { edge.right }].pattern_node == output.pattern_node
        });
        !is_compared && if output.is_left { query.window > 0 } else { query.look_back() > Some(0) }
    }
}
