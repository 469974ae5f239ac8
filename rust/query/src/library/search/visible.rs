//! The text that a reader sees of nodes.
//!
//! Elements are fields of their own, unless they are inline markup. Each text among them may be [HTML](super::html).

use super::html::{Layout, layout, push_text};
use crate::library::words::{Role, role};
use crate::library::{Environment, Event, Fragment, Outcome};
use sardonyx_document::{Document, NodeId, NodeKind};
use smallvec::SmallVec;
use std::iter::successors;

/// Stands between blocks and between fields. XML has no such character.
pub(super) const BREAK: &str = "\u{1}";

/// Stands between the parts of a word that runs into a superscript or subscript.
pub(super) const PART: char = '\u{2}';
/// Stand for the start and the end of a superscript or subscript, until [`with_parts`] has read them.
const SCRIPT_EDGES: [&str; 2] = ["\u{2}", "\u{3}"];

const XHTML: &str = "http://www.w3.org/1999/xhtml";

/// What a reader sees of a text that may be HTML: one line for each block, with single spaces.
pub fn visible_text(text: &str) -> String {
    let mut seen = String::new();
    push_text(text, &mut seen);
    lines(&with_parts(seen)).replace(PART, "")
}

/// Whether an element with this name is a superscript or subscript.
pub(super) fn is_script(name: &str) -> bool {
    ["sup", "sub", "superscript", "subscript"].iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// What stands for the start or the end of an element in the visible text.
pub(super) fn edge(layout: Layout, is_script: bool, is_end: bool) -> &'static str {
    match layout.text() {
        "" if is_script => SCRIPT_EDGES[usize::from(is_end)],
        text => text,
    }
}

/// The same text with [`PART`] where a word runs through the edge of a superscript or subscript that has a letter.
pub(super) fn with_parts(seen: String) -> String {
    let [start, end] = SCRIPT_EDGES.map(|edge| edge.as_bytes()[0]);
    let edges: Vec<usize> = memchr::memchr2_iter(start, end, seen.as_bytes()).collect();
    if edges.is_empty() {
        return seen;
    }
    // The pieces between the edges, and whether each begins a part.
    let bounds = std::iter::once(0).chain(edges.iter().map(|at| at + 1)).zip(edges.iter().copied().chain([seen.len()]));
    let mut pieces: Vec<(&str, bool)> = bounds.map(|(from, to)| (&seen[from..to], false)).collect();
    let mut open = Vec::new();
    let mut last_with_letter = None;
    for (number, at) in edges.iter().enumerate() {
        if pieces[number].0.contains(char::is_alphabetic) {
            last_with_letter = Some(number);
        }
        if seen.as_bytes()[*at] == start {
            open.push(number + 1);
        } else if let Some(first) = open.pop().filter(|first| last_with_letter >= Some(*first)) {
            pieces[first].1 = true;
            pieces[number + 1].1 = true;
        }
    }
    let mut marked = String::with_capacity(seen.len());
    let mut begins_part = false;
    for (piece, is_cut) in pieces {
        begins_part |= is_cut;
        if !piece.is_empty()
            && std::mem::take(&mut begins_part)
            && marked.ends_with(|last| matches!(role(last), Role::Letter | Role::Mark))
            && piece.starts_with(|first| role(first) == Role::Letter)
        {
            marked.push(PART);
        }
        marked.push_str(piece);
    }
    marked
}

pub(super) fn lines(seen: &str) -> String {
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
    const MARKUP: [&str; 25] = [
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
        "iframe",
        "img",
        "kbd",
        "nav",
        "nobr",
        "noscript",
        "pre",
        "ruby",
        "samp",
        "svg",
        "tbody",
        "textarea",
        "tfoot",
        "thead",
    ];
    name.len() > 2
        && layout(name).is_some_and(|own| own != Layout::Formatting)
        && !MARKUP.iter().any(|markup| markup.eq_ignore_ascii_case(name))
}

/// Whether an element with this name hardly occurs outside of a marked-up text.
fn is_markup(name: &str) -> bool {
    known_layout(name).is_some() && !is_ordinary_word(name)
}

/// Whether an element is inside of markup, with only names of HTML in between.
///
/// Only the names of its ancestors count, since a projection keeps no more of them.
fn is_in_markup(document: &Document, id: NodeId) -> bool {
    // The document node has no name, so the walk ends there at the latest.
    let upwards = successors(Some(id), |id| Some(document.node(*id).parent)).map(|id| &*document.name(id).local);
    upwards.take_while(|name| known_layout(name).is_some()).any(is_markup)
}

/// What decides how an element is read.
#[derive(Clone, Copy)]
struct Element {
    /// The layout of its name, if that is one of HTML.
    layout: Option<Layout>,
    /// Whether its name [is markup](is_markup).
    is_markup: bool,
    is_xhtml: bool,
    is_json: bool,
    /// Whether it is a superscript or subscript.
    is_script: bool,
    /// Whether it has text of its own.
    has_text: bool,
    /// Whether there is markup below it, with only names of HTML in between.
    has_markup: bool,
    /// Whether it is a script, or has the braces of a style sheet.
    is_code: bool,
}

impl Element {
    fn new(name: &str, uri: &str, is_json: bool) -> Element {
        let layout = known_layout(name);
        let is_markup = layout.is_some() && !is_ordinary_word(name);
        let is_code = name.eq_ignore_ascii_case("script");
        let is_script = is_script(name);
        Element {
            layout,
            is_markup,
            is_xhtml: uri == XHTML,
            is_json,
            is_script,
            has_text: false,
            has_markup: false,
            is_code,
        }
    }
}

/// An element that is being read.
struct Open {
    element: Element,
    /// How it stands in its parent.
    layout: Layout,
    /// Whether it has nothing of HTML but perhaps its name, as `article` or `data` with fields in it.
    is_record: bool,
}

impl Open {
    fn new(element: Element, layout: Layout, is_in_markup: bool) -> Open {
        let is_part_of_page = element.has_markup && element.layout == Some(Layout::Block);
        let is_html = element.layout.is_some() && (is_in_markup || element.is_markup || is_part_of_page);
        Open { element, layout, is_record: !element.has_text && !is_html }
    }

    /// What stands for its start or its end in the visible text.
    fn edge(&self, is_end: bool) -> &'static str {
        edge(self.layout, self.element.is_script, is_end)
    }

    fn child(&self, child: Element) -> Open {
        let Element { has_text, has_markup, .. } = self.element;
        let is_html = self.element.layout.is_some();
        let is_in_text = !self.is_record || child.is_xhtml || (is_html && child.is_markup);
        let layout = match child.layout {
            _ if self.layout == Layout::Hidden => Layout::Hidden,
            _ if child.is_json => Layout::Block,
            Some(Layout::Hidden) if is_html && (has_markup || child.is_code) => Layout::Hidden,
            Some(own) if is_in_text || own == Layout::Formatting => own,
            None if has_text => Layout::Space,
            _ => Layout::Block,
        };
        Open::new(child, layout, !self.is_record && (is_html || layout != Layout::Block))
    }
}

enum Piece<'t> {
    Start(Element),
    Text(&'t str),
    End,
}

/// The elements and texts of a node. They are gathered first, since how an element is read depends on its content.
#[derive(Default)]
struct Content<'t> {
    pieces: Vec<Piece<'t>>,
    /// The elements that have not ended yet, each with the place of its start.
    open: SmallVec<(usize, Element), 8>,
}

impl<'t> Content<'t> {
    fn start(&mut self, element: Element) {
        self.open.push((self.pieces.len(), element));
        self.pieces.push(Piece::Start(element));
    }

    fn text(&mut self, text: &'t str) {
        if let Some((_, parent)) = self.open.last_mut() {
            parent.has_text = parent.has_text || !text.trim_ascii_start().is_empty();
            parent.is_code |= parent.layout == Some(Layout::Hidden) && text.contains('{');
        }
        self.pieces.push(Piece::Text(text));
    }

    fn end(&mut self) {
        let Some((start, element)) = self.open.pop() else { return };
        if let Some((_, parent)) = self.open.last_mut() {
            parent.has_markup |= element.is_markup || (element.has_markup && element.layout.is_some());
        }
        self.pieces[start] = Piece::Start(element);
        self.pieces.push(Piece::End);
    }

    /// Adds a node of a document with all that is in it.
    fn copy(&mut self, document: &'t Document, id: NodeId) {
        self.copy_nodes(document, id..=document.node(id).last);
    }

    /// Adds the nodes of a subtree or of a partial copy, which are in document order.
    fn copy_nodes(&mut self, document: &'t Document, nodes: impl Iterator<Item = NodeId>) {
        let mut lasts = SmallVec::<NodeId, 8>::new();
        for at in nodes {
            while lasts.last().is_some_and(|last| *last < at) {
                lasts.pop();
                self.end();
            }
            let node = document.node(at);
            match node.kind {
                NodeKind::Text => self.text(document.string_value(at)),
                NodeKind::Root | NodeKind::Element => {
                    let name = document.name(at);
                    self.start(Element::new(&name.local, &name.uri, document.is_json()));
                    lasts.push(node.last);
                }
                _ => {}
            }
        }
        for _ in lasts {
            self.end();
        }
    }

    /// Appends what a reader sees of it.
    fn push(&self, is_in_markup: bool, seen: &mut String) {
        let mut open = SmallVec::<Open, 8>::new();
        for piece in &self.pieces {
            match (piece, open.last()) {
                (Piece::Start(element), None) => open.push(Open::new(*element, Layout::Inline, is_in_markup)),
                (Piece::Start(element), Some(parent)) => {
                    let child = parent.child(*element);
                    seen.push_str(child.edge(false));
                    open.push(child);
                }
                (Piece::Text(_), Some(Open { layout: Layout::Hidden, .. })) => {}
                (Piece::Text(text), _) => push_text(text, seen),
                (Piece::End, _) => seen.extend(open.pop().map(|ended| ended.edge(true))),
            }
        }
    }
}

/// Appends what a reader sees of a node.
pub(super) fn push_node(document: &Document, id: NodeId, seen: &mut String) {
    let inner = &document.nodes()[id as usize..=document.node(id).last as usize][1..];
    if inner.iter().all(|node| matches!(node.kind, NodeKind::Text | NodeKind::Attribute)) {
        return push_text(document.string_value(id), seen);
    }
    let mut content = Content { pieces: Vec::with_capacity(2 * inner.len() + 2), ..Content::default() };
    content.copy(document, id);
    content.push(is_in_markup(document, id), seen);
}

/// Appends what a reader sees of a constructed node.
pub(super) fn push_fragment<'d>(
    fragment: &Fragment<'d>,
    environment: &mut Environment<'d, '_>,
    seen: &mut String,
) -> Outcome<()> {
    let (document, events) = (environment.document, fragment.events());
    environment.meter.charge(events.len() as u64)?;
    for event in events {
        match event {
            Event::Copy(id) if has_visible_text(document, *id) => {
                environment.meter.charge(u64::from(document.node(*id).last - id))?;
                environment.meter.charge_made(document.string_value(*id).len())?;
            }
            Event::PartialCopy(copy) => {
                environment.meter.charge(copy.node_count())?;
                environment.meter.charge_made(copy.texts(document).map(str::len).sum())?;
            }
            Event::Text(text) => environment.meter.charge_made(text.len())?,
            Event::Start(..) | Event::End => {}
            // An attribute or a comment counts only on its own.
            _ if events.len() == 1 => {
                let text = fragment.text(document);
                environment.meter.charge_made(text.len())?;
                push_text(&text, seen);
            }
            _ => {}
        }
    }
    push_as_document(document, events, seen);
    Ok(())
}

fn has_visible_text(document: &Document, id: NodeId) -> bool {
    matches!(document.node(id).kind, NodeKind::Element | NodeKind::Text)
}

/// Appends constructed content as if it stood in a document.
fn push_as_document(document: &Document, events: &[Event<'_>], seen: &mut String) {
    let mut content = Content::default();
    for event in events {
        match event {
            Event::Start(name, _) => content.start(Element::new(&name.0.local, &name.0.uri, false)),
            Event::End => content.end(),
            Event::Copy(id) if has_visible_text(document, *id) => content.copy(document, *id),
            Event::PartialCopy(copy) => content.copy_nodes(document, copy.nodes()),
            Event::Text(text) => content.text(text),
            _ => {}
        }
    }
    content.push(false, seen);
}
