//! The parts of the rescued column: the values that no field has read, and their paths.

use super::nodes;
use super::omissions::Omissions;
use super::siblings::{Siblings, child_elements};
use hashbrown::HashMap;
use sardonyx_document::{Document, Name, NodeId, NodeKind, XML_URI};
use sardonyx_query::ir::alternatives::admits;
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::borrow::Cow;

/// The nodes of one document that fields have read.
#[derive(Debug, Default)]
pub(super) struct ReadNodes {
    /// By node. It stays empty without a rescued column, and marking then does nothing.
    is_read: Vec<bool>,
    /// In the order of their marking, so that the marks of a failed column can be taken back.
    marked: Vec<NodeId>,
}

impl ReadNodes {
    pub(super) fn begin(&mut self, document: &Document) {
        self.marked.clear();
        self.is_read.clear();
        self.is_read.resize(document.len(), false);
    }

    #[inline]
    pub(super) fn mark(&mut self, node: NodeId) {
        if let Some(is_read @ false) = self.is_read.get_mut(node as usize) {
            *is_read = true;
            self.marked.push(node);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.marked.len()
    }

    /// Takes back all marks but the first `count`.
    pub(super) fn truncate(&mut self, count: usize) {
        self.marked.drain(count..).for_each(|node| self.is_read[node as usize] = false);
    }

    /// Whether this node or one inside it has a mark.
    fn has_marks(&self, document: &Document, id: NodeId) -> bool {
        self.is_read[id as usize..=document.node(id).last as usize].contains(&true)
    }

    /// In document order: the texts, attributes and empty elements without a mark, and the elements whose children
    /// alternate without all of these being in `placed`, the sorted nodes whose position a column shows.
    ///
    /// It also returns whether some node [is an unread blank](Self::is_unread_blank). The same pass finds the
    /// `omissions` outside the sorted `ignored` nodes, and looks at the places of texts only if the content
    /// `may_be_mixed`.
    pub(super) fn unread_values(
        &self,
        document: &Document,
        siblings: &mut Siblings,
        [placed, ignored]: [&[NodeId]; 2],
        omissions: &mut Omissions,
        names: &DocumentSymbols,
        may_be_mixed: bool,
    ) -> (Vec<NodeId>, bool) {
        let (mut unread, mut parents, mut has_blanks) = (Vec::new(), Vec::new(), false);
        let mut is_wanted = nodes::outside(document, ignored);
        for (id, (node, is_read)) in (0..).zip(document.nodes().iter().zip(&self.is_read)) {
            let is_unread = if node.kind == NodeKind::Element {
                if is_wanted(&id) {
                    omissions.add_child(document, names, placed, id, node);
                }
                if siblings.may_return(document, id, node) {
                    parents.push(node.parent);
                }
                !self.is_read[node.last as usize] && nodes::is_empty(document, id) && !self.has_marks(document, id)
            } else if *is_read {
                if may_be_mixed && node.kind == NodeKind::Text && nodes::is_value(document, id) && is_wanted(&id) {
                    omissions.add_child(document, names, placed, id, node);
                }
                false
            } else {
                has_blanks |= node.kind == NodeKind::Attribute && self.is_unread_blank(document, id);
                let is_value = nodes::is_value(document, id);
                if !is_value && id != 0 && node.kind != NodeKind::Text && is_wanted(&id) {
                    omissions.add_unread(document, id);
                }
                is_value
            };
            if is_unread {
                unread.push(id);
            }
        }
        if !parents.is_empty() {
            parents.sort_unstable();
            parents.dedup();
            // Children that no field reads are in the rescued column in their order, unless they are nil.
            let is_rescued = |child: &NodeId| {
                let first_value = unread.get(unread.partition_point(|value| value < child));
                first_value.is_some_and(|value| *value <= document.node(*child).last)
                    && !self.has_marks(document, *child)
            };
            parents.retain(|parent| {
                let alternation = siblings.scan(document, *parent, |_| {});
                alternation.iter().any(|child| placed.binary_search(child).is_err())
                    && !alternation.iter().all(is_rescued)
            });
            unread.append(&mut parents);
            unread.sort_unstable();
        }
        (unread, has_blanks)
    }

    /// Whether a draft would give a field to this unread attribute even if it is blank, or to the nil element around it.
    fn is_unread_blank(&self, document: &Document, attribute: NodeId) -> bool {
        let element = document.node(attribute).parent;
        !nodes::is_marker(document, attribute) || (nodes::is_null(document, element) && !self.is_read[element as usize])
    }
}

/// How the paths of the fields write names. Rescued paths write them in the same way.
#[derive(Clone, Debug)]
pub struct Prefixes {
    /// Each prefix with its [namespace](sardonyx_query::ir::alternatives::namespace).
    pub bindings: Vec<(String, String)>,
    /// Whether names need no prefix.
    pub ignore_namespaces: bool,
}

impl Prefixes {
    /// The pieces of the name test for an element or attribute.
    pub(super) fn name_test<'a>(&'a self, name: &'a Name, kind: NodeKind) -> [&'a str; 4] {
        let usable = || self.bindings.iter().filter(|(prefix, _)| kind == NodeKind::Element || !prefix.is_empty());
        let has_default = || usable().any(|(prefix, _)| prefix.is_empty());
        let prefix = if &*name.uri == XML_URI {
            Some("xml")
        } else if self.ignore_namespaces || (name.uri.is_empty() && !has_default()) {
            Some("")
        } else {
            usable().find(|(_, namespace)| admits(namespace, &name.uri)).map(|(prefix, _)| prefix.as_str())
        };
        match prefix {
            Some(prefix) => ["", prefix, if prefix.is_empty() { "" } else { ":" }, &name.local],
            None => ["Q{", &name.uri, "}", &name.local],
        }
    }
}

/// In place of a position: no sibling has the same step.
const ALONE: u32 = u32::MAX;

/// Writes the paths of values, which must come in document order. The time is linear in the document and the paths.
pub(super) struct PathWriter<'d> {
    document: &'d Document,
    prefixes: &'d Prefixes,
    /// By name: the first name that has the same name test. Texts have the name 0.
    same_test: Vec<usize>,
    /// By such a name: a counter of siblings, which is 0 between uses.
    counts: Vec<u32>,
    /// By node: its position among the siblings with the same step, or 0 if they have not been numbered.
    positions: Vec<u32>,
    path: String,
    /// The nodes of the steps in `path`, each with the length of the path before it.
    steps: Vec<(NodeId, usize)>,
}

impl<'d> PathWriter<'d> {
    pub(super) fn new(document: &'d Document, prefixes: &'d Prefixes) -> PathWriter<'d> {
        let names = document.names();
        let mut same_test: Vec<usize> = (0..names.len()).collect();
        if names.iter().any(|name| !name.uri.is_empty()) {
            let mut first_names = HashMap::with_capacity(names.len());
            for (name, number) in names.iter().zip(&mut same_test) {
                *number = *first_names.entry(prefixes.name_test(name, NodeKind::Element)).or_insert(*number);
            }
        }
        let (counts, positions) = (vec![0; names.len()], vec![0; document.len()]);
        PathWriter { document, prefixes, same_test, counts, positions, path: String::new(), steps: Vec::new() }
    }

    /// The path and the text of one of [`ReadNodes::unread_values`]. For an element with children, these are the path
    /// of all children, and their names in order.
    pub(super) fn entry(&mut self, value: NodeId) -> [Cow<'_, str>; 2] {
        let (document, prefixes) = (self.document, self.prefixes);
        if document.node(value).kind != NodeKind::Element {
            return [self.path(value).into(), document.string_value(value).into()];
        }
        let name = |child| prefixes.name_test(document.name(child), NodeKind::Element).concat();
        match &child_elements(document, value).map(name).collect::<Vec<_>>()[..] {
            [] => [self.path(value).into(), "".into()],
            names => [format!("{}/*", self.path(value)).into(), names.join(" ").into()],
        }
    }

    /// The path of a node. A text without siblings has the path of its element.
    fn path(&mut self, value: NodeId) -> &str {
        let document = self.document;
        while let Some((_, length)) = self.steps.pop_if(|(node, _)| document.node(*node).last < value) {
            self.path.truncate(length);
        }
        let (kept, ancestor) = (self.steps.len(), self.steps.last().map_or(0, |(node, _)| *node));
        let parent = document.node(value).parent;
        let mut node = if nodes::only_text(document, parent) == Some(value) { parent } else { value };
        while node != ancestor {
            self.steps.push((node, 0));
            node = document.node(node).parent;
        }
        self.steps[kept..].reverse();
        for step in kept..self.steps.len() {
            self.steps[step].1 = self.path.len();
            self.write_step(self.steps[step].0);
        }
        &self.path
    }

    fn write_step(&mut self, id: NodeId) {
        let node = self.document.node(id);
        if node.kind == NodeKind::Text {
            self.path.push_str("/text()");
        } else {
            self.path.push_str(if node.kind == NodeKind::Attribute { "/@" } else { "/" });
            let pieces = self.prefixes.name_test(self.document.name(id), node.kind);
            self.path.extend(pieces.into_iter().filter(|piece| !piece.is_empty()));
        }
        if node.kind != NodeKind::Attribute {
            if self.positions[id as usize] == 0 {
                self.number_children(node.parent);
            }
            if self.positions[id as usize] != ALONE {
                self.path.extend(["[", itoa::Buffer::new().format(self.positions[id as usize]), "]"]);
            }
        }
    }

    fn number_children(&mut self, parent: NodeId) {
        let children = || {
            let nodes = self.document.children(parent).map(|id| (id as usize, self.document.node(id)));
            let steps = nodes.filter(|(_, node)| matches!(node.kind, NodeKind::Element | NodeKind::Text));
            steps.map(|(id, node)| (id, self.same_test[node.name as usize]))
        };
        for (child, test) in children() {
            self.counts[test] += 1;
            self.positions[child] = self.counts[test];
        }
        for (child, test) in children() {
            if std::mem::take(&mut self.counts[test]) == 1 {
                self.positions[child] = ALONE;
            }
        }
    }
}
