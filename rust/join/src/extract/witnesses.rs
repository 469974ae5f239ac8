//! Witnesses, and the entry points that extract them for all blocks at once (Hong et al., section 3.1).
//!
//! A witness has the node that matches a block's root, the nodes bound below it with their parents (the paper's
//! relation RbinW), and their values (RdocW). As in the paper, the bindings are stored as pairs of parent and child,
//! and not as all combinations of nodes. `search.rs` finds them.

use super::doubts::Doubt;
use super::search::search;
pub use super::texts::RootTexts;
use super::time_form::TimeForm;
use super::value_text::ValueText;
use crate::plan::budget::{self as joins, Payer};
use crate::plan::parts::{OperandId, Parts, PatternNodeId, SourceId};
use crate::plan::patterns::bounds::{Dimension, Measures};
use crate::plan::patterns::measures::Measure;
use crate::plan::population::{Population, Worker};
use crate::plan::scratch::RootText;
use crate::plan::streams::root_paths::RootPathList;
use sardonyx_document::{Document, NodeId};
use sardonyx_index::budget::Budget;
use sardonyx_query::library::references::bare_reference;
use sardonyx_query::syntax::xscl::ast::Normal;
use smallvec::SmallVec;
use std::borrow::Cow;

/// A document node that matches a pattern node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding {
    pub pattern_node: PatternNodeId,
    /// The position of the parent among the bindings of the same witness or tuple. The root has its own position, 0.
    pub parent: u32,
    pub node: NodeId,
}

/// The value of one operand at one binding.
#[derive(Clone, Debug)]
pub struct WitnessValue<'d> {
    pub operand: OperandId,
    /// A position in [`Witness::bindings`].
    pub binding: u32,
    pub value: ValueText<'d>,
}

/// One match of a source's root in a document, with everything that any query binds below it. The state stores it as a
/// tuple.
#[derive(Clone, Debug)]
pub struct Witness<'d> {
    pub(crate) source: SourceId,
    /// The root comes first, and parents precede children. The bindings of one pattern node are adjacent.
    pub bindings: SmallVec<Binding, 4>,
    /// Sorted by operand.
    pub values: Vec<WitnessValue<'d>>,
    /// Set if notifications or derived documents read the root, or nodes below it.
    pub(crate) text: Option<RootText>,
}

impl Witness<'_> {
    /// Returns the measures of the witness, under the dimensions of a right side. If a variable binds several nodes,
    /// their measures are united.
    pub(super) fn measures(&self, parts: &Parts) -> Measures {
        let by_operand = self.values.chunk_by(|a, b| a.operand == b.operand);
        let measured = by_operand.filter(|values| parts.operands[values[0].operand].reading.measure_number().is_some());
        let measures = measured.map(|values| {
            let measure = match values {
                [only] => only.value.measure(),
                _ => Measure::union(&Vec::from_iter(values.iter().map(|value| value.value.measure()))),
            };
            (Dimension { is_left: false, operand: values[0].operand }, measure)
        });
        Measures(measures.collect())
    }

    fn into_owned(self) -> Witness<'static> {
        let owned = |witness: WitnessValue<'_>| WitnessValue {
            operand: witness.operand,
            binding: witness.binding,
            value: witness.value.into_owned(),
        };
        Witness {
            source: self.source,
            bindings: self.bindings,
            values: self.values.into_iter().map(owned).collect(),
            text: self.text,
        }
    }
}

/// Everything that joins need from one document.
#[derive(Clone, Debug, Default)]
pub struct Witnesses<'d> {
    /// One witness for each future tuple, grouped by source.
    pub tuples: Vec<Witness<'d>>,
    /// The pattern nodes and variants whose search exceeded the budget. Their subscriptions are undecided.
    pub(crate) unsearched: Vec<PatternNodeId>,
    /// Possible replies that errors have hidden, grouped by block.
    pub(crate) doubts: Vec<Doubt>,
    /// The root paths that occur in the document, even if it meets the conditions of no block.
    pub(crate) root_paths: RootPathList,
    /// The budget units that extraction has spent, for the statistics.
    pub(crate) cost: u64,
    pub(crate) remarks: Remarks,
    /// How the time of the document was written.
    pub(crate) form: TimeForm,
}

/// What reading a document has shown that may deserve a warning (`engine/remarks.rs`). No answer depends on it, and it
/// is not stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remarks {
    /// The pattern nodes at which `sx:mentions` has read a name that it cannot find inside a text.
    pub(crate) unfindable_names: Vec<PatternNodeId>,
}

impl Witnesses<'_> {
    pub(crate) fn concerns_no_join(&self) -> bool {
        self.tuples.is_empty() && self.unsearched.is_empty() && self.doubts.is_empty() && self.root_paths.is_empty()
    }

    pub(crate) fn into_owned(self) -> Witnesses<'static> {
        Witnesses {
            tuples: self.tuples.into_iter().map(Witness::into_owned).collect(),
            unsearched: self.unsearched,
            doubts: self.doubts,
            root_paths: self.root_paths,
            cost: self.cost,
            remarks: self.remarks,
            form: self.form,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PublishedDocument<'a> {
    pub(crate) document: &'a Document,
    pub(crate) stream: Option<&'a str>,
    /// Whether a join has published the document. Only blocks that name its stream read such a document.
    pub(crate) is_derived: bool,
}

/// Extracts the witnesses of a document. Expensive pattern nodes are retried after all others have been searched; see
/// [`Budget`]. With `texts`, the roots are serialised. Other populations may share that cache, and a cached text is
/// charged like a new text, so that no answer depends on those populations.
pub(crate) fn extract_witnesses<'d>(
    population: &Population,
    worker: &mut Worker,
    published: PublishedDocument<'d>,
    texts: Option<&mut RootTexts>,
) -> Witnesses<'d> {
    let (mut remaining, mut cost) = (population.cost_limit(), 0_u64);
    let found = search(population, worker, published, texts, &mut remaining, None, |tasks| {
        let mut budget = Budget::new(population.cost_limit(), tasks.len());
        loop {
            for at in 0..tasks.len() {
                if tasks.is_ready(at) {
                    let spent = tasks.run(at, budget.allowance());
                    cost = cost.saturating_add(spent);
                    budget.charge(spent);
                }
            }
            if !(0..tasks.len()).any(|at| tasks.is_ready(at)) || !budget.next_round() {
                return;
            }
        }
    });
    Witnesses { cost: cost.saturating_add(population.cost_limit() - remaining), ..found }
}

const FILTER_BUDGET_DIVISOR: u64 = 16;

/// Extracts a document of a derived stream, within the budget of the document or timer that caused it.
pub(crate) fn extract_derived<'d>(
    population: &Population,
    worker: &mut Worker,
    published: PublishedDocument<'d>,
    texts: bool,
    budget: &mut joins::Budget,
) -> Witnesses<'d> {
    // One document can cause thousands of derived documents, so each gets only a fraction of the rest.
    let mut filter_budget = budget.filter_cost / FILTER_BUDGET_DIVISOR;
    budget.filter_cost -= filter_budget;
    let remaining = &mut budget.cost;
    let mut known = RootTexts::default();
    let (texts, excluded) = (texts.then_some(&mut known), budget.excluded_variants.clone());
    let found = search(population, worker, published, texts, &mut filter_budget, excluded, |tasks| {
        for at in 0..tasks.len() {
            if tasks.is_ready(at) {
                let payer = Payer::PatternNode(tasks.pattern_node(at));
                let cost = tasks.run(at, remaining.available_to(&payer));
                // If the task did not finish, one extra unit makes the charge fail.
                remaining.spend(payer, cost + u64::from(tasks.is_ready(at)));
            }
        }
    });
    budget.filter_cost += filter_budget;
    // Tests spend `filter_cost`, which has no accounts. A variant that has exceeded it makes the attempt fail too.
    for id in found.unsearched.iter().filter(|id| population.parts().variants.get(**id).is_some()) {
        budget.cost.refuse(Payer::PatternNode(*id));
    }
    found
}

/// Applies the normalisation of an operand, such as `normalize-space` or `lower-case`.
pub(super) fn normalized(text: &str, normal: Normal) -> Cow<'_, str> {
    let spaces = |text: &str| -> String {
        let mut words = text.split([' ', '\t', '\r', '\n']).filter(|word| !word.is_empty());
        let mut out = String::with_capacity(text.len());
        out.push_str(words.next().unwrap_or_default());
        words.for_each(|word| {
            out.push(' ');
            out.push_str(word);
        });
        out
    };
    match normal {
        Normal::Exact => Cow::Borrowed(text),
        Normal::Spaces => Cow::Owned(spaces(text)),
        Normal::Lower => Cow::Owned(text.to_lowercase()),
        Normal::SpacesLower => Cow::Owned(spaces(text).to_lowercase()),
        Normal::Constant => Cow::Borrowed(""),
        Normal::Reference => Cow::Owned(bare_reference(text)),
    }
}
