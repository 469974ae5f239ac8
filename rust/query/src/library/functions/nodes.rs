//! Functions on nodes of the document (§13).

use super::arguments::{Call, type_error};
use crate::library::{
    AttributeName, Event, Failure, Fragment, Function, Item, KEEPING, Outcome, PartialCopy, Sequence, Text,
};
use sardonyx_document::{Document, NodeId, NodeKind, XML_URI};
use std::rc::Rc;

impl<'a> Call<'a, '_, '_> {
    fn node_of(&self, item: &Item<'a>) -> Outcome<NodeId> {
        match item {
            Item::Node(node) => Ok(*node),
            _ => Err(type_error(format!("{}() takes a node of the document", self.function.name()))),
        }
    }

    /// The argument, which has to be one node or none.
    fn node(&self) -> Outcome<Option<NodeId>> {
        match self.items(0) {
            [] => Ok(None),
            [item] => self.node_of(item).map(Some),
            more => Err(type_error(format!("{}() takes one node, not {}", self.function.name(), more.len()))),
        }
    }

    /// `name`, `local-name` and `namespace-uri`.
    pub(super) fn name(&mut self) -> Outcome<Text<'a>> {
        let Some(node) = self.node()? else { return Ok(Text::Borrowed("")) };
        let document = self.environment.document;
        let name = document.name(node);
        Ok(match self.function {
            Function::NamespaceUri if document.node(node).kind == NodeKind::ProcessingInstruction => Text::Borrowed(""),
            Function::NamespaceUri => Text::Borrowed(&name.uri),
            Function::Name if !name.prefix.is_empty() => {
                self.meter().charge_made(name.prefix.len() + name.local.len())?;
                name.qualified().into()
            }
            Function::Name | Function::LocalName => Text::Borrowed(&name.local),
            other => other.misrouted(),
        })
    }

    pub(super) fn root(&self) -> Outcome<Sequence<'a>> {
        Ok(self.node()?.map(|_| Item::Node(0)).into_iter().collect())
    }

    pub(super) fn has_children(&self) -> Outcome<bool> {
        let document = self.environment.document;
        Ok(self.node()?.is_some_and(|node| {
            // Attributes come before children.
            let last = document.node(node).last;
            last != node && (document.node(last).kind != NodeKind::Attribute || document.node(last).parent != node)
        }))
    }

    /// `innermost` and `outermost`.
    pub(super) fn unnested(&mut self) -> Outcome<Sequence<'a>> {
        let count = self.items(0).len() as u64;
        self.meter().charge(KEEPING * count)?;
        let mut nodes = self.items(0).iter().map(|item| self.node_of(item)).collect::<Outcome<Vec<_>>>()?;
        nodes.sort_unstable();
        let (document, is_innermost) = (self.environment.document, self.function == Function::Innermost);
        nodes.dedup_by(|later, earlier| {
            let is_inside = *later <= document.node(*earlier).last;
            if is_inside && is_innermost {
                *earlier = *later;
            }
            is_inside
        });
        Ok(nodes.into_iter().map(Item::Node).collect())
    }

    /// `sx:without`: a copy of each node of the first argument, without the nodes of the second. It fails if a node of the
    /// third, the guard (`syntax/xquery/redactions.rs`), would stay.
    pub(super) fn partial_copies(&mut self) -> Outcome<Sequence<'a>> {
        let document = self.environment.document;
        let removed = self.sorted_nodes(1)?;
        let mut guarded = self.sorted_nodes(2)?;
        guarded.retain(|node| !is_standard_attribute(document, *node));
        let mut copies = Sequence::new();
        for item in self.take(0) {
            let original = self.node_of(&item)?;
            let [removed_inside, guarded_inside] = [&removed, &guarded].map(|nodes| {
                let start = nodes.partition_point(|node| *node < original);
                &nodes[start..nodes.partition_point(|node| *node <= document.node(original).last)]
            });
            self.meter().charge(2 * KEEPING + (removed_inside.len() + guarded_inside.len()) as u64)?;
            if let Some(missed) = first_remaining(document, guarded_inside, removed_inside) {
                return Err(missed_part(document, missed));
            }
            if removed_inside.first() != Some(&original) {
                let event = copy_event(document, original, removed_inside);
                copies.push(Item::Constructed(Rc::new(Fragment::new(vec![event]))));
            }
        }
        Ok(copies)
    }

    fn sorted_nodes(&mut self, argument: usize) -> Outcome<Vec<NodeId>> {
        let count = self.items(argument).len() as u64;
        self.meter().charge(KEEPING * count)?;
        let mut nodes = self.items(argument).iter().map(|item| self.node_of(item)).collect::<Outcome<Vec<_>>>()?;
        nodes.sort_unstable();
        Ok(nodes)
    }
}

/// Whether a node is an attribute such as `xml:id` or `xsi:type`, which nobody means by `@id` or `@type`.
fn is_standard_attribute(document: &Document, node: NodeId) -> bool {
    document.node(node).kind == NodeKind::Attribute
        && matches!(&*document.name(node).uri, XML_URI | "http://www.w3.org/2001/XMLSchema-instance")
}

/// The first of `nodes` that is neither among the `removed` nodes nor below one. Both lists are in document order.
fn first_remaining(document: &Document, nodes: &[NodeId], removed: &[NodeId]) -> Option<NodeId> {
    let mut removed = removed.iter().peekable();
    let mut removed_until = None;
    nodes.iter().copied().find(|node| {
        while let Some(part) = removed.next_if(|part| *part <= node) {
            removed_until = removed_until.max(Some(document.node(*part).last));
        }
        removed_until < Some(*node)
    })
}

/// The error names the node, and quotes none of its content.
#[cold]
fn missed_part(document: &Document, node: NodeId) -> Failure {
    let (sign, named) = match document.node(node).kind {
        NodeKind::Attribute => ("@", node),
        NodeKind::Element | NodeKind::Root => ("", node),
        _ => ("", document.node(node).parent),
    };
    let (local, uri) = (&document.name(named).local, &document.name(named).uri);
    let namespace = if uri.is_empty() { "in no namespace".to_owned() } else { format!("in the namespace {uri}") };
    let message = format!(
        "sx:without would leave `{sign}{local}` ({namespace}) in the result, and its parts miss that node only because \
         of a namespace or the start of a path. Write names as `{sign}*:{local}`, and begin each path with `//` or with \
         the variable of the copied node"
    );
    Failure::dynamic("SXDY0001", message)
}

/// The event for a copy of `node` without the nodes `removed`, which are below it and in document order.
fn copy_event<'a>(document: &'a Document, node: NodeId, removed: &[NodeId]) -> Event<'a> {
    let value = document.string_value(node);
    match document.node(node).kind {
        NodeKind::Root | NodeKind::Element => Event::PartialCopy(PartialCopy::new(document, node, removed)),
        NodeKind::Attribute => Event::Attribute(AttributeName::Source(node), Text::Borrowed(value)),
        NodeKind::Text => Event::Text(Text::Borrowed(value)),
        NodeKind::Comment => Event::Comment(value),
        NodeKind::ProcessingInstruction => Event::ProcessingInstruction(&document.name(node).local, value),
    }
}
