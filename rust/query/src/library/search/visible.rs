//! The text that a reader sees of nodes.
//!
//! Elements are fields of their own, unless they are inline markup. Each text among them may be [HTML](super::html).

use super::html::{Layout, layout, push_text};
use crate::library::{Environment, Event, Fragment, Outcome};
use sardonyx_document::{Document, NodeId, NodeKind};

/// Stands between blocks and between fields. XML has no such character.
pub(super) const BREAK: &str = "\u{1}";

const XHTML: &str = "http://www.w3.org/1999/xhtml";

/// What a reader sees of a text that may be HTML: one line for each block, with single spaces.
pub fn visible_text(text: &str) -> String {
    let mut seen = String::new();
    push_text(text, &mut seen);
    lines(&seen)
}

/// The same for a node, whose fields have a line each.
pub fn visible_text_of(document: &Document, node: NodeId) -> String {
    let mut seen = String::new();
    push_node(document, node, &mut seen);
    lines(&seen)
}

fn lines(seen: &str) -> String {
    let lines = seen.split(BREAK).map(|block| block.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// The layout of an element of HTML, or of the inline markup of JATS, DocBook and TEI.
fn known_layout(name: &str) -> Option<Layout> {
    match name {
        "italic" | "bold" | "underline" | "sc" | "monospace" | "emphasis" | "subscript" | "superscript" | "hi" => {
            Some(Layout::Inline)
        }
        _ => layout(name),
    }
}

/// Whether a name of HTML is an ordinary word, and so as likely that of a record or of one of its fields.
fn is_ordinary_word(name: &str) -> bool {
    const MARKUP: [&str; 18] = [
        "bdi",
        "bdo",
        "blockquote",
        "center",
        "colgroup",
        "dfn",
        "div",
        "fieldset",
        "figcaption",
        "hgroup",
        "html",
        "kbd",
        "nobr",
        "noscript",
        "pre",
        "ruby",
        "samp",
        "svg",
    ];
    name.len() > 2
        && layout(name).is_some_and(|own| own != Layout::Formatting)
        && !MARKUP.iter().any(|markup| markup.eq_ignore_ascii_case(name))
}

/// Whether an element with this name hardly occurs outside of a marked-up text.
fn is_markup(name: &str) -> bool {
    known_layout(name).is_some() && !is_ordinary_word(name)
}

/// Whether a child makes its parent a part of an HTML page, as a paragraph or a heading does.
fn is_page_block(name: &str) -> bool {
    layout(name) == Some(Layout::Block) && !is_ordinary_word(name)
}

/// An element that is being read.
struct Open {
    last: NodeId,
    /// What stands for its end.
    end: &'static str,
    /// Whether it has text of its own.
    has_text: bool,
    /// Whether its name is one of HTML.
    is_html: bool,
    /// Whether it has nothing of HTML but perhaps its name, as `article` or `data` with fields in it.
    is_record: bool,
}

impl Open {
    fn new(document: &Document, id: NodeId, end: &'static str, is_in_markup: bool) -> Open {
        let is_text = |child: NodeId| {
            document.node(child).kind == NodeKind::Text && !document.string_value(child).trim_ascii_start().is_empty()
        };
        let is_block = |child: NodeId| {
            document.node(child).kind == NodeKind::Element && is_page_block(&document.name(child).local)
        };
        let (name, has_text) = (&document.name(id).local, document.children(id).any(is_text));
        let is_html = known_layout(name).is_some();
        let is_record =
            !has_text && (!is_html || !(is_in_markup || is_markup(name) || document.children(id).any(is_block)));
        Open { last: document.node(id).last, end, has_text, is_html, is_record }
    }

    fn layout_of(&self, document: &Document, child: NodeId) -> Layout {
        let name = document.name(child);
        let is_in_text = !self.is_record || &*name.uri == XHTML || (self.is_html && !is_ordinary_word(&name.local));
        match known_layout(&name.local) {
            _ if document.is_json() => Layout::Block,
            Some(own) if is_in_text || own == Layout::Formatting => own,
            None if self.has_text => Layout::Space,
            _ => Layout::Block,
        }
    }
}

/// Appends what a reader sees of a node.
pub(super) fn push_node(document: &Document, id: NodeId, seen: &mut String) {
    let node = document.node(id);
    let inner = &document.nodes()[id as usize..=node.last as usize][1..];
    if inner.iter().all(|node| matches!(node.kind, NodeKind::Text | NodeKind::Attribute)) {
        return push_text(document.string_value(id), seen);
    }
    let (mut open, mut at) = (vec![Open::new(document, id, "", false)], id + 1);
    while let Some(parent) = open.last() {
        if at > parent.last {
            seen.push_str(parent.end);
            open.pop();
            continue;
        }
        match document.node(at).kind {
            NodeKind::Text => push_text(document.string_value(at), seen),
            NodeKind::Element => {
                let layout = parent.layout_of(document, at);
                let is_in_markup = !parent.is_record && (parent.is_html || layout != Layout::Block);
                seen.push_str(layout.text());
                match layout {
                    Layout::Hidden => at = document.node(at).last,
                    _ => open.push(Open::new(document, at, layout.text(), is_in_markup)),
                }
            }
            _ => {}
        }
        at += 1;
    }
}

/// For each constructed element, in the order of their starts, whether it has neither text nor the name of markup.
fn records(fragment: &Fragment<'_>, document: &Document) -> Vec<bool> {
    let (mut records, mut open) = (Vec::new(), Vec::new());
    for event in fragment.events() {
        let text: &str = match event {
            Event::Start(name, _) => {
                open.push(records.len());
                records.push(!is_markup(&name.0.local));
                continue;
            }
            Event::End => {
                open.pop();
                continue;
            }
            Event::Text(text) => text,
            Event::Copy(id) if document.node(*id).kind == NodeKind::Text => document.string_value(*id),
            _ => continue,
        };
        if let Some(parent) = open.last() {
            records[*parent] &= text.trim_ascii_start().is_empty();
        }
    }
    records
}

/// Appends what a reader sees of a constructed node.
pub(super) fn push_fragment<'d>(
    fragment: &Fragment<'d>,
    environment: &mut Environment<'d, '_>,
    seen: &mut String,
) -> Outcome<()> {
    let document = environment.document;
    let mut records = records(fragment, document).into_iter();
    // What stands for the end of each open element, and whether that is a record.
    let mut open: Vec<(&str, bool)> = Vec::new();
    for event in fragment.events() {
        let is_field = open.last().is_some_and(|(_, is_record)| *is_record);
        let around = |name: &str| match known_layout(name) {
            Some(own) if !(is_field && is_ordinary_word(name)) => own.text(),
            _ => BREAK,
        };
        match event {
            Event::Start(name, _) => {
                open.push((around(&name.0.local), records.next() == Some(true)));
                seen.push_str(around(&name.0.local));
            }
            Event::End => seen.push_str(open.pop().unwrap_or_default().0),
            Event::Copy(id) if matches!(document.node(*id).kind, NodeKind::Element | NodeKind::Text) => {
                environment.meter.charge(u64::from(document.node(*id).last - id))?;
                environment.meter.charge_made(document.string_value(*id).len())?;
                let is_text = document.node(*id).kind == NodeKind::Text;
                let edge = if is_text { "" } else { around(&document.name(*id).local) };
                seen.push_str(edge);
                push_node(document, *id, seen);
                seen.push_str(edge);
            }
            Event::Text(text) => {
                environment.meter.charge_made(text.len())?;
                push_text(text, seen);
            }
            // An attribute or a comment counts only on its own.
            _ if fragment.events().len() == 1 => {
                let text = fragment.text(document);
                environment.meter.charge_made(text.len())?;
                push_text(&text, seen);
            }
            _ => {}
        }
    }
    environment.meter.charge(fragment.events().len() as u64)
}
