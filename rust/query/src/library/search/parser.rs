//! The grammar of searches.

use super::ambiguities::{self, Alternative, Unit};
use super::lexer::{Kind, NOT_SEARCHED, NOTHING_EXCLUDED, Operators, Token, tokens};
use super::{Near, Search, Term};
use std::iter::Peekable;

const MOST_DEPTH: usize = 16;
const NEAR_OPERANDS: &str = "NEAR in the search needs a word, a phrase or a group with only OR on each side";
const NEAR_CHAIN: &str = "the search has a chain of NEAR: write each pair, as in `(a NEAR/5 b) AND (b NEAR/5 c)`";

/// A search as it was read.
#[derive(Debug)]
pub struct Parsed<'s> {
    /// Its meaning.
    pub search: Search<'s>,
    /// Why its author may have meant something else, and what to write. Such a search is refused where the author can
    /// answer. Elsewhere it has only the operators in capitals.
    pub doubt: Option<String>,
}

/// Reads a search in which these names are fields.
///
/// # Errors
/// The cause, in words for whoever has typed the search, if it is malformed or has no word.
pub fn parse<'s>(text: &'s str, fields: &[&str]) -> Result<Parsed<'s>, String> {
    let doubt = match read(text, fields, Operators::All) {
        Ok(Parsed { doubt: Some(doubt), .. }) | Err(doubt) => doubt,
        certain => return certain,
    };
    match read(text, fields, Operators::Capitals) {
        Ok(Parsed { search, .. }) => Ok(Parsed { search, doubt: Some(doubt) }),
        Err(_) => Err(doubt),
    }
}

pub(super) fn read<'s>(text: &'s str, fields: &[&str], operators: Operators) -> Result<Parsed<'s>, String> {
    let (tokens, doubt) = tokens(text, fields, operators)?;
    if !tokens.iter().any(|token| matches!(token.kind, Kind::Term(_))) {
        return Err(match tokens.iter().any(|token| matches!(token.kind, Kind::Or | Kind::And | Kind::Not)) {
            true => "the search has only operators; put OR, AND or NOT in quotation marks to find the word".into(),
            false if text.trim().is_empty() => "the search is empty".into(),
            false => format!("the search has no word, and symbols {NOT_SEARCHED}"),
        });
    }
    let mut parser = Parser { text, tokens: tokens.into_iter().peekable(), end: 0, doubt };
    let search = parser.alternatives(0)?;
    match parser.tokens.next() {
        Some(_) => Err("the search has a `)` without a `(`".into()),
        None => Ok(Parsed { search, doubt: parser.doubt }),
    }
}

struct Parser<'s> {
    text: &'s str,
    tokens: Peekable<std::vec::IntoIter<Token<'s>>>,
    /// Where the last token that was read ends.
    end: usize,
    doubt: Option<String>,
}

impl<'s> Parser<'s> {
    fn peek(&mut self) -> Option<&Kind<'s>> {
        self.tokens.peek().map(|token| &token.kind)
    }

    fn next_if(&mut self, is_wanted: impl FnOnce(&Kind<'s>) -> bool) -> Option<Kind<'s>> {
        let token = self.tokens.next_if(|token| is_wanted(&token.kind))?;
        self.end = token.span.end;
        Some(token.kind)
    }

    fn is_at_end_of_alternative(&mut self) -> bool {
        matches!(self.peek(), None | Some(Kind::Or | Kind::SmallOr | Kind::Close))
    }

    /// Operands with `OR` between them, up to a `)` or the end.
    fn alternatives(&mut self, depth: usize) -> Result<Search<'s>, String> {
        let mut any: Vec<Alternative<'s>> = Vec::new();
        let mut follows_small_or = false;
        loop {
            let units = self.units(depth)?;
            let operator = self.next_if(|kind| matches!(kind, Kind::Or | Kind::SmallOr));
            if units.is_empty() {
                let cause = match self.peek() {
                    _ if operator.is_some() || !any.is_empty() => "OR in the search needs a word on each side",
                    None => "the search has a `(` without a `)`",
                    Some(_) if depth == 0 => "the search has a `)` without a `(`",
                    Some(_) => "the search has parentheses without a word in them",
                };
                return Err(cause.into());
            }
            any.push(Alternative { units, follows_small_or });
            follows_small_or = operator == Some(Kind::SmallOr);
            if operator.is_none() {
                break;
            }
        }
        if self.doubt.is_none() {
            self.doubt = ambiguities::doubt(self.text, &any);
        }
        let joined =
            |own: Alternative<'s>| Search::joined(own.units.into_iter().map(|unit| unit.search).collect(), false);
        Ok(Search::joined(any.into_iter().map(joined).collect(), true))
    }

    /// The operands of one alternative.
    fn units(&mut self, depth: usize) -> Result<Vec<Unit<'s>>, String> {
        let mut units = Vec::new();
        while !self.is_at_end_of_alternative() {
            let has_and = self.next_if(|kind| *kind == Kind::And).is_some();
            if has_and && (units.is_empty() || self.is_at_end_of_alternative() || self.peek() == Some(&Kind::And)) {
                return Err("AND in the search needs a word on each side".into());
            }
            units.push(self.unit(depth)?);
        }
        Ok(units)
    }

    /// An operand or two near ones, with the exclusions and the field before them.
    fn unit(&mut self, depth: usize) -> Result<Unit<'s>, String> {
        let start = self.tokens.peek().map_or(self.end, |token| token.span.start);
        let (mut search, is_excluded) = self.operand(depth)?;
        let mut is_single = !is_excluded;
        if let Some(Kind::Near(distance)) = self.next_if(|kind| matches!(kind, Kind::Near(_))) {
            let (other, false) = self.operand(depth).map_err(|_| NEAR_OPERANDS)? else {
                return Err(NEAR_OPERANDS.into());
            };
            if matches!(self.peek(), Some(Kind::Near(_))) {
                return Err(NEAR_CHAIN.into());
            }
            search = near([search, other], distance)?;
            is_single = false;
        }
        let search = if is_excluded { Search::Not(Box::new(search)) } else { search };
        Ok(Unit { search, span: start..self.end, is_single, is_excluded })
    }

    /// A term or a group, and whether it is excluded.
    fn operand(&mut self, depth: usize) -> Result<(Search<'s>, bool), String> {
        let mut is_excluded = false;
        let mut field = None;
        let mut search = loop {
            match self.next_if(|_| true) {
                Some(Kind::Not) => is_excluded = !is_excluded,
                Some(Kind::FieldBefore(own)) => field = Some(own),
                Some(Kind::Term(term)) => break Search::Term(term),
                Some(Kind::Open) if depth == MOST_DEPTH => {
                    return Err(format!("the search has more than {MOST_DEPTH} parentheses inside each other"));
                }
                Some(Kind::Open) => {
                    let group = self.alternatives(depth + 1)?;
                    self.next_if(|_| true).ok_or("the search has a `(` without a `)`")?;
                    break group;
                }
                Some(Kind::Near(_)) => return Err(NEAR_OPERANDS.into()),
                Some(Kind::FieldAfter(_)) => {
                    return Err("a field in brackets needs a word, a phrase or a group before it".into());
                }
                _ if field.is_some() => {
                    return Err("a field with a colon needs a word, a phrase or a group after it".into());
                }
                _ => return Err(NOTHING_EXCLUDED.into()),
            }
        };
        if let Some(Kind::FieldAfter(own)) = self.next_if(|kind| matches!(kind, Kind::FieldAfter(_))) {
            search.restrict(own);
        }
        field.into_iter().for_each(|own| search.restrict(own));
        Ok((search, is_excluded))
    }
}

fn near<'s>(operands: [Search<'s>; 2], distance: u32) -> Result<Search<'s>, String> {
    let mut sides = [Vec::new(), Vec::new()];
    for (operand, side) in operands.into_iter().zip(&mut sides) {
        push_alternatives(operand, side)?;
    }
    let mut fields = sides.iter().flatten().filter_map(|term| term.field);
    let field = fields.next();
    if fields.any(|other| Some(other) != field) {
        return Err("both sides of NEAR in the search must be in the same field".into());
    }
    sides.iter_mut().flatten().for_each(|term| term.field = field);
    Ok(Search::Near(Box::new(Near { sides, distance })))
}

fn push_alternatives<'s>(operand: Search<'s>, side: &mut Vec<Term<'s>>) -> Result<(), &'static str> {
    match operand {
        Search::Term(term) => side.push(term),
        Search::Any(parts) => parts.into_iter().try_for_each(|part| push_alternatives(part, side))?,
        Search::Near(_) => return Err(NEAR_CHAIN),
        Search::Not(_) | Search::All(_) => return Err(NEAR_OPERANDS),
    }
    Ok(())
}
