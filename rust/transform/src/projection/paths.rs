//! Projection paths, and the lines of text in which sites exchange them.
//!
//! The parent module lists the kinds of lines. A name is written as `local`, `{uri}local`, `*:local`, `{uri}*` or `*`,
//! so that a path needs no namespace bindings.

use sardonyx_document::{Name, NodeKind};
use sardonyx_query::ir::alternatives::admits;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum ProjectionAxis {
    Child,
    Descendant,
    Attribute,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum ProjectionTest {
    Node,
    Text,
    Comment,
    Instruction,
    /// An element, or an attribute on the attribute axis. `None` is a wildcard.
    Name {
        uri: Option<Box<str>>,
        local: Option<Box<str>>,
    },
}

impl ProjectionTest {
    pub(super) const ANY: ProjectionTest = ProjectionTest::Name { uri: None, local: None };

    /// Tests a node. The caller has checked that the node is an attribute exactly if the axis is the attribute axis.
    pub(super) fn passes(&self, kind: NodeKind, name: &Name) -> bool {
        match self {
            ProjectionTest::Node => true,
            ProjectionTest::Text => kind == NodeKind::Text,
            ProjectionTest::Comment => kind == NodeKind::Comment,
            ProjectionTest::Instruction => kind == NodeKind::ProcessingInstruction,
            ProjectionTest::Name { uri, local } => {
                matches!(kind, NodeKind::Element | NodeKind::Attribute)
                    && local.as_ref().is_none_or(|local| **local == *name.local)
                    && uri.as_ref().is_none_or(|uri| admits(uri, &name.uri))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct ProjectionStep {
    pub(super) axis: ProjectionAxis,
    pub(super) test: ProjectionTest,
}

/// An absolute path of downward steps without predicates. The empty path is the document node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct ProjectionPath {
    pub(super) steps: Vec<ProjectionStep>,
    /// The number of steps up to and including the step that is marked as an item, or 0 without a mark.
    pub(super) item_depth: usize,
}

impl ProjectionPath {
    pub(super) fn may_have_children(&self) -> bool {
        self.steps.last().is_none_or(|step| {
            step.axis != ProjectionAxis::Attribute
                && !matches!(step.test, ProjectionTest::Text | ProjectionTest::Comment | ProjectionTest::Instruction)
        })
    }

    pub(super) fn with_step(&self, axis: ProjectionAxis, test: ProjectionTest) -> ProjectionPath {
        let mut longer = self.clone();
        longer.steps.push(ProjectionStep { axis, test });
        longer
    }

    /// Returns paths that cover the parents of this path's nodes. For `/a//b`, those are `/a//*` and `/a`.
    pub(super) fn parents(&self) -> Vec<ProjectionPath> {
        let mut parent = self.clone();
        let Some(last) = parent.steps.pop() else { return Vec::new() };
        if parent.item_depth > parent.steps.len() {
            parent.item_depth = 0;
        }
        match last.axis {
            ProjectionAxis::Descendant => {
                vec![parent.with_step(ProjectionAxis::Descendant, ProjectionTest::ANY), parent]
            }
            ProjectionAxis::Child | ProjectionAxis::Attribute => vec![parent],
        }
    }

    /// Formats the path, without a trailing `#` or condition.
    pub(super) fn to_line(&self) -> String {
        let mut line = String::new();
        for (index, step) in self.steps.iter().enumerate() {
            line.push_str(match step.axis {
                ProjectionAxis::Child => "/",
                ProjectionAxis::Descendant => "//",
                ProjectionAxis::Attribute => "/@",
            });
            match &step.test {
                ProjectionTest::Node => line.push_str("node()"),
                ProjectionTest::Text => line.push_str("text()"),
                ProjectionTest::Comment => line.push_str("comment()"),
                ProjectionTest::Instruction => line.push_str("processing-instruction()"),
                ProjectionTest::Name { uri, local } => {
                    match uri {
                        Some(uri) if uri.is_empty() && local.is_some() => {}
                        Some(uri) => line.push_str(&format!("{{{}}}", escape(uri))),
                        None if local.is_some() => line.push_str("*:"),
                        None => {}
                    }
                    line.push_str(local.as_deref().unwrap_or("*"));
                }
            }
            if index + 1 == self.item_depth {
                line.push('?');
            }
        }
        line
    }
}

/// A parsed line: either a path to keep, or the condition of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProjectionLine {
    pub(super) path: ProjectionPath,
    pub(super) keeps_subtree: bool,
    /// An XPath 1.0 condition, and the URIs of its prefixes `n1`, `n2` and so on.
    pub(super) condition: Option<(String, Vec<String>)>,
}

const FIELD_SEPARATOR: char = '\t';

pub(super) fn condition_line(item: &ProjectionPath, condition: &str, uris: &[String]) -> String {
    let mut line = item.to_line();
    for field in std::iter::once(condition).chain(uris.iter().map(String::as_str)) {
        line.push(FIELD_SEPARATOR);
        line.push_str(&escape(field));
    }
    line
}

impl ProjectionLine {
    /// Returns `None` if the line is malformed.
    pub(super) fn parse(text: &str) -> Option<ProjectionLine> {
        let (path, fields) =
            text.split_once(FIELD_SEPARATOR).map_or((text, None), |(path, fields)| (path, Some(fields)));
        let mut line = ProjectionLine { path: ProjectionPath::default(), keeps_subtree: false, condition: None };
        let mut rest = path;
        while let Some(after) = rest.strip_prefix('/') {
            let (axis, after) = match after.as_bytes().first() {
                Some(b'/') => (ProjectionAxis::Descendant, &after[1..]),
                Some(b'@') => (ProjectionAxis::Attribute, &after[1..]),
                _ => (ProjectionAxis::Child, after),
            };
            let (test, after) = parse_test(after)?;
            line.path.steps.push(ProjectionStep { axis, test });
            rest = after;
            if let Some(after) = rest.strip_prefix('?') {
                (line.path.item_depth, rest) = (line.path.steps.len(), after);
            }
        }
        line.keeps_subtree = rest == "#";
        if line.path.steps.is_empty() || !(rest.is_empty() || line.keeps_subtree) {
            return None;
        }
        if let Some(fields) = fields {
            let mut fields = fields.split(FIELD_SEPARATOR).map(unescape);
            line.condition = Some((fields.next()?, fields.collect()));
            if line.path.item_depth != line.path.steps.len() || line.keeps_subtree {
                return None;
            }
        }
        Some(line)
    }
}

/// Parses the node test at the start of `text`, and returns the remaining text too.
fn parse_test(text: &str) -> Option<(ProjectionTest, &str)> {
    let kinds = [
        ("node()", ProjectionTest::Node),
        ("text()", ProjectionTest::Text),
        ("comment()", ProjectionTest::Comment),
        ("processing-instruction()", ProjectionTest::Instruction),
    ];
    for (keyword, test) in kinds {
        if let Some(rest) = text.strip_prefix(keyword) {
            return Some((test, rest));
        }
    }
    let (uri, text) = if let Some(after) = text.strip_prefix('{') {
        let mut is_escaped = false;
        let end = after.find(|character| {
            let ends = character == '}' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            ends
        })?;
        (Some(unescape(&after[..end]).into()), &after[end + 1..])
    } else if let Some(after) = text.strip_prefix("*:") {
        (None, after)
    } else if text.starts_with('*') {
        (None, text)
    } else {
        (Some("".into()), text)
    };
    let (local, rest) = text.split_at(text.find(['/', '?', '#']).unwrap_or(text.len()));
    let local = match local {
        "" => return None,
        "*" => None,
        local => Some(local.into()),
    };
    Some((ProjectionTest::Name { uri, local }, rest))
}

/// Escapes the characters that would end a field, a line or a URI.
fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\t', "\\t").replace('\n', "\\n").replace('}', "\\}")
}

fn unescape(text: &str) -> String {
    let mut characters = text.chars();
    let mut output = String::with_capacity(text.len());
    while let Some(character) = characters.next() {
        match (character, character == '\\') {
            (_, true) => match characters.next() {
                Some('t') => output.push('\t'),
                Some('n') => output.push('\n'),
                other => output.extend(other),
            },
            (character, false) => output.push(character),
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_they_are_written() {
        for text in [
            "/feed/title#",
            "/{http://www.w3.org/2005/Atom}feed//*:entry?/@id",
            "//*/node()",
            "/a/{}*/text()",
            "/{a\\}\\\\b}*//comment()#",
        ] {
            let line = ProjectionLine::parse(text).unwrap();
            assert_eq!(line.path.to_line() + if line.keeps_subtree { "#" } else { "" }, text);
        }
        let item = ProjectionLine::parse("/a/b?").unwrap().path;
        let (condition, uris) = ("./n1:c = '\t}\\\n'", vec!["u\t1".to_owned(), String::new()]);
        let read = ProjectionLine::parse(&condition_line(&item, condition, &uris)).unwrap();
        assert_eq!((read.path, read.condition), (item, Some((condition.to_owned(), uris))));
        for text in ["", "a", "/", "/a/", "/a#/b", "/a\tb", "/{a", "/a?b"] {
            assert_eq!(ProjectionLine::parse(text), None, "{text:?}");
        }
    }
}
