//! Limits a possible loss to the queries that would have accepted the lost node.
//!
//! A late line of the category `c3` must not make the results of other categories uncertain, although all categories
//! share one source. So its loss is recorded under a *derived subject*, which hashes the subject with the measures of the
//! line. A query looks up the derived subjects whose measures admit its bounds.

use crate::collections::number_sets::SetPool;
use crate::extract::witnesses::Witness;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::OperandId;
use crate::plan::patterns::bounds::Bound;
use crate::plan::patterns::measures::Measure;
use crate::plan::population::Population;
use crate::state::State;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Beyond either limit, a further loss affects all queries that look up its subject.
const MAX_RECORDS: usize = 65_536;
const MAX_RECORDS_OF_SUBJECT: usize = 64;
/// New sets are recorded only while all sets take less than `state_bytes` divided by this.
const STATE_DIVISOR: usize = 8;

#[derive(Clone, Debug)]
struct LostNode {
    measures: Vec<(OperandId, Measure)>,
    /// The last watermark at which a loss with these measures matters.
    until: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LostMeasures {
    /// By subject and derived subject.
    records: BTreeMap<(u64, u64), LostNode>,
    next_sweep: Option<i64>,
}

impl LostMeasures {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn derived_from(&self, subject: u64) -> impl Iterator<Item = (u64, &LostNode)> {
        self.records.range((subject, 0)..=(subject, u64::MAX)).map(|((_, derived), node)| (*derived, node))
    }

    /// Returns `subject`, and the subjects derived from it that affect a block with these bounds.
    pub(crate) fn subjects(
        &self,
        population: &Population,
        subject: u64,
        bounds: &[Bound],
    ) -> impl Iterator<Item = u64> {
        let admits = |(operand, measure): &(OperandId, Measure)| {
            bounds.iter().all(|bound| bound.dimension.operand != *operand || measure.admits(bound.min))
        };
        let derived = self.derived_from(subject).filter(move |(_, node)| node.measures.iter().all(admits));
        // A stored loss in a pattern table may have the subject of an aligned block of its entries.
        let blocks = population
            .entry_number(bounds)
            .into_iter()
            .flat_map(|number| (0..=62).map(move |level| [number >> level, level]));
        let of_blocks = blocks.map(move |block| xxh3_64_with_seed(block.map(i64::to_le_bytes).as_flattened(), subject));
        std::iter::once(subject).chain(derived.map(|(derived, _)| derived)).chain(of_blocks)
    }

    /// This scans all records, so it runs only when the records left by the previous scan have expired.
    pub(crate) fn expire(&mut self, watermark: i64) {
        if self.next_sweep.is_some_and(|sweep| sweep < watermark) {
            self.records.retain(|_, node| node.until >= watermark);
            self.next_sweep = self.records.values().map(|node| node.until).filter(|until| *until < i64::MAX).max();
        }
    }

    fn insert(&mut self, subjects: (u64, u64), mut node: LostNode) {
        self.next_sweep = self.next_sweep.or((node.until < i64::MAX).then_some(node.until));
        node.until = self.records.get(&subjects).map_or(node.until, |known| known.until.max(node.until));
        self.records.insert(subjects, node);
    }

    /// Returns the records that `known` lacks, or has with an earlier expiry.
    pub(crate) fn without(&self, known: &LostMeasures) -> LostMeasures {
        let mut new = self.clone();
        new.records.retain(|subjects, node| known.records.get(subjects).is_none_or(|other| other.until < node.until));
        new
    }

    /// The last watermark at which any record matters.
    pub(crate) fn until(&self) -> Option<i64> {
        self.records.values().map(|node| node.until).max()
    }

    pub(crate) fn measures(&self) -> impl Iterator<Item = &(OperandId, Measure)> {
        self.records.values().flat_map(|node| &node.measures)
    }

    /// `translate` maps an operand to its saved id, or to `None` if it is gone.
    pub(crate) fn save(&self, mut translate: impl FnMut(OperandId) -> Option<u32>) -> Writer {
        let mut writer = Writer::default();
        for ((subject, derived), node) in &self.records {
            writer.write_u64(*subject);
            writer.write_u64(*derived);
            writer.write_i64(node.until);
            writer.length(node.measures.len());
            for (operand, measure) in &node.measures {
                writer.option(translate(*operand), Writer::write_u32);
                measure.write(&mut writer);
            }
        }
        writer
    }

    pub(crate) fn restore(
        &mut self,
        reader: &mut Reader<'_>,
        sets: &SetPool,
        translate: impl Fn(u32) -> Option<OperandId>,
    ) -> Read<()> {
        while !reader.is_empty() {
            let (subjects, until) = ((reader.read_u64()?, reader.read_u64()?), reader.read_i64()?);
            let measures = reader.list(|reader| {
                Ok(reader.option(Reader::read_u32)?.and_then(&translate).zip(Some(Measure::read(reader, sets)?)))
            })?;
            self.insert(subjects, LostNode { measures: measures.into_iter().flatten().collect(), until });
        }
        Ok(())
    }
}

impl State {
    /// Returns the subject under which to record the loss of a value at one binding of a witness.
    ///
    /// Only the measures of that binding and of its ancestors count. At a node without tests they count only
    /// `with_thresholds`, because each distinct number needs a record of its own.
    pub(super) fn derive_subject(
        &mut self,
        population: &Population,
        (witness, binding): (&Witness<'_>, u32),
        subject: u64,
        until: i64,
        with_thresholds: bool,
    ) -> u64 {
        let (mut measures, mut encoded) = (Vec::new(), Writer::default());
        for at in std::iter::successors(Some(binding), |at| (*at > 0).then(|| witness.bindings[*at as usize].parent)) {
            let id = witness.bindings[at as usize].pattern_node;
            let node = population.parts().pattern_nodes.get(id);
            let node =
                node.filter(|node| with_thresholds || !node.test_operands().is_empty() || population.is_split(id));
            for operand in node.iter().flat_map(|node| node.operands.iter().copied()) {
                let position =
                    witness.values.binary_search_by_key(&(operand, at), |value| (value.operand, value.binding));
                if let (Ok(position), Some(_)) =
                    (position, population.parts().operands[operand].reading.measure_number())
                {
                    let measure = match witness.values[position].value.measure() {
                        Measure::Among(set) => Measure::Among(self.values.sets.intern(&set)),
                        limit => limit,
                    };
                    // A bucket keeps derived subjects across populations, which number their operands differently.
                    encoded.bytes.extend(StableNames::new(population).operand(operand));
                    measure.write(&mut encoded);
                    measures.push((operand, measure));
                }
            }
        }
        let (derived, lost) = (xxh3_64_with_seed(&encoded.bytes, subject), &mut self.lost_measures);
        let has_room = lost.records.len() < MAX_RECORDS
            && lost.derived_from(subject).count() < MAX_RECORDS_OF_SUBJECT
            && self.values.sets.memory_bytes() < self.settings.state_bytes / STATE_DIVISOR;
        if measures.is_empty() || !(has_room || lost.records.contains_key(&(subject, derived))) {
            return subject;
        }
        lost.insert((subject, derived), LostNode { measures, until });
        derived
    }
}
