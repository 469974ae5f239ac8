//! Runs steps on a document, and writes its projection with the steps' values as attributes.
//!
//! The output is parsed again, to check that it is within the document limits and that no query can see the added
//! attributes, for example through `@*`. A site compiles a link's steps when it first forwards a document with them.

use super::constructors::{contains_constructor, encode_content};
use super::values::{ATTRIBUTE_PREFIX, attribute_name, encode_atomics};
use crate::evaluate::{Evaluator, Program};
use crate::projection::Projection;
use crate::projection::write::{AddedAttribute, KeptNodes};
use sardonyx_document::{Document, Limits, NodeId, NodeKind, parse_str};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::library::Item;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Slot};
use sardonyx_query::syntax::xquery::display::Written;

/// The compiled query `for $slot in items return value`. `name` is the attribute that receives each value.
#[derive(Debug)]
struct CompiledStep {
    name: String,
    items: Program,
    slot: Slot,
    value: Program,
    constructs: bool,
}

/// A projection together with the steps to run. It is immutable, and threads may share it.
#[derive(Debug)]
pub struct Restructuring {
    projection: Projection,
    /// Covers every node that the queries might read, regardless of item conditions.
    visible: Projection,
    steps: Vec<CompiledStep>,
    symbols: Symbols,
}

impl Restructuring {
    /// Compiles a restructuring. `lines` are the projection lines of the queries, `carried` has lines for the
    /// attributes of steps that ran further upstream, and `steps` pairs each attribute name with its query.
    ///
    /// Returns `None` if a line or step is malformed or exceeds `limits`, or if a name is not the hash of its step.
    pub fn new(
        lines: &[String],
        carried: &[String],
        steps: &[(String, Written)],
        limits: QueryLimits,
    ) -> Option<Restructuring> {
        let projection = Projection::new(lines.iter().chain(carried).map(String::as_str))?;
        let visible = Projection::new(lines.iter().map(String::as_str))?.without_conditions();
        let mut symbols = Symbols::default();
        let steps = steps.iter().map(|(name, query)| {
            let module = query.parse(limits).ok().filter(|_| *name == attribute_name(query))?;
            let Expr::Flwor(flwor) = &module.body else { return None };
            let [Clause::For { slot, position: None, sequence }] = &flwor.clauses[..] else { return None };
            let [items, value] = [sequence, &flwor.result].map(|expr| Program::new(expr, module.slots, &mut symbols));
            Some(CompiledStep {
                name: name.clone(),
                items,
                slot: *slot,
                value,
                constructs: contains_constructor(&flwor.result),
            })
        });
        let steps = steps.collect::<Option<_>>()?;
        Some(Restructuring { projection, visible, steps, symbols })
    }

    /// Returns the restructured document. `earlier_steps` names the steps whose attributes the document already
    /// carries.
    ///
    /// Returns `None` if a step fails, if the steps together exceed `cost_limit`, or if the output exceeds `limits`.
    /// Also returns `None` if a query could see a step's attribute, or mistake an original attribute for one.
    pub fn restructure(
        &self,
        document: &Document,
        earlier_steps: &[String],
        limits: &Limits,
        cost_limit: u64,
    ) -> Option<String> {
        if step_attributes(document).any(|id| !earlier_steps.iter().any(|name| **name == *document.name(id).local)) {
            return None;
        }
        let kept_nodes = self.projection.select(document)?;
        let text = kept_nodes.to_xml(&self.evaluate_steps(document, &kept_nodes, cost_limit, limits.document_bytes)?);
        let result = parse_str(&text, limits).ok()?;
        let visible = self.visible.select(&result)?;
        step_attributes(&result).all(|id| !visible.contains(id)).then_some(text)
    }

    /// Evaluates each step on its kept elements, and returns the attributes in document order.
    fn evaluate_steps(
        &self,
        document: &Document,
        kept_nodes: &KeptNodes<'_>,
        cost_limit: u64,
        mut max_bytes: usize,
    ) -> Option<Vec<AddedAttribute<'_>>> {
        let symbols = DocumentSymbols::new(document, &self.symbols);
        let mut evaluator = Evaluator::new(document, &symbols, cost_limit);
        let mut added = Vec::new();
        for step in &self.steps {
            for item in evaluator.value(&step.items, 0).ok()? {
                let Item::Node(element) = item else { return None };
                if document.node(element).kind != NodeKind::Element {
                    return None;
                }
                if kept_nodes.contains(element) {
                    evaluator.bind(step.slot, element);
                    let value = evaluator.value(&step.value, 0).ok()?;
                    let value = if step.constructs {
                        encode_content(document, &value, max_bytes)?
                    } else {
                        encode_atomics(&value)?
                    };
                    max_bytes = max_bytes.saturating_sub(value.len());
                    evaluator.charge_text(value.len()).ok()?;
                    added.push(AddedAttribute { element, name: &step.name, value });
                }
            }
        }
        added.sort_by_key(|added| added.element);
        Some(added)
    }
}

/// Lists the attributes whose names have the prefix that is reserved for steps.
fn step_attributes(document: &Document) -> impl Iterator<Item = NodeId> {
    (0..document.len() as NodeId).filter(|id| {
        document.node(*id).kind == NodeKind::Attribute && document.name(*id).local.starts_with(ATTRIBUTE_PREFIX)
    })
}
