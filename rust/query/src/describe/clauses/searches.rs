//! What a call of `sx:search` found or missed.

use super::{Explanation, shorten};
use crate::eval::{NodeRef, Value};
use crate::ir::cells::{Expr, ExprId, Function};
use crate::library::search::{Search, visible_text, visible_text_of};

/// Characters shown on each side of what was found.
const AROUND: usize = 40;
const TERMS_SHOWN: usize = 5;
/// A longer text is worth no more than this.
const TEXT_BYTES: usize = 1 << 20;

impl Explanation<'_, '_, '_> {
    /// If an expression is a search: the passage that it found at a node, or why it failed there.
    pub(super) fn search_hint(&mut self, expr: ExprId, context: NodeRef, held: bool) -> Option<String> {
        let (Expr::Call(Function::Search, list) | Expr::Apply(Function::Search, list)) = self.query.expr(expr) else {
            return None;
        };
        let (subject, search) = (self.query.list(list).next()?, self.query.list(list).nth(1)?);
        let option = self.query.list(list).nth(2).map_or(Some(""), |option| self.printer.string(option))?;
        let search = Search::parse_with(self.printer.string(search)?, option).ok()?;
        let value =
            self.run(|evaluator, query, constants| evaluator.evaluate_expr(query, subject, constants, context, 1, 1));
        let mut text = String::new();
        match value.ok()? {
            Value::Nodes(nodes) if nodes.is_empty() => return self.values_seen(subject, &[context]),
            Value::Nodes(nodes) => {
                let sizes = nodes.iter().map(|node| self.evaluator.string_value(*node).len());
                if sizes.sum::<usize>() > TEXT_BYTES || nodes.iter().any(|node| node.is_namespace()) {
                    return None;
                }
                for node in nodes {
                    text += &visible_text_of(self.evaluator.document(), node.id());
                    text.push('\n');
                }
            }
            Value::String(own) if !self.query.facts(subject).kind().is_sequence() => text = visible_text(&own),
            _ => return None,
        }
        if held {
            let span = search.spans(&text).into_iter().next()?;
            return Some(format!("found in \"{}\"", passage(&text, span.start, span.end)));
        }
        let unmet = search.unmet(&text);
        let causes = unmet.iter().take(TERMS_SHOWN).map(|term| match term.is_wanted {
            true => format!("lacks {}", shorten(term.written)),
            false => format!("has the excluded {}", shorten(term.written)),
        });
        let causes = causes.collect::<Vec<_>>().join(" and ");
        Some(format!("the text {} {causes}", shorten(&text.trim().replace('\n', " / "))))
    }
}

/// Some bytes of a text, with what is around them in their line.
fn passage(text: &str, start: usize, end: usize) -> String {
    let before = text[..start].rsplit('\n').next().unwrap_or_default();
    let after = text[end..].split('\n').next().unwrap_or_default();
    let from = before.char_indices().rev().nth(AROUND).map_or(0, |(at, _)| at);
    let to = after.char_indices().nth(AROUND).map_or(after.len(), |(at, _)| at);
    let (opening, closing) = (if from > 0 { "…" } else { "" }, if to < after.len() { "…" } else { "" });
    format!("{opening}{}{}{}{closing}", &before[from..], &text[start..end], &after[..to])
}
