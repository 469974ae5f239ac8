//! Templates, which describe the output of a plan, and their static properties.
//!
//! A template corresponds to the tags that the message factory of Diao and Franklin (section 2.1) puts around the
//! selected nodes.

use super::Operators;
use super::conditions::ConditionId;
use super::interned::Interned;
use super::streams::StreamId;
use crate::evaluate::Program;
use sardonyx_query::syntax::xquery::ast::{Axis, ExactName, Expr, NodeTest, OrderKey, Step};
use smallvec::SmallVec;
use std::sync::Arc;

/// The output of a query, as a tree whose leaves are filled in from a document.
///
/// A template contains no variable names and no conditions, and refers to streams by id. Queries that differ only in
/// their [`LoopConditions`] share one template, which therefore stays in the processor's cache.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Template {
    /// An element constructor with a constant name.
    Element(ElementTemplate),
    Sequence(Vec<Template>),
    /// Copies of the stream's nodes that belong to the current binding.
    Nodes(StreamId),
    String(StringCall),
    Loop(Loop),
    /// An expression that is left to the evaluator. The slot of each enclosing loop's variable is the loop's level,
    /// starting at 0 for the outermost loop.
    Residual(Arc<Program>),
}

/// `string(PATH)`, which reads the node of the current binding from a stream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StringCall {
    pub(crate) stream: StreamId,
    /// The whole call, which raises the error if there are several nodes.
    pub(crate) residual: Arc<Program>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ElementTemplate {
    pub(crate) tag: Interned<StartTag>,
    pub(crate) content: Box<[ContentPart]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StartTag {
    pub(crate) name: ExactName,
    /// The declared namespaces, as pairs of prefix and URI.
    pub(crate) namespaces: Vec<(Box<str>, Box<str>)>,
    pub(crate) attributes: Vec<(ExactName, Vec<AttributePart>)>,
}

/// A part of a constructed attribute's value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum AttributePart {
    Text(Box<str>),
    /// The string-values of a stream's nodes, separated by spaces.
    Nodes(StreamId),
    String(StringCall),
    /// An expression that the evaluator computes and atomises.
    Residual(Arc<Program>),
}

/// A part of a constructed element's content.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ContentPart {
    Text(Box<str>),
    /// An enclosed expression or a nested constructor.
    Template(Template),
}

/// A FLWOR expression that fills in `body` once for each binding that satisfies the loop's conditions.
///
/// Several `for` clauses form one loop if each starts at the variable of the previous clause: a binding of the
/// innermost variable then determines the outer bindings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Loop {
    /// The stream of the innermost variable.
    pub(crate) stream: StreamId,
    /// The position of its conditions in the plan's [`LoopConditions`].
    pub(crate) number: u32,
    pub(crate) order: Box<[OrderKey<Program>]>,
    pub(crate) body: Interned<Template>,
}

/// For each loop of a template, the conditions on its stream, which are applied from left to right.
///
/// One array holds the start of each list and the end of the last, and then the lists. So the conditions of most plans
/// need no allocation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LoopConditions(SmallVec<u32, 8>);

impl LoopConditions {
    pub(crate) fn new(lists: &[Vec<ConditionId>]) -> LoopConditions {
        let mut words = SmallVec::new();
        let mut offset = lists.len() as u32 + 1;
        words.push(offset);
        for list in lists {
            offset += list.len() as u32;
            words.push(offset);
        }
        lists.iter().for_each(|list| words.extend_from_slice_copy(list));
        LoopConditions(words)
    }

    #[inline]
    pub(crate) fn of(&self, for_loop: &Loop) -> &[ConditionId] {
        let number = for_loop.number as usize;
        &self.0[self.0[number] as usize..self.0[number + 1] as usize]
    }
}

/// Whether a template can be serialised without collecting its content first.
///
/// That excludes residuals, copied nodes that might be attributes, and a constructed `xml:id`, which must be
/// normalised.
pub(crate) fn is_directly_writable(template: &Template, operators: &Operators) -> bool {
    match template {
        Template::Element(element) => {
            let parts = element.tag.attributes.iter().flat_map(|(_, parts)| parts);
            parts.into_iter().all(|part| !matches!(part, AttributePart::Residual(_)))
                && element.tag.attributes.iter().all(|(name, _)| &*name.0.local != "id" || name.0.prefix.is_empty())
                && element.content.iter().all(|part| match part {
                    ContentPart::Text(_) => true,
                    ContentPart::Template(template) => is_directly_writable(template, operators),
                })
        }
        Template::Sequence(templates) => templates.iter().all(|template| is_directly_writable(template, operators)),
        Template::Nodes(stream) => match &*operators.stream(*stream).expr {
            Expr::Path(path) => match path.steps.last() {
                Some(Step::Axis { axis, test, .. }) => match axis {
                    Axis::Child | Axis::Descendant => true,
                    Axis::SelfAxis | Axis::Parent | Axis::DescendantOrSelf | Axis::Attribute => {
                        *axis != Axis::Attribute && matches!(test, NodeTest::Text | NodeTest::Name(_))
                    }
                    _ => false,
                },
                _ => false,
            },
            _ => false,
        },
        Template::String(_) => true,
        Template::Loop(for_loop) => is_directly_writable(&for_loop.body, operators),
        Template::Residual(_) => false,
    }
}
