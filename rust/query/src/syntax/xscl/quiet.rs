//! `QUIET{…}`: the keys and the length of a quiet period.

use super::ast::{Operator, OperatorKind, Quiet, Total};
use super::error::{Outcome, XsclErrorKind};
use super::operators::MadeNodes;
use super::parser::Parser;

impl Parser<'_> {
    /// What follows the keyword `QUIET`, behind some operators or a total.
    pub(super) fn quiet(
        &mut self,
        operators: &[Operator],
        total: Option<&Total>,
        made: &mut MadeNodes,
    ) -> Outcome<Quiet> {
        let (keys, period_us) = self.keys_and_window("QUIET", made)?;
        let is_absence = operators.last().is_some_and(|last| last.kind == OperatorKind::Absence);
        for (key, offset) in &keys {
            let why = if total.is_some_and(|total| total.keys.iter().all(|own| own.operand != key.operand)) {
                "is no key of GROUP: the keys of QUIET are some of the total's keys"
            } else if is_absence && usize::from(key.operand.at.block) == operators.len() {
                "is bound right of NOT FOLLOWED BY, in the document that did not come: QUIET can use the variables left \
                 of it"
            } else {
                continue;
            };
            return Err(self.error(XsclErrorKind::Variable, format!("{} {why}", key.name), *offset));
        }
        Ok(Quiet { keys: keys.into_iter().map(|(key, _)| key).collect(), period_us })
    }
}
