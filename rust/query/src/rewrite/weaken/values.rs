//! Values that the smaller language can express: exactly, or as more or fewer nodes.

use super::{Binding, Target, Truth, Weakener};
use crate::ir::cells::{
    Binder, CompareOp, Constant, Expr, ExprId, Function, ListId, NONE, NumberType, PathStart, Step, Type,
};

/// An expression of the result with the value that one of the source has wherever that does not fail.
#[derive(Clone, Copy, Debug)]
pub(super) struct Same {
    pub(super) id: ExprId,
    /// Whether the source never fails.
    pub(super) is_total: bool,
}

/// How nodes of the result relate to those of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bound {
    Exact,
    Superset,
    Subset,
}

/// Digits of an integer that a double holds exactly.
const EXACT_DIGITS: usize = 15;

/// Whether XPath 1.0 has a function.
pub(super) fn is_core(function: Function) -> bool {
    function as u8 <= Function::Round as u8
}

/// Whether a function gives nothing if its first argument is empty.
pub(super) fn keeps_empty(function: Function) -> bool {
    use Function::*;
    function.name().contains("-from-")
        || function.name().starts_with("adjust-")
        || matches!(
            function,
            Abs | Floor
                | Ceiling
                | Round
                | RoundHalfToEven
                | Avg
                | Max
                | Min
                | Data
                | DistinctValues
                | Head
                | Tail
                | Reverse
                | Subsequence
                | Remove
                | Unordered
                | ZeroOrOne
                | OneOrMore
                | ExactlyOne
                | IndexOf
                | Compare
                | CodepointEqual
                | DateTime
                | ParseIetfDate
                | ParseDateTime
                | Innermost
                | Outermost
        )
}

/// Whether a function takes only texts, fails only for several nodes, and otherwise does what it does in XPath 1.0.
pub(super) fn takes_texts(function: Function) -> bool {
    use Function::*;
    matches!(
        function,
        String
            | Concat
            | StartsWith
            | Contains
            | EndsWith
            | SubstringBefore
            | SubstringAfter
            | StringLength
            | NormalizeSpace
            | Translate
            | LowerCase
            | UpperCase
    )
}

impl Weakener<'_> {
    /// An expression with the same value, if the target has one.
    pub(super) fn same(&mut self, id: ExprId) -> Option<Same> {
        let total = |id| Same { id, is_total: true };
        let expr = self.visit(id)?;
        match expr {
            Expr::StringConstant(_) => self.string(self.text_constant(id)?).map(total),
            Expr::NumberConstant(_) | Expr::Literal(NumberType::Integer, _) => {
                let number = self.number_constant(id).filter(|number| number.is_finite())?;
                let is_exact =
                    matches!(expr, Expr::NumberConstant(_)) || number.abs() < 10_f64.powi(EXACT_DIGITS as i32);
                is_exact.then(|| total(self.out.number(number)))
            }
            Expr::Or(a, b) => self.both(a, b, Expr::Or),
            Expr::And(a, b) => self.both(a, b, Expr::And),
            Expr::Compare(op, a, b) => self.both(a, b, |a, b| Expr::Compare(op, a, b)),
            Expr::Arithmetic(op, a, b) => self.both(a, b, |a, b| Expr::Arithmetic(op, a, b)),
            Expr::Negate(a) => self.same(a).map(|a| Same { id: self.out.expr(Expr::Negate(a.id)), ..a }),
            Expr::Hinted(_, inner) => self.same(inner).filter(|same| self.kind(same.id) == Type::Boolean),
            Expr::Bind(Binder::Let, slot, value, body) => {
                self.bound(slot, Binding::Value(value, self.focus), |this| this.same(body))
            }
            Expr::General(op, a, b) => {
                let mut pairs = Vec::new();
                for (a, b) in self.pairs(a, b)? {
                    pairs.push(self.same_comparison(op, a, b, true)?);
                }
                let ids: Vec<ExprId> = pairs.iter().map(|pair| pair.id).collect();
                let is_total = pairs.iter().all(|pair| pair.is_total);
                (!ids.is_empty()).then(|| Same { id: self.out.chain(&ids, Expr::Or), is_total })
            }
            Expr::Value(op, a, b) => self.same_comparison(op, a, b, false),
            Expr::Call(function, list) => self.same_call(function, list, false),
            Expr::Apply(function, list) => self.same_call(function, list, true),
            _ => self.nodes(id, Bound::Exact).map(total),
        }
    }

    fn both(&mut self, a: ExprId, b: ExprId, join: impl FnOnce(ExprId, ExprId) -> Expr) -> Option<Same> {
        let (a, b) = (self.same(a)?, self.same(b)?);
        Some(Same { id: self.out.expr(join(a.id, b.id)), is_total: a.is_total && b.is_total })
    }

    /// XPath 1.0 and 3.1 agree on numbers, and on the equality of texts.
    fn same_comparison(&mut self, op: CompareOp, a: ExprId, b: ExprId, is_general: bool) -> Option<Same> {
        let (a, b) = (self.same(a)?, self.same(b)?);
        let kinds = [self.kind(a.id), self.kind(b.id)];
        let are_texts = kinds.iter().all(|kind| kind.is_text()) && matches!(op, CompareOp::Equal | CompareOp::NotEqual);
        let is_total = [a, b].iter().all(|side| side.is_total && (is_general || self.is_one(side.id)));
        (are_texts || kinds == [Type::Number; 2])
            .then(|| Same { id: self.out.expr(Expr::Compare(op, a.id, b.id)), is_total })
    }

    fn is_one(&self, written: ExprId) -> bool {
        self.kind(written) != Type::NodeSet || self.is_single(written)
    }

    /// `is_strict`: by the rules of XPath 3.1.
    fn same_call(&mut self, function: Function, list: ListId, is_strict: bool) -> Option<Same> {
        use Function::*;
        let is_added =
            matches!(function, LowerCase | UpperCase | EndsWith | Matches | Replace | ContainsWords | Search);
        let is_known =
            is_core(function) || matches!(function, Exists | Empty) || is_added && self.target == Target::Extended;
        let reads_focus =
            matches!(function, Position | Last | Lang) || list == NONE && !matches!(function, True | False);
        if !is_known || reads_focus && !self.focus.is_shared {
            return None;
        }
        let given: Vec<ExprId> = self.query.list(list).collect();
        if let Some((text, phrase)) = self.word_search(function, &given).filter(|_| self.target == Target::Extended) {
            let (text, phrase) = (self.same(text).filter(|text| self.is_one(text.id))?, self.string(phrase)?);
            return Some(Same { id: self.out.call(ContainsWords, &[text.id, phrase]), ..text });
        }
        if let Some((text, pattern)) = self.searched_term(function, &given).filter(|_| self.target == Target::Extended)
        {
            let (search, option) = crate::library::search::Search::of_pattern(pattern)?;
            let text = self.same(text)?;
            let mut arguments = vec![text.id, self.string(&search)?];
            arguments.extend(option.map(|option| self.out.string(option)));
            return Some(Same { id: self.out.call(Search, &arguments), ..text });
        }
        let has_constants = matches!(function, Matches | Replace | ContainsWords | Search);
        if has_constants && given[1..].iter().any(|id| self.text_constant(*id).is_none()) {
            return None;
        }
        let arguments = given.iter().map(|id| self.same(*id)).collect::<Option<Vec<Same>>>()?;
        let ids: Vec<ExprId> = arguments.iter().map(|argument| argument.id).collect();
        let all = |test: fn(Type) -> bool| ids.iter().all(|id| test(self.kind(*id)));
        let agrees = match function {
            Exists | Empty => all(|kind| kind == Type::NodeSet),
            _ if !is_strict => true,
            Position | Last | Count | LocalName | Name | NamespaceUri => all(|kind| kind == Type::NodeSet),
            Substring => self.kind(ids[0]).is_text() && ids[1..].iter().all(|id| self.kind(*id) == Type::Number),
            _ => (has_constants || takes_texts(function)) && all(Type::is_text),
        };
        let takes_several = !is_strict || matches!(function, Count | Exists | Empty | ContainsWords | Search);
        let is_total =
            arguments.iter().all(|argument| argument.is_total && (takes_several || self.is_one(argument.id)));
        let function = match function {
            Exists => Boolean,
            Empty => Not,
            other => other,
        };
        agrees.then(|| Same { id: self.out.call(function, &ids), is_total })
    }

    /// The nodes of an expression, or more or fewer; `None` if they are unknown, or if none is certain.
    pub(super) fn nodes(&mut self, id: ExprId, bound: Bound) -> Option<ExprId> {
        match self.visit(id)? {
            Expr::Variable(slot) => matches!(self.binding(slot), Binding::Node(node) if node == self.focus.node)
                .then(|| self.out.context_node()),
            Expr::ContextItem => self.focus.is_shared.then(|| self.out.context_node()),
            Expr::Call(Function::Id, list) => self.same_call(Function::Id, list, false).map(|same| same.id),
            Expr::Union(a, b) => {
                let (a, b) = (self.nodes(a, bound)?, self.nodes(b, bound)?);
                Some(self.out.expr(Expr::Union(a, b)))
            }
            Expr::Filter(primary, list) => {
                let exact = self.nodes(primary, Bound::Exact);
                let nodes = exact.or_else(|| self.nodes(primary, Some(bound).filter(|it| *it != Bound::Exact)?))?;
                let predicates = self.predicates(list, bound, exact.is_some())?;
                Some(if predicates == NONE { nodes } else { self.out.expr(Expr::Filter(nodes, predicates)) })
            }
            Expr::Path(start, first) => {
                let start = match start {
                    PathStart::Context if !self.focus.is_shared => return None,
                    PathStart::Expr(primary) => match self.resolved(primary) {
                        Expr::Variable(_) | Expr::ContextItem => {
                            self.nodes(primary, bound).map(|_| PathStart::Context)?
                        }
                        _ => PathStart::Expr(self.nodes(primary, bound)?),
                    },
                    other => other,
                };
                let mut steps = Vec::new();
                for step in self.query.steps(first) {
                    steps.push(Step { predicates: self.predicates(step.predicates, bound, true)?, ..step });
                }
                Some(self.path(start, &steps))
            }
            _ => None,
        }
    }

    /// Positions count only while the nodes before a predicate are exact.
    fn predicates(&mut self, list: ListId, bound: Bound, mut is_exact: bool) -> Option<ListId> {
        let mut kept = Vec::new();
        for predicate in self.query.list(list) {
            let facts = self.query.facts(predicate);
            let same = self.focused(true, |this| this.same(predicate)).filter(|same| same.is_total);
            let is_usable = |same: &Same| is_exact || !self.out.query(same.id).facts(same.id).is_positional();
            if let Some(same) = same.filter(is_usable) {
                kept.push(same.id);
                continue;
            }
            let is_condition =
                if is_exact { !matches!(facts.kind(), Type::Number | Type::Any) } else { !facts.is_positional() };
            let truth = match bound {
                Bound::Superset if is_condition => self.focused(true, |this| this.necessary(predicate, true)),
                Bound::Superset => Truth::Always,
                Bound::Subset if is_condition => self.focused(true, |this| this.sufficient(predicate)),
                Bound::Subset | Bound::Exact => return None,
            };
            is_exact = false;
            match truth {
                Truth::Always => {}
                Truth::Never if bound == Bound::Subset => return None,
                Truth::Never => kept.push(self.out.call(Function::False, &[])),
                Truth::When(id) => kept.push(id),
            }
        }
        Some(self.out.list(&kept))
    }

    /// A literal, unless it has both kinds of quotation marks, which XPath 1.0 cannot write.
    pub(super) fn string(&mut self, text: &str) -> Option<ExprId> {
        (!text.contains('"') || !text.contains('\'')).then(|| self.out.string(text))
    }

    /// The double nearest to a numeric literal.
    pub(super) fn number_constant(&self, id: ExprId) -> Option<f64> {
        let (Expr::NumberConstant(slot) | Expr::Literal(_, slot)) = self.resolved(id) else { return None };
        match &self.constants[slot as usize] {
            Constant::Number(number) => Some(*number),
            Constant::String(text) => text.parse().ok().filter(|_| text.len() <= super::comparisons::DECIMAL_DIGITS),
        }
    }
}
