//! Sequences, FLWOR, quantified, conditional and switch expressions (XQuery 3.1 §3.4, §3.12, §3.14 to §3.16).

use super::ast::{Clause, Expr, Flwor, Grouping, OrderKey, Path, Slot, Step, Switch};
use super::error::XQueryErrorKind;
use super::parser::{Dialect, Parsed, Parser};

impl Parser<'_> {
    /// Expressions separated by commas.
    pub(super) fn expression(&mut self) -> Parsed<Expr> {
        self.nested(|parser| {
            let first = parser.single()?;
            if !parser.take(",") {
                return Ok(first);
            }
            let mut members = vec![first];
            loop {
                members.push(parser.single()?);
                if !parser.take(",") {
                    parser.node()?;
                    return Ok(Expr::Sequence(members));
                }
            }
        })
    }

    /// One expression.
    pub(super) fn single(&mut self) -> Parsed<Expr> {
        self.skip();
        let start = self.at;
        let word = self.peek_name();
        if !word.is_empty() {
            self.at += word.len();
            self.skip();
            let next = self.byte(0);
            match (word, next) {
                ("for" | "let", b'$') => {
                    self.at = start;
                    return self.nested(Self::flwor);
                }
                ("some" | "every", b'$') => return self.nested(|parser| parser.quantified(word == "every")),
                ("if", b'(') => return self.nested(Self::conditional),
                ("typeswitch", b'(') => return Err(self.unsupported("typeswitch", start)),
                ("switch", b'(') => {
                    self.only_in_xquery(word, start)?;
                    return self.nested(Self::switch);
                }
                ("copy", b'$') => return Err(self.unsupported("copy … modify", start)),
                ("try", b'{') => return Err(self.unsupported("try", start)),
                ("for", _) if matches!(self.peek_name(), "tumbling" | "sliding") => {
                    return Err(self.unsupported("windows", start));
                }
                _ => {}
            }
            self.at = start;
        }
        self.binary(1)
    }

    fn conditional(&mut self) -> Parsed<Expr> {
        self.expect("(")?;
        let condition = self.expression()?;
        self.expect(")")?;
        self.expect_keyword("then")?;
        let yes = self.single()?;
        self.expect_keyword("else")?;
        let no = self.single()?;
        self.node()?;
        Ok(Expr::If(Box::new(condition), Box::new(yes), Box::new(no)))
    }

    fn switch(&mut self) -> Parsed<Expr> {
        self.expect("(")?;
        let operand = self.expression()?;
        self.expect(")")?;
        let (mut cases, mut values) = (Vec::new(), Vec::new());
        while self.keyword("case") {
            values.push(self.single()?);
            if self.keyword("return") {
                cases.push((std::mem::take(&mut values), self.single()?));
            }
        }
        if cases.is_empty() || !values.is_empty() {
            return Err(self.unexpected(if values.is_empty() { "\"case\"" } else { "\"return\"" }));
        }
        self.expect_keyword("default")?;
        self.expect_keyword("return")?;
        let default = self.single()?;
        self.node()?;
        self.has_switch_or_grouping = true;
        Ok(Expr::Switch(Box::new(Switch { operand, cases, default })))
    }

    /// Refuses a type behind a variable.
    pub(super) fn untyped(&mut self) -> Parsed<()> {
        self.skip();
        let offset = self.at;
        if self.keyword("as") {
            return Err(self.unsupported("types of variables", offset));
        }
        Ok(())
    }

    fn quantified(&mut self, every: bool) -> Parsed<Expr> {
        let scope = self.variables.len();
        let mut bindings: Vec<(Slot, Expr)> = Vec::new();
        loop {
            let name = self.variable_name()?;
            self.untyped()?;
            self.expect_keyword("in")?;
            let sequence = self.single()?;
            let is_constructed = self.may_construct(&sequence);
            bindings.push((self.bind(name, is_constructed)?, sequence));
            self.node()?;
            if !self.take(",") {
                break;
            }
        }
        self.expect_keyword("satisfies")?;
        let satisfies = Box::new(self.single()?);
        self.variables.truncate(scope);
        self.deepen_cells(bindings.len() - 1)?;
        Ok(Expr::Quantified { every, bindings, satisfies })
    }

    fn flwor(&mut self) -> Parsed<Expr> {
        let scope = self.variables.len();
        let mut clauses = Vec::new();
        loop {
            self.skip();
            let start = self.at;
            let word = self.peek_name();
            self.at += word.len();
            match word {
                "for" | "let" if !clauses.is_empty() => {
                    self.only_in_xquery(&format!("{word} without return before it"), start)?;
                }
                "where" => self.only_in_xquery(word, start)?,
                "stable" | "order" => self.only_in_xquery("order by", start)?,
                "group" => self.only_in_xquery("group by", start)?,
                _ => {}
            }
            match word {
                "for" if self.keyword("tumbling") || self.keyword("sliding") => {
                    return Err(self.unsupported("windows", start));
                }
                "for" => self.for_clause(&mut clauses)?,
                "let" => self.let_clause(&mut clauses)?,
                "where" => clauses.push(Clause::Where(self.single()?)),
                "stable" | "order" => {
                    if word == "stable" {
                        self.expect_keyword("order")?;
                    }
                    self.expect_keyword("by")?;
                    self.order_by(&mut clauses)?;
                }
                "return" => break,
                "group" => self.group_by(&mut clauses, scope)?,
                "count" => return Err(self.unsupported("the count clause", start)),
                _ => {
                    self.at = start;
                    return Err(self.unexpected(match self.dialect {
                        Dialect::XQuery => "for, let, where, group by, order by or return",
                        Dialect::XPath3 => "return",
                    }));
                }
            }
        }
        let result = self.returned()?;
        self.variables.truncate(scope);
        self.node()?;
        self.deepen_cells(clauses.len() - 1)?;
        // Evaluation recurses for each clause. Those with variables are bounded by the scope, and two others are usual.
        let others = clauses.iter().filter(|clause| !matches!(clause, Clause::For { .. } | Clause::Let { .. }));
        self.deepen(others.count().saturating_sub(2))?;
        Ok(Expr::Flwor(Box::new(Flwor { clauses, result })))
    }

    /// What follows `return`. In a transformation it may stand in braces (ONYX, figure 5).
    fn returned(&mut self) -> Parsed<Expr> {
        if self.dialect != Dialect::XQuery || !self.take("{") {
            return self.single();
        }
        let result = self.expression()?;
        self.expect("}")?;
        Ok(result)
    }

    fn for_clause(&mut self, clauses: &mut Vec<Clause>) -> Parsed<()> {
        loop {
            let name = self.variable_name()?;
            self.untyped()?;
            self.skip();
            let offset = self.at;
            if self.keyword("allowing") {
                return Err(self.unsupported("allowing empty", offset));
            }
            let position = if self.keyword("at") { Some(self.variable_name()?) } else { None };
            if position.is_some() {
                self.only_in_xquery("positional variables (at)", offset)?;
            }
            if position.as_ref() == Some(&name) && !self.is_scout {
                let message = format!("${} is bound twice in one clause", name.local);
                return Err(self.error_at(XQueryErrorKind::Type, message, offset));
            }
            self.expect_keyword("in")?;
            let sequence = self.single()?;
            let is_constructed = self.may_construct(&sequence);
            let slot = self.bind(name, is_constructed)?;
            let position = position.map(|name| self.bind(name, false)).transpose()?;
            clauses.push(Clause::For { slot, position, sequence });
            self.node()?;
            if !self.take(",") {
                return Ok(());
            }
        }
    }

    fn let_clause(&mut self, clauses: &mut Vec<Clause>) -> Parsed<()> {
        loop {
            let name = self.variable_name()?;
            self.untyped()?;
            self.expect(":=")?;
            let value = self.single()?;
            let is_constructed = self.may_construct(&value);
            let slot = self.bind(name, is_constructed)?;
            clauses.push(Clause::Let { slot, value });
            self.node()?;
            if !self.take(",") {
                return Ok(());
            }
        }
    }

    /// What follows `group`; the variables of this FLWOR expression are those in scope from number `scope` on.
    fn group_by(&mut self, clauses: &mut Vec<Clause>, scope: usize) -> Parsed<()> {
        self.expect_keyword("by")?;
        let mut names = Vec::new();
        loop {
            self.skip();
            let start = self.at;
            let name = self.variable_name()?;
            self.untyped()?;
            if self.take(":=") {
                let value = self.single()?;
                let is_constructed = self.may_construct(&value);
                clauses.push(Clause::Let { slot: self.bind(name.clone(), is_constructed)?, value });
            }
            self.skip();
            let offset = self.at;
            if self.keyword("collation") {
                return Err(self.unsupported("collations", offset));
            }
            self.check_scope(names.len())?;
            names.push((name, start));
            if !self.take(",") {
                break;
            }
        }
        let mut is_key = vec![false; self.variables.len() - scope];
        for (name, offset) in names {
            match self.variables[scope..].iter().rposition(|(known, _)| *known == name) {
                Some(at) => is_key[at] = true,
                None if self.is_scout => {}
                None => {
                    let message = format!(
                        "group by needs a variable of its own FLWOR expression; write group by ${} := …",
                        name.local
                    );
                    return Err(self.error_at(XQueryErrorKind::Variable, message, offset));
                }
            }
        }
        let mut grouping = Grouping { keys: Vec::new(), others: Vec::new() };
        for ((name, before), is_key) in self.variables.split_off(scope).into_iter().zip(is_key) {
            self.node()?;
            let slot = self.bind(name, !is_key && self.constructed[before as usize])?;
            let list = if is_key { &mut grouping.keys } else { &mut grouping.others };
            list.push((slot, Expr::Variable(before)));
        }
        self.has_switch_or_grouping = true;
        clauses.push(Clause::GroupBy(grouping));
        Ok(())
    }

    fn order_by(&mut self, clauses: &mut Vec<Clause>) -> Parsed<()> {
        let mut keys = Vec::new();
        loop {
            let key = self.single()?;
            let descending = self.keyword("descending");
            if !descending {
                self.keyword("ascending");
            }
            let mut empty_greatest = self.empty_greatest;
            if self.keyword("empty") {
                empty_greatest = self.keyword("greatest");
                if !empty_greatest {
                    self.expect_keyword("least")?;
                }
            }
            self.skip();
            let offset = self.at;
            if self.keyword("collation") {
                return Err(self.unsupported("collations", offset));
            }
            keys.push(OrderKey { key, descending, empty_greatest });
            self.node()?;
            if !self.take(",") {
                clauses.push(Clause::OrderBy(keys));
                return Ok(());
            }
        }
    }

    /// A path, or its start alone if there are no steps.
    pub(super) fn path_of(start: Expr, steps: Vec<Step>) -> Expr {
        if steps.is_empty() { start } else { Expr::Path(Box::new(Path { start, steps })) }
    }
}
