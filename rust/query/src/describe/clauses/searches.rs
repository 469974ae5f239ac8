//! What a call of `sx:search` found or missed.

use super::{Explanation, shorten};
use crate::eval::{NodeRef, Value};
use crate::ir::cells::{Expr, ExprId, Function};
use crate::library::search::{LocatedText, Passage, Search};
use crate::library::{Meter, Outcome};

/// Characters shown on each side of what was found.
const AROUND: usize = 40;
/// A list of causes or terms shows so many, and counts the others.
const SHOWN: usize = 5;
/// The alternatives within so many others are named without their causes.
const MOST_DEPTH: usize = 2;
/// A longer text is worth no more than this.
const TEXT_BYTES: usize = 1 << 20;

impl Explanation<'_, '_, '_> {
    /// If an expression is a search: the passage that it found at a node, or why it failed there.
    pub(super) fn search_hint(&mut self, expr: ExprId, context: NodeRef, held: bool) -> Option<String> {
        let (Expr::Call(Function::Search, list) | Expr::Apply(Function::Search, list)) = self.query.expr(expr) else {
            return None;
        };
        let (subject, search) = (self.query.list(list).next()?, self.query.list(list).nth(1)?);
        let search = Search::parse(self.printer.string(search)?).ok()?;
        let value =
            self.run(|evaluator, query, constants| evaluator.evaluate_expr(query, subject, constants, context, 1, 1));
        let texts = match value.ok()? {
            Value::Nodes(nodes) if nodes.is_empty() => return self.values_seen(subject, &[context]),
            Value::Nodes(nodes) => {
                let sizes = nodes.iter().map(|node| self.evaluator.string_value(*node).len());
                if sizes.sum::<usize>() > TEXT_BYTES || nodes.iter().any(|node| node.is_namespace()) {
                    return None;
                }
                nodes.iter().map(|node| LocatedText::of_node(self.evaluator.document(), node.id())).collect()
            }
            Value::String(own) if !self.query.facts(subject).kind().is_sequence() => vec![LocatedText::of_html(&own)],
            _ => return None,
        };
        let mut judge = Judge { texts: &texts, meter: Meter::new(self.left) };
        let hint = if held { judge.passage(&search) } else { judge.failure(&search).map(Some) };
        self.left = self.left.saturating_sub(judge.meter.cost);
        hint.ok()?
    }
}

/// Decides the parts of a search on some texts.
struct Judge<'t> {
    texts: &'t [LocatedText],
    meter: Meter,
}

impl Judge<'_> {
    fn holds(&mut self, search: &Search<'_>) -> Outcome<bool> {
        match search {
            Search::Not(part) => Ok(!self.holds(part)?),
            Search::All(parts) => parts.iter().try_fold(true, |all, part| Ok(all && self.holds(part)?)),
            Search::Any(parts) => parts.iter().try_fold(false, |any, part| Ok(any || self.holds(part)?)),
            Search::Term(_) | Search::Near(_) => Ok(self.found(search)?.is_some()),
        }
    }

    /// The passage around the first occurrence of a term, or of near terms.
    fn found(&mut self, leaf: &Search<'_>) -> Outcome<Option<String>> {
        for text in self.texts {
            if let Some(span) = text.wanted_spans(leaf, &mut self.meter)?.into_iter().next() {
                return Ok(Some(Passage::of(text.text(), span, AROUND).text));
            }
        }
        Ok(None)
    }

    /// The terms and near terms that make a search true.
    fn witnesses<'s>(&mut self, search: &'s Search<'s>, found: &mut Vec<&'s Search<'s>>) -> Outcome<()> {
        match search {
            _ if !self.holds(search)? => {}
            Search::Not(_) => {}
            Search::All(parts) | Search::Any(parts) => parts.iter().try_for_each(|part| self.witnesses(part, found))?,
            Search::Term(_) | Search::Near(_) => found.push(search),
        }
        Ok(())
    }

    fn passage<'s>(&mut self, search: &'s Search<'s>) -> Outcome<Option<String>> {
        let mut witnesses = Vec::new();
        self.witnesses(search, &mut witnesses)?;
        let passage = witnesses.first().map(|first| self.found(first)).transpose()?.flatten();
        Ok(passage.map(|passage| format!("found in \"{passage}\"")))
    }

    fn failure<'s>(&mut self, search: &'s Search<'s>) -> Outcome<String> {
        let text = self.texts.iter().map(LocatedText::text).collect::<Vec<_>>().join("\n");
        Ok(format!("{}, in the text {}", self.causes(search, 0)?, shorten(&text.trim().replace('\n', " / "))))
    }

    /// Why a search is false.
    fn causes<'s>(&mut self, search: &'s Search<'s>, depth: usize) -> Outcome<String> {
        Ok(match search {
            Search::Term(_) => format!("lacks {}", named(search)),
            Search::Near(near) => {
                let sides = near.sides.each_ref().map(|side| Search::any_of(side));
                match (self.holds(&sides[0])?, self.holds(&sides[1])?) {
                    (true, true) => format!("too far apart: {}", named(search)),
                    _ => self.causes(&Search::All(sides.into()), depth)?,
                }
            }
            Search::Not(part) => {
                let mut witnesses = Vec::new();
                self.witnesses(part, &mut witnesses)?;
                let witnesses = if witnesses.is_empty() { vec![&**part] } else { witnesses };
                format!("excluded by {}", listed(&witnesses, ", ", "", |part| Ok(named(part)))?)
            }
            Search::All(parts) => {
                let mut failed = Vec::new();
                for part in parts {
                    failed.extend((!self.holds(part)?).then_some(part));
                }
                // An exclusion is the cause that its author is least likely to think of.
                failed.sort_by_key(|part| !matches!(part, Search::Not(_)));
                listed(&failed, " and ", " causes", |part| self.causes(part, depth))?
            }
            Search::Any(parts) => {
                let alternatives = listed(&Vec::from_iter(parts), ", ", "", |part| match part {
                    _ if matches!(part, Search::Term(_)) || depth == MOST_DEPTH => Ok(named(part)),
                    _ => Ok(format!("{} ({})", named(part), self.causes(part, depth + 1)?)),
                })?;
                format!("none of: {alternatives}")
            }
        })
    }
}

/// A part of a search as it is written, or its beginning.
fn named(search: &Search<'_>) -> String {
    let written = search.to_string();
    match written.char_indices().nth(AROUND) {
        Some((end, _)) => format!("{}…", &written[..end]),
        None => written,
    }
}

/// What is said of the first few parts, and how many more there are.
fn listed<'s>(
    parts: &[&'s Search<'s>],
    separator: &str,
    noun: &str,
    mut say: impl FnMut(&'s Search<'s>) -> Outcome<String>,
) -> Outcome<String> {
    let shown = if parts.len() > SHOWN + 1 { SHOWN } else { parts.len() };
    let said = parts[..shown].iter().map(|part| say(part)).collect::<Outcome<Vec<_>>>()?.join(separator);
    Ok(if shown < parts.len() { format!("{said} and {} more{noun}", parts.len() - shown) } else { said })
}
