//! Turns a [`SegmentBuilder`] into an immutable [`Segment`].
//!
//! Freezing plans each signature, inserts the paths of the plans into the trie, sorts the signatures and their rows,
//! posts each row under its access predicate, and writes the sections of the image.
//!
//! The sort order gives matching its locality. Within a signature, rows are sorted by posting key and guards. The rows
//! of a posting are then consecutive, so their columns can be scanned and their subscriptions returned as ranges.
//! Signatures are sorted by the last steps of their access paths, which the paths of one automaton state have in
//! common, and then by path and constant. A document thus reads a few stretches of memory instead of scattered rows.

use super::access_plan::AccessPlan;
use super::builder::{PendingRow, PendingSignature, SegmentBuilder};
use super::circuits::{CircuitWriter, ResolvedCircuit};
use super::groups::GroupPlan;
use super::live_rows::SignatureRows;
use super::postings::{KeyedJoin, NO_JOIN, PostingKey, PostingsWriter, ProbeKeys, existence_key};
use super::selectivity::Selectivities;
use crate::parallel::run_both;
use crate::paths::{Edge, PathSuffix, TrieBuilder, TrieNode};
use crate::pattern::{Atom, AtomTest, ComputedValue};
use crate::segment::computed::ComputedValuesWriter;
use crate::segment::constants::{self, ConstantSlice, EncodedConstant, StoredConstant};
use crate::segment::image::{ImageWriter, Section};
use crate::segment::predicates::joins::Check;
use crate::segment::predicates::{NO_POSTING, ProbeKind, RangeList, RowRun, hash_slots, probe_key};
use crate::segment::table::{SignatureConstants, Table};
use crate::segment::zones::{self, MIN_ZONED_ROWS, ZONE_ROWS};
use crate::segment::{
    GROUPED, INEXACT_MEMBERS, LOOKED_UP, NARROW, NO_ACCESS, NO_ZONES, PLAIN, SPLIT, Segment, SignatureRecord,
    write_symbols, write_texts,
};
use sardonyx_query::ir::cells::{Cell, NONE, Query};
use sardonyx_query::library::UNICODE_VERSION;
use smallvec::SmallVec;

/// A [`StructuralJoin`](super::access_plan::StructuralJoin) whose paths are resolved to trie nodes.
struct ResolvedJoin {
    branch_points: Vec<TrieNode>,
    extra_operands: Vec<TrieNode>,
    program: Vec<u32>,
    checks: Vec<Check>,
    /// The last guards of the plan are exclusions. For each, the path below which it must not hold, or `None` for the
    /// document node.
    exclusion_contexts: Vec<Option<TrieNode>>,
}

/// An [`AccessPlan`] whose paths and computed values are resolved to trie nodes.
struct ResolvedPlan {
    access_number: u16,
    exact: bool,
    is_looked_up: bool,
    atoms: SmallVec<(TrieNode, AtomTest), 1>,
    guards: Vec<(TrieNode, AtomTest)>,
    join: Option<ResolvedJoin>,
    circuit: Option<Box<ResolvedCircuit>>,
}

impl ResolvedPlan {
    /// Inserts the paths of a plan into the trie. `computed` interns a computed value and returns its number.
    fn new(
        mut plan: AccessPlan,
        trie: &mut TrieBuilder,
        mut computed: impl FnMut(&ComputedValue) -> u32,
    ) -> ResolvedPlan {
        let exclusions = plan.join.iter().flat_map(|join| &join.exclusions);
        plan.guards.extend(exclusions.map(|exclusion| exclusion.atom.clone()));
        let join = plan.join.map(|join| ResolvedJoin {
            branch_points: join.branch_points.iter().map(|path| trie.insert(path)).collect(),
            extra_operands: join.extra_operands.iter().map(|path| trie.insert(path)).collect(),
            program: join.program,
            checks: join.checks,
            exclusion_contexts: {
                let contexts = join.exclusions.iter().map(|exclusion| &exclusion.context);
                contexts.map(|path| (!path.edges.is_empty()).then(|| trie.insert(path))).collect()
            },
        });
        let mut resolve = |atom: Atom| {
            let node = trie.insert(&atom.path);
            let node = atom.value.as_ref().map_or(node, |value| trie.follow(node, Edge::computed(computed(value))));
            (node, atom.test)
        };
        ResolvedPlan {
            access_number: plan.number,
            exact: plan.exact,
            is_looked_up: plan.is_looked_up,
            join,
            atoms: plan.atoms.into_iter().map(&mut resolve).collect(),
            guards: plan.guards.into_iter().map(&mut resolve).collect(),
            circuit: plan.circuit.map(|circuit| Box::new(ResolvedCircuit::new(*circuit, &mut resolve))),
        }
    }

    fn operands(&self) -> &[(TrieNode, AtomTest)] {
        self.circuit.as_ref().map_or(&[], |circuit| &circuit.operands)
    }
}

/// A row of the builder with its sort keys.
#[derive(Clone)]
struct KeyedRow {
    posting_key: PostingKey,
    guards: ProbeKeys,
    row: u32,
    /// The offset of the row's constants, copied from the builder to save a cache miss.
    values: u32,
}

impl KeyedRow {
    fn shares_run_with(&self, other: &KeyedRow) -> bool {
        (self.posting_key, &self.guards) == (other.posting_key, &other.guards)
    }
}

/// Fewer rows or subscriptions are processed on one thread.
const MIN_PARALLEL_ROWS: usize = 1 << 14;

/// Sorts rows by posting key and guards, on two threads if there are many.
fn sort_rows(keyed_rows: &mut [KeyedRow]) {
    let order = |a: &KeyedRow, b: &KeyedRow| (a.posting_key, &a.guards, a.row).cmp(&(b.posting_key, &b.guards, b.row));
    if keyed_rows.len() < MIN_PARALLEL_ROWS {
        return keyed_rows.sort_unstable_by(order);
    }
    let (first, second) = keyed_rows.split_at_mut(keyed_rows.len() / 2);
    run_both(true, || first.sort_unstable_by(order), || second.sort_unstable_by(order));
    // The stable sort detects the two sorted halves and only merges them.
    keyed_rows.sort_by(order);
}

/// The parts of a segment that depend on the final order of the rows, filled one signature at a time.
#[derive(Default)]
struct RowLayout {
    records: Vec<SignatureRecord>,
    columns: Vec<u64>,
    zones: Vec<f32>,
    postings: PostingsWriter,
    circuits: CircuitWriter,
    /// Maps the builder's row numbers to the final ones.
    row_numbers: Vec<u32>,
    row_count: u32,
    /// The number of signatures that precede those of the alternatives.
    written_signatures: u64,
}

impl SegmentBuilder {
    /// Indexes the collected subscriptions. Subscriptions are renumbered, so find them in the segment by id.
    pub fn freeze(mut self) -> Segment {
        let written_rows = self.rows_by_signature();
        let selectivities = Selectivities::new(&self, &written_rows);
        self.split_alternatives(&written_rows, &selectivities);
        let has_merged = self.merge_families();
        let by_signature = if has_merged || !self.entries.is_empty() { self.rows_by_signature() } else { written_rows };
        let mut trie = TrieBuilder::default();
        let mut computed = ComputedValuesWriter::default();
        let groups = GroupPlan::new(&self, &by_signature);
        let access_plans = self.access_plans(&by_signature, &groups, &selectivities).into_iter().enumerate();
        let mut plans: Vec<ResolvedPlan> = access_plans
            .map(|(number, access_plan)| {
                let query = Query { cells: &self.cells, root: self.signatures[number].root };
                ResolvedPlan::new(access_plan, &mut trie, |value| {
                    let first = by_signature.rows(number)[0];
                    computed.intern(&query, value, |slot| self.value(first, slot))
                })
            })
            .collect();
        // The document node is no node of the trie.
        let context_paths = groups.contexts.iter().map(|path| path.as_ref().filter(|path| !path.edges.is_empty()));
        let mut context_nodes: Vec<Option<TrieNode>> = context_paths.map(|path| Some(trie.insert(path?))).collect();
        let (flat, final_nodes) = trie.freeze();
        context_nodes.iter_mut().flatten().for_each(|node| *node = final_nodes[*node as usize]);
        for plan in &mut plans {
            let operands = plan.circuit.iter_mut().flat_map(|circuit| &mut circuit.operands);
            let atoms = plan.atoms.iter_mut().chain(&mut plan.guards).chain(operands).map(|(node, _)| node);
            let join = plan.join.iter_mut().flat_map(
                |ResolvedJoin { branch_points, extra_operands, exclusion_contexts, .. }| {
                    branch_points.iter_mut().chain(extra_operands).chain(exclusion_contexts.iter_mut().flatten())
                },
            );
            for node in atoms.chain(join) {
                *node = final_nodes[*node as usize];
            }
        }
        let suffixes = flat.suffixes();
        let equal_numbers = self.equality_numbers(&by_signature, &plans);
        let mut layout = self.lay_out_rows((&plans, &groups), &by_signature, &equal_numbers, &suffixes);
        layout.postings.group_contexts.extend(context_nodes.iter().flatten());
        let group_sections = groups.encode(&self, &by_signature, &layout.row_numbers);
        drop(groups);
        let (cells, cell_numbers) = self.cells_in_order(&mut layout.records);
        let strings = std::mem::take(&mut self.strings);

        let is_large = self.subscription_rows.len() >= MIN_PARALLEL_ROWS;
        let postings = std::mem::take(&mut layout.postings);
        let write_postings = || {
            let mut writer = ImageWriter::default();
            let (bytes, offsets, slots) = strings.freeze();
            let longest = offsets.windows(2).map(|pair| u64::from(pair[1] - pair[0])).max().unwrap_or(0);
            writer.add(Section::Facts, vec![longest, UNICODE_VERSION, layout.written_signatures]);
            writer.add(Section::StringBytes, bytes);
            writer.add(Section::StringOffsets, offsets);
            writer.add(Section::StringSlots, slots);
            let node_postings = postings.write(&suffixes, &mut writer);
            let posting_of = |context: u32| context_nodes[context as usize].map(|node| node_postings[node as usize]);
            group_sections.write(|context| posting_of(context).unwrap_or(NO_POSTING), &mut writer);
            writer
        };
        let write_ids = || {
            let mut writer = ImageWriter::default();
            self.write_subscriptions(&layout.row_numbers, layout.row_count, &mut writer);
            writer
        };
        let (mut writer, id_sections) = run_both(is_large, write_postings, write_ids);
        writer.append(id_sections);
        writer.add(Section::Numbers, equal_numbers);
        computed.write(&mut writer);
        layout.circuits.write(&cell_numbers, &mut writer);
        writer.add(Section::TrieStarts, flat.starts);
        writer.add(Section::TrieEdges, flat.edges);
        writer.add(Section::Signatures, layout.records);
        writer.add(Section::Columns, layout.columns);
        writer.add(Section::Zones, layout.zones);
        writer.add(Section::Symbols, write_symbols(&self.symbols));
        writer.add(Section::Streams, write_texts(self.streams.texts()));
        writer.add(Section::Prefixes, write_texts(self.prefixes.texts()));
        writer.add(Section::Cells, cells);
        Segment::new(writer.finish())
    }

    /// Sorts signatures and rows, and builds their records, columns, zones and postings in that order.
    fn lay_out_rows(
        &self,
        (plans, groups): (&[ResolvedPlan], &GroupPlan),
        by_signature: &SignatureRows,
        equal_numbers: &[f64],
        suffixes: &[PathSuffix],
    ) -> RowLayout {
        let mut order: Vec<usize> = (0..plans.len()).filter(|number| !by_signature.rows(*number).is_empty()).collect();
        order.sort_by_cached_key(|number| {
            let plan = &plans[*number];
            let first = self.rows[by_signature.rows(*number)[0] as usize];
            let locality = plan
                .atoms
                .first()
                .map(|atom| (suffixes[atom.0 as usize], self.posting_key(first, atom, equal_numbers).locality()));
            (self.signatures[*number].is_alternative, locality)
        });
        let mut layout = RowLayout {
            records: Vec::with_capacity(order.len() + 1),
            columns: Vec::with_capacity(self.values.len() / 2),
            row_numbers: vec![0; self.rows.len()],
            written_signatures: order.partition_point(|number| !self.signatures[*number].is_alternative) as u64,
            ..RowLayout::default()
        };
        let (mut keyed_rows, mut columns): (Vec<KeyedRow>, Vec<StoredConstant>) = Default::default();
        for (number, builder_number) in order.into_iter().enumerate() {
            let plan = &plans[builder_number];
            let signature = &self.signatures[builder_number];
            let grouped = groups.of(builder_number);
            keyed_rows.clear();
            keyed_rows
                .extend(by_signature.rows(builder_number).iter().map(|row| self.keyed_row(*row, plan, equal_numbers)));
            sort_rows(&mut keyed_rows);
            let is_posted = grouped.is_none() && !signature.is_split;
            let has_zones = keyed_rows.len() >= MIN_ZONED_ROWS && signature.slots > 0 && is_posted;
            self.fill_columns(&keyed_rows, signature.slots, &mut columns);
            if has_zones && self.arrange(&mut keyed_rows, signature, &columns) {
                self.fill_columns(&keyed_rows, signature.slots, &mut columns);
            }
            let column = layout.columns.len() as u32;
            let is_narrow = constants::write(&columns, &mut layout.columns);
            let key_slot = grouped.and_then(|grouped| u16::try_from(groups.key_slot(grouped)?).ok());
            layout.records.push(SignatureRecord {
                row: layout.row_count,
                column,
                root: signature.root,
                source: signature.source,
                slots: signature.slots,
                zone: if has_zones { layout.zones.len() as u32 } else { NO_ZONES },
                access_number: key_slot.unwrap_or(plan.access_number),
                flags: if signature.plain { PLAIN } else { 0 }
                    | if signature.is_split { SPLIT } else { 0 }
                    | if is_narrow { NARROW } else { 0 }
                    | if plan.is_looked_up || key_slot.is_some() { LOOKED_UP } else { 0 }
                    | grouped.map_or(0, |grouped| if grouped.is_exact { GROUPED } else { GROUPED | INEXACT_MEMBERS }),
            });
            for (row, final_row) in keyed_rows.iter().zip(layout.row_count..) {
                layout.row_numbers[row.row as usize] = final_row;
            }
            if is_posted {
                self.post_rows(&keyed_rows, number as u32, plan, equal_numbers, &mut layout);
            }
            if has_zones {
                for column in columns.chunks(keyed_rows.len()) {
                    zones::write(column, &mut layout.zones);
                }
            }
            layout.row_count += keyed_rows.len() as u32;
        }
        layout.records.push(SignatureRecord {
            row: layout.row_count,
            column: layout.columns.len() as u32,
            root: 0,
            source: 0,
            slots: 0,
            zone: NO_ZONES,
            access_number: NO_ACCESS,
            flags: 0,
        });
        layout
    }

    /// Renumbers the cells in order of first use, children before parents, and updates the roots in `records`. Returns
    /// the reordered cells, and the new number of each old cell.
    fn cells_in_order(&self, records: &mut [SignatureRecord]) -> (Vec<Cell>, Vec<u32>) {
        let mut cells: Vec<Cell> = Vec::with_capacity(self.cells.len());
        let mut numbers = vec![NONE; self.cells.len()];
        let mut stack = Vec::new();
        let Some((_, signatures)) = records.split_last_mut() else { return (cells, numbers) };
        // Matching reads only the normal forms, so their cells are kept together at the front.
        let (roots, sources): (Vec<_>, Vec<_>) =
            signatures.iter_mut().map(|record| (&mut record.root, &mut record.source)).unzip();
        for root in roots.into_iter().chain(sources) {
            stack.push(*root);
            while let Some(id) = stack.last().copied() {
                let before = stack.len();
                let cell = self.cells[id as usize];
                if numbers[id as usize] == NONE {
                    cell.map_references(|reference| {
                        if numbers[reference as usize] == NONE {
                            stack.push(reference);
                        }
                        reference
                    });
                }
                if stack.len() == before {
                    stack.pop();
                    if numbers[id as usize] == NONE {
                        numbers[id as usize] = cells.len() as u32;
                        cells.push(cell.map_references(|reference| numbers[reference as usize]));
                    }
                }
            }
            *root = numbers[*root as usize];
        }
        (cells, numbers)
    }

    fn keyed_row(&self, row: u32, plan: &ResolvedPlan, equal_numbers: &[f64]) -> KeyedRow {
        let pending_row = self.rows[row as usize];
        let posting_key =
            plan.atoms.first().map_or(PostingKey::ALWAYS, |atom| self.posting_key(pending_row, atom, equal_numbers));
        let guards = plan.guards.iter().map(|atom| self.posting_key(pending_row, atom, equal_numbers).key).collect();
        KeyedRow { posting_key, guards, row, values: pending_row.values }
    }

    /// Replaces `columns` with the constants of the rows in column-major order.
    fn fill_columns(&self, keyed_rows: &[KeyedRow], slots: u32, columns: &mut Vec<StoredConstant>) {
        columns.clear();
        columns.resize(keyed_rows.len() * slots as usize, StoredConstant::number(0.0));
        // Read row by row, since the builder stores the constants of a row together.
        for (at, row) in keyed_rows.iter().enumerate() {
            for (slot, value) in self.values[row.values as usize..][..slots as usize].iter().enumerate() {
                columns[slot * keyed_rows.len() + at] = *value;
            }
        }
    }

    /// Reorders each long run so that rows with similar constants share a zone. Returns false if no run is longer than
    /// one zone, so that nothing moved.
    fn arrange(&self, keyed_rows: &mut [KeyedRow], signature: &PendingSignature, columns: &[StoredConstant]) -> bool {
        if keyed_rows.chunk_by(KeyedRow::shares_run_with).all(|group| group.len() <= ZONE_ROWS) {
            return false;
        }
        let constants = SignatureConstants {
            query: Query { cells: &self.cells, root: signature.root },
            strings: self.strings.numbered(),
            rows: keyed_rows.len(),
            slots: signature.slots,
            values: ConstantSlice::Wide(columns),
            zones: None,
        };
        let dimensions = Table::new(&constants).dimensions(&constants);
        let arrange = |keyed_rows: &mut [KeyedRow], mut start: usize| {
            for group in keyed_rows.chunk_by_mut(KeyedRow::shares_run_with) {
                if group.len() > ZONE_ROWS {
                    let mut order: Vec<u32> = (start as u32..).take(group.len()).collect();
                    zones::arrange(&mut order, start, &dimensions);
                    // The rows of a run have equal keys, so only these two fields have to move.
                    let ordered = order.iter().map(|at| &group[*at as usize - start]);
                    let rows: Vec<(u32, u32)> = ordered.map(|keyed| (keyed.row, keyed.values)).collect();
                    group.iter_mut().zip(rows).for_each(|(keyed, row)| (keyed.row, keyed.values) = row);
                }
                start += group.len();
            }
        };
        let mut middle = if keyed_rows.len() < MIN_PARALLEL_ROWS { keyed_rows.len() } else { keyed_rows.len() / 2 };
        while middle < keyed_rows.len() && keyed_rows[middle].shares_run_with(&keyed_rows[middle - 1]) {
            middle += 1;
        }
        let (first, second) = keyed_rows.split_at_mut(middle);
        run_both(!second.is_empty(), || arrange(first, 0), || arrange(second, middle));
        true
    }

    /// Posts the sorted rows of a signature under each access atom, and adds their circuit operands.
    fn post_rows(
        &self,
        keyed_rows: &[KeyedRow],
        signature: u32,
        plan: &ResolvedPlan,
        equal_numbers: &[f64],
        layout: &mut RowLayout,
    ) {
        let shared = plan.atoms.len() > 1;
        let keys = |nodes: &[TrieNode]| nodes.iter().map(|node| existence_key(*node)).collect();
        let join = plan.join.as_ref().map_or(NO_JOIN, |join| {
            layout.postings.add_join(KeyedJoin {
                branch_points: keys(&join.branch_points),
                extra_operands: keys(&join.extra_operands),
                program: join.program.clone(),
                checks: join.checks.clone(),
                exclusion_contexts: join.exclusion_contexts.iter().map(|node| node.map(existence_key)).collect(),
            })
        });
        if let Some(circuit) = &plan.circuit {
            let PostingsWriter { operands, recorded_operands, .. } = &mut layout.postings;
            layout.circuits.add(signature, circuit, operands.len());
            recorded_operands.extend(circuit.recorded_operands());
            for row in keyed_rows.iter().map(|row| PendingRow { signature, values: row.values }) {
                operands.extend(circuit.operands.iter().map(|atom| self.posting_key(row, atom, equal_numbers).key));
            }
        }
        for (at, row) in keyed_rows.iter().enumerate() {
            let number = layout.row_count + at as u32;
            let run = RowRun::new(number, 1, signature, shared, plan.exact, plan.join.is_some());
            layout.postings.add(row.posting_key, run, &row.guards, join);
            for atom in plan.atoms.iter().skip(1) {
                let posting_key = self.posting_key(self.rows[row.row as usize], atom, equal_numbers);
                layout.postings.add(posting_key, run, &row.guards, join);
            }
        }
    }

    /// The distinct constants of all numeric equalities, ascending. Probe keys refer to a number by its position in
    /// this list.
    fn equality_numbers(&self, by_signature: &SignatureRows, plans: &[ResolvedPlan]) -> Vec<f64> {
        let mut numbers = Vec::new();
        for (signature, plan) in plans.iter().enumerate() {
            let rows = by_signature.rows(signature);
            for (_, test) in plan.atoms.iter().chain(&plan.guards).chain(plan.operands()) {
                if let AtomTest::NumberEqual(slot) = test {
                    numbers.extend(rows.iter().map(|row| self.value(*row, *slot).as_number()));
                }
            }
        }
        numbers.sort_unstable_by(f64::total_cmp);
        numbers.dedup();
        numbers
    }

    /// The key of an atom, given the constants of one row.
    fn posting_key(&self, row: PendingRow, (node, test): &(TrieNode, AtomTest), equal_numbers: &[f64]) -> PostingKey {
        let value = |slot: u32| self.values[(row.values + slot) as usize];
        let string = |slot: u32| value(slot).as_string().expect("string slots hold strings");
        let probe = |kind, constant| PostingKey::probe(probe_key(*node, kind, constant));
        match *test {
            // `!=` cannot be looked up by value, so the row is posted under the existence of the path.
            AtomTest::Exists | AtomTest::Unequal(_) => PostingKey::probe(existence_key(*node)),
            AtomTest::StringEqual(slot) => probe(ProbeKind::StringEqual, string(slot)),
            AtomTest::Contains(slot) => probe(ProbeKind::Contains, string(slot)),
            AtomTest::StartsWith(slot) => probe(ProbeKind::StartsWith, string(slot)),
            AtomTest::NumberEqual(slot) => {
                let number = value(slot).as_number();
                let at = equal_numbers.binary_search_by(|known| known.total_cmp(&number)).expect("collected before");
                probe(ProbeKind::NumberEqual, at as u32)
            }
            AtomTest::Range(op, slot) => PostingKey::range(*node, RangeList::number(op), value(slot).as_number()),
            AtomTest::OneOf(..) => unreachable!("the plan has expanded each list into equalities"),
        }
    }

    /// Renumbers the subscriptions and entries in row order, and writes their ids, streams, namespace bindings and origins.
    fn write_subscriptions(&self, row_numbers: &[u32], row_count: u32, writer: &mut ImageWriter) {
        // A counting sort by row, which is stable and takes linear time.
        let mut starts = vec![0u32; row_count as usize + 1];
        let rows = || self.subscription_rows.iter().chain(self.entries.iter().map(|entry| &entry.row));
        for row in rows() {
            starts[row_numbers[*row as usize] as usize + 1] += 1;
        }
        for at in 0..row_count as usize {
            starts[at + 1] += starts[at];
        }
        let mut next = starts.clone();
        let mut order = vec![0u32; self.subscription_rows.len() + self.entries.len()];
        for (number, row) in rows().enumerate() {
            let position = &mut next[row_numbers[*row as usize] as usize];
            order[*position as usize] = number as u32;
            *position += 1;
        }
        let entries = order.split_off(self.subscription_rows.len());
        if !entries.is_empty() {
            let mut final_numbers = vec![0u32; order.len()];
            order.iter().zip(0..).for_each(|(number, final_number)| final_numbers[*number as usize] = final_number);
            let origin = |entry: u32| final_numbers[self.entries[entry as usize - order.len()].subscription as usize];
            writer.add(Section::EntryOrigins, entries.into_iter().map(origin).collect());
        }
        let mut bytes = Vec::with_capacity(self.ids.byte_count());
        let mut offsets = Vec::with_capacity(order.len() + 1);
        offsets.push(0u32);
        for number in &order {
            bytes.extend_from_slice(self.ids.bytes_of(*number));
            offsets.push(bytes.len() as u32);
        }
        if let Some(first_shared_row) = starts.windows(2).position(|bounds| bounds[1] - bounds[0] > 1) {
            writer.add(Section::RowSubscriptions, starts.split_off(first_shared_row));
        }
        writer.add(Section::IdSlots, hash_slots(&bytes, &offsets));
        writer.add(Section::IdBytes, bytes);
        writer.add(Section::IdOffsets, offsets);
        writer.add(Section::SubscriptionStreams, self.streams.in_order(&order));
        writer.add(Section::SubscriptionPrefixes, self.prefixes.in_order(&order));
    }
}
