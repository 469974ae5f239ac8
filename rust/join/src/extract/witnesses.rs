//! Stage 1: the witnesses of a document, for all blocks at once.
//!
//! The definitions are filters of a shared index, so a document meets only those that it has nodes for; their nodes
//! are then found from parent to child, each definition once however many blocks share it. What comes out are *tuples*:
//! a root's node, the nodes bound below it with their parents (RbinW of SIGMOD 2007, section 3) and the values that
//! are compared (RdocW).

use super::doubts::Doubt;
use super::search::search;
use crate::plan::budget::{self as joins, Payer};
use crate::plan::parts::{DefinitionId, OperandId, SourceId};
use crate::plan::population::{Population, Worker};
use crate::plan::scratch::RootText;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId, NodeKind, Serializer};
use sardonyx_index::budget::Budget;
use sardonyx_query::syntax::xscl::ast::Normal;
use smallvec::SmallVec;
use std::borrow::Cow;

/// A node bound to a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The definition.
    pub definition: DefinitionId,
    /// The place among the tuple's bindings of the node that it was found from; of the root its own.
    pub parent: u32,
    /// The node.
    pub node: NodeId,
}

/// A value that is compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness<'d> {
    /// Of which operand.
    pub operand: OperandId,
    /// The place of the binding whose value it is.
    pub binding: u32,
    /// The value, after the operand's function.
    pub value: Cow<'d, str>,
}

/// What a document has for one source: a root's node and everything bound below it.
#[derive(Clone, Debug)]
pub struct UnitWitness<'d> {
    /// The source.
    pub source: SourceId,
    /// The bindings, the root first and parents before children.
    pub bindings: SmallVec<[Binding; 4]>,
    /// The values, by operand.
    pub values: Vec<Witness<'d>>,
    /// The XML text of the root, if it was asked for.
    pub text: Option<RootText>,
}

/// The texts of the roots of one document. Each is written once, however many patterns and populations have the root.
#[derive(Debug, Default)]
pub(crate) struct RootTexts {
    /// Most documents have a single root.
    first: Option<(NodeId, RootText)>,
    others: HashMap<NodeId, RootText, FixedState>,
}

impl RootTexts {
    /// The text of a node, which is written in `buffer` unless it is known.
    pub(crate) fn get(&mut self, document: &Document, node: NodeId, buffer: &mut String) -> RootText {
        match self.first.get_or_insert_with(|| (node, RootText::new(document, node, buffer))) {
            (first, text) if *first == node => text.clone(),
            _ => self.others.entry(node).or_insert_with(|| RootText::new(document, node, buffer)).clone(),
        }
    }
}

impl RootText {
    fn new(document: &Document, node: NodeId, buffer: &mut String) -> RootText {
        let kind = document.node(node).kind;
        let mut serializer = Serializer::reusing(std::mem::take(buffer));
        match kind {
            NodeKind::Element => serializer.copy(document, node),
            NodeKind::Attribute => {
                let name = document.name(node);
                let value = document.string_value(node);
                serializer.start("", "a", "");
                serializer.attribute(&name.prefix, &name.local, &name.uri, value);
                serializer.text(value);
                serializer.end();
            }
            _ => {
                serializer.start("", "t", "");
                serializer.copy(document, node);
                serializer.end();
            }
        }
        *buffer = serializer.into_text();
        RootText { xml: buffer.as_str().into(), is_wrapped: kind != NodeKind::Element }
    }

    /// What a copy of the root is in the content of an element.
    pub fn content(&self) -> &str {
        if !self.is_wrapped {
            return &self.xml;
        }
        let start = self.xml.find('>').map_or(0, |at| at + 1);
        self.xml.rfind("</").filter(|end| *end >= start).map_or("", |end| &self.xml[start..end])
    }
}

impl UnitWitness<'_> {
    fn into_owned(self) -> UnitWitness<'static> {
        let owned = |witness: Witness<'_>| Witness {
            operand: witness.operand,
            binding: witness.binding,
            value: Cow::Owned(witness.value.into_owned()),
        };
        UnitWitness {
            source: self.source,
            bindings: self.bindings,
            values: self.values.into_iter().map(owned).collect(),
            text: self.text,
        }
    }
}

/// What a document has for joins.
#[derive(Clone, Debug, Default)]
pub struct Witnesses<'d> {
    /// The tuples.
    pub tuples: Vec<UnitWitness<'d>>,
    /// Pattern nodes that it may have as well: to look for them costs too much.
    pub unsearched: Vec<DefinitionId>,
    /// The witnesses of awaited blocks that dynamic errors may have hidden, by block.
    pub doubts: Vec<Doubt>,
}

impl Witnesses<'_> {
    /// The same without borrowing from the document.
    pub fn into_owned(self) -> Witnesses<'static> {
        Witnesses {
            tuples: self.tuples.into_iter().map(UnitWitness::into_owned).collect(),
            unsearched: self.unsearched,
            doubts: self.doubts,
        }
    }
}

/// A document as it was published.
#[derive(Clone, Copy, Debug)]
pub struct Published<'a> {
    /// The document.
    pub document: &'a Document,
    /// Its stream.
    pub stream: Option<&'a str>,
    /// Whether it is a result on a derived stream.
    pub is_derived: bool,
}

/// Finds the witnesses of a document; `texts` asks for the XML text of roots. Pattern nodes that cost much wait until all
/// others have been looked for, see [`Budget`].
pub fn witnesses<'d>(
    population: &Population,
    worker: &mut Worker,
    published: Published<'d>,
    texts: bool,
) -> Witnesses<'d> {
    witnesses_with(population, worker, published, texts.then_some(&mut RootTexts::default()))
}

/// As [`witnesses`], with the `texts` that other populations have found in the document. A text that is known costs as
/// much as a new one, so that no answer depends on these others.
pub(crate) fn witnesses_with<'d>(
    population: &Population,
    worker: &mut Worker,
    published: Published<'d>,
    texts: Option<&mut RootTexts>,
) -> Witnesses<'d> {
    search(population, worker, published, texts, &mut population.cost_limit(), |search| {
        let mut budget = Budget::new(population.cost_limit(), search.len());
        loop {
            for at in 0..search.len() {
                if search.is_next(at) {
                    budget.charge(search.look(at, budget.allowance()));
                }
            }
            if search.is_done() || !budget.next_round() {
                return;
            }
        }
    })
}

/// Of what is left for the filters of results on derived streams, each may take one part of so many.
const FILTERS_SHARE: u64 = 16;

/// The same of a result on a derived stream, as a part of what joining its document may cost.
pub fn derived_witnesses<'d>(
    population: &Population,
    worker: &mut Worker,
    published: Published<'d>,
    texts: bool,
    budget: &mut joins::Budget,
) -> Witnesses<'d> {
    // There may be thousands of them, and none may take all.
    let mut own = budget.filters / FILTERS_SHARE;
    budget.filters -= own;
    let remaining = &mut budget.cost;
    let mut known = RootTexts::default();
    let found = search(population, worker, published, texts.then_some(&mut known), &mut own, |search| {
        for at in 0..search.len() {
            if search.is_next(at) {
                let payer = Payer::Definition(search.definition(at));
                let cost = search.look(at, remaining.left(&payer));
                // Where that was not enough, it asks for more.
                remaining.spend(payer, cost + u64::from(search.is_next(at)));
            }
        }
    });
    budget.filters += own;
    found
}

/// A value under a function.
pub fn normalized(text: &str, normal: Normal) -> Cow<'_, str> {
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
    }
}
