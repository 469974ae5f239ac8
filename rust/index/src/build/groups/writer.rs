//! Puts the rows of a [`GroupPlan`] into their groups, and writes the sections that `segment/groups.rs` reads.
//!
//! A first pass over the rows collects their keys, and the constants of each test. Once the dictionaries are sorted, a
//! second pass encodes one group after another.

use super::catalog::{RowClause, RowConditions, RowLiteral};
use super::dictionaries::Dictionaries;
use super::{GroupPlan, GroupedSignature};
use crate::build::builder::SegmentBuilder;
use crate::build::live_rows::SignatureRows;
use crate::pattern::conditions::{Reading, Test};
use crate::segment::constants::StoredConstant;
use crate::segment::groups::{
    BLOCK_MEMBERS, ColumnRecord, ContextRecord, GroupRecord, KeyRecord, MAX_MEMBERS, NO_DATA, NO_KEY, RankWidth,
    TermRecord,
};
use crate::segment::image::{ImageWriter, Section};
use crate::segment::predicates::{NO_POSTING, Posting};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::NONE;
use smallvec::SmallVec;

/// A column is sparse if fewer than one in this many members have its clause.
const SPARSE_DIVISOR: usize = 16;

/// A row in the group of one constant of its key. The order of the fields is the order of the members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Membership {
    context: u32,
    /// The test of the key, or [`NO_KEY`].
    test: u32,
    code: u32,
    final_row: u32,
    /// The row's number in the builder, and the position of its signature in the plan.
    row: u32,
    grouped: u32,
}

/// The test of a term, and whether it is negated.
type TermForm = (u32, bool);

/// The members of the current group that have a clause of one form.
#[derive(Default)]
struct PendingColumn {
    form: SmallVec<TermForm, 2>,
    members: Vec<u16>,
    /// For each term, pairs of a code and an index into `members`.
    codes: SmallVec<Vec<(u32, u16)>, 2>,
    /// The column for a row's next clause of the same form.
    next: Option<usize>,
}

/// The sections of the groups. The contexts have no postings until [`Self::write`].
#[derive(Default)]
pub(crate) struct GroupSections {
    /// The plan's number for each context, and its first key.
    contexts: Vec<(u32, u32)>,
    keys: Vec<KeyRecord>,
    key_codes: Vec<u32>,
    groups: Vec<GroupRecord>,
    members: Vec<u32>,
    columns: Vec<ColumnRecord>,
    terms: Vec<TermRecord>,
    data: Vec<u64>,
    subjects: ImageWriter,
}

impl GroupPlan {
    /// Encodes all groups. `final_rows` maps the builder's row numbers to those of the segment.
    pub(crate) fn encode(&self, builder: &SegmentBuilder, rows: &SignatureRows, final_rows: &[u32]) -> GroupSections {
        if self.signatures.is_empty() {
            return GroupSections::default();
        }
        let (mut memberships, key_constants, dictionaries) = self.memberships(builder, rows, final_rows);
        for (membership, constant) in memberships.iter_mut().zip(key_constants) {
            if membership.test != NO_KEY {
                membership.code = dictionaries.code(membership.test, constant);
            }
        }
        memberships.sort_unstable();
        memberships.dedup();
        let mut encoder = GroupEncoder {
            plan: self,
            builder,
            dictionaries: &dictionaries,
            sections: GroupSections::default(),
            pending: Vec::new(),
            pending_numbers: HashMap::default(),
            used_columns: Vec::new(),
        };
        for of_context in memberships.chunk_by(|a, b| a.context == b.context) {
            encoder.sections.contexts.push((of_context[0].context, encoder.sections.keys.len() as u32));
            for of_key in of_context.chunk_by(|a, b| a.test == b.test) {
                let test = if of_key[0].test == NO_KEY { NO_KEY } else { dictionaries.final_test(of_key[0].test) };
                encoder.sections.keys.push(KeyRecord { test, first_group: encoder.sections.groups.len() as u32 });
                let groups = of_key.chunk_by(|a, b| a.code == b.code).flat_map(|members| members.chunks(MAX_MEMBERS));
                groups.for_each(|members| encoder.add_group(members));
            }
        }
        let mut sections = encoder.sections;
        dictionaries.write(&mut sections.subjects);
        sections
    }

    /// The first pass. The memberships have no codes yet, so the constant of each one's key is returned beside them.
    fn memberships<'p>(
        &'p self,
        builder: &SegmentBuilder,
        rows: &SignatureRows,
        final_rows: &[u32],
    ) -> (Vec<Membership>, Vec<StoredConstant>, Dictionaries<'p>) {
        let mut memberships = Vec::new();
        let mut key_constants = Vec::new();
        let mut dictionaries = Dictionaries::new(&self.catalog);
        let mut conditions = RowConditions::default();
        let no_key = RowLiteral { test: NO_KEY, is_negated: false, constant: StoredConstant::number(0.0) };
        for (position, grouped) in (0..).zip(&self.signatures) {
            for &row in rows.rows(grouped.signature as usize) {
                self.resolve(builder, grouped, row, &mut conditions);
                let key = grouped.key.and_then(|key| conditions.clause(key));
                for clause in self.column_clauses(grouped, &conditions).chain(key) {
                    conditions.literals(clause).iter().for_each(|literal| dictionaries.add(literal));
                }
                for literal in key.map_or(std::slice::from_ref(&no_key), |key| conditions.literals(key)) {
                    let final_row = final_rows[row as usize];
                    let context = grouped.context;
                    memberships.push(Membership {
                        context,
                        test: literal.test,
                        code: 0,
                        final_row,
                        row,
                        grouped: position,
                    });
                    key_constants.push(literal.constant);
                }
            }
        }
        dictionaries.sort(&builder.strings);
        (memberships, key_constants, dictionaries)
    }

    /// The clauses of a row that need a column. The key needs none, unless its subject has an owner, which may repeat.
    fn column_clauses<'c>(
        &'c self,
        grouped: &'c GroupedSignature,
        conditions: &'c RowConditions,
    ) -> impl Iterator<Item = &'c RowClause> {
        conditions.clauses.iter().filter(move |clause| {
            let has_owner = |literal: &RowLiteral| self.catalog.shape_of(literal.test).owner != NONE;
            !clause.is_implied
                && (grouped.key != Some(clause.number) || conditions.literals(clause).iter().any(has_owner))
        })
    }
}

/// The second pass. Its pending columns are reused from group to group.
struct GroupEncoder<'e> {
    plan: &'e GroupPlan,
    builder: &'e SegmentBuilder,
    dictionaries: &'e Dictionaries<'e>,
    sections: GroupSections,
    pending: Vec<PendingColumn>,
    /// The first pending column of each form.
    pending_numbers: HashMap<SmallVec<TermForm, 2>, usize, FixedState>,
    /// The pending columns that the current group has members in.
    used_columns: Vec<usize>,
}

impl GroupEncoder<'_> {
    fn test(&self, number: u32) -> Test {
        self.plan.catalog.tests[number as usize].test
    }

    fn add_group(&mut self, members: &[Membership]) {
        let mut conditions = RowConditions::default();
        let mut inexact = Vec::new();
        let mut shared_owner = Vec::new();
        for (position, member) in members.iter().enumerate() {
            let grouped = &self.plan.signatures[member.grouped as usize];
            self.plan.resolve(self.builder, grouped, member.row, &mut conditions);
            for clause in self.plan.column_clauses(grouped, &conditions) {
                self.add_clause(conditions.literals(clause), position as u16);
            }
            inexact.extend((!conditions.is_exact).then_some(position as u16));
            shared_owner.extend(conditions.shares_owner.then_some(position as u16));
        }
        let [inexact, shared_owner] = [inexact, shared_owner].map(|positions: Vec<u16>| {
            if positions.is_empty() { NO_DATA } else { self.sections.add_data(&bits(&positions, members.len())) }
        });
        let first_member = self.sections.members.len() as u32;
        self.sections.groups.push(GroupRecord {
            first_member,
            first_column: self.sections.columns.len() as u32,
            inexact,
            shared_owner,
        });
        self.sections.key_codes.push(members[0].code);
        self.sections.members.extend(members.iter().map(|member| member.final_row));
        let mut used_columns = std::mem::take(&mut self.used_columns);
        used_columns.sort_by_key(|number| self.scan_order(&self.pending[*number], members.len()));
        for number in used_columns {
            self.write_column(number, members.len());
        }
    }

    fn add_clause(&mut self, literals: &[RowLiteral], member: u16) {
        let same_term = |a: &RowLiteral, b: &RowLiteral| {
            (a.test, a.is_negated) == (b.test, b.is_negated)
                && self.test(a.test).order().is_none()
                && !self.plan.catalog.is_inverted(a)
        };
        let terms: SmallVec<&[RowLiteral], 2> = literals.chunk_by(same_term).collect();
        let form = terms.iter().map(|term| (term[0].test, term[0].is_negated)).collect();
        let joins_earlier_clause = matches!(literals, [literal] if self.plan.catalog.is_inverted(literal));
        let number = self.column_for(form, member, joins_earlier_clause);
        let column = &mut self.pending[number];
        if column.members.is_empty() {
            self.used_columns.push(number);
        }
        if column.members.last() != Some(&member) {
            column.members.push(member);
        }
        let index = (column.members.len() - 1) as u16;
        for (codes, term) in column.codes.iter_mut().zip(terms) {
            codes.extend(term.iter().map(|literal| (self.dictionaries.code(literal.test, literal.constant), index)));
        }
    }

    /// The first column of a form in which the member has no clause yet, or with `may_be_taken` the first of all.
    fn column_for(&mut self, form: SmallVec<TermForm, 2>, member: u16, may_be_taken: bool) -> usize {
        let add = |pending: &mut Vec<PendingColumn>, form: SmallVec<TermForm, 2>| {
            let codes = form.iter().map(|_| Vec::new()).collect();
            pending.push(PendingColumn { form, codes, ..PendingColumn::default() });
            pending.len() - 1
        };
        let pending = &mut self.pending;
        let mut number = *self.pending_numbers.entry(form).or_insert_with_key(|form| add(pending, form.clone()));
        while !may_be_taken && pending[number].members.last() == Some(&member) {
            let next = pending[number].next.unwrap_or_else(|| {
                let form = pending[number].form.clone();
                add(pending, form)
            });
            pending[number].next = Some(next);
            number = next;
        }
        number
    }

    /// Cheap columns that reject many members come first. A subject is evaluated only if a member that tests it is left.
    fn scan_order(&self, column: &PendingColumn, members: usize) -> impl Ord + use<> {
        let is_costly = |(test, _): &TermForm| {
            let subject = self.plan.catalog.subject_of(*test);
            let is_computed =
                self.plan.catalog.shape_of(*test).reading == Reading::Truth && !subject.constants.is_empty();
            self.test(*test).is_search() || is_computed
        };
        (is_sparse(column, members), column.form.iter().any(is_costly), std::cmp::Reverse(column.members.len()))
    }

    /// Writes a pending column, and empties it.
    fn write_column(&mut self, number: usize, members: usize) {
        let column = &mut self.pending[number];
        let sections = &mut self.sections;
        let first_term = sections.terms.len() as u32;
        let (record, positions) = if is_sparse(column, members) {
            let data = sections.add_data(&column.members);
            (ColumnRecord { first_term, sparse_count: column.members.len() as u32, data }, column.members.len())
        } else {
            column.codes.iter_mut().flatten().for_each(|(_, index)| *index = column.members[usize::from(*index)]);
            (
                ColumnRecord { first_term, sparse_count: 0, data: sections.add_data(&bits(&column.members, members)) },
                members,
            )
        };
        sections.columns.push(record);
        for (&(test, is_negated), codes) in column.form.iter().zip(&mut column.codes) {
            let data = sections.data.len() as u32;
            let code_count = match self.plan.catalog.tests[test as usize].test {
                Test::Truth => 0,
                order if order.order().is_some() => {
                    sections.add_ranks(codes, self.dictionaries.width(test), positions);
                    0
                }
                _ => sections.add_postings(codes, positions),
            };
            let test = self.dictionaries.final_test(test);
            sections.terms.push(TermRecord { test, is_negated: is_negated.into(), data, code_count });
            codes.clear();
        }
        column.members.clear();
    }
}

fn is_sparse(column: &PendingColumn, members: usize) -> bool {
    column.members.len() * SPARSE_DIVISOR < members
}

/// One bit for each of `count` positions, set for the given ones.
fn bits<'p>(positions: impl IntoIterator<Item = &'p u16>, count: usize) -> Vec<u64> {
    let mut words = vec![0; count.div_ceil(BLOCK_MEMBERS)];
    for position in positions.into_iter().map(|position| usize::from(*position)) {
        words[position / BLOCK_MEMBERS] |= 1 << (position % BLOCK_MEMBERS);
    }
    words
}

impl GroupSections {
    /// Appends an array to the data, padded to whole words, and returns its offset.
    fn add_data<T: bytemuck::Pod>(&mut self, values: &[T]) -> u32 {
        let bytes: &[u8] = bytemuck::cast_slice(values);
        let start = self.data.len();
        self.data.resize(start + bytes.len().div_ceil(size_of::<u64>()), 0);
        bytemuck::cast_slice_mut(&mut self.data[start..])[..bytes.len()].copy_from_slice(bytes);
        start as u32
    }

    fn add_ranks(&mut self, ranks: &[(u32, u16)], width: RankWidth, positions: usize) {
        let mut planes = vec![0_u8; width.planes() * positions];
        for (rank, position) in ranks {
            for (plane, byte) in planes.chunks_exact_mut(positions).zip(width.bytes(*rank)) {
                plane[usize::from(*position)] = byte;
            }
        }
        self.add_data(&planes);
    }

    /// Appends [`Postings`](crate::segment::groups::Postings), and returns the number of their codes.
    fn add_postings(&mut self, codes: &mut [(u32, u16)], positions: usize) -> u32 {
        codes.sort_unstable_by_key(|(code, position)| u64::from(*code) << u16::BITS | u64::from(*position));
        let bits_length = positions.div_ceil(BLOCK_MEMBERS) * size_of::<u64>() / size_of::<u16>();
        let mut head: Vec<u32> = codes.chunk_by(|a, b| a.0 == b.0).map(|posting| posting[0].0).collect();
        let code_count = head.len() as u32;
        let mut stored: Vec<u16> = Vec::new();
        for posting in codes.chunk_by(|a, b| a.0 == b.0) {
            head.push(stored.len() as u32);
            let listed = posting.iter().map(|(_, position)| position);
            if posting.len() < bits_length {
                stored.extend(listed);
            } else {
                stored.extend_from_slice(bytemuck::cast_slice(&bits(listed, positions)));
            }
        }
        head.push(stored.len() as u32);
        self.add_data(&[bytemuck::cast_slice(&head), &stored[..]].concat());
        code_count
    }

    /// Adds the sections to an image. `posting_of` gives the existence posting of each context path of the plan.
    pub(crate) fn write(mut self, posting_of: impl Fn(u32) -> Posting, writer: &mut ImageWriter) {
        if self.groups.is_empty() {
            return;
        }
        let record =
            |(context, first_key): &(u32, u32)| ContextRecord { posting: posting_of(*context), first_key: *first_key };
        let mut contexts: Vec<ContextRecord> = self.contexts.iter().map(record).collect();
        contexts.push(ContextRecord { posting: NO_POSTING, first_key: self.keys.len() as u32 });
        self.keys.push(KeyRecord { test: NO_KEY, first_group: self.groups.len() as u32 });
        let first_member = self.members.len() as u32;
        self.groups.push(GroupRecord {
            first_member,
            first_column: self.columns.len() as u32,
            inexact: NO_DATA,
            shared_owner: NO_DATA,
        });
        self.columns.push(ColumnRecord { first_term: self.terms.len() as u32, sparse_count: 0, data: NO_DATA });
        self.add_data(&[0_u8; BLOCK_MEMBERS]);
        writer.add(Section::GroupContexts, contexts);
        writer.add(Section::GroupKeys, self.keys);
        writer.add(Section::GroupKeyCodes, self.key_codes);
        writer.add(Section::Groups, self.groups);
        writer.add(Section::GroupMembers, self.members);
        writer.add(Section::GroupColumns, self.columns);
        writer.add(Section::GroupTerms, self.terms);
        writer.add(Section::GroupData, self.data);
        writer.append(self.subjects);
    }
}
