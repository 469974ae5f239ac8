//! Numbers the subjects and tests of a segment's filters, and counts how many rows use each.
//!
//! The cells of a builder are interned, so a conjunct such as `rent <= ?` is translated once for each slot in which it
//! occurs, however many signatures have it.

use crate::build::builder::SegmentBuilder;
use crate::pattern::conditions::{Clauses, Conjunct, Literal, Operand, Subject, Test, Translation};
use crate::segment::constants::{EncodedConstant, StoredConstant};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, CompareOp, Expr, ExprId, Function, NONE, Query};
use sardonyx_query::library::{Atomic, cast, key};
use smallvec::SmallVec;
use std::ops::Range;

/// A subject is compared with so many of the subjects that were counted before it.
const RECENT_SUBJECTS: usize = 4;

/// A subject is rare if fewer rows have it. A rare subject that contains constants is not stored.
const MIN_SHARING_ROWS: u32 = 4;
/// A subject that computes with its constants, such as `matches(text, ?)`, is stored with at most this many different
/// ones. Each would be evaluated alone, whereas columnar evaluation searches for many patterns at once.
const MAX_COMPUTED_VARIANTS: u32 = 12;

type SubjectConstants = SmallVec<StoredConstant, 2>;

/// Numbers of clauses, and whether they are sufficient for their conjunct.
#[derive(Clone)]
struct ClauseRange {
    numbers: Range<u32>,
    is_exact: bool,
}

/// A [`Translation`] whose clauses are numbered.
struct KnownConjunct {
    preferred: ClauseRange,
    fallback: Option<ClauseRange>,
    /// Whether it has an equality or a substring test that is not negated, under which the postings could index its row.
    has_look_up: bool,
}

/// A [`Literal`] whose subject is numbered, apart from the constants inside the subject.
struct KnownLiteral {
    shape: u32,
    subject_slots: SmallVec<u32, 2>,
    test: Test,
    /// The number of the test, if the subject has no constants and is therefore the same in all rows.
    test_number: Option<u32>,
    operand: Option<Operand>,
    is_negated: bool,
    quantifier: ExprId,
}

/// A subject with its constants, at one context path.
pub(super) struct SubjectUse {
    pub(super) shape: u32,
    pub(super) constants: SubjectConstants,
    /// Equal for the subjects whose owners have the same path and constants.
    pub(super) owner: u32,
    /// The estimated number of rows that test it, and the number of those that were sampled.
    pub(super) rows: f64,
    sampled_rows: u32,
}

/// A test of a subject, with the statistics of its constants if it is a look-up.
pub(super) struct TestUse {
    pub(super) subject: u32,
    pub(super) test: Test,
    /// The estimated number of its occurrences, of the pairs of them, and of the pairs with equal constants.
    pub(super) occurrences: f64,
    pub(super) pairs: f64,
    pub(super) equal_pairs: f64,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct RowLiteral {
    pub(super) test: u32,
    pub(super) is_negated: bool,
    pub(super) constant: StoredConstant,
}

pub(super) struct RowClause {
    /// The same for all rows of a signature that have the clause.
    pub(super) number: u32,
    literals: Range<usize>,
    /// Whether the other clauses imply this one, which is then useful only as a key.
    pub(super) is_implied: bool,
}

/// The clauses of one row whose subjects are worth storing. The buffers are reused from row to row.
#[derive(Default)]
pub(super) struct RowConditions {
    pub(super) clauses: Vec<RowClause>,
    literals: Vec<RowLiteral>,
    /// Whether the clauses are sufficient for the filter.
    pub(super) is_exact: bool,
    /// Whether a condition that has no clause contains an equality or a substring test.
    pub(super) hides_look_up: bool,
    /// Whether two conditions each ask for a node of the same owner.
    pub(super) shares_owner: bool,
    /// Each owner, with the conjunct and the quantifier that first had it.
    owners: Vec<(u32, (u32, ExprId))>,
}

impl RowConditions {
    pub(super) fn literal_count(&self) -> usize {
        self.literals.len()
    }

    /// The literals of a clause, sorted by test.
    pub(super) fn literals(&self, clause: &RowClause) -> &[RowLiteral] {
        &self.literals[clause.literals.clone()]
    }

    pub(super) fn clause(&self, number: u32) -> Option<&RowClause> {
        self.clauses.iter().find(|clause| clause.number == number)
    }
}

/// The conjuncts, subjects and tests of the signatures that may form groups.
///
/// First [`Self::count`] a sample of the rows. [`Self::resolve`] then gives the clauses of any row, and leaves out those
/// whose subjects have turned out to be rare.
#[derive(Default)]
pub(super) struct Catalog {
    conjuncts: Vec<KnownConjunct>,
    conjunct_numbers: HashMap<(u32, Conjunct), u32, FixedState>,
    /// The literals of each clause.
    clauses: Vec<Range<usize>>,
    literals: Vec<KnownLiteral>,
    /// Subjects without their constants. Equal subjects at different context paths have different numbers.
    pub(super) shapes: Vec<Subject>,
    /// For each shape that computes with its constants, the number of its subjects that enough rows share.
    computed_variants: Vec<Option<u32>>,
    shape_numbers: HashMap<(u32, Subject), u32, FixedState>,
    pub(super) subjects: Vec<SubjectUse>,
    subject_numbers: HashMap<(u32, SubjectConstants), u32, FixedState>,
    owner_numbers: HashMap<(Vec<Cell>, SubjectConstants), u32, FixedState>,
    pub(super) tests: Vec<TestUse>,
    test_numbers: HashMap<(u32, Test), u32, FixedState>,
    /// The estimated occurrences of each constant of a look-up.
    constant_counts: HashMap<(u32, StoredConstant), f32, FixedState>,
}

impl Catalog {
    /// The number of a conjunct at a context path.
    pub(super) fn conjunct(&mut self, query: &Query<'_>, context: u32, conjunct: Conjunct) -> u32 {
        if let Some(number) = self.conjunct_numbers.get(&(context, conjunct)) {
            return *number;
        }
        let Translation { preferred, fallback } = Translation::of(query, conjunct);
        let known = KnownConjunct {
            preferred: self.add_clauses(context, preferred),
            fallback: fallback.map(|clauses| self.add_clauses(context, clauses)),
            has_look_up: has_look_up(Query { cells: query.cells, root: conjunct.cell }),
        };
        self.conjuncts.push(known);
        *self.conjunct_numbers.entry((context, conjunct)).or_insert(self.conjuncts.len() as u32 - 1)
    }

    fn add_clauses(&mut self, context: u32, Clauses { clauses, is_exact }: Clauses) -> ClauseRange {
        let first_clause = self.clauses.len() as u32;
        for clause in clauses {
            let first_literal = self.literals.len();
            for Literal { subject, subject_slots, test, operand, is_negated, quantifier } in clause {
                let shape = *self.shape_numbers.entry((context, subject)).or_insert_with_key(|(_, subject)| {
                    self.shapes.push(subject.clone());
                    self.computed_variants.push((!subject.only_selects()).then_some(0));
                    self.shapes.len() as u32 - 1
                });
                let test_number = subject_slots.is_empty().then(|| {
                    let subject = self.subject_number(shape, SubjectConstants::new());
                    self.test_number(subject, test)
                });
                self.literals.push(KnownLiteral {
                    shape,
                    subject_slots,
                    test,
                    test_number,
                    operand,
                    is_negated,
                    quantifier,
                });
            }
            self.clauses.push(first_literal..self.literals.len());
        }
        ClauseRange { numbers: first_clause..self.clauses.len() as u32, is_exact }
    }

    fn subject_number(&mut self, shape: u32, constants: SubjectConstants) -> u32 {
        *self.subject_numbers.entry((shape, constants)).or_insert_with_key(|(_, constants)| {
            let (cells, constant_count) = self.shapes[shape as usize].owner_cells();
            let next = self.owner_numbers.len() as u32;
            let owner = *self.owner_numbers.entry((cells.to_vec(), constants[..constant_count].into())).or_insert(next);
            self.subjects.push(SubjectUse { shape, constants: constants.clone(), owner, rows: 0.0, sampled_rows: 0 });
            self.subjects.len() as u32 - 1
        })
    }

    fn test_number(&mut self, subject: u32, test: Test) -> u32 {
        *self.test_numbers.entry((subject, test)).or_insert_with(|| {
            self.tests.push(TestUse { subject, test, occurrences: 0.0, pairs: 0.0, equal_pairs: 0.0 });
            self.tests.len() as u32 - 1
        })
    }

    /// Counts the subjects and constants of a row that stands for `weight` rows.
    pub(super) fn count(&mut self, builder: &SegmentBuilder, conjuncts: &[u32], row: u32, weight: f64) {
        for conjunct in conjuncts {
            let KnownConjunct { preferred, fallback, .. } = &self.conjuncts[*conjunct as usize];
            // The clauses of the fallback follow the preferred clauses.
            let numbers = preferred.numbers.start..fallback.as_ref().unwrap_or(preferred).numbers.end;
            let mut counted_subjects = SmallVec::<u32, RECENT_SUBJECTS>::new();
            for clause in numbers {
                for literal in self.clauses[clause as usize].clone() {
                    let test = self.count_literal(builder, literal, row, weight);
                    let subject = self.tests[test as usize].subject;
                    if !counted_subjects.iter().rev().take(RECENT_SUBJECTS).any(|known| *known == subject) {
                        counted_subjects.push(subject);
                        self.count_subject(subject, weight);
                    }
                }
            }
        }
    }

    fn count_subject(&mut self, subject: u32, weight: f64) {
        let usage = &mut self.subjects[subject as usize];
        usage.rows += weight;
        usage.sampled_rows += 1;
        if let Some(variants) = &mut self.computed_variants[usage.shape as usize] {
            *variants += u32::from(usage.sampled_rows == MIN_SHARING_ROWS);
        }
    }

    /// Returns the number of the literal's test.
    fn count_literal(&mut self, builder: &SegmentBuilder, literal: usize, row: u32, weight: f64) -> u32 {
        let known = &self.literals[literal];
        let KnownLiteral { shape, test, operand, .. } = *known;
        let number =
            known.test_number.ok_or_else(|| known.subject_constants(builder, row)).unwrap_or_else(|constants| {
                let subject = self.subject_number(shape, constants);
                self.test_number(subject, test)
            });
        if let Some(operand) = operand.filter(|_| test.is_look_up()) {
            let equal = self.constant_counts.entry((number, builder.value(row, operand.slot))).or_default();
            let usage = &mut self.tests[number as usize];
            usage.pairs += weight * usage.occurrences;
            usage.equal_pairs += weight * f64::from(*equal);
            usage.occurrences += weight;
            *equal += weight as f32;
        }
        number
    }

    /// Whether a conjunct can hold only through paths that hardly any other row reads. A group would evaluate each such
    /// path, whereas postings skip the rows whose paths a document lacks.
    pub(super) fn requires_rare_path(&self, conjunct: u32) -> bool {
        let KnownConjunct { preferred, fallback, .. } = &self.conjuncts[conjunct as usize];
        let mut clauses = preferred.numbers.start..fallback.as_ref().unwrap_or(preferred).numbers.end;
        let is_rare = |test| self.subject_of(test).sampled_rows < MIN_SHARING_ROWS;
        clauses.any(|clause| {
            let literals = &self.literals[self.clauses[clause as usize].clone()];
            literals.iter().all(|literal| !literal.is_negated && literal.test_number.is_some_and(is_rare))
        })
    }

    /// Replaces the content of `into` with the clauses of a row.
    pub(super) fn resolve(&self, builder: &SegmentBuilder, conjuncts: &[u32], row: u32, into: &mut RowConditions) {
        into.clauses.clear();
        into.literals.clear();
        into.is_exact = true;
        into.hides_look_up = false;
        into.shares_owner = false;
        into.owners.clear();
        for conjunct in conjuncts {
            let KnownConjunct { preferred, fallback, has_look_up } = &self.conjuncts[*conjunct as usize];
            let first_clause = into.clauses.len();
            let mut is_exact = self.add_row_clauses(builder, preferred, row, false, into);
            if let Some(fallback) = fallback {
                if !is_exact {
                    into.clauses.truncate(first_clause);
                }
                is_exact |= self.add_row_clauses(builder, fallback, row, is_exact, into);
            }
            if !is_exact {
                let mut literals = into.clauses[first_clause..].iter().flat_map(|clause| into.literals(clause));
                let shows_look_up = literals.any(|literal| self.tests[literal.test as usize].test.is_look_up());
                into.hides_look_up |= *has_look_up && !shows_look_up;
                into.is_exact = false;
            }
        }
    }

    /// Adds the clauses whose literals can all be stored. Returns whether those are sufficient for their conjunct.
    fn add_row_clauses(
        &self,
        builder: &SegmentBuilder,
        clauses: &ClauseRange,
        row: u32,
        is_implied: bool,
        into: &mut RowConditions,
    ) -> bool {
        let mut is_exact = clauses.is_exact;
        for number in clauses.numbers.clone() {
            let known = &self.literals[self.clauses[number as usize].clone()];
            let first = into.literals.len();
            into.literals.extend(known.iter().map_while(|literal| self.row_literal(builder, literal, row)));
            if into.literals.len() - first < known.len() {
                into.literals.truncate(first);
                is_exact = false;
                continue;
            }
            for (known, literal) in
                known.iter().zip(first..).filter(|(known, _)| known.quantifier != NONE && !is_implied)
            {
                let owner = self.subject_of(into.literals[literal].test).owner;
                let quantifier = (clauses.numbers.start, known.quantifier);
                match into.owners.iter().find(|(other, _)| *other == owner) {
                    Some((_, earlier)) => into.shares_owner |= *earlier != quantifier,
                    None => into.owners.push((owner, quantifier)),
                }
            }
            into.literals[first..].sort_unstable_by_key(|literal| (literal.test, literal.is_negated));
            into.clauses.push(RowClause { number, literals: first..into.literals.len(), is_implied });
        }
        is_exact
    }

    /// Returns `None` if the subject is not worth storing, or if the constant has no order key.
    fn row_literal(&self, builder: &SegmentBuilder, literal: &KnownLiteral, row: u32) -> Option<RowLiteral> {
        let test = literal.test_number.or_else(|| {
            let subject = *self.subject_numbers.get(&(literal.shape, literal.subject_constants(builder, row)))?;
            let is_shared = self.subjects[subject as usize].sampled_rows >= MIN_SHARING_ROWS
                && self.computed_variants[literal.shape as usize].is_none_or(|count| count <= MAX_COMPUTED_VARIANTS);
            self.test_numbers.get(&(subject, literal.test)).copied().filter(|_| is_shared)
        })?;
        let constant = match literal.operand {
            None => StoredConstant::number(0.0),
            Some(Operand { slot, cast: None }) => builder.value(row, slot),
            Some(Operand { slot, cast: Some(to) }) => {
                let text = builder.strings.get(builder.value(row, slot).as_string()?);
                let (_, key) = key::of_constant(&cast(&Atomic::String(text.into()), to).ok()?)?;
                StoredConstant::number(key)
            }
        };
        Some(RowLiteral { test, is_negated: literal.is_negated, constant })
    }

    pub(super) fn test_of(&self, literal: &RowLiteral) -> &TestUse {
        &self.tests[literal.test as usize]
    }

    /// Whether a literal holds where the postings of its constant are *not* hit: `not(a = ?)` and `a != ?`. One term
    /// then stands for a conjunction of such literals. For the other literals with postings, it stands for a disjunction.
    pub(super) fn is_inverted(&self, literal: &RowLiteral) -> bool {
        let test = self.test_of(literal).test;
        test.order().is_none() && test.is_unequal() != literal.is_negated
    }

    pub(super) fn subject_of(&self, test: u32) -> &SubjectUse {
        &self.subjects[self.tests[test as usize].subject as usize]
    }

    pub(super) fn shape_of(&self, test: u32) -> &Subject {
        &self.shapes[self.subject_of(test).shape as usize]
    }

    /// The slot of the first constant that a clause compares with.
    pub(super) fn first_slot(&self, clause: u32) -> Option<u32> {
        Some(self.literals[self.clauses[clause as usize].start].operand?.slot)
    }
}

impl KnownLiteral {
    fn subject_constants(&self, builder: &SegmentBuilder, row: u32) -> SubjectConstants {
        self.subject_slots.iter().map(|slot| builder.value(row, *slot)).collect()
    }
}

fn has_look_up(conjunct: Query<'_>) -> bool {
    let mut cells = Vec::new();
    let root = conjunct.extract(&mut cells);
    let query = Query { cells: &cells, root };
    if query.call(root) == Some(Function::Not) {
        return false;
    }
    (0..=root).any(|id| match query.as_expr(id) {
        Some(Expr::Compare(CompareOp::Equal, _, constant)) => cells[constant as usize].slot().is_some(),
        Some(Expr::Call(function, _)) => matches!(function, Function::Contains | Function::StartsWith),
        _ => false,
    })
}
