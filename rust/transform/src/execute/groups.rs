//! Produces results in the groupSequence-listSequence format of Diao and Franklin (section 2.2).
//!
//! A result has a group for each selected binding, and a group has a list of nodes for each path of the `return`
//! clause. The tags of the template are left out. An inner loop without bindings adds empty lists, so a path has
//! the same position in every group of its loop.

use super::Execution;
use crate::construct::ContentBuilder;
use crate::error::TransformError;
use crate::evaluate::Outcome;
use crate::plan::template::{ContentPart, Loop, StringCall, Template};
use crate::segment::PlanId;
use sardonyx_document::{NodeKind, Serializer};

/// The lists of one binding: for each returned path, the XML text of each node.
pub type Group = Vec<Vec<String>>;

/// The groups of one plan on one document, in output order.
pub type GroupResult = Vec<Group>;

impl<'a> Execution<'a> {
    /// Whether a selecting expression of the template returns an item.
    fn selects_item(&mut self, template: &'a Template) -> Outcome<bool> {
        let mut has_item = false;
        match template {
            Template::Element(element) => {
                for part in &element.content {
                    if let ContentPart::Template(template) = part {
                        has_item |= self.selects_item(template)?;
                    }
                }
            }
            Template::Sequence(templates) => {
                for template in templates {
                    has_item |= self.selects_item(template)?;
                }
            }
            Template::Loop(_) | Template::Nodes(_) => has_item = self.yields_item(template)?,
            Template::Residual(residual) | Template::String(StringCall { residual, .. }) => {
                self.bind_current();
                has_item = self.evaluator.emit(residual, &mut ContentBuilder::new(self.document))?;
            }
        }
        Ok(has_item)
    }

    /// Whether the body of a loop returns an item for any of the `selected` bindings.
    fn body_yields_item(&mut self, for_loop: &'a Loop, selected: &[u32]) -> Outcome<bool> {
        if matches!(*for_loop.body, Template::Element(_)) {
            return Ok(!selected.is_empty());
        }
        let depth = self.loop_streams.len();
        for binding in selected {
            self.enter_binding(for_loop.stream, *binding, depth);
            if self.yields_item(&for_loop.body)? {
                self.leave_loops(depth);
                return Ok(true);
            }
        }
        self.leave_loops(depth);
        Ok(false)
    }

    /// Whether a template returns any item at the current bindings. A constructed element counts, even if it is empty.
    fn yields_item(&mut self, template: &'a Template) -> Outcome<bool> {
        match template {
            Template::Element(_) => Ok(true),
            Template::Sequence(templates) => {
                for template in templates {
                    if self.yields_item(template)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Template::Nodes(stream) => Ok(!self.current_nodes(*stream)?.is_empty()),
            Template::Loop(for_loop) => {
                let selected = self.selected_bindings(for_loop)?;
                self.body_yields_item(for_loop, &selected)
            }
            Template::Residual(residual) | Template::String(StringCall { residual, .. }) => {
                self.bind_current();
                let mut builder = ContentBuilder::new(self.document);
                self.evaluator.emit(residual, &mut builder)?;
                Ok(builder.item_count() > 0)
            }
        }
    }

    /// Returns the serialised groups of a plan and their size in bytes, or `None` if the plan has no result.
    ///
    /// # Errors
    /// A dynamic error, or an exceeded allowance.
    pub(crate) fn groups(&mut self, id: PlanId) -> Outcome<Option<(GroupResult, usize)>> {
        // The path matcher gave up. The evaluator cannot take over, since it produces no groups.
        if !self.is_walked {
            return Err(TransformError::CostLimit { limit: self.cost_limit });
        }
        let plan = self.segment.plan(id);
        // The first pass only decides whether there is a result. The second serialises it, with a fresh allowance.
        self.begin_plan(plan);
        let has_result =
            if plan.is_selecting { self.selects_item(&plan.template)? } else { self.yields_item(&plan.template)? };
        if !has_result {
            return Ok(None);
        }
        self.begin_plan(plan);
        let mut groups = GroupResult::new();
        let mut bytes_left = self.evaluator.output_limit();
        for template in outermost_parts(&plan.template) {
            match template {
                Template::Loop(for_loop) => {
                    for binding in self.selected_bindings(for_loop)? {
                        self.enter_binding(for_loop.stream, binding, 0);
                        let mut group = Group::new();
                        self.append_lists(&for_loop.body, &mut group, &mut bytes_left)?;
                        groups.push(group);
                    }
                    self.leave_loops(0);
                }
                template => {
                    let mut group = Group::new();
                    self.append_lists(template, &mut group, &mut bytes_left)?;
                    groups.push(group);
                }
            }
        }
        Ok(Some((groups, (self.evaluator.output_limit() - bytes_left) as usize)))
    }

    /// Appends a list for each path or residual, in the order of the template. The iterations of an inner loop extend
    /// the same lists. `bytes_left` is the remaining output allowance.
    fn append_lists(&mut self, template: &'a Template, group: &mut Group, bytes_left: &mut u64) -> Outcome<()> {
        match template {
            Template::Element(element) => {
                for part in &element.content {
                    if let ContentPart::Template(template) = part {
                        self.append_lists(template, group, bytes_left)?;
                    }
                }
            }
            Template::Sequence(templates) => {
                for template in templates {
                    self.append_lists(template, group, bytes_left)?;
                }
            }
            Template::Nodes(stream) => {
                let nodes = self.current_nodes(*stream)?;
                group.push(nodes.map(|offset| self.node_text(offset, bytes_left)).collect::<Outcome<_>>()?);
            }
            Template::Loop(for_loop) => {
                let first = group.len();
                group.resize(first + list_count(&for_loop.body), Vec::new());
                let depth = self.loop_streams.len();
                for binding in self.selected_bindings(for_loop)? {
                    self.enter_binding(for_loop.stream, binding, depth);
                    let mut inner = Group::new();
                    self.append_lists(&for_loop.body, &mut inner, bytes_left)?;
                    for (list, nodes) in group[first..].iter_mut().zip(inner) {
                        list.extend(nodes);
                    }
                }
                self.leave_loops(depth);
            }
            Template::Residual(residual) | Template::String(StringCall { residual, .. }) => {
                self.bind_current();
                let mut builder = ContentBuilder::new(self.document);
                self.evaluator.emit(residual, &mut builder)?;
                let events = builder.into_events();
                let mut serializer = Serializer::default();
                self.evaluator.write(&events, &mut serializer)?;
                let text = serializer.into_text();
                self.reserve_output(text.len(), bytes_left)?;
                group.push(vec![text]);
            }
        }
        Ok(())
    }

    fn node_text(&mut self, offset: u32, bytes_left: &mut u64) -> Outcome<String> {
        let node = self.node_at(offset);
        let text = match self.document.node(node).kind {
            NodeKind::Attribute => self.document.string_value(node).to_owned(),
            _ => {
                let mut serializer = Serializer::default();
                serializer.limit(*bytes_left);
                serializer.copy(self.document, node);
                serializer.into_text()
            }
        };
        self.evaluator.charge_text(text.len())?;
        self.reserve_output(text.len(), bytes_left)?;
        Ok(text)
    }

    /// Deducts a text and the overhead of its `String` from the remaining output allowance.
    fn reserve_output(&self, length: usize, bytes_left: &mut u64) -> Outcome<()> {
        let needed = (length + size_of::<String>()) as u64;
        let limit = self.evaluator.output_limit();
        *bytes_left = bytes_left.checked_sub(needed).ok_or(TransformError::OutputLimit { limit })?;
        Ok(())
    }
}

/// Returns the number of lists that a template adds to a group.
fn list_count(template: &Template) -> usize {
    outermost_parts(template)
        .into_iter()
        .map(|part| if let Template::Loop(for_loop) = part { list_count(&for_loop.body) } else { 1 })
        .sum()
}

/// Returns the loops, paths and residuals that are outside any loop, in order. Each is a source of groups.
fn outermost_parts(template: &Template) -> Vec<&Template> {
    match template {
        Template::Element(element) => element
            .content
            .iter()
            .flat_map(|part| match part {
                ContentPart::Text(_) => Vec::new(),
                ContentPart::Template(template) => outermost_parts(template),
            })
            .collect(),
        Template::Sequence(templates) => templates.iter().flat_map(outermost_parts).collect(),
        template => vec![template],
    }
}
