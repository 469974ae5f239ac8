//! Text that may be HTML, as a reader sees it.
//!
//! Documents do not say reliably which of their texts are HTML. So tags and character references are read as a browser
//! reads them, but what only looks like a tag stays text: `Vec<String>`, `<ann@example.org>`, `a<b`.

mod display;
mod tags;

pub use display::{Display, displayed_text};
pub use tags::{attributes, has_markup, start_tags};

use super::visible::{BREAK, edge, is_script};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use memchr::{memchr2, memmem};
use std::sync::LazyLock;

/// The named references as they are written. Some old ones are there without their semicolon, too.
static NAMED: LazyLock<HashMap<&str, &str, FixedState>> =
    LazyLock::new(|| entities::ENTITIES.iter().map(|named| (named.entity, named.characters)).collect());

/// What an element is to the text around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// It may stand inside a word.
    Formatting,
    /// The same in running text; elsewhere its name is as likely that of a field.
    Inline,
    /// It ends a word.
    Space,
    /// It ends a phrase.
    Block,
    /// Its content is not shown.
    Hidden,
}

/// The layout of an element of HTML, whose name may be in any case.
pub(super) fn layout(name: &str) -> Option<Layout> {
    let mut lower = [0; 10];
    let lower = lower.get_mut(..name.len())?;
    lower.copy_from_slice(name.as_bytes());
    lower.make_ascii_lowercase();
    Some(match &*lower {
        b"b" | b"i" | b"u" | b"em" | b"strong" | b"span" | b"sub" | b"sup" | b"wbr" | b"tt" | b"strike" => {
            Layout::Formatting
        }
        b"a" | b"abbr" | b"acronym" | b"bdi" | b"bdo" | b"big" | b"cite" | b"code" | b"data" | b"del" | b"dfn"
        | b"font" | b"ins" | b"kbd" | b"label" | b"mark" | b"nobr" | b"ruby" | b"s" | b"samp" | b"small" | b"time"
        | b"var" => Layout::Inline,
        b"br" | b"img" | b"input" | b"picture" | b"q" | b"rp" | b"rt" | b"source" => Layout::Space,
        b"address" | b"area" | b"article" | b"aside" | b"audio" | b"blockquote" | b"body" | b"button" | b"canvas"
        | b"caption" | b"center" | b"col" | b"colgroup" | b"dd" | b"details" | b"dialog" | b"div" | b"dl" | b"dt"
        | b"embed" | b"fieldset" | b"figcaption" | b"figure" | b"footer" | b"form" | b"h1" | b"h2" | b"h3" | b"h4"
        | b"h5" | b"h6" | b"head" | b"header" | b"hgroup" | b"hr" | b"html" | b"legend" | b"li" | b"link" | b"main"
        | b"map" | b"menu" | b"meta" | b"nav" | b"noscript" | b"object" | b"ol" | b"option" | b"p" | b"param"
        | b"pre" | b"section" | b"select" | b"summary" | b"svg" | b"table" | b"tbody" | b"td" | b"textarea"
        | b"tfoot" | b"th" | b"thead" | b"title" | b"tr" | b"track" | b"ul" | b"video" => Layout::Block,
        b"iframe" | b"script" | b"style" | b"template" => Layout::Hidden,
        _ => return None,
    })
}

impl Layout {
    /// What stands for each of its tags in the visible text.
    pub(super) fn text(self) -> &'static str {
        match self {
            Layout::Formatting | Layout::Inline => "",
            Layout::Space => " ",
            Layout::Block | Layout::Hidden => BREAK,
        }
    }
}

/// A start tag or an end tag.
#[derive(Clone, Copy)]
struct Tag<'t> {
    name: &'t str,
    layout: Option<Layout>,
    /// All of it, from `<` to `>`.
    source: &'t str,
}

impl Tag<'_> {
    fn is_end(&self) -> bool {
        self.source.starts_with("</")
    }

    /// What stands for it in the visible text.
    fn text(&self) -> &'static str {
        self.layout.map_or(" ", |layout| edge(layout, is_script(self.name), self.is_end()))
    }
}

/// Appends what a reader sees of a text, in linear time.
pub(super) fn push_text(text: &str, seen: &mut String) {
    read(text, false, seen, |tag, seen| seen.push_str(tag.text()));
}

/// Appends the characters of a text, and calls `on_tag` for each tag that is not hidden, where it stands among them.
/// If the text `is_displayed`, what only looks like markup stays, such as `<!channel>` or `</etc/hosts>`.
fn read<'t>(text: &'t str, is_displayed: bool, seen: &mut String, mut on_tag: impl FnMut(Tag<'t>, &mut String)) {
    let last = memchr::memrchr(b'>', text.as_bytes());
    let mut reader = Reader { seen, text, is_displayed, has_end_tags: None, unclosed: Vec::new(), is_cut_short: None };
    let mut at = 0;
    while let Some(skipped) = memchr2(b'<', b'&', &text.as_bytes()[at..]) {
        reader.seen.push_str(&text[at..at + skipped]);
        at += skipped;
        let rest = &text[at..];
        let read = match rest.starts_with('&') {
            true => reference(rest, reader.seen),
            false if last.is_some_and(|last| last > at) => reader.markup(rest, &mut on_tag),
            false => reader.beginning_of_tag(rest),
        };
        at += read.unwrap_or_else(|| {
            reader.seen.push_str(&rest[..1]);
            1
        });
    }
    reader.seen.push_str(&text[at..]);
}

/// Appends the characters of the reference that a text begins with; gives its bytes.
fn reference(text: &str, seen: &mut String) -> Option<usize> {
    let (start, radix) = match text.as_bytes().get(1..3)? {
        [b'#', b'x' | b'X'] => (3, 16),
        [b'#', _] => (2, 10),
        _ => (1, 36),
    };
    let end = start + text[start..].chars().take_while(|digit| digit.is_digit(radix)).count();
    let read = end + usize::from(text[end..].starts_with(';'));
    if start == 1 {
        seen.push_str(NAMED.get(&text[..read])?);
    } else {
        match u32::from_str_radix(&text[start..end], radix).ok()? {
            code @ 0x80..=0x9f => {
                seen.push_str(&encoding_rs::WINDOWS_1252.decode_without_bom_handling(&[code as u8]).0)
            }
            0..0x20 => seen.push(' '),
            code => seen.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)),
        }
    }
    Some(read)
}

struct Reader<'t, 's> {
    seen: &'s mut String,
    text: &'t str,
    is_displayed: bool,
    /// Whether the text has an end tag, and so is surely HTML.
    has_end_tags: Option<bool>,
    /// The hidden elements, and `!--` for comments, of which the text has no further end.
    unclosed: Vec<&'t str>,
    /// Whether there is an attribute behind the first tag that has no end.
    is_cut_short: Option<bool>,
}

/// The name of the tag that a text begins with, and where it ends.
fn tag_name(text: &str) -> Option<(&str, usize)> {
    let start = if text.starts_with("</") { 2 } else { 1 };
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b':' | b'_');
    let end = start + text.bytes().skip(start).take_while(is_of_name).count();
    let (name, rest) = (&text[start..end], &text[end..]);
    let is_ended = rest.starts_with(|next: char| next.is_ascii_whitespace() || matches!(next, '/' | '>'));
    (is_ended && name.starts_with(|first: char| first.is_ascii_alphabetic()) && !name.ends_with(':'))
        .then_some((name, end))
}

impl<'t> Reader<'t, '_> {
    /// A summary may have been cut short within a tag; gives the bytes of that.
    fn beginning_of_tag(&mut self, text: &str) -> Option<usize> {
        layout(tag_name(text)?.0)?;
        self.is_cut_short.get_or_insert_with(|| text.contains("=\"") || text.contains("='")).then_some(text.len())
    }

    /// Reads the markup that a text begins with; gives its bytes. A `>` follows.
    fn markup(&mut self, text: &'t str, on_tag: &mut impl FnMut(Tag<'t>, &mut String)) -> Option<usize> {
        if let Some(inner) = text.strip_prefix("<![CDATA[") {
            return Some(text.len() - inner.len());
        }
        if text.starts_with("<!--") {
            return self.end_of("!--", || memmem::find(&text.as_bytes()[2..], b"-->").map(|at| at + 5));
        }
        if text.starts_with("<!") || text.starts_with("<?") {
            let begins = |start: &str| text.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start));
            let is_markup = !self.is_displayed || ["<!doctype", "<![", "<?xml"].into_iter().any(begins);
            return is_markup.then(|| text.find('>'))?.map(|at| at + 1);
        }
        let (name, start) = tag_name(text)?;
        if self.is_displayed && text[start..].starts_with('/') && !text[start + 1..].trim_start().starts_with('>') {
            return None;
        }
        let (known, is_end) = (layout(name), text.starts_with("</"));
        let Some(end) = tag_end(text.as_bytes(), start, known.is_some()) else {
            // A quotation that never ends.
            return known.map(|_| text.len());
        };
        let is_empty = text[..end].ends_with("/>");
        let has_attributes = text[..end].contains('=');
        if known.is_none() && !(is_empty || has_attributes || name.contains([':', '-']) || self.is_html()) {
            return None;
        }
        let mut read = end;
        if known == Some(Layout::Hidden) && !is_end && !is_empty {
            let is_own = |at: &usize| tag_name(&text[*at..]).is_some_and(|(own, _)| own.eq_ignore_ascii_case(name));
            let closing = self.end_of(name, || memmem::find_iter(text.as_bytes(), b"</").find(is_own));
            // Without an end or attributes it is more likely a word in angle brackets.
            read = closing.or(has_attributes.then_some(end))?.max(end);
        }
        on_tag(Tag { name, layout: known, source: &text[..end] }, self.seen);
        Some(read)
    }

    fn is_html(&mut self) -> bool {
        *self.has_end_tags.get_or_insert_with(|| self.text.contains("</"))
    }

    /// Looks for the end of something, unless that has failed before.
    fn end_of(&mut self, name: &'t str, find: impl FnOnce() -> Option<usize>) -> Option<usize> {
        if self.unclosed.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return None;
        }
        let end = find();
        self.unclosed.extend(end.is_none().then_some(name));
        end
    }
}

/// Where a tag ends whose attributes begin at `at`. One of an unknown element has no `<` in it.
fn tag_end(bytes: &[u8], at: usize, is_known: bool) -> Option<usize> {
    let (mut quote, mut is_before_value) = (None, false);
    for (at, byte) in bytes.iter().copied().enumerate().skip(at) {
        match (quote, byte) {
            (_, b'<') if !is_known => return None,
            (Some(open), _) => quote = (byte != open).then_some(open),
            (None, b'>') => return Some(at + 1),
            (None, b'"' | b'\'') if is_before_value => (quote, is_before_value) = (Some(byte), false),
            (None, _) => is_before_value = byte == b'=' || (is_before_value && byte.is_ascii_whitespace()),
        }
    }
    None
}
