//! Finds the values that no record has, in elements all of whose children are selected.

use quick_xml::events::attributes::Attributes;

use super::markup::raw_name;

const QUOTED_CHARACTERS: usize = 200;

#[derive(Default)]
pub(super) struct OuterValues {
    /// The first such values, quoted for a message.
    pub(super) first: Option<String>,
    /// The depth and the attributes of the innermost open element that has yet to pass them on to a record.
    waiting: Option<(usize, String)>,
}

impl OuterValues {
    /// Notes the attributes of a start tag. If they are inherited, they are lost only if the element has no record.
    pub(super) fn start_element(&mut self, tag: &[u8], depth: usize, are_inherited: bool) {
        match attributes_with_values(tag) {
            attributes if attributes.is_empty() => {}
            attributes if are_inherited => self.waiting = Some((depth, attributes)),
            attributes => self.note(&attributes),
        }
    }

    pub(super) fn start_record(&mut self) {
        self.waiting = None;
    }

    /// `depth` is the number of elements that stay open.
    pub(super) fn end_element(&mut self, depth: usize) {
        if let Some((_, attributes)) = self.waiting.take_if(|(waiting_depth, _)| *waiting_depth > depth) {
            self.note(&attributes);
        }
    }

    /// Notes a piece of the text of a CDATA section, unless it is blank.
    pub(super) fn section_text(&mut self, piece: &[u8]) {
        if !piece.trim_ascii_start().is_empty() {
            self.note(&format!("<![CDATA[{}]]>", String::from_utf8_lossy(piece.trim_ascii())));
        }
    }

    fn note(&mut self, values: &str) {
        self.first.get_or_insert_with(|| values.chars().take(QUOTED_CHARACTERS).collect());
    }
}

/// The attributes of a start tag, without namespace declarations and schema locations.
fn attributes_with_values(tag: &[u8]) -> String {
    let after_name = String::from_utf8_lossy(&tag[1 + raw_name(tag, 1).len()..]);
    let mut quoted = Vec::new();
    for attribute in Attributes::new(after_name.trim_end_matches(['/', '>']), 0).with_checks(false).flatten() {
        let [name, value]: [&str; 2] = [attribute.key.as_ref(), &attribute.value];
        let is_location = name.ends_with(":schemaLocation") || name.ends_with(":noNamespaceSchemaLocation");
        if !is_location && attribute.key.as_namespace_binding().is_none() {
            quoted.push(format!("{name}='{value}'"));
        }
    }
    quoted.join(" ")
}
