//! Derives the filters under which an expression returns an item, from its `for`, `where` and `return` clauses.
//!
//! The clauses are collected in a [`TreePattern`]. For example, `for $o in /order, $i in $o/item where $i/@sku = 'A7'`
//! becomes `/order[item[@sku = 'A7']]`.
//!
//! A query is translated in *stages*, from the outside in: the clauses of a FLWOR expression, the condition of an `if`,
//! the returned path. A stage can fail regardless of later stages, so its error filters are emitted before the next
//! stage narrows the pattern. If the branches of an `if` or the members of a sequence have different conditions, the
//! translation *forks*, and continues with a copy of the pattern for each. If that gives too many filters, the caller
//! tries again without `may_fork`. Recursion goes through `descend`, which limits its depth.

use super::conditions::Approximation;
use super::paths::{FilterPath, PathOrigin, is_position};
use super::total::{may_be_empty, same_emptiness};
use super::{MAX_CELLS, Scope, Translator, collect_conjuncts};
use crate::analysis::fallibility::is_infallible;
use sardonyx_query::ir::cells::{Expr as Filter, ExprId, PathStart};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Flwor, Function, SetOp, Slot, Step};

/// The conditions on the document, or on one node of a pattern.
#[derive(Clone, Default)]
struct Requirements {
    /// The conditions that a result requires.
    conditions: Vec<ExprId>,
    /// The subset of `conditions` without error filters. Either the query's condition cannot raise an error, or its
    /// translation also matches wherever it does. Only these can narrow an error filter without hiding an error.
    infallible: Vec<ExprId>,
    /// The errors of the current stage, which have not been emitted yet.
    error_filters: Vec<ExprId>,
}

/// A path that must select a node, with the conditions on that node.
#[derive(Clone)]
struct PatternNode {
    /// The `for` variable that is bound to the path's nodes, if any.
    slot: Option<Slot>,
    /// The index of the pattern node at which the path starts, or `None` for the document.
    parent: Option<usize>,
    filter_path: FilterPath,
    requirements: Requirements,
}

/// A tree of paths and conditions that a document must contain to get past the stages translated so far.
#[derive(Clone, Default)]
struct TreePattern {
    nodes: Vec<PatternNode>,
    document: Requirements,
}

impl TreePattern {
    fn is_unconstrained(&self) -> bool {
        self.nodes.is_empty() && self.document.conditions.is_empty()
    }

    fn node_of(&self, slot: Slot) -> Option<usize> {
        self.nodes.iter().position(|node| node.slot == Some(slot))
    }

    fn requirements(&mut self, node_index: Option<usize>) -> &mut Requirements {
        node_index.map_or(&mut self.document, |node_index| &mut self.nodes[node_index].requirements)
    }
}

/// Says how the translation continues after a stage.
enum NextStage<'e> {
    Result(&'e Expr),
    /// Stop, because the rest has no conditions, or may fail in a way that no filter expresses.
    End,
    /// Discard the pattern, and use the filters of this expression.
    Instead(&'e Expr),
}

fn is_empty_sequence(expr: &Expr) -> bool {
    matches!(expr, Expr::Sequence(members) if members.is_empty())
}

fn restricts(clause: &Clause) -> bool {
    matches!(clause, Clause::Where(_) | Clause::For { .. })
}

fn has_predicates(expr: &Expr) -> bool {
    match expr {
        Expr::Path(path) => {
            path.steps.iter().any(|step| matches!(step, Step::Axis { predicates, .. } if !predicates.is_empty()))
        }
        _ => matches!(expr, Expr::Filter(..)),
    }
}

impl<'e> Translator<'e, '_> {
    /// Adds filters of which one matches wherever an expression returns an item or fails. Returns `None` if there are
    /// no such filters.
    pub(super) fn derive_for_items(&mut self, expr: &'e Expr) -> Option<()> {
        self.descend(|this| this.translate_stages(expr, TreePattern::default()))
    }

    /// Adds the stages of `expr` to the pattern, emitting the errors of each, and finally emits the filter for results.
    fn translate_stages(&mut self, mut expr: &'e Expr, mut pattern: TreePattern) -> Option<()> {
        loop {
            while let Some(operand) = same_emptiness(self.resolve_lets(expr)) {
                expr = operand;
            }
            let source = self.underlying_sequence(expr);
            self.is_approximate |= !std::ptr::eq(source, self.resolve_lets(expr)) && self.may_be_empty(expr);
            let next = match source {
                Expr::Flwor(flwor) => self.translate_clauses(flwor, &mut pattern),
                Expr::If(condition, then_branch, else_branch)
                    if is_empty_sequence(then_branch) || is_empty_sequence(else_branch) =>
                {
                    let is_negated = is_empty_sequence(then_branch);
                    let covers_errors = self.require_conjuncts(condition, is_negated, &mut pattern);
                    if covers_errors {
                        NextStage::Result(if is_negated { else_branch } else { then_branch })
                    } else {
                        NextStage::End
                    }
                }
                Expr::If(condition, then_branch, else_branch)
                    if self.may_fork && (self.has_conditions(then_branch) || self.has_conditions(else_branch)) =>
                {
                    return self
                        .translate_branch(condition, false, then_branch, &pattern)
                        .and_then(|()| self.translate_branch(condition, true, else_branch, &pattern));
                }
                Expr::Sequence(members) if pattern.is_unconstrained() => {
                    return members.iter().try_for_each(|member| self.derive_for_items(member));
                }
                Expr::Sequence(members)
                    if self.may_fork && members.iter().all(|member| self.has_conditions(member)) =>
                {
                    return members
                        .iter()
                        .try_for_each(|member| self.descend(|this| this.translate_stages(member, pattern.clone())));
                }
                Expr::Combine(op, a, b) if pattern.is_unconstrained() => {
                    self.is_approximate |= *op != SetOp::Union;
                    return self.derive_for_items(a).and_then(|()| self.derive_for_items(b));
                }
                nodes if pattern.is_unconstrained() || has_predicates(nodes) => {
                    let is_required = self.require_path(None, nodes, &mut pattern).is_some();
                    self.is_approximate |= !is_required;
                    match nodes {
                        Expr::Filter(primary, _) if !is_required => NextStage::Result(primary),
                        Expr::Path(path) if !is_required => NextStage::Result(&path.start),
                        _ => NextStage::End,
                    }
                }
                result => {
                    self.is_approximate |= self.may_be_empty(result);
                    NextStage::End
                }
            };
            self.flush_error_filters(&mut pattern)?;
            match next {
                NextStage::Result(result) => expr = result,
                NextStage::End => break,
                NextStage::Instead(other) => return self.derive_for_items(other),
            }
        }
        self.add_filter(&pattern)
    }

    fn may_be_empty(&self, result: &Expr) -> bool {
        let is_let = |slot| self.lets.contains_key(&slot);
        may_be_empty(result, &|slot| self.lets.get(&slot).is_some_and(|value| may_be_empty(value, &is_let)))
    }

    /// Emits the complete pattern as a filter.
    fn add_filter(&mut self, pattern: &TreePattern) -> Option<()> {
        let filter = self.emit_pattern(pattern, None)?;
        self.result_roots.push(filter);
        self.filter_roots.push(filter);
        Some(())
    }

    /// Adds the filters of one branch of an `if`, using a copy of the `outer` pattern.
    fn translate_branch(
        &mut self,
        condition: &'e Expr,
        is_negated: bool,
        result: &'e Expr,
        outer: &TreePattern,
    ) -> Option<()> {
        let mut pattern = outer.clone();
        let covers_errors = self.require_conjuncts(condition, is_negated, &mut pattern);
        self.flush_error_filters(&mut pattern)?;
        if covers_errors {
            self.descend(|this| this.translate_stages(result, pattern))
        } else {
            self.add_filter(&pattern)
        }
    }

    /// Whether a returned expression may narrow the pattern further, and so is worth another stage.
    fn has_conditions(&mut self, result: &'e Expr) -> bool {
        match self.underlying_sequence(result) {
            Expr::Sequence(members) => {
                self.descend(|this| members.iter().all(|member| this.has_conditions(member)).then_some(())).is_some()
            }
            source => matches!(source, Expr::Flwor(_) | Expr::If(..)) || has_predicates(source),
        }
    }

    /// Strips calls and positional predicates that map the empty sequence to itself. The remaining expression returns
    /// an item or fails wherever the original does.
    pub(super) fn underlying_sequence(&mut self, mut expr: &'e Expr) -> &'e Expr {
        use Function::{Avg, Data, DistinctValues, Head, Max, Min, Reverse, Subsequence, Tail, Unordered};
        loop {
            expr = match self.resolve_lets(expr) {
                Expr::Call(
                    Avg | Data | DistinctValues | Head | Max | Min | Reverse | Subsequence | Tail | Unordered,
                    arguments,
                ) if !arguments.is_empty() && arguments[1..].iter().all(|other| self.is_constant_number(other)) => {
                    &arguments[0]
                }
                Expr::Filter(primary, predicates) if predicates.iter().all(is_position) => primary,
                other => return other,
            };
        }
    }

    /// Adds the clauses of a FLWOR expression to the pattern, up to the first clause whose errors cannot be covered.
    fn translate_clauses(&mut self, flwor: &'e Flwor, pattern: &mut TreePattern) -> NextStage<'e> {
        for (index, clause) in flwor.clauses.iter().enumerate() {
            let covers_errors = match clause {
                Clause::For { slot, sequence, .. } => {
                    let is_bound = self.require_path(Some(*slot), sequence, pattern);
                    let covers_errors = is_bound == Some(true);
                    self.is_approximate |= !covers_errors;
                    if !covers_errors && pattern.is_unconstrained() {
                        return NextStage::Instead(sequence);
                    }
                    covers_errors
                }
                // A `let` fails only where its variable is used.
                Clause::Let { slot, value } => {
                    self.lets.insert(*slot, value);
                    true
                }
                Clause::Where(condition) => self.require_conjuncts(condition, false, pattern),
                Clause::OrderBy(keys) => self.translate_keys(keys.iter().map(|key| &key.key), flwor, index, pattern),
                Clause::GroupBy(grouping) => {
                    self.translate_keys(grouping.keys.iter().map(|(_, key)| key), flwor, index, pattern)
                }
            };
            if !covers_errors {
                self.is_approximate |= flwor.clauses[index..].iter().any(restricts) || self.may_be_empty(&flwor.result);
                return NextStage::End;
            }
        }
        NextStage::Result(&flwor.result)
    }

    /// Adds a path to the pattern, and returns whether `slot` is bound to its nodes. That is false if the path was
    /// truncated at an untranslatable step. Returns `None` if the expression is not a path, starts at a variable
    /// outside the pattern or requires nothing, or if a limit is reached.
    fn require_path(&mut self, slot: Option<Slot>, nodes: &'e Expr, pattern: &mut TreePattern) -> Option<bool> {
        let filter_path = self.translate_path(nodes)?;
        let parent = match filter_path.start {
            PathOrigin::Variable(variable) => Some(pattern.node_of(variable)?),
            PathOrigin::Document | PathOrigin::Context => None,
        };
        if parent.is_none() && filter_path.is_empty() && slot.is_none() {
            return None;
        }
        for error_filter in filter_path.failing_prefixes() {
            let error_filter =
                self.emit_path_from(if parent.is_some() { PathStart::Context } else { PathStart::Root }, &error_filter);
            pattern.requirements(parent).error_filters.push(error_filter);
        }
        self.flush_error_filters(pattern)?;
        self.is_approximate |= !filter_path.is_exact;
        let slot = slot.filter(|_| !filter_path.is_truncated);
        self.atomized_variables.extend(slot.filter(|_| filter_path.is_atomized));
        pattern.nodes.push(PatternNode { slot, parent, filter_path, requirements: Requirements::default() });
        Some(slot.is_some())
    }

    /// Emits the errors of the keys of clause number `index`. Returns `false`, which ends the translation, if they
    /// cannot be expressed or if no conditions follow.
    fn translate_keys(
        &mut self,
        mut keys: impl Iterator<Item = &'e Expr>,
        flwor: &'e Flwor,
        index: usize,
        pattern: &mut TreePattern,
    ) -> bool {
        // The clause consumes all tuples, so later conditions suppress neither its errors nor earlier errors.
        (flwor.clauses[index..].iter().any(restricts) || self.has_conditions(&flwor.result))
            && keys.all(|key| self.attach_key_errors(key, pattern))
            && self.flush_error_filters(pattern).is_some()
    }

    /// Attaches the errors of a key to the pattern node of its variable. Returns `false` if they cannot be expressed.
    fn attach_key_errors(&mut self, key: &'e Expr, pattern: &mut TreePattern) -> bool {
        let variable = self.variable_of(key);
        let Some(node_index) = variable.map_or(Some(None), |slot| pattern.node_of(slot).map(Some)) else {
            return false;
        };
        let (covers_errors, error_filters) =
            self.in_scope(variable.map_or(Scope::Document, Scope::Variable), |this| this.record_key_errors(key));
        if covers_errors {
            pattern.requirements(node_index).error_filters.extend(error_filters);
        }
        covers_errors
    }

    /// Adds a condition or its negation to the pattern. Returns whether error filters cover all its errors.
    fn require_conjuncts(&mut self, condition: &'e Expr, is_negated: bool, pattern: &mut TreePattern) -> bool {
        let mut conditions = vec![condition];
        if !is_negated {
            conditions.clear();
            collect_conjuncts(self.resolve_lets(condition), &mut conditions);
        }
        let uncovered =
            conditions.into_iter().filter(|condition| !self.require_condition(condition, is_negated, pattern));
        // `all` would stop early, but every conjunct must be added to the pattern.
        uncovered.count() == 0
    }

    /// Attaches one conjunct to the pattern node of its variable, or to the document.
    /// Returns whether its errors are covered.
    fn require_condition(&mut self, condition: &'e Expr, is_negated: bool, pattern: &mut TreePattern) -> bool {
        let variable = self.variable_of(condition);
        let node_index = variable.and_then(|slot| pattern.node_of(slot));
        let coarse_errors_before = self.coarse_error_count;
        let (approximation, error_filters) = match (variable, node_index) {
            (Some(_), None) => (Approximation::UNKNOWN, Vec::new()),
            _ => self.in_scope(variable.map_or(Scope::Document, Scope::Variable), |this| {
                if is_negated { this.translate_negation(condition) } else { this.translate_condition(condition) }
            }),
        };
        self.is_approximate |= !approximation.is_exact || approximation.filter.is_none();
        if self.coarse_error_count > coarse_errors_before && node_index.is_none() && !pattern.is_unconstrained() {
            // The error filter would match nearly every document.
            return false;
        }
        let requirements = pattern.requirements(node_index);
        requirements.conditions.extend(approximation.filter);
        if error_filters.is_empty() {
            requirements.infallible.extend(approximation.filter);
        }
        requirements.error_filters.extend(error_filters);
        let covers_errors = approximation.covers_errors || is_infallible(condition);
        self.is_approximate |= !covers_errors;
        covers_errors
    }

    /// Emits a complete filter for each pending error in the pattern.
    fn flush_error_filters(&mut self, pattern: &mut TreePattern) -> Option<()> {
        for node_index in [None].into_iter().chain((0..pattern.nodes.len()).map(Some)) {
            for error_filter in std::mem::take(&mut pattern.requirements(node_index).error_filters) {
                let filter = self.emit_pattern(pattern, Some((node_index, error_filter)))?;
                self.filter_roots.push(filter);
            }
        }
        Some(())
    }

    /// Builds the pattern as nested predicates. Given an error filter and its pattern node, builds the filter for that
    /// error instead, using only the infallible conditions. Returns `None` if the pattern is empty or too large.
    fn emit_pattern(&mut self, pattern: &TreePattern, error_filter: Option<(Option<usize>, ExprId)>) -> Option<ExprId> {
        if self.builder.cells.len() > MAX_CELLS {
            return None;
        }
        let conditions = |requirements: &Requirements, node_index: Option<usize>| -> Vec<ExprId> {
            let local_error =
                error_filter.filter(|(index, _)| *index == node_index).map(|(_, error_filter)| error_filter);
            if error_filter.is_some() { &requirements.infallible } else { &requirements.conditions }
                .iter()
                .copied()
                .chain(local_error)
                .collect()
        };
        let mut child_paths: Vec<Vec<ExprId>> = vec![Vec::new(); pattern.nodes.len()];
        let mut conjuncts = conditions(&pattern.document, None);
        // Children follow their parents, so the reverse order builds the tree bottom-up.
        for (number, node) in pattern.nodes.iter().enumerate().rev() {
            let mut filter_path = node.filter_path.clone();
            for condition in
                conditions(&node.requirements, Some(number)).into_iter().chain(child_paths[number].drain(..))
            {
                filter_path.add_predicate(condition);
            }
            match node.parent {
                Some(parent) => {
                    let path = self.emit_path_from(PathStart::Context, &filter_path);
                    child_paths[parent].push(path);
                }
                None => conjuncts.push(self.emit_path_from(PathStart::Root, &filter_path)),
            }
        }
        let first = conjuncts.pop()?;
        Some(conjuncts.into_iter().fold(first, |filter, next| self.builder.expr(Filter::And(next, filter))))
    }

    /// Returns the first `for` variable that an expression mentions, looking through `let` variables.
    fn variable_of(&mut self, expr: &'e Expr) -> Option<Slot> {
        self.descend(|this| match expr {
            Expr::Variable(slot) => this.lets.get(slot).copied().map_or(Some(*slot), |value| this.variable_of(value)),
            Expr::Path(path) => this.variable_of(&path.start),
            Expr::Quantified { bindings, .. } => bindings.iter().find_map(|(_, sequence)| this.variable_of(sequence)),
            Expr::Flwor(_) | Expr::Filter(..) | Expr::Map(..) => this.variable_of(expr.operands_ref().first()?.0),
            _ => expr.operands_ref().into_iter().find_map(|(operand, _)| this.variable_of(operand)),
        })
    }
}
