//! Which elements are records.

use super::Element;

/// Which elements a [`super::Splitter`] cuts out.
#[derive(Debug)]
pub struct Selection {
    rule: Rule,
    /// Whether each record is put inside the tags of its ancestors.
    pub(super) has_ancestors: bool,
}

#[derive(Debug)]
enum Rule {
    Paths(Vec<Path>),
    Offsets(Vec<u64>),
}

#[derive(Debug)]
struct Path {
    absolute: bool,
    steps: Vec<String>,
}

impl Path {
    /// Whether it is like `/export/*`.
    fn takes_all_children(&self) -> bool {
        self.absolute && self.steps.len() > 1 && self.steps.last().is_some_and(|step| step == "*")
    }
}

/// A pattern: paths separated by `|`, of steps separated by `/`. A path that starts with `/` starts at a document
/// element. A step is `*`, a qualified name as written, a local name whatever the prefix, or `{uri}local`.
/// The pattern may end with ` with ancestors`.
impl From<&str> for Selection {
    fn from(pattern: &str) -> Self {
        let alone = pattern.trim_end().strip_suffix(" with ancestors");
        let paths = separated(alone.unwrap_or(pattern), '|').map(|path| Path {
            absolute: path.starts_with('/') && !path.starts_with("//"),
            steps: separated(path.trim_start_matches('/'), '/').map(String::from).collect(),
        });
        Selection { rule: Rule::Paths(paths.collect()), has_ancestors: alone.is_some() }
    }
}

/// The elements whose start tags are at these offsets of the decoded source.
impl From<Vec<u64>> for Selection {
    fn from(mut offsets: Vec<u64>) -> Self {
        offsets.sort_unstable();
        Selection { rule: Rule::Offsets(offsets), has_ancestors: false }
    }
}

impl Selection {
    /// Whether the last of the open elements, which starts at `offset`, is a record.
    pub(super) fn selects(&self, open: &[Element], offset: u64) -> bool {
        match &self.rule {
            Rule::Offsets(offsets) => offsets.binary_search(&offset).is_ok(),
            Rule::Paths(paths) => paths.iter().any(|path| {
                let Some(above) = open.len().checked_sub(path.steps.len()) else { return false };
                (above == 0 || !path.absolute)
                    && path.steps.iter().enumerate().all(|(at, step)| matches(step, &open[..=above + at]))
                    && !(path.takes_all_children() && self.takes_children_of(open))
            }),
        }
    }

    /// Whether a path selects all children of the last of the open elements. A wildcard then does not select the element.
    pub(super) fn takes_children_of(&self, open: &[Element]) -> bool {
        let Rule::Paths(paths) = &self.rule else { return false };
        paths.iter().any(|path| {
            path.takes_all_children()
                && path.steps.len() == open.len() + 1
                && (0..open.len()).all(|at| matches(&path.steps[at], &open[..=at]))
        })
    }

    /// Whether siblings with the same name and namespace are either all records, or none is.
    pub(super) fn is_by_name(&self) -> bool {
        matches!(self.rule, Rule::Paths(_))
    }

    /// Whether a path ends in this name, whatever its namespace. A wildcard names nothing.
    pub(super) fn names(&self, name: &[u8]) -> bool {
        let Rule::Paths(paths) = &self.rule else { return false };
        let local = name.rsplit(|byte| *byte == b':').next().unwrap_or(name);
        let mut last_steps = paths.iter().filter_map(|path| path.steps.last()?.rsplit('}').next());
        last_steps.any(|step| step != "*" && [name, local].contains(&step.as_bytes()))
    }
}

/// Whether a step names the last of the open elements.
fn matches(step: &str, open: &[Element]) -> bool {
    let Some(Element { name, .. }) = open.last() else { return false };
    let (prefix, local) = name.rsplit_once(':').unwrap_or(("", name));
    match step.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        None => step == "*" || step == local || step == &**name,
        Some((uri, wanted)) => {
            (wanted == "*" || wanted == local)
                && open.iter().rev().find_map(|element| element.declarations.uri(prefix)).unwrap_or("") == uri
        }
    }
}

/// Splits at the separators that are outside braces.
fn separated(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut in_uri = false;
    let separates = move |character: char| {
        in_uri = character == '{' || (in_uri && character != '}');
        character == separator && !in_uri
    };
    text.split(separates).map(str::trim)
}
