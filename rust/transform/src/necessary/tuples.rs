//! What has to hold for an expression to give an item: its `for` and `where` clauses, and those of what it returns.
//!
//! A query is read in *stages*, from the outside in: the clauses of a FLWOR expression, the condition of an `if`, the path
//! that is returned. A stage fails whatever later stages ask, so its faults become filters before the next one is read.
//! Where the branches of an `if` or the members of a sequence ask for different things, reading *forks*.

use super::conditions::Need;
use super::steps::{Start, Steps};
use super::{Scope, Translator, conjuncts};
use crate::plan::is_safe;
use sardonyx_query::ir::cells::{Expr as Filter, ExprId, PathStart};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Flwor, Function, Slot, Step};

/// What is asked of the document, or of the nodes of a variable.
#[derive(Clone, Default)]
struct Asked {
    /// Conditions that hold or fail.
    conditions: Vec<ExprId>,
    /// Those of them that can not fail.
    safe: Vec<ExprId>,
    /// Where some condition of the current stage fails.
    faults: Vec<ExprId>,
}

/// Nodes that have to be there.
#[derive(Clone)]
struct Binding {
    /// The variable that is bound to them.
    slot: Option<Slot>,
    /// The binding that they are found from.
    above: Option<usize>,
    steps: Steps,
    asked: Asked,
}

/// What the stages so far ask for.
#[derive(Clone, Default)]
struct Tuples<'e> {
    bindings: Vec<Binding>,
    document: Asked,
    /// Their `for` and `let` clauses.
    clauses: Vec<&'e Clause>,
}

impl Tuples<'_> {
    fn asks_nothing(&self) -> bool {
        self.bindings.is_empty() && self.document.conditions.is_empty()
    }

    /// The number of a variable's binding.
    fn place(&self, slot: Slot) -> Option<usize> {
        self.bindings.iter().position(|binding| binding.slot == Some(slot))
    }

    fn asked(&mut self, place: Option<usize>) -> &mut Asked {
        place.map_or(&mut self.document, |place| &mut self.bindings[place].asked)
    }
}

/// Where reading goes on after a stage.
enum Next<'e> {
    Result(&'e Expr),
    /// Nowhere: what comes then may fail in a way that no filter says, or asks for nothing.
    End,
    /// The filters of this expression are those of the whole.
    Instead(&'e Expr),
}

fn is_nothing(expr: &Expr) -> bool {
    matches!(expr, Expr::Sequence(members) if members.is_empty())
}

fn has_literals(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(_)) || expr.operands_ref().into_iter().any(|(operand, _)| has_literals(operand))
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
    /// Adds the filters of an expression: where it gives an item or fails, one of them holds.
    pub(super) fn items(&mut self, expr: &'e Expr) -> Option<()> {
        self.deeper(|this| this.stages(expr, Tuples::default()))
    }

    fn stages(&mut self, mut expr: &'e Expr, mut tuples: Tuples<'e>) -> Option<()> {
        loop {
            let next = match self.source(expr) {
                Expr::Flwor(flwor) => self.clauses(flwor, &mut tuples),
                Expr::If(condition, yes, no) if is_nothing(yes) || is_nothing(no) => {
                    let is_denied = is_nothing(yes);
                    let is_clear = self.ask_all(condition, is_denied, &mut tuples);
                    if is_clear { Next::Result(if is_denied { no } else { yes }) } else { Next::End }
                }
                Expr::If(condition, yes, no) if self.may_fork && (self.asks_more(yes) || self.asks_more(no)) => {
                    return self
                        .branch(condition, false, yes, &tuples)
                        .and_then(|()| self.branch(condition, true, no, &tuples));
                }
                Expr::Sequence(members) if tuples.asks_nothing() => {
                    return members.iter().try_for_each(|member| self.items(member));
                }
                Expr::Sequence(members) if self.may_fork && members.iter().all(|member| self.asks_more(member)) => {
                    return members
                        .iter()
                        .try_for_each(|member| self.deeper(|this| this.stages(member, tuples.clone())));
                }
                Expr::Combine(_, a, b) if tuples.asks_nothing() => return self.items(a).and_then(|()| self.items(b)),
                nodes if tuples.asks_nothing() || has_predicates(nodes) => {
                    let is_bound = self.bind(None, nodes, &mut tuples).is_some();
                    match nodes {
                        Expr::Filter(primary, _) if !is_bound => Next::Result(primary),
                        Expr::Path(path) if !is_bound => Next::Result(&path.start),
                        _ => Next::End,
                    }
                }
                _ => Next::End,
            };
            self.add_faults(&mut tuples)?;
            match next {
                Next::Result(result) => expr = result,
                Next::End => break,
                Next::Instead(other) => return self.items(other),
            }
        }
        self.add_filter(&tuples)
    }

    /// Adds the filter of all that is asked for.
    fn add_filter(&mut self, tuples: &Tuples<'e>) -> Option<()> {
        let filter = self.pattern(tuples, None)?;
        self.found.push(filter);
        Some(())
    }

    /// Adds the filters of one branch of an `if`.
    fn branch(&mut self, condition: &'e Expr, is_denied: bool, result: &'e Expr, outer: &Tuples<'e>) -> Option<()> {
        let mut tuples = outer.clone();
        let is_clear = self.ask_all(condition, is_denied, &mut tuples);
        self.add_faults(&mut tuples)?;
        if is_clear { self.deeper(|this| this.stages(result, tuples)) } else { self.add_filter(&tuples) }
    }

    /// Whether a result has conditions of its own.
    fn asks_more(&mut self, result: &'e Expr) -> bool {
        match self.source(result) {
            Expr::Sequence(members) => {
                self.deeper(|this| members.iter().all(|member| this.asks_more(member)).then_some(())).is_some()
            }
            source => matches!(source, Expr::Flwor(_) | Expr::If(..)) || has_predicates(source),
        }
    }

    /// An expression that gives an item or fails wherever this one does.
    pub(super) fn source(&mut self, mut expr: &'e Expr) -> &'e Expr {
        use Function::{Avg, Data, DistinctValues, Head, Max, Min, Reverse, Subsequence, Tail, Unordered};
        loop {
            expr = match self.resolved(expr) {
                Expr::Call(
                    Avg | Data | DistinctValues | Head | Max | Min | Reverse | Subsequence | Tail | Unordered,
                    all,
                ) if !all.is_empty() && all[1..].iter().all(|other| self.is_constant_number(other)) => &all[0],
                Expr::Filter(primary, predicates) if predicates.iter().all(super::steps::is_position) => primary,
                other => return other,
            };
        }
    }

    fn clauses(&mut self, flwor: &'e Flwor, tuples: &mut Tuples<'e>) -> Next<'e> {
        for (at, clause) in flwor.clauses.iter().enumerate() {
            let is_clear = match clause {
                Clause::For { slot, sequence, .. } => {
                    tuples.clauses.push(clause);
                    let is_bound = self.bind(Some(*slot), sequence, tuples);
                    if is_bound.is_none() && tuples.asks_nothing() && self.selects(sequence) {
                        return Next::Instead(sequence);
                    }
                    let is_clear = is_bound == Some(true) || self.note_loop(sequence, tuples);
                    if !is_clear && tuples.asks_nothing() {
                        return Next::Instead(sequence);
                    }
                    is_clear
                }
                // It fails only where its variable is used.
                Clause::Let { slot, value } => {
                    tuples.clauses.push(clause);
                    self.lets.insert(*slot, value);
                    true
                }
                Clause::Where(condition) => self.ask_all(condition, false, tuples),
                Clause::OrderBy(keys) => self.keys(keys.iter().map(|key| &key.key), flwor, at, tuples),
                Clause::GroupBy(grouping) => self.keys(grouping.keys.iter().map(|(_, key)| key), flwor, at, tuples),
            };
            if !is_clear {
                return Next::End;
            }
        }
        Next::Result(&flwor.result)
    }

    /// Whether the filters of what a `for` clause runs over are better than those of the clauses after it.
    fn selects(&mut self, sequence: &'e Expr) -> bool {
        let source = self.source(sequence);
        let has_filters = !matches!(source, Expr::Call(..) | Expr::Range(..))
            && !matches!(source, Expr::Sequence(members) if members.iter().any(|one| matches!(one, Expr::Literal(_))));
        has_filters && has_literals(source)
    }

    /// Asks for the nodes of an expression; `None` if it is no path. Gives whether the variable is bound to these nodes,
    /// rather than to something that is found from them.
    fn bind(&mut self, slot: Option<Slot>, nodes: &'e Expr, tuples: &mut Tuples<'e>) -> Option<bool> {
        let steps = self.steps(nodes)?;
        let above = match steps.start {
            Start::Variable(variable) => Some(tuples.place(variable)?),
            Start::Document | Start::Context => None,
        };
        if above.is_none() && steps.is_empty() && slot.is_none() {
            return None;
        }
        for fault in steps.faults() {
            let fault = self.path(if above.is_some() { PathStart::Context } else { PathStart::Root }, &fault);
            tuples.asked(above).faults.push(fault);
        }
        self.add_faults(tuples)?;
        let slot = slot.filter(|_| !steps.is_cut);
        self.atoms.extend(slot.filter(|_| steps.is_atomized));
        tuples.bindings.push(Binding { slot, above, steps, asked: Asked::default() });
        Some(slot.is_some())
    }

    /// Notes where the sequence of the last `for` clause fails, which is no path; false if that cannot be said.
    fn note_loop(&mut self, sequence: &'e Expr, tuples: &mut Tuples<'e>) -> bool {
        let Some(faults) = self.looped_faults(&tuples.clauses, sequence) else { return false };
        tuples.document.faults.extend(faults);
        self.add_faults(tuples).is_some()
    }

    /// Adds where the keys of the clause number `at` fail; false if that cannot be said, or if nothing is asked later.
    fn keys(
        &mut self,
        mut keys: impl Iterator<Item = &'e Expr>,
        flwor: &'e Flwor,
        at: usize,
        tuples: &mut Tuples<'e>,
    ) -> bool {
        let asks = |clause: &Clause| matches!(clause, Clause::Where(_) | Clause::For { .. });
        // The clause sees all tuples, so later conditions hide neither its errors nor earlier ones.
        (flwor.clauses[at..].iter().any(asks) || self.asks_more(&flwor.result))
            && keys.all(|key| self.note_key(key, tuples))
            && self.add_faults(tuples).is_some()
    }

    /// Notes where a key fails; false if that cannot be said.
    fn note_key(&mut self, key: &'e Expr, tuples: &mut Tuples<'e>) -> bool {
        let variable = self.variable_of(key);
        let Some(place) = variable.map_or(Some(None), |slot| tuples.place(slot).map(Some)) else { return false };
        let (is_clear, faults) = self.within(variable.map_or(Scope::Document, Scope::Variable), |this| this.key(key));
        if is_clear {
            tuples.asked(place).faults.extend(faults);
        }
        is_clear
    }

    /// Asks for a condition, or for its opposite. Gives whether the filters say where it fails.
    fn ask_all(&mut self, condition: &'e Expr, is_denied: bool, tuples: &mut Tuples<'e>) -> bool {
        let mut conditions = vec![condition];
        if !is_denied {
            conditions.clear();
            conjuncts(self.resolved(condition), &mut conditions);
        }
        let unclear = conditions.into_iter().filter(|condition| !self.ask(condition, is_denied, tuples));
        unclear.count() == 0
    }

    /// Adds a condition to what is asked of the variable that it is about.
    fn ask(&mut self, condition: &'e Expr, is_denied: bool, tuples: &mut Tuples<'e>) -> bool {
        let variable = self.variable_of(condition);
        let mut place = variable.and_then(|slot| tuples.place(slot));
        let rough = self.rough;
        let (mut need, mut faults) = match (variable, place) {
            (Some(_), None) => (Need::UNKNOWN, Vec::new()),
            _ => self.within(variable.map_or(Scope::Document, Scope::Variable), |this| {
                if is_denied { this.denied(condition) } else { this.condition(condition) }
            }),
        };
        let is_rough = self.rough > rough;
        if (is_rough || !need.is_clear)
            && !is_denied
            && let (Some(looped), own) =
                self.within(Scope::Document, |this| this.looped(&tuples.clauses, condition, need.filter.is_none()))
        {
            (need, faults, place) = (looped, own, None);
        } else if is_rough && place.is_none() && !tuples.asks_nothing() {
            // Its fault would hold on nearly every document.
            return false;
        }
        let asked = tuples.asked(place);
        asked.conditions.extend(need.filter);
        if faults.is_empty() {
            asked.safe.extend(need.filter);
        }
        asked.faults.extend(faults);
        need.is_clear || is_safe(condition)
    }

    /// Adds the filters of the faults that have been noted.
    fn add_faults(&mut self, tuples: &mut Tuples<'e>) -> Option<()> {
        for place in [None].into_iter().chain((0..tuples.bindings.len()).map(Some)) {
            for fault in std::mem::take(&mut tuples.asked(place).faults) {
                let filter = self.pattern(tuples, Some((place, fault)))?;
                self.found.push(filter);
            }
        }
        Some(())
    }

    /// All that is asked for, or, with a fault of the document or of a binding, what has to hold for that to matter.
    fn pattern(&mut self, tuples: &Tuples<'e>, fault: Option<(Option<usize>, ExprId)>) -> Option<ExprId> {
        if self.builder.cells.len() > super::MAX_CELLS {
            return None;
        }
        let conditions = |asked: &Asked, place: Option<usize>| -> Vec<ExprId> {
            let own = fault.filter(|(at, _)| *at == place).map(|(_, fault)| fault);
            if fault.is_some() { &asked.safe } else { &asked.conditions }.iter().copied().chain(own).collect()
        };
        let mut below: Vec<Vec<ExprId>> = vec![Vec::new(); tuples.bindings.len()];
        let mut all = conditions(&tuples.document, None);
        // Bindings come behind those that they start from.
        for (number, binding) in tuples.bindings.iter().enumerate().rev() {
            let mut steps = binding.steps.clone();
            for condition in conditions(&binding.asked, Some(number)).into_iter().chain(below[number].drain(..)) {
                steps.ask(condition);
            }
            match binding.above {
                Some(above) => {
                    let path = self.path(PathStart::Context, &steps);
                    below[above].push(path);
                }
                None => all.push(self.path(PathStart::Root, &steps)),
            }
        }
        let first = all.pop()?;
        Some(all.into_iter().fold(first, |filter, next| self.builder.expr(Filter::And(next, filter))))
    }

    /// The first variable of a `for` clause that an expression mentions.
    fn variable_of(&mut self, expr: &'e Expr) -> Option<Slot> {
        self.deeper(|this| match expr {
            Expr::Variable(slot) => this.lets.get(slot).copied().map_or(Some(*slot), |value| this.variable_of(value)),
            Expr::Path(path) => this.variable_of(&path.start),
            Expr::Quantified { bindings, .. } => bindings.iter().find_map(|(_, sequence)| this.variable_of(sequence)),
            Expr::Flwor(_) | Expr::Filter(..) | Expr::Map(..) => this.variable_of(expr.operands_ref().first()?.0),
            _ => expr.operands_ref().into_iter().find_map(|(operand, _)| this.variable_of(operand)),
        })
    }
}
