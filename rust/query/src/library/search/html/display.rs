//! HTML as plain text for messages and previews. It has the words that a search finds.

use super::{BREAK, Layout, Tag, attributes, layout, read};

/// What plain text keeps besides the words and blocks of HTML.
#[derive(Clone, Copy, Debug, Default)]
pub struct Display {
    /// The line breaks of the source, for text that only has some HTML in it.
    pub line_breaks: bool,
    /// The address of each link to the web, in parentheses after its text.
    pub links: bool,
}

/// The text that a browser would show: a line for each block and `<br>`, with single spaces.
///
/// Prefixes of elements do not count, so the text may also be the source of XHTML.
pub fn displayed_text(text: &str, display: Display) -> String {
    let mut seen = String::new();
    // The address of the open link, and where its text begins.
    let mut link: Option<(String, usize)> = None;
    read(text, true, &mut seen, |tag, seen| {
        let name = tag.name.rsplit(':').next().unwrap_or(tag.name);
        if display.links && name.eq_ignore_ascii_case("a") {
            if let Some((address, start)) = link.take() {
                match seen[start..].trim() {
                    "" => seen.push_str(&format!(" {address} ")),
                    shown if shown != address => seen.push_str(&format!(" ({address})")),
                    _ => {}
                }
            }
            link = web_address(tag).map(|address| (address, seen.len()));
        }
        seen.push_str(if name.eq_ignore_ascii_case("br") { BREAK } else { layout(name).map_or(" ", Layout::text) });
    });
    let blocks = seen.split(BREAK).flat_map(|block| block.split(|found| display.line_breaks && found == '\n'));
    let lines = blocks.map(|block| block.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

fn web_address(tag: Tag<'_>) -> Option<String> {
    let (_, address) = attributes(tag.source).into_iter().find(|(name, _)| name == "href")?;
    let (scheme, _) = address.split_once("://")?;
    let is_web = ["http", "https"].iter().any(|known| known.eq_ignore_ascii_case(scheme));
    (is_web && !address.contains(char::is_whitespace)).then_some(address)
}
