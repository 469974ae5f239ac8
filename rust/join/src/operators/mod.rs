//! The operators, one in each folder: stage 2 in Hong et al., section 4. The paper has only the operators in `pairs/`.
//!
//! Each operator owns some state, such as `PairState`. To work, it borrows the shared `State` as well, through a
//! short-lived type such as `PairOperator`. Quiet periods need only the timers, and have no such type.
//! `partial_match.rs`, `proof.rs` and `timer_output.rs` serve several operators.

pub(crate) mod absences;
pub(crate) mod pairs;
pub(crate) mod partial_match;
mod proof;
pub(crate) mod quiet;
pub(crate) mod timer_output;
pub(crate) mod totals;
