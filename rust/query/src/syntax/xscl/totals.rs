//! `GROUP{…} HAVING …`: keys, window, and what `SELECT` can use of a total.

use super::ast::{Aggregate, Aggregated, Key, Selected, Total};
use super::error::{Outcome, XsclError, XsclErrorKind};
use super::lexer::Kind;
use super::operators::MadeNodes;
use super::parser::Parser;

/// The variable by which `SELECT` reads the first aggregate of `HAVING`.
const TOTAL: &str = "total";

/// Keys, each with its place in the text.
type PlacedKeys = Vec<(Key, usize)>;

impl Parser<'_> {
    /// What follows the keyword `GROUP`; `selected` are the variables of the query's constructor, with their places.
    pub(super) fn total(&mut self, selected: &[(Box<str>, usize)], made: &mut MadeNodes) -> Outcome<Total> {
        if self.is_at("BY") {
            let message = "GROUP has no BY: write its keys and a window in braces, as in GROUP{s, 10 min}";
            return Err(self.error(XsclErrorKind::Syntax, message, self.offset()));
        }
        let (keys, window_us) = self.keys_and_window("GROUP", made)?;
        if !self.keyword("HAVING") {
            return Err(self.unexpected("HAVING with a threshold, as in HAVING count() >= 5,"));
        }
        let mut having = self.having(made, window_us.is_none())?;
        let keys: Vec<Key> = keys.into_iter().map(|(key, _)| key).collect();
        let selected = selected.iter().map(|(name, at)| self.selected(&keys, &mut having.aggregates, name, *at));
        let selected = selected.collect::<Outcome<_>>()?;
        Ok(Total { keys, window_us, having, selected })
    }

    /// The braces behind a keyword: any number of keys, each with its place in the text, and a window.
    pub(super) fn keys_and_window(
        &mut self,
        keyword: &str,
        made: &mut MadeNodes,
    ) -> Outcome<(PlacedKeys, Option<i64>)> {
        let mut keys: Vec<(Key, usize)> = Vec::new();
        self.expect(Kind::OpenBrace, "{")?;
        let first = self.at;
        while self.token(self.item_end(self.at)).kind == Kind::Comma {
            if self.kind() == Kind::Number {
                return Err(self.misplaced_window(keyword, None));
            }
            let open = self.operand()?;
            let (name, offset) = (open.name(), open.offset);
            let operand = self.resolve_operand(open, self.blocks.len() - 1, made)?;
            if keys.iter().any(|(key, _)| key.operand == operand) {
                let message = format!("{keyword} has the key {name} twice: name it once");
                return Err(self.error(XsclErrorKind::Variable, message, offset));
            }
            keys.push((Key { operand, name: name.into() }, offset));
            self.expect(Kind::Comma, "a comma")?;
        }
        let (last, end) = (self.at, self.item_end(self.at));
        let is_key = matches!(self.kind(), Kind::Dollar | Kind::CloseBrace)
            || (self.kind() == Kind::Name && self.kind_after() == Kind::Open)
            || self.variables.contains_key(self.text());
        let window_us = match self.window() {
            Err(_) if is_key => {
                let mut written = String::new();
                self.render(first, end, &mut written);
                self.at = last;
                return Err(self.misplaced_window(keyword, Some(written.trim_end_matches(','))));
            }
            window => window?,
        };
        self.expect(Kind::CloseBrace, "}")?;
        Ok((keys, window_us))
    }

    /// The error of braces that do not end in a window, with their keys if these are known.
    fn misplaced_window(&self, keyword: &str, keys: Option<&str>) -> XsclError {
        let remedy = match keys {
            Some("") => format!("write {keyword}{{10 min}}"),
            Some(keys) => format!("write {keyword}{{{keys}, 10 min}}"),
            None => format!("put the window last, as in {keyword}{{c, 10 min}}"),
        };
        let message = format!("{keyword} takes its keys and then a window of constant length: {remedy}");
        self.error(XsclErrorKind::Syntax, message, self.offset())
    }

    /// What a variable of the constructor stands for. It may add an aggregate that `HAVING` does not compare.
    fn selected(&self, keys: &[Key], aggregates: &mut Vec<Aggregated>, name: &str, offset: usize) -> Outcome<Selected> {
        let message = match (keys.iter().position(|key| &*key.name == name), Aggregate::named(name)) {
            (Some(_), _) if name == TOTAL => format!("${TOTAL} is the aggregate of HAVING: give the key another name"),
            (Some(key), _) => return Ok(Selected::Key(key)),
            (None, None) if name == TOTAL => return Ok(Selected::Aggregate(0)),
            (None, Some(function)) => {
                let own = aggregates.iter().find(|own| own.function == function);
                let number = own.or_else(|| aggregates.iter().find(|own| own.function.reads_numbers()));
                let value = number.and_then(|own| own.value).filter(|_| function.reads_numbers());
                if value.is_some() == function.reads_numbers() {
                    return Ok(Selected::Aggregate(
                        Aggregated { function, value, text: name.into() }.place_in(aggregates),
                    ));
                }
                format!(
                    "${name} is computed from the numbers that HAVING reads: compare sum(v), avg(v), min(v) or max(v)"
                )
            }
            (None, None) => format!(
                "${name} is no key of GROUP: a total stands for many documents, so SELECT can use only its keys, \
                 ${TOTAL}, $count, $sum, $avg, $min and $max"
            ),
        };
        Err(self.error(XsclErrorKind::Variable, message, offset))
    }
}
