//! The *placement* of a subscription: the numbers of its tests, variants and grouped steps.
//!
//! If `[cat = ('c3', 'c8')]` was the third list to be registered, stored nodes call it variant 2. A new process may
//! register the lists in another order. So saved states and the plans of buckets record each placement, and the
//! subscriptions are compiled again if their numbers differ. A saved index records the placements too, so that a restart
//! from an index and a state compiles each subscription once.

use crate::plan::pairs::step_groups::{StepGroupId, StepPlace};
use crate::plan::patterns::split::SplitLevel;
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::subscription::{BlockLayout, Choice, RegisterError, Registration, Subscription, TablePlace};
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use sardonyx_query::syntax::xpath::parser::QueryLimits;

/// These bytes introduce the parts of an encoded placement.
const TABLE_PLACE_TAG: u8 = 0;
const STEP_PLACE_TAG: u8 = 1;
const VARIANTS_TAG: u8 = 2;
const OPTIONAL_TESTS_TAG: u8 = 3;

/// The default shares only thresholds, as all joins did before release 0.5.0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) layout: BlockLayout,
    pub(crate) steps: Vec<StepPlace>,
}

impl Placement {
    /// Encodes the steps, then `identity`, which must have no control characters, and then the layout.
    pub(crate) fn encode(&self, identity: &[u8]) -> Vec<u8> {
        let mut writer = Writer::default();
        for place in &self.steps {
            writer.bytes.push(STEP_PLACE_TAG);
            place.write(&mut writer);
        }
        writer.bytes.extend(identity);
        match &self.layout {
            BlockLayout::Whole => {}
            BlockLayout::Open { choices, numbers } => {
                writer.bytes.push(OPTIONAL_TESTS_TAG);
                writer.block(&Vec::from_iter(choices.iter().map(|choice| *choice as u8)));
                writer.length(numbers.len());
                numbers.iter().for_each(|number| writer.write_u32(*number));
            }
            BlockLayout::Split { levels, numbers } => {
                writer.bytes.push(VARIANTS_TAG);
                writer.block(&Vec::from_iter(levels.iter().map(|level| *level as u8)));
                writer.length(numbers.len());
                numbers.iter().for_each(|number| writer.write_u32(*number));
            }
            BlockLayout::Tables(places) => {
                for place in places {
                    writer.bytes.push(TABLE_PLACE_TAG);
                    writer.write_u32(place.block as u32);
                    writer.write_u64(place.table);
                    writer.write_i64(place.number);
                }
            }
        }
        writer.bytes
    }

    /// Returns the placement and the identity.
    pub(crate) fn decode(mut bytes: &[u8]) -> Read<(Placement, &[u8])> {
        let mut steps = Vec::new();
        while let [STEP_PLACE_TAG, rest @ ..] = bytes {
            steps.push(StepPlace::read(&mut Reader::new(rest))?);
            bytes = &rest[StepPlace::ENCODED_BYTES..];
        }
        let is_layout_tag = |byte: &u8| matches!(*byte, TABLE_PLACE_TAG | VARIANTS_TAG | OPTIONAL_TESTS_TAG);
        let end = bytes.iter().position(is_layout_tag).unwrap_or(bytes.len());
        Ok((Placement { layout: read_layout(&mut Reader::new(&bytes[end..]))?, steps }, &bytes[..end]))
    }
}

fn read_layout(reader: &mut Reader<'_>) -> Read<BlockLayout> {
    let mut places = Vec::new();
    while !reader.is_empty() {
        let tag = reader.take(1)?[0];
        if tag == OPTIONAL_TESTS_TAG {
            let all = [Choice::Structure, Choice::Threshold, Choice::Variant, Choice::Remainder];
            let choices = reader.block()?.iter().map(|choice| all.get(usize::from(*choice)).copied());
            let choices = choices.collect::<Option<_>>().ok_or(Malformed("a condition is shared in an unknown way"))?;
            return Ok(BlockLayout::Open { choices, numbers: reader.list(Reader::read_u32)? });
        }
        if tag == VARIANTS_TAG {
            let all = [SplitLevel::Lists, SplitLevel::Thresholds, SplitLevel::Equalities];
            let levels = reader.block()?.iter().filter_map(|level| all.get(usize::from(*level)).copied()).collect();
            return Ok(BlockLayout::Split { levels, numbers: reader.list(Reader::read_u32)? });
        }
        places.push(TablePlace {
            block: reader.read_u32()? as usize,
            table: reader.read_u64()?,
            number: reader.read_i64()?,
        });
    }
    Ok(if places.is_empty() { BlockLayout::Whole } else { BlockLayout::Tables(places) })
}

/// The placements in a saved index, in the order of its joins. The default is for an index that has none.
#[derive(Debug, Default)]
pub struct IndexPlacements {
    remaining: std::vec::IntoIter<Placement>,
    separate_steps: Vec<(StepGroupId, u8)>,
}

impl IndexPlacements {
    /// Decodes the result of [`Population::index_placements`].
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn read(bytes: &[u8]) -> Read<IndexPlacements> {
        let mut reader = Reader::new(bytes);
        let placements = read_placements(&mut reader)?;
        let separate_steps = reader.list(|reader| {
            let structure = reader.take(size_of::<StepGroupId>())?.try_into().map_err(|_| Malformed("a step group"))?;
            Ok((StepGroupId::from_le_bytes(structure), reader.take(1)?[0]))
        })?;
        Ok(IndexPlacements { remaining: placements.into_iter(), separate_steps })
    }
}

fn read_placements(reader: &mut Reader<'_>) -> Read<Vec<Placement>> {
    reader.list(|reader| Ok(Placement::decode(reader.block()?)?.0))
}

impl Population {
    /// Encodes the [`IndexPlacements`].
    pub fn index_placements(&self) -> Vec<u8> {
        let mut writer = Writer { bytes: self.save_placements() };
        let mut separate_steps = Vec::from_iter(&self.separate_steps);
        separate_steps.sort_unstable();
        writer.length(separate_steps.len());
        for (structure, count) in separate_steps {
            writer.bytes.extend(structure.to_le_bytes());
            writer.bytes.push(*count);
        }
        writer.bytes
    }

    /// Like [`Self::add`], for the next join of a saved index.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn add_saved(&mut self, registration: Registration, saved: &mut IndexPlacements) -> Result<(), RegisterError> {
        let Some(Placement { layout, steps }) = saved.remaining.next() else { return self.add(registration) };
        self.begin_edits();
        for (structure, count) in saved.separate_steps.drain(..) {
            self.separate_steps.insert_mut(structure, count);
        }
        self.insert(registration, Some(&layout), Some(&steps))
    }

    pub(crate) fn placement(&self, subscription: &Subscription) -> Placement {
        Placement { layout: subscription.layout.clone(), steps: self.step_places(subscription) }
    }

    /// Whether the stable names of a subscription's steps depend on other subscriptions.
    pub(crate) fn is_placed(&self, subscription: &Subscription) -> bool {
        self.placement(subscription) != Placement::default()
    }

    /// Encodes all placements, for another process that loads the same index.
    pub fn save_placements(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.length(self.len());
        self.subscriptions.iter().for_each(|(_, subscription)| writer.block(&self.placement(subscription).encode(&[])));
        writer.bytes
    }

    /// Returns a population that extracts the same witnesses as the population whose placements were saved.
    ///
    /// # Errors
    /// If the placements are malformed.
    pub fn with_saved_placements(&self, saved: &[u8]) -> Read<Population> {
        let placements = read_placements(&mut Reader::new(saved))?;
        if placements.len() != self.len() {
            return Err(Malformed("the placements of joins are of another generation of the index"));
        }
        Ok(self.with_placements(|number| placements.get(number as usize).cloned()).unwrap_or_else(|| self.clone()))
    }

    /// Compiles all subscriptions again with the `wanted` placements, and places the others beside them. Returns `None`
    /// if nothing would change. The subscriptions lose their versions.
    ///
    /// The ids of parts depend only on the resulting placements and on the order of the subscriptions. Spark relies on
    /// that when it exchanges and logs witnesses.
    pub(crate) fn with_placements(&self, wanted: impl Fn(SubscriptionId) -> Option<Placement>) -> Option<Population> {
        let mut all: Vec<_> = self.subscriptions.iter().map(|(number, known)| (known, wanted(number))).collect();
        all.iter().find(|(known, wanted)| wanted.as_ref().is_some_and(|wanted| *wanted != self.placement(known)))?;
        if !all.is_sorted_by_key(|(_, wanted)| wanted.is_none()) {
            // The wanted placements come first in a trial, so that no other subscription takes their numbers.
            let (fixed, others): (Vec<_>, Vec<_>) = all.iter().cloned().partition(|(_, wanted)| wanted.is_some());
            let trial = self.compile_again(&[fixed, others].concat());
            for (known, wanted) in &mut all {
                *wanted = trial.find(&known.id).map(|placed| trial.placement(placed));
            }
        }
        let mut placed = self.compile_again(&all);
        placed.finish_edits();
        Some(placed.with_limits(self.limits))
    }

    /// A subscription without a placement is split as before, but gets new numbers.
    fn compile_again(&self, subscriptions: &[(&Subscription, Option<Placement>)]) -> Population {
        let mut placed = Population::new(QueryLimits::STORED, self.cost_limit());
        placed.version = self.version;
        placed.sharing = self.sharing;
        placed.separate_steps = self.separate_steps.clone();
        for (known, wanted) in subscriptions {
            let layout = match (wanted, &known.layout) {
                (Some(wanted), _) => Some(wanted.layout.clone()),
                (None, layout @ (BlockLayout::Open { .. } | BlockLayout::Split { .. })) => {
                    Some(layout.clone().with_numbers(Vec::new()))
                }
                (None, _) => None,
            };
            let steps = wanted.as_ref().map(|wanted| &wanted.steps[..]);
            placed.insert(known.registration(), layout.as_ref(), steps).expect("a query that was compiled before");
            placed.set_warning(&known.id, known.warning.clone());
        }
        placed
    }
}
