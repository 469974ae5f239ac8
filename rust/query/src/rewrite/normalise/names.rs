//! `*[local-name() = 'x']` as the name test `*:x`, and with `namespace-uri()` beside it as an expanded name.
//!
//! `*[name() = 'p:x']` gets the same name test, and keeps its condition for the prefix.

use super::{Ids, Normaliser};
use crate::ir::alternatives::is_several;
use crate::ir::cells::{Axis, CompareOp, Expr, ExprId, Function, NONE, NodeTest, PathStart, Step};
use crate::ir::symbols::NameTest;
use sardonyx_document::chars::is_ncname;
use smallvec::SmallVec;

/// Whether a URI means only itself in a name test, also where the test is written with braces or as a binding.
fn is_plain_uri(uri: &str) -> bool {
    !is_several(uri) && !uri.contains(|character: char| character.is_control() || "*{}".contains(character))
}

impl Normaliser<'_> {
    /// An expression whose predicates are normal, with the tests of names moved from the predicates into the steps.
    pub(super) fn with_name_tests(&mut self, id: ExprId) -> ExprId {
        match self.expr(id) {
            Expr::Path(start, first) => {
                let before: SmallVec<Step, 8> = self.query().steps(first).collect();
                let after: SmallVec<Step, 8> = before.iter().map(|step| self.named(*step).unwrap_or(*step)).collect();
                if after == before {
                    return id;
                }
                let first = self.chained(&after, NONE);
                self.builder.expr(Expr::Path(start, first))
            }
            _ => id,
        }
    }

    fn named(&mut self, step: Step) -> Option<Step> {
        if step.test != NodeTest::Any || step.axis == Axis::Namespace || step.predicates == NONE {
            return None;
        }
        let mut local: Option<Box<str>> = None;
        let mut uri: Option<Box<str>> = None;
        let mut predicates = self.members(step.predicates);
        // A test after a positional predicate cannot move before it.
        let positional = predicates.iter().position(|predicate| self.query().facts(*predicate).is_positional());
        let movable = positional.unwrap_or(predicates.len());
        let mut remaining = Ids::new();
        for predicate in predicates.drain(..movable) {
            let mut conjuncts = Ids::new();
            self.operands(predicate, false, &mut conjuncts);
            conjuncts.retain(|conjunct| {
                match self.compared_name(*conjunct) {
                    Some((Function::LocalName, text)) if local.is_none() && is_ncname(&text) => local = Some(text),
                    Some((Function::NamespaceUri, text)) if uri.is_none() && is_plain_uri(&text) => uri = Some(text),
                    Some((Function::Name, text)) if local.is_none() => {
                        local = text.rsplit(':').next().filter(|part| is_ncname(part)).map(Box::from);
                        return true;
                    }
                    _ => return true,
                }
                false
            });
            if !conjuncts.is_empty() {
                remaining.push(self.builder.chain(&conjuncts, Expr::And));
            }
        }
        let test = match (&uri, &local) {
            (Some(uri), Some(local)) => NameTest::Expanded(uri, local),
            (None, Some(local)) => NameTest::Local(local),
            (Some(uri), None) if !uri.is_empty() => NameTest::Namespace(uri),
            _ => return None,
        };
        remaining.extend(predicates);
        let predicates = self.builder.list(&remaining);
        Some(Step { test: NodeTest::Name(self.symbols.intern(test)), predicates, ..step })
    }

    /// The function and the constant, if a condition compares a part of the context node's name with a constant.
    fn compared_name(&mut self, condition: ExprId) -> Option<(Function, Box<str>)> {
        let (Expr::Compare(CompareOp::Equal, a, b)
        | Expr::General(CompareOp::Equal, a, b)
        | Expr::Value(CompareOp::Equal, a, b)) = self.expr(condition)
        else {
            return None;
        };
        let (name, constant) = if matches!(self.expr(a), Expr::StringConstant(_)) { (b, a) } else { (a, b) };
        let (Expr::Call(function, arguments) | Expr::Apply(function, arguments)) = self.expr(name) else { return None };
        let query = self.query();
        let is_self = |step: Step| (step.axis, step.test, step.predicates) == (Axis::SelfAxis, NodeTest::Node, NONE);
        let is_context = |argument: ExprId| match query.expr(argument) {
            Expr::Path(PathStart::Context, first) => query.steps(first).all(is_self),
            expr => expr == Expr::ContextItem,
        };
        if !matches!(function, Function::Name | Function::LocalName | Function::NamespaceUri)
            || !query.list(arguments).all(is_context)
        {
            return None;
        }
        Some((function, self.text(constant)?))
    }
}
