//! Builds the predicate index of a segment: postings, range lists and guards.
//!
//! `freeze` adds each row under a [`PostingKey`], and names its guards by keys too. Once all keys are known, each
//! distinct key gets a posting number, and the arrays of a `PredicateIndex` are written with those numbers. A key that
//! only guards other rows gets a posting without runs.
//!
//! A *probe key* stands for an equality or substring test with one constant at one path, and an *existence key* for the
//! path alone. Order comparisons have no postings: they are entries of a *range list*, which is sorted by constant.

use crate::paths::{PathSuffix, TrieNode};
use crate::pattern::AtomTest;
use crate::segment::image::{ImageWriter, Section};
use crate::segment::predicates::joins::Check;
use crate::segment::predicates::{
    FIRST_GUARDS, Guard, GuardList, NO_LIST, NO_POSTING, Posting, ProbeKind, RangeList, RowRun, constant_key, flags,
    probe_key, split_probe_key,
};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

/// The index key under which a row is posted: the existence of a path, a path with a constant, or an entry of a range
/// list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PostingKey {
    /// A [`probe_key`] or an [`existence_key`]. For a range entry, the trie node and the operator.
    pub(super) key: u64,
    /// For a range entry, the constant as an integer that sorts like it. Otherwise [`NOT_A_RANGE`].
    value: u64,
}

pub(super) type ProbeKeys = SmallVec<u64, 2>;

/// Differs from every real key, since no trie node has so high a number.
const NO_KEY: u64 = u64::MAX;
const NOT_A_RANGE: u64 = u64::MAX;

/// The key for "this path has a node". It is encoded as equality with a string number that no constant has.
pub(super) fn existence_key(node: TrieNode) -> u64 {
    probe_key(node, ProbeKind::StringEqual, u32::MAX)
}

fn is_existence(key: u64) -> bool {
    split_probe_key(key).1 == constant_key(ProbeKind::StringEqual, u32::MAX)
}

fn node_of(key: u64) -> TrieNode {
    split_probe_key(key).0
}

impl PostingKey {
    /// The key of rows without an access predicate, which are candidates for every document.
    pub(super) const ALWAYS: PostingKey = PostingKey { key: NO_KEY, value: NOT_A_RANGE };

    pub(super) fn probe(key: u64) -> PostingKey {
        PostingKey { key, value: NOT_A_RANGE }
    }

    pub(super) fn range(node: TrieNode, op: u32, value: f64) -> PostingKey {
        // Flip the bits of negative numbers, so that the integers sort like the floats. Constants are never NaN.
        let bits = value.to_bits();
        let value = if bits >> 63 == 1 { !bits } else { bits | 1 << 63 };
        PostingKey { key: u64::from(node) << u32::BITS | u64::from(op), value }
    }

    /// The trie node and the operator of a range entry.
    fn list(self) -> (TrieNode, u32) {
        ((self.key >> u32::BITS) as TrieNode, self.key as u32)
    }

    fn constant(self) -> f64 {
        f64::from_bits(if self.value >> 63 == 1 { self.value & !(1 << 63) } else { !self.value })
    }

    /// A sort key that brings together the rows that a document hits together: by path, and then by constant or
    /// operator.
    pub(super) fn locality(self) -> (TrieNode, u64) {
        if self.value == NOT_A_RANGE {
            return split_probe_key(self.key);
        }
        let (node, op) = self.list();
        (node, u64::from(op))
    }
}

/// A structural join whose paths are given as existence keys. It is stored as part of a [`GuardList`].
#[derive(Default, PartialEq, Eq, Hash)]
pub(super) struct KeyedJoin {
    pub(super) branch_points: ProbeKeys,
    /// Paths whose nodes the joins read, besides those of the access predicate and the guards.
    pub(super) extra_operands: ProbeKeys,
    /// The inputs of the join at each branch, encoded as in `segment/predicates/joins.rs`.
    pub(super) program: Vec<u32>,
    pub(super) checks: Vec<Check>,
    /// The last guards of a row are exclusions. For each, the key of its context path, or `None` for the document node.
    pub(super) exclusion_contexts: Vec<Option<u64>>,
}

/// The rows have no structural join, or one with nothing to test.
pub(super) const NO_JOIN: u32 = u32::MAX;

struct PostingEntry {
    posting_key: PostingKey,
    run: RowRun,
    guards: ProbeKeys,
    /// An index into `keyed_joins`, or [`NO_JOIN`].
    join: u32,
}

/// Collects the runs of a segment under their keys, and then writes the sections of the predicate index.
#[derive(Default)]
pub(super) struct PostingsWriter {
    /// The runs under probe keys and existence keys.
    posted: Vec<PostingEntry>,
    ranges: Vec<PostingEntry>,
    always: Vec<PostingEntry>,
    keyed_joins: Vec<KeyedJoin>,
    /// The keys of all circuit operands, row by row.
    pub(super) operands: Vec<u64>,
    /// The atoms for which circuits need the document nodes of each hit.
    pub(super) recorded_operands: Vec<(TrieNode, AtomTest)>,
    /// The context paths of groups, which need existence postings with their document nodes.
    pub(super) group_contexts: Vec<TrieNode>,
}

impl PostingsWriter {
    /// Stores the structural join of the next signature, and returns the number to pass to [`Self::add`].
    pub(super) fn add_join(&mut self, join: KeyedJoin) -> u32 {
        if join == KeyedJoin::default() {
            return NO_JOIN;
        }
        if self.keyed_joins.last() != Some(&join) {
            self.keyed_joins.push(join);
        }
        (self.keyed_joins.len() - 1) as u32
    }

    /// Posts a run, extending the previous run if possible. The rows of each key must be added in ascending order.
    pub(super) fn add(&mut self, posting_key: PostingKey, run: RowRun, guards: &ProbeKeys, join: u32) {
        let list = match posting_key {
            PostingKey::ALWAYS => &mut self.always,
            PostingKey { value: NOT_A_RANGE, .. } => &mut self.posted,
            _ => &mut self.ranges,
        };
        if let Some(last) = list.last_mut()
            && (last.posting_key, &last.guards, last.join) == (posting_key, guards, join)
            && last.run.extend(&run)
        {
            return;
        }
        list.push(PostingEntry { posting_key, run, guards: guards.clone(), join });
    }

    /// Numbers the postings and writes the predicate index. `suffixes` is indexed by trie node, and so is the result,
    /// which has the existence postings.
    pub(super) fn write(mut self, suffixes: &[PathSuffix], writer: &mut ImageWriter) -> Vec<Posting> {
        // The sorts must be stable, to keep the rows of each posting in ascending order.
        self.posted.sort_by_key(|entry| entry.posting_key.key);
        self.ranges.sort_by_key(|entry| entry.posting_key);
        let numbering = PostingNumbers::new(&self, suffixes);
        let keyed_joins = std::mem::take(&mut self.keyed_joins);
        let mut guards =
            GuardWriter { keyed_joins: &keyed_joins, latest: vec![None; keyed_joins.len()], ..GuardWriter::default() };
        let mut starts: Vec<u32> = Vec::with_capacity(numbering.count() + 1);
        let mut runs: Vec<RowRun> = Vec::with_capacity(self.posted.len());
        let mut groups: Vec<&[PostingEntry]> = vec![&[]; numbering.count()];
        for group in self.posted.chunk_by(|a, b| a.posting_key == b.posting_key) {
            groups[numbering.posting(group[0].posting_key.key) as usize] = group;
        }
        for group in groups {
            let first = runs.len();
            starts.push(first as u32);
            for entry in group {
                let run = guards.guarded_run(entry, &numbering);
                // Never extend the last run of the previous posting.
                if !(runs.len() > first && runs.last_mut().is_some_and(|last| last.extend(&run))) {
                    runs.push(run);
                }
            }
        }
        starts.push(runs.len() as u32);
        let mut node_flags = vec![0u8; suffixes.len()];
        for key in &numbering.probes {
            let (node, constant) = split_probe_key(*key);
            node_flags[node as usize] |= match constant >> u32::BITS {
                kind if kind == ProbeKind::StringEqual as u64 => flags::STRING_EQUAL,
                kind if kind == ProbeKind::NumberEqual as u64 => flags::NUMBER_EQUAL,
                _ => flags::SUBSTRING,
            };
        }
        for key in numbering.branch_points.iter() {
            node_flags[node_of(*key) as usize] |= flags::BRANCH_POINT;
        }
        self.flag_recorded_nodes(&keyed_joins, &mut node_flags);
        let mut lists = Vec::new();
        let mut at = 0;
        for group in self.ranges.chunk_by(|a, b| a.posting_key.key == b.posting_key.key) {
            let (node, op) = group[0].posting_key.list();
            lists.push(RangeList { node, op, start: at, end: at + group.len() as u32 });
            node_flags[node as usize] |= flags::RANGE;
            at += group.len() as u32;
        }
        let [range_runs, always_runs]: [Vec<RowRun>; 2] = [&self.ranges, &self.always]
            .map(|entries| entries.iter().map(|entry| guards.guarded_run(entry, &numbering)).collect());
        writer.add(
            Section::RangeValues,
            self.ranges.iter().map(|entry| entry.posting_key.constant()).collect::<Vec<f64>>(),
        );
        writer
            .add(Section::Operands, self.operands.iter().map(|key| numbering.posting(*key)).collect::<Vec<Posting>>());
        writer.add(Section::RangeRuns, range_runs);
        writer.add(Section::AlwaysRuns, always_runs);
        writer.add(Section::Guards, guards.guards);
        // The section of the guard lists has an older name, which users see in the statistics.
        writer.add(Section::Anchors, guards.lists);
        writer.add(Section::NodePostings, numbering.nodes.clone());
        writer.add(Section::NodeFlags, node_flags);
        writer.add(Section::Probes, numbering.probes);
        writer.add(Section::PostingRuns, starts);
        writer.add(Section::Runs, runs);
        writer.add(Section::Ranges, lists);
        numbering.nodes
    }
}

impl PostingsWriter {
    /// Flags the trie nodes at which the walk must record document nodes, for groups, structural joins, checks and
    /// circuits.
    /// `RECORD_NODES` records every node of a path, and `RECORD_VALUE_NODES` only those whose values hit a posting.
    /// Range entries need no flags, since the planner gives them neither checks nor a join program.
    fn flag_recorded_nodes(&self, keyed_joins: &[KeyedJoin], node_flags: &mut [u8]) {
        for node in &self.group_contexts {
            node_flags[*node as usize] |= flags::RECORD_NODES;
        }
        for (node, test) in &self.recorded_operands {
            node_flags[*node as usize] |=
                if *test == AtomTest::Exists { flags::RECORD_NODES } else { flags::RECORD_VALUE_NODES };
        }
        for entry in &self.posted {
            let Some(join) = keyed_joins.get(entry.join as usize) else { continue };
            for check in &join.checks {
                // Operand 0 is the access predicate, so the guards are numbered from 1.
                node_flags[node_of(entry.guards[check.operand() - 1]) as usize] |= flags::RECORD_NODES;
            }
            if join.program.is_empty() {
                continue;
            }
            let guards = &entry.guards[..entry.guards.len() - join.exclusion_contexts.len()];
            for key in std::iter::once(&entry.posting_key.key).chain(guards).chain(&join.extra_operands) {
                let flag = if is_existence(*key) { flags::RECORD_NODES } else { flags::RECORD_VALUE_NODES };
                node_flags[node_of(*key) as usize] |= flag;
            }
        }
    }
}

/// Maps keys to posting numbers, in an order that keeps the hits of a document close together.
///
/// Existence postings with rows come first, in row order. Existence postings that are only guards follow, ordered by
/// the last steps of their paths: one automaton state hits paths with the same last steps, and their bits then share
/// words. Postings with a constant come last, in key order.
struct PostingNumbers {
    /// The existence posting of each trie node, or [`NO_POSTING`].
    nodes: Vec<Posting>,
    existence_count: usize,
    /// The distinct probe keys, ascending.
    probes: Vec<u64>,
    /// The distinct keys of all branches and exclusion contexts.
    branch_points: Vec<u64>,
}

impl PostingNumbers {
    fn new(postings: &PostingsWriter, suffixes: &[PathSuffix]) -> PostingNumbers {
        let entries = || [&postings.posted, &postings.ranges, &postings.always].into_iter().flatten();
        let keyed_joins = || postings.keyed_joins.iter();
        let mut branch_points: Vec<u64> = keyed_joins().flat_map(|join| join.branch_points.iter().copied()).collect();
        branch_points.extend(keyed_joins().flat_map(|join| join.exclusion_contexts.iter().flatten()));
        branch_points.sort_unstable();
        branch_points.dedup();
        let guards = entries().flat_map(|entry| entry.guards.iter().copied()).chain(branch_points.iter().copied());
        let guards = guards.chain(keyed_joins().flat_map(|join| join.extra_operands.iter().copied()));
        let guards = guards.chain(postings.operands.iter().copied());
        let guards = guards.chain(postings.group_contexts.iter().map(|node| existence_key(*node)));
        let (guard_nodes, guard_probes): (Vec<u64>, Vec<u64>) = guards.partition(|key| is_existence(*key));
        let mut guard_nodes: Vec<TrieNode> = guard_nodes.into_iter().map(node_of).collect();
        guard_nodes.sort_unstable();
        guard_nodes.dedup();
        guard_nodes.sort_unstable_by_key(|node| (suffixes[*node as usize], *node));
        let posted = || postings.posted.iter().map(|entry| (entry.run.row, entry.posting_key.key));
        // `freeze` has already sorted the rows for locality.
        let mut existence: Vec<(u32, u64)> = posted().filter(|(_, key)| is_existence(*key)).collect();
        existence.sort_unstable();
        let mut nodes = vec![NO_POSTING; suffixes.len()];
        let mut existence_count = 0;
        for node in existence.into_iter().map(|(_, key)| node_of(key)).chain(guard_nodes) {
            let posting = &mut nodes[node as usize];
            if *posting == NO_POSTING {
                *posting = existence_count;
                existence_count += 1;
            }
        }
        let posted = posted().map(|(_, key)| key).filter(|key| !is_existence(*key));
        let mut probes: Vec<u64> = posted.chain(guard_probes).collect();
        probes.sort_unstable();
        probes.dedup();
        PostingNumbers { nodes, existence_count: existence_count as usize, probes, branch_points }
    }

    fn count(&self) -> usize {
        self.existence_count + self.probes.len()
    }

    fn posting(&self, key: u64) -> Posting {
        if is_existence(key) {
            return self.nodes[node_of(key) as usize];
        }
        (self.existence_count + self.probes.binary_search(&key).expect("collected before")) as Posting
    }
}

/// Encodes the [`Guard`] of each run, and the deduplicated [`GuardList`]s.
#[derive(Default)]
struct GuardWriter<'a> {
    keyed_joins: &'a [KeyedJoin],
    guards: Vec<Guard>,
    lists: Vec<u32>,
    list_offsets: HashMap<Vec<u32>, u32, FixedState>,
    /// For each structural join, the keys and the number of the last guard written. A guard without constants serves
    /// many runs.
    latest: Vec<Option<(&'a ProbeKeys, u32)>>,
}

impl<'a> GuardWriter<'a> {
    /// Encodes the guard of an entry, and returns the entry's run with the guard's number filled in.
    fn guarded_run(&mut self, entry: &'a PostingEntry, numbering: &PostingNumbers) -> RowRun {
        let mut run = entry.run;
        let join = self.keyed_joins.get(entry.join as usize);
        if entry.guards.is_empty() && join.is_none() {
            return run;
        }
        if let Some(latest) = self.latest.get_mut(entry.join as usize) {
            match *latest {
                Some((keys, guard)) if *keys == entry.guards => {
                    run.guard = guard;
                    return run;
                }
                _ => *latest = Some((&entry.guards, self.guards.len() as u32)),
            }
        }
        let posting = |key: &u64| numbering.posting(*key);
        let no_join = KeyedJoin::default();
        let KeyedJoin { branch_points, extra_operands, program, checks, exclusion_contexts } = join.unwrap_or(&no_join);
        let (guards, excluded) = entry.guards.split_at(entry.guards.len() - exclusion_contexts.len());
        let mut first = [NO_POSTING; FIRST_GUARDS];
        for (target, key) in first.iter_mut().zip(guards) {
            *target = posting(key);
        }
        let further_guards = guards.get(FIRST_GUARDS..).unwrap_or_default();
        let list = if further_guards.is_empty() && join.is_none() {
            NO_LIST
        } else {
            let extras_and_checks = extra_operands.len() | checks.len() << GuardList::CHECKS_SHIFT;
            let counts: [usize; GuardList::HEAD] =
                [further_guards.len(), branch_points.len(), extras_and_checks, program.len(), 2 * excluded.len()];
            let mut list: Vec<u32> = counts.iter().map(|count| *count as u32).collect();
            list.extend(further_guards.iter().chain(branch_points).chain(extra_operands).map(posting));
            list.extend(program);
            let pairs = excluded.iter().zip(exclusion_contexts);
            list.extend(pairs.flat_map(|(key, context)| [posting(key), context.as_ref().map_or(NO_POSTING, posting)]));
            list.extend_from_slice(bytemuck::cast_slice(checks));
            // Many rows have the same branches, so equal lists are stored once.
            let lists = &mut self.lists;
            *self.list_offsets.entry(list).or_insert_with_key(|list| {
                lists.extend_from_slice(list);
                (lists.len() - list.len()) as u32
            })
        };
        run.guard = self.guards.len() as u32;
        self.guards.push(Guard { first, list });
        run
    }
}
