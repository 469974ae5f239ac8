//! The fast path that serialises a template directly, without a list of events.
//!
//! In general, content must be collected first, because an expression may return attributes. A template of only
//! elements, literal text, string-values and copied children has none. The XML of a copied element is also cached,
//! since many plans tend to copy the same nodes.

use super::Execution;
use crate::construct::check_output_limit;
use crate::evaluate::Outcome;
use crate::plan::template::{AttributePart, ContentPart, StartTag, Template};
use crate::worker::node_entry;
use sardonyx_document::{NodeId, NodeKind, Serializer};

/// The facts about written output that decide whether the plan has a result.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteSummary {
    pub(super) has_item: bool,
    /// Whether a selecting expression contributed an item.
    pub(super) has_selected_item: bool,
}

/// Bounds the cached XML of one document. Nested elements repeat their text, so the cache could outgrow the document.
const MAX_COPIED_BYTES: usize = 16 << 20;

impl WriteSummary {
    fn add(&mut self, other: WriteSummary) {
        self.has_item |= other.has_item;
        self.has_selected_item |= other.has_selected_item;
    }
}

impl<'a> Execution<'a> {
    /// Serialises a template, which must be directly writable, and so has no residuals. `after_string` says whether the
    /// last item of the enclosed expression was a string, which a space separates from the next string.
    pub(super) fn write_direct(
        &mut self,
        template: &'a Template,
        after_string: &mut bool,
        out: &mut Serializer<'a>,
    ) -> Outcome<WriteSummary> {
        let mut written = WriteSummary::default();
        match template {
            Template::Element(element) => {
                self.write_start_tag(&element.tag, out)?;
                for part in &element.content {
                    match part {
                        ContentPart::Text(text) => out.text(text),
                        ContentPart::Template(template) => written.add(self.write_direct(template, &mut false, out)?),
                    }
                }
                out.end();
                *after_string = false;
                written.has_item = true;
            }
            Template::Sequence(templates) => {
                for template in templates {
                    written.add(self.write_direct(template, after_string, out)?);
                }
            }
            Template::Nodes(stream) => {
                let nodes = self.current_nodes(*stream)?;
                self.evaluator.charge(2 * nodes.len() as u64)?;
                written.has_item = !nodes.is_empty();
                written.has_selected_item = written.has_item;
                *after_string &= nodes.is_empty();
                for offset in nodes {
                    self.write_copy(self.node_at(offset), out);
                    check_output_limit(out, self.evaluator.output_limit())?;
                }
            }
            Template::String(call) => {
                if std::mem::replace(after_string, true) {
                    out.text(" ");
                }
                out.text(self.string_of(call)?);
                check_output_limit(out, self.evaluator.output_limit())?;
                written.has_item = true;
            }
            Template::Loop(for_loop) => {
                let depth = self.loop_streams.len();
                for binding in self.selected_bindings(for_loop)? {
                    self.enter_binding(for_loop.stream, binding, depth);
                    self.evaluator.charge(1)?;
                    written.has_item |= self.write_direct(&for_loop.body, after_string, out)?.has_item;
                }
                self.leave_loops(depth);
                written.has_selected_item = written.has_item;
            }
            Template::Residual(_) => {}
        }
        Ok(written)
    }

    fn write_start_tag(&mut self, tag: &'a StartTag, out: &mut Serializer<'a>) -> Outcome<()> {
        self.evaluator.charge(4)?;
        let name = &tag.name.0;
        let declared = tag.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri));
        out.start_with(&name.prefix, &name.local, &name.uri, declared);
        for (name, parts) in &tag.attributes {
            let (prefix, local, uri) = (&*name.0.prefix, &*name.0.local, &*name.0.uri);
            match &parts[..] {
                [] => out.attribute(prefix, local, uri, ""),
                [AttributePart::Text(text)] => out.attribute(prefix, local, uri, text),
                parts => {
                    let text = self.attribute_text(parts)?;
                    out.attribute(prefix, local, uri, &text);
                }
            }
        }
        Ok(())
    }

    /// Writes a copy of a node. The cache is used only without namespaces, where the XML is the same in every context.
    fn write_copy(&mut self, node: NodeId, out: &mut Serializer<'a>) {
        let document = self.document;
        let is_element = document.node(node).kind == NodeKind::Element;
        if !is_element || !document.is_without_namespaces(node) || out.has_declarations() {
            out.copy(document, node);
            return;
        }
        let (cached_for, (start, end)) = *node_entry(&mut self.cache.copy_ranges, node, document);
        if cached_for == self.cache.document_number {
            out.raw(&self.cache.copied_xml[start as usize..end as usize]);
            return;
        }
        let limit = self.evaluator.output_limit();
        let mut node_serializer = Serializer::default();
        node_serializer.limit(limit);
        node_serializer.copy(document, node);
        let text = node_serializer.into_text();
        out.raw(&text);
        let start = self.cache.copied_xml.len();
        if start + text.len() <= MAX_COPIED_BYTES && text.len() as u64 <= limit {
            self.cache.copied_xml.push_str(&text);
            let range = (start as u32, (start + text.len()) as u32);
            *node_entry(&mut self.cache.copy_ranges, node, document) = (self.cache.document_number, range);
        }
    }
}
