//! Estimates the memory of the operators that the plans of a segment share.

use super::Operators;
use super::conditions::{ConditionKind, Constant};
use super::streams::Stream;
use super::template::{AttributePart, ContentPart, StartTag, StringCall, Template};
use crate::evaluate::Program;
use sardonyx_index::statistics::memory::ARC_HEADER_BYTES;

impl Operators {
    /// An estimate of the memory that the operators have allocated.
    pub(crate) fn heap_bytes(&self) -> usize {
        let streams = self.streams.iter().map(stream_bytes);
        let conditions = self.conditions.iter().map(|condition| condition_bytes(&condition.kind));
        let templates = self.templates.iter().map(|template| shared_bytes(&**template) + template_bytes(template));
        let tags = self.tags.iter().map(|tag| shared_bytes(&**tag) + tag_bytes(tag));
        let lists = size_of_val(&*self.paths) + size_of_val(&*self.streams) + size_of_val(&*self.conditions);
        let tables = self.path_ids.allocation_size()
            + self.stream_ids.allocation_size()
            + self.condition_ids.allocation_size()
            + self.templates.allocation_size()
            + self.tags.allocation_size();
        streams.chain(conditions).chain(templates).chain(tags).sum::<usize>() + lists + tables
    }
}

/// The size of the allocation of an `Arc` with this content.
fn shared_bytes<T>(content: &T) -> usize {
    ARC_HEADER_BYTES + size_of_val(content)
}

fn residual_bytes(program: &Program) -> usize {
    shared_bytes(program) + program.heap_bytes()
}

fn stream_bytes(stream: &Stream) -> usize {
    shared_bytes(&*stream.expr) + size_of_val(stream.steps()) + stream.program.heap_bytes()
}

fn condition_bytes(kind: &ConditionKind) -> usize {
    match kind {
        ConditionKind::Compare(_, _, Constant::String(text))
        | ConditionKind::Contains(_, text)
        | ConditionKind::LowerCaseContains(_, text)
        | ConditionKind::StartsWith(_, text) => text.len(),
        ConditionKind::And(members) | ConditionKind::Or(members) => size_of_val(&**members),
        ConditionKind::Residual(program) | ConditionKind::Fails(program) => residual_bytes(program),
        ConditionKind::Exists(_)
        | ConditionKind::Compare(_, _, Constant::Number(_))
        | ConditionKind::CompareStreams(..)
        | ConditionKind::Count(..)
        | ConditionKind::Not(_)
        | ConditionKind::Lifted(_) => 0,
    }
}

/// Leaves out the start tags and the bodies of loops, which are interned and counted once.
fn template_bytes(template: &Template) -> usize {
    match template {
        Template::Element(element) => {
            let parts = element.content.iter().map(|part| match part {
                ContentPart::Text(text) => text.len(),
                ContentPart::Template(template) => template_bytes(template),
            });
            size_of_val(&*element.content) + parts.sum::<usize>()
        }
        Template::Sequence(templates) => {
            size_of_val(&**templates) + templates.iter().map(template_bytes).sum::<usize>()
        }
        Template::Nodes(_) => 0,
        Template::Loop(for_loop) => for_loop.order.iter().map(|key| size_of_val(key) + key.key.heap_bytes()).sum(),
        Template::Residual(program) | Template::String(StringCall { residual: program, .. }) => residual_bytes(program),
    }
}

fn tag_bytes(tag: &StartTag) -> usize {
    let parts = tag.attributes.iter().flat_map(|(_, parts)| parts).map(|part| match part {
        AttributePart::Text(text) => size_of_val(part) + text.len(),
        AttributePart::Nodes(_) => size_of_val(part),
        AttributePart::Residual(program) | AttributePart::String(StringCall { residual: program, .. }) => {
            size_of_val(part) + residual_bytes(program)
        }
    });
    size_of_val(&*tag.namespaces) + size_of_val(&*tag.attributes) + parts.sum::<usize>()
}
