//! Parses a `WHERE`, and builds the expression for the whole condition or for one of its terms (`terms.rs`).

use super::lowering::Lowering;
use super::{Expression, InputSpec};
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{CompareOp, Constant, Expr, ExprId, Function, Query, QueryBuilder, Type};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use sardonyx_query::syntax::xscl::ast::{self, Reference};

/// A parsed condition. All its terms number their inputs as the whole condition does.
pub(crate) struct TermSource<'s> {
    query: Query<'s>,
    literals: &'s [Constant],
    symbols: &'s Symbols,
    references: &'s [Reference],
    specs: Vec<InputSpec>,
}

fn with_parsed<R>(condition: &ast::Condition, action: impl FnOnce(TermSource<'_>) -> R) -> R {
    let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
    let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
    let parsed = parser.parse(&condition.expression, &context, &mut symbols).expect("a condition that was checked");
    let (query, literals, references) = (parsed.query(), parsed.constants(), &condition.references);
    action(TermSource { query, literals, symbols: &symbols, references, specs: Vec::new() })
}

impl Expression {
    /// Lowers a parsed condition. Returns the expression and the specification of each input.
    pub(crate) fn new(condition: &ast::Condition) -> (Expression, Vec<InputSpec>) {
        with_parsed(condition, |source| source.lower_whole())
    }

    pub(crate) fn with_term_source<R>(condition: &ast::Condition, action: impl FnOnce(&TermSource<'_>) -> R) -> R {
        with_parsed(condition, |source| action(&TermSource { specs: source.lower_whole().1, ..source }))
    }
}

impl<'s> TermSource<'s> {
    pub(crate) fn query(&self) -> Query<'s> {
        self.query
    }

    pub(crate) fn specs(&self) -> &[InputSpec] {
        &self.specs
    }

    fn lower_whole(&self) -> (Expression, Vec<InputSpec>) {
        self.lower(false, |lowering| lowering.lower_conjuncts(self.query.root))
    }

    /// Lowers a term so that its constant can be indexed. The flag says that `!=` has been replaced by `=`.
    pub(crate) fn lower_comparison(&self, term: ExprId) -> (Expression, bool) {
        let mut is_inverted = false;
        let (expression, _) = self.lower(true, |lowering| {
            let root = lowering.lower_conjuncts(term);
            let lowered = Query { cells: &lowering.builder.cells, root };
            let is_string = |id| lowered.facts(id).kind() == Type::String;
            let (op, a, b) = match lowered.expr(root) {
                Expr::Compare(op, a, b) => (op, a, b),
                Expr::General(op, a, b) | Expr::Value(op, a, b) if is_string(a) && is_string(b) => (op, a, b),
                _ => return root,
            };
            is_inverted = op == CompareOp::NotEqual;
            let is_equality = is_inverted || op == CompareOp::Equal;
            if is_equality { lowering.builder.expr(Expr::Compare(CompareOp::Equal, a, b)) } else { root }
        });
        (expression, is_inverted)
    }

    /// Lowers a term without an indexed constant, or its negation.
    pub(crate) fn lower_plain(&self, term: ExprId, is_negated: bool) -> Expression {
        let build = |lowering: &mut Lowering<'_>| {
            let root = lowering.lower_truth(term);
            if is_negated { lowering.call(Function::Not, &[root]) } else { root }
        };
        self.lower(true, build).0
    }

    fn lower(&self, is_term: bool, build: impl FnOnce(&mut Lowering<'_>) -> ExprId) -> (Expression, Vec<InputSpec>) {
        let mut lowering = Lowering {
            query: self.query,
            symbols: self.symbols,
            references: self.references,
            builder: QueryBuilder { cells: Vec::new(), constants: self.literals.to_vec() },
            specs: self.specs.clone(),
            origins: Vec::new(),
            inputs: HashMap::from_iter(self.specs.iter().map(|spec| (spec.at, spec.path.clone())).zip(0..)),
            scalars: Vec::new(),
            existentials: Vec::new(),
            variables: Vec::new(),
            next_variable: 0,
            first_local_slot: 2 * self.query.cells.len() as u32,
            typed_comparisons: Vec::new(),
            millionths: Vec::new(),
            is_term,
        };
        let root = build(&mut lowering);
        let expression = Expression {
            cells: lowering.builder.cells.into(),
            root,
            constants: lowering.builder.constants.into(),
            literal_count: self.literals.len(),
            scalars: lowering.scalars.into(),
            existentials: lowering.existentials.into(),
            variables: lowering.variables.into(),
            origins: lowering.origins.into(),
            typed_comparisons: lowering.typed_comparisons.into(),
            millionths: lowering.millionths,
        };
        (expression, lowering.specs)
    }
}
