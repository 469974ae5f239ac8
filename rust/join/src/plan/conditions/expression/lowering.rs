//! *Lowers* a parsed `WHERE`: copies it with a placeholder for each reference to a document's nodes, such as `x/price`.
//!
//! XPath 1.0 converts a node-set according to its context. So the context decides which *input* the tuples must store
//! for a reference: the first string-value, a count, or all string-values where a comparison asks whether any node
//! passes. `xpath3.rs` handles the parts in XPath 3.1.

use super::xpath3::is_xpath3;
use super::{Existential, InputOrigin, InputSlot, InputSpec, InputVariable};
use crate::plan::conditions::typed_comparisons::TypedComparison;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Constant, ConstantRef, Expr, ExprId, Function, Query, QueryBuilder, Type};
use sardonyx_query::ir::display::{Printer, xpath1_string};
use sardonyx_query::ir::symbols::{SymbolTable, Symbols, parts};
use sardonyx_query::syntax::xscl::ast::{NodeAt, Reference};
use sardonyx_query::syntax::xscl::typed::reference_at;
use smallvec::SmallVec;

/// The state while one parsed condition is copied into `builder`. Most fields become those of the `Expression`.
pub(super) struct Lowering<'l> {
    pub(super) query: Query<'l>,
    pub(super) symbols: &'l Symbols,
    pub(super) references: &'l [Reference],
    pub(super) builder: QueryBuilder,
    pub(super) specs: Vec<InputSpec>,
    pub(super) origins: Vec<InputOrigin>,
    /// The positions in `specs`, by pattern node and path.
    pub(super) inputs: HashMap<(NodeAt, String), usize, FixedState>,
    pub(super) scalars: Vec<InputSlot>,
    pub(super) existentials: Vec<Existential>,
    pub(super) variables: Vec<InputVariable>,
    /// The next free slot for a variable that is bound from outside the expression.
    pub(super) next_variable: u32,
    /// The first slot for the variables that the condition binds itself. Inner variables need the greater slots.
    pub(super) first_local_slot: u32,
    pub(super) typed_comparisons: Vec<TypedComparison>,
    pub(super) millionths: Vec<i64>,
    /// Whether one term is lowered (`terms.rs`), whose text is not part of stable names.
    pub(super) is_term: bool,
}

impl<'l> Lowering<'l> {
    /// The XSCL parser has replaced each reference by a numbered name. Returns the reference if `id` is such a name.
    pub(super) fn reference(&self, id: ExprId) -> Option<&'l Reference> {
        let symbol = reference_at(self.query, id)?;
        let number: usize = parts(self.symbols.resolve(symbol)).1.strip_prefix(Reference::PREFIX)?.parse().ok()?;
        self.references.get(number)
    }

    /// Adds a placeholder for `function(reference)` or, without a function, for the reference's string-values.
    fn input(&mut self, reference: &Reference, function: Option<Function>) -> (ExprId, InputSlot) {
        let wrap = |argument: &str| match function {
            Some(function) => format!("{}({argument})", function.name()),
            None => argument.to_owned(),
        };
        self.input_constant(reference, wrap, matches!(function, Some(Function::Count | Function::Sum)))
    }

    /// Adds a placeholder for the XPath text that `wrap` builds around the reference.
    fn input_constant(
        &mut self,
        reference: &Reference,
        wrap: impl Fn(&str) -> String,
        is_number: bool,
    ) -> (ExprId, InputSlot) {
        let (path, text) = (wrap(&reference.path), wrap(&reference.text));
        let input =
            self.intern_input(reference, InputSpec { at: reference.at, path, text, is_number, is_typed: false });
        let slot = self.builder.constants.len() as u32;
        (if is_number { self.builder.number(0.0) } else { self.builder.string("") }, InputSlot { slot, input })
    }

    /// Returns the position of an input. Equal inputs share a position.
    pub(super) fn intern_input(&mut self, reference: &Reference, spec: InputSpec) -> usize {
        *self.inputs.entry((spec.at, spec.path.clone())).or_insert_with(|| {
            self.specs.push(spec);
            self.origins.push(InputOrigin { variable: reference.variable, path: reference.path.clone() });
            self.specs.len() - 1
        })
    }

    /// Lowers the whole condition. A form indexes the constants of the operands of its outermost `and`.
    pub(super) fn lower_conjuncts(&mut self, id: ExprId) -> ExprId {
        if let Expr::And(a, b) = self.query.expr(id) {
            let both = Expr::And(self.lower_conjuncts(a), self.lower_conjuncts(b));
            return self.builder.expr(both);
        }
        self.lower_typed_comparison(id).unwrap_or_else(|| self.lower_truth(id))
    }

    fn scalar_input(&mut self, reference: &Reference, function: Option<Function>) -> ExprId {
        let (constant, input_slot) = self.input(reference, function);
        self.scalars.push(input_slot);
        constant
    }

    /// `sx:search` reads markup, which tuples do not store, so the search runs during extraction.
    fn lower_search(&mut self, reference: &Reference, literals: &[ExprId]) -> ExprId {
        let constants: Vec<ConstantRef<'_>> = self.builder.constants.iter().map(Constant::as_ref).collect();
        let printer = Printer { query: self.query, constants: &constants, symbols: self.symbols, prefixes: None };
        let texts = literals.iter().filter_map(|literal| printer.string(*literal));
        let search = texts.map(xpath1_string).collect::<Vec<_>>().join(", ");
        let (found, input_slot) =
            self.input_constant(reference, |nodes| format!("number(sx:search({nodes}, {search}))"), true);
        self.scalars.push(input_slot);
        self.call(Function::Boolean, &[found])
    }

    pub(super) fn call(&mut self, function: Function, arguments: &[ExprId]) -> ExprId {
        let list = self.builder.list(arguments);
        self.builder.expr(Expr::Call(function, list))
    }

    /// Lowers a subexpression in which a node-set means "has any node".
    pub(super) fn lower_truth(&mut self, id: ExprId) -> ExprId {
        if is_xpath3(self.query.expr(id)) {
            return self.lower_typed_truth(id);
        }
        let Some(reference) = self.reference(id) else { return self.lower_value(id) };
        let count = self.scalar_input(reference, Some(Function::Count));
        self.call(Function::Boolean, &[count])
    }

    /// Lowers a subexpression in which a node-set means its first node.
    fn lower_value(&mut self, id: ExprId) -> ExprId {
        if is_xpath3(self.query.expr(id)) {
            return self.lower_typed(id);
        }
        if let Some(reference) = self.reference(id) {
            return self.scalar_input(reference, (!reference.is_variable()).then_some(Function::String));
        }
        let expr = match self.query.expr(id) {
            Expr::Or(a, b) => Expr::Or(self.lower_truth(a), self.lower_truth(b)),
            Expr::And(a, b) => Expr::And(self.lower_truth(a), self.lower_truth(b)),
            Expr::Arithmetic(op, a, b) => Expr::Arithmetic(op, self.lower_value(a), self.lower_value(b)),
            Expr::Negate(a) => Expr::Negate(self.lower_value(a)),
            Expr::Compare(op, a, b) if [a, b].iter().any(|side| self.query.facts(*side).kind() == Type::Boolean) => {
                Expr::Compare(op, self.lower_truth(a), self.lower_truth(b))
            }
            Expr::Compare(op, a, b) => {
                let mut sets = SmallVec::new();
                let comparison =
                    Expr::Compare(op, self.lower_set_operand(a, &mut sets), self.lower_set_operand(b, &mut sets));
                let comparison = self.builder.expr(comparison);
                return self.existential(comparison, sets);
            }
            Expr::Call(function, arguments) => {
                let arguments: Vec<ExprId> = self.query.list(arguments).collect();
                return self.lower_call(function, &arguments);
            }
            literal => literal,
        };
        self.builder.expr(expr)
    }

    fn lower_call(&mut self, function: Function, arguments: &[ExprId]) -> ExprId {
        use Function::{Boolean, ContainsWords, Count, Exists, LocalName, Name, NamespaceUri, Not, Search, Sum};
        match (function, arguments.first().and_then(|first| self.reference(*first))) {
            (Count | Sum | Name | LocalName | NamespaceUri, Some(reference)) => {
                self.scalar_input(reference, Some(function))
            }
            (Search, Some(reference)) => self.lower_search(reference, &arguments[1..]),
            (Exists, _) => self.lower_truth(arguments[0]),
            (Boolean | Not, _) => {
                let argument = self.lower_truth(arguments[0]);
                self.call(function, &[argument])
            }
            (ContainsWords, _) => {
                let mut sets = SmallVec::new();
                let arguments = [self.lower_set_operand(arguments[0], &mut sets), self.lower_value(arguments[1])];
                let comparison = self.call(function, &arguments);
                self.existential(comparison, sets)
            }
            _ => {
                let arguments: Vec<ExprId> = arguments.iter().map(|argument| self.lower_value(*argument)).collect();
                self.call(function, &arguments)
            }
        }
    }

    /// Lowers an operand in which a node-set means any of its nodes, and adds such a node-set to `sets`.
    fn lower_set_operand(&mut self, id: ExprId, sets: &mut SmallVec<InputSlot, 2>) -> ExprId {
        let Some(reference) = self.reference(id).filter(|reference| !reference.is_variable()) else {
            return self.lower_value(id);
        };
        let (constant, input_slot) = self.input(reference, None);
        sets.push(input_slot);
        constant
    }

    /// Records a comparison over `sets` as an `Existential`, and returns the placeholder for its outcome.
    fn existential(&mut self, comparison: ExprId, sets: SmallVec<InputSlot, 2>) -> ExprId {
        if sets.is_empty() {
            return comparison;
        }
        self.existentials.push(Existential { comparison, sets, result: self.builder.constants.len() as u32 });
        let result = self.builder.number(0.0);
        self.call(Function::Boolean, &[result])
    }
}
