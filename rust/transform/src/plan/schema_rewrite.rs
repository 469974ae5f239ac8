//! Rewrites paths with the help of a DTD, so that more queries share a stream (Diao and Franklin, section 5.1).
//!
//! If the DTD allows only one chain of elements in place of a `//`, child steps replace the `//`. For example,
//! `$figure//image` becomes `$figure/image` if a figure has no deeper images. Documents that violate the DTD need plans
//! that were compiled without this rewrite.

use super::Operators;
use super::streams::StreamId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::schema::DOCUMENT;
use sardonyx_query::syntax::xquery::ast::{Axis, Name, NodeTest, Step};

type ByName<T> = HashMap<String, T, FixedState>;
/// Maps the names of an ancestor and a descendant to the only chain of elements between them, if there is exactly one.
pub(super) type UniquePathCache = ByName<ByName<Option<Vec<Box<str>>>>>;

impl Operators {
    /// Replaces each `//` that the DTD resolves uniquely with child steps. Returns `None` if nothing changes.
    pub(super) fn expand_descendant_steps(&mut self, parent: Option<StreamId>, steps: &[Step]) -> Option<Vec<Step>> {
        if self.schema.is_none() || !steps.iter().any(is_double_slash) {
            return None;
        }
        let mut from: Option<Box<str>> = self.bound_element_name(parent).map(Into::into);
        let mut rewritten = Vec::with_capacity(steps.len());
        let mut is_rewritten = false;
        for (index, step) in steps.iter().enumerate() {
            if is_double_slash(step)
                && let (Some(from), Some(to)) = (&from, steps.get(index + 1).and_then(child_name))
                && let Some(path) = self.unique_path(from, to)
            {
                // The next step already names the last element of the chain.
                rewritten.extend(path[..path.len() - 1].iter().map(|name| child_step(name)));
                is_rewritten = true;
                continue;
            }
            rewritten.push(step.clone());
            from = child_name(step).map(Into::into);
        }
        self.relies_on_schema |= is_rewritten;
        is_rewritten.then_some(rewritten)
    }

    /// Returns the name of the elements that a stream binds, if its path fixes the name. An `id` of `None` stands for
    /// the document node.
    fn bound_element_name(&self, mut id: Option<StreamId>) -> Option<&str> {
        while let Some(stream) = id.map(|id| self.stream(id)) {
            if let Some(step) = stream.steps().last() {
                return child_name(step);
            }
            id = stream.parent;
        }
        Some(DOCUMENT)
    }

    fn unique_path(&mut self, from: &str, to: &str) -> Option<&[Box<str>]> {
        let graph = &self.schema.as_ref()?.elements;
        let cached = self.unique_paths.entry_ref(from).or_default();
        let find = || graph.only_way(from, to).map(|path| path.into_iter().map(Into::into).collect());
        cached.entry_ref(to).or_insert_with(find).as_deref()
    }
}

fn is_double_slash(step: &Step) -> bool {
    matches!(step, Step::Axis { axis: Axis::DescendantOrSelf, test: NodeTest::Node, predicates } if predicates.is_empty())
}

/// Returns the element name of a child step, if the name is in no namespace.
fn child_name(step: &Step) -> Option<&str> {
    match step {
        Step::Axis { axis: Axis::Child, test: NodeTest::Name(name), .. } if name.uri.is_empty() => Some(&name.local),
        _ => None,
    }
}

fn child_step(name: &str) -> Step {
    let name = Name { prefix: "".into(), uri: "".into(), local: name.into() };
    Step::Axis { axis: Axis::Child, test: NodeTest::Name(name), predicates: Vec::new() }
}
