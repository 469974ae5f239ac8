//! Fills in templates, and keeps track of the current binding of each enclosing loop.
//!
//! A loop takes the bindings of its stream, applies its conditions, sorts the survivors, and emits its body for each. A
//! path in the body reads the nodes that are already grouped under the current binding. This is the OuterJoin-Select of
//! Diao and Franklin (section 3.3). `direct.rs` has a faster way to write simple templates.

use super::Execution;
use super::conditions::Survivors;
use crate::construct::ContentBuilder;
use crate::evaluate::Outcome;
use crate::plan::streams::StreamId;
use crate::plan::template::{AttributePart, ContentPart, Loop, StartTag, StringCall, Template};
use crate::segment::Strategy;
use crate::worker::binding_set::BindingSet;
use sardonyx_query::library::tuples::KeyedTuple;
use sardonyx_query::library::{Atomic, AttributeName, ElementName, Text};
use smallvec::SmallVec;
use std::ops::Range;

/// The selected bindings of a loop. Most loops select so few bindings that they need no allocation.
type Bindings = SmallVec<u32, 12>;

impl<'a> Execution<'a> {
    /// Adds the content of a template to `builder`. Returns whether a selecting expression contributed an item.
    pub(super) fn emit(&mut self, template: &'a Template, builder: &mut ContentBuilder<'a>) -> Outcome<bool> {
        let mut selected = false;
        let items_before = builder.item_count();
        match template {
            Template::Element(element) => {
                self.emit_start_tag(&element.tag, builder)?;
                for part in &element.content {
                    match part {
                        ContentPart::Text(text) => builder.text(Text::Borrowed(text)),
                        ContentPart::Template(template) => {
                            builder.boundary();
                            selected |= self.emit(template, builder)?;
                            builder.boundary();
                        }
                    }
                }
                builder.end();
                return Ok(selected);
            }
            Template::Sequence(templates) => {
                for template in templates {
                    selected |= self.emit(template, builder)?;
                }
                return Ok(selected);
            }
            Template::Nodes(stream) => {
                let nodes = self.current_nodes(*stream)?;
                self.evaluator.charge(2 * nodes.len() as u64)?;
                for offset in nodes {
                    builder.node(self.node_at(offset))?;
                }
            }
            Template::String(call) => {
                builder.atomic(&Atomic::String(Text::Borrowed(self.string_of(call)?)));
                return Ok(false);
            }
            Template::Loop(for_loop) => {
                let depth = self.loop_streams.len();
                for binding in self.selected_bindings(for_loop)? {
                    self.enter_binding(for_loop.stream, binding, depth);
                    self.evaluator.charge(1)?;
                    self.emit(&for_loop.body, builder)?;
                }
                self.leave_loops(depth);
            }
            Template::Residual(residual) => {
                self.bind_current();
                return self.evaluator.emit(residual, builder);
            }
        }
        Ok(builder.item_count() > items_before)
    }

    fn emit_start_tag(&mut self, tag: &'a StartTag, builder: &mut ContentBuilder<'a>) -> Outcome<()> {
        self.evaluator.charge(4)?;
        builder.start(ElementName::Constant(&tag.name), &tag.namespaces);
        for (name, parts) in &tag.attributes {
            let value = match &parts[..] {
                [] => Text::Borrowed(""),
                [AttributePart::Text(text)] => Text::Borrowed(text),
                parts => self.attribute_text(parts)?.into(),
            };
            builder.attribute(AttributeName::Constructed(name), value)?;
        }
        Ok(())
    }

    pub(super) fn attribute_text(&mut self, parts: &'a [AttributePart]) -> Outcome<String> {
        let mut text = String::new();
        for part in parts {
            match part {
                AttributePart::Text(literal) => text.push_str(literal),
                AttributePart::Nodes(stream) => {
                    for (index, offset) in self.current_nodes(*stream)?.enumerate() {
                        if index > 0 {
                            text.push(' ');
                        }
                        let value = self.document.string_value(self.node_at(offset));
                        self.evaluator.push_text(&mut text, value)?;
                    }
                }
                AttributePart::String(call) => {
                    let value = self.string_of(call)?;
                    self.evaluator.push_text(&mut text, value)?;
                }
                AttributePart::Residual(residual) => {
                    self.bind_current();
                    self.evaluator.append_atomized(residual, &mut text)?;
                }
            }
        }
        Ok(text)
    }

    /// Evaluates a call at the current bindings.
    pub(super) fn string_of(&mut self, call: &'a StringCall) -> Outcome<&'a str> {
        self.evaluator.charge(2)?;
        let mut nodes = self.current_nodes(call.stream)?;
        if nodes.len() > 1 {
            self.bind_current();
            self.evaluator.value(&call.residual, 0)?;
        }
        Ok(nodes.next().map_or("", |offset| self.document.string_value(self.node_at(offset))))
    }

    /// Returns the range of `ExecutionCache::arena` that holds the stream's nodes for its parent's current binding.
    pub(super) fn current_nodes(&mut self, stream: StreamId) -> Outcome<Range<u32>> {
        self.compute_for_output(stream)?;
        let definition = self.operators.stream(stream);
        Ok(match definition.parent {
            None => self.cache.streams[stream as usize].nodes.clone(),
            Some(parent) => {
                let level = self.operators.stream(parent).level as usize;
                self.nodes_of(stream, self.current_bindings[level])
            }
        })
    }

    /// Computes a stream of a `return` clause. If the strategy does not share such paths, the call runs under
    /// [`Strategy::For`], so that the evaluator follows the path.
    fn compute_for_output(&mut self, stream: StreamId) -> Outcome<()> {
        if self.strategy < Strategy::ForWhereReturn {
            let strategy = std::mem::replace(&mut self.strategy, Strategy::For);
            let outcome = self.compute_stream(stream);
            self.strategy = strategy;
            return outcome;
        }
        self.compute_stream(stream)
    }

    /// Returns the bindings that satisfy a loop's conditions, in output order. Fails if a surviving binding has an
    /// error.
    pub(super) fn selected_bindings(&mut self, for_loop: &'a Loop) -> Outcome<Bindings> {
        let (from, to) = self.bindings_in_scope(for_loop.stream)?;
        let conditions = self.conditions_of(for_loop);
        if conditions.is_empty() {
            return self.sort_bindings(for_loop, (from..to).collect());
        }
        let count = self.binding_count(for_loop.stream);
        let mut survivors = Survivors::new(BindingSet::range(count, from as usize, to as usize));
        for condition in conditions {
            self.apply_condition(*condition, &mut survivors)?;
        }
        if !survivors.failing.is_empty() {
            return Err(self.find_loop_error(for_loop, &survivors));
        }
        self.sort_bindings(for_loop, survivors.remaining.iter().map(|binding| binding as u32).collect())
    }

    /// Sorts bindings by the loop's `order by` keys.
    fn sort_bindings(&mut self, for_loop: &'a Loop, selected: Bindings) -> Outcome<Bindings> {
        if for_loop.order.is_empty() {
            return Ok(selected);
        }
        let mut tuples = Vec::with_capacity(selected.len());
        for binding in selected {
            self.bind_levels(for_loop.stream, binding);
            let keys = for_loop.order.iter().map(|key| self.evaluator.key(&key.key)).collect::<Outcome<_>>()?;
            tuples.push(KeyedTuple { keys, payload: binding });
        }
        self.evaluator.sort(&for_loop.order, &mut tuples)?;
        Ok(tuples.into_iter().map(|tuple| tuple.payload).collect())
    }

    /// Returns the half-open range of the stream's bindings that descend from the current binding. They are contiguous,
    /// since every stream is grouped by its parent.
    fn bindings_in_scope(&mut self, stream: StreamId) -> Outcome<(u32, u32)> {
        let nodes = self.all_nodes(stream)?;
        let Some(innermost) = self.loop_streams.last().copied() else { return Ok((0, nodes.len() as u32)) };
        if stream == innermost {
            let current = self.current_bindings[self.current_bindings.len() - 1];
            return Ok((current, current + 1));
        }
        let Some(parent) = self.operators.stream(stream).parent else { return Ok((0, 0)) };
        let (from, to) = self.bindings_in_scope(parent)?;
        if from >= to {
            return Ok((0, 0));
        }
        let start = self.cache.streams[stream as usize].nodes.start;
        let first = self.nodes_of(stream, from).start - start;
        let last = self.nodes_of(stream, to - 1).end - start;
        Ok((first, last))
    }

    /// Makes a binding current, together with its ancestors. The outermost `depth` levels stay unchanged.
    pub(super) fn enter_binding(&mut self, stream: StreamId, binding: u32, depth: usize) {
        self.leave_loops(depth);
        let (mut stream, mut binding) = (stream, binding);
        let mut entered: SmallVec<(StreamId, u32), 4> = SmallVec::new();
        while self.operators.stream(stream).level as usize >= depth {
            entered.push((stream, binding));
            match self.operators.stream(stream).parent {
                Some(parent) => {
                    binding = self.parent_of(stream, binding);
                    stream = parent;
                }
                None => break,
            }
        }
        for (stream, binding) in entered.into_iter().rev() {
            self.loop_streams.push(stream);
            self.current_bindings.push(binding);
        }
    }

    pub(super) fn leave_loops(&mut self, depth: usize) {
        self.loop_streams.truncate(depth);
        self.current_bindings.truncate(depth);
    }

    /// Sets the evaluator's variables to the current bindings, before a residual runs.
    pub(super) fn bind_current(&mut self) {
        for level in 0..self.loop_streams.len() {
            let node = self.binding_node(self.loop_streams[level], self.current_bindings[level]);
            self.evaluator.bind(level as u32, node);
        }
    }
}
