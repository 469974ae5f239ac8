//! The *placement* of a subscription: the numbers of its tests, variants and grouped steps.
//!
//! If `[cat = ('c3', 'c8')]` was the third list to be registered, stored nodes call it variant 2. A new process may
//! register the lists in another order. So saved states and the plans of buckets record each placement, and the
//! subscriptions are compiled again if their numbers differ. A saved index records the placements too, so that a restart
//! from an index and a state compiles each subscription once.

use crate::plan::pairs::step_groups::{StepGroupId, StepPlace, StepPlacing};
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::subscription::{BlockLayout, Choice, RegisterError, Registration, Subscription};
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use sardonyx_query::syntax::xpath::parser::QueryLimits;

/// These bytes introduce the parts of an encoded placement. The other bytes below 4 begin the layouts of splitters.
const STEP_PLACE_TAG: u8 = 1;
const OPTIONAL_TESTS_TAG: u8 = 3;

/// Decodes a [`BlockLayout::Split`], from its first byte on.
pub(crate) type SplitLayoutReader = fn(&mut Reader<'_>) -> Read<BlockLayout>;

/// The default shares only thresholds.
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
            BlockLayout::Open { choices, .. } => {
                writer.bytes.push(OPTIONAL_TESTS_TAG);
                writer.block(&Vec::from_iter(choices.iter().map(|choice| *choice as u8)));
            }
            BlockLayout::Split { splitter, .. } => writer.bytes.extend(splitter.encode()),
        }
        if let Some(numbers) = self.layout.numbers() {
            writer.length(numbers.len());
            numbers.iter().for_each(|number| writer.write_u32(*number));
        }
        writer.bytes
    }

    /// Returns the placement and the identity.
    pub(crate) fn decode(mut bytes: &[u8], read_split: SplitLayoutReader) -> Read<(Placement, &[u8])> {
        let mut steps = Vec::new();
        while let [STEP_PLACE_TAG, rest @ ..] = bytes {
            steps.push(StepPlace::read(&mut Reader::new(rest))?);
            bytes = &rest[StepPlace::ENCODED_BYTES..];
        }
        let end = bytes.iter().position(|byte| *byte <= OPTIONAL_TESTS_TAG).unwrap_or(bytes.len());
        let (identity, layout) = bytes.split_at(end);
        let layout = match layout {
            [] => BlockLayout::Whole,
            [OPTIONAL_TESTS_TAG, rest @ ..] => read_open_layout(&mut Reader::new(rest))?,
            _ => read_split(&mut Reader::new(layout))?,
        };
        Ok((Placement { layout, steps }, identity))
    }

    /// Decodes [`Population::save_placements`].
    pub(crate) fn read_all(reader: &mut Reader<'_>, read_split: SplitLayoutReader) -> Read<Vec<Placement>> {
        reader.list(|reader| Ok(Placement::decode(reader.block()?, read_split)?.0))
    }

    /// Encodes the placements of all subscriptions of a population, in their order.
    pub(crate) fn encode_all(placements: impl Iterator<Item = Placement>) -> Vec<u8> {
        let (mut writer, placements) = (Writer::default(), Vec::from_iter(placements));
        writer.length(placements.len());
        placements.iter().for_each(|placement| writer.block(&placement.encode(&[])));
        writer.bytes
    }
}

fn read_open_layout(reader: &mut Reader<'_>) -> Read<BlockLayout> {
    let all = [Choice::Structure, Choice::Threshold, Choice::Variant, Choice::Remainder, Choice::Search];
    let choices = reader.block()?.iter().map(|choice| all.get(usize::from(*choice)).copied());
    let choices = choices.collect::<Option<_>>().ok_or(Malformed("a condition is shared in an unknown way"))?;
    Ok(BlockLayout::Open { choices, numbers: reader.list(Reader::read_u32)? })
}

/// The placements in a saved index, in the order of its joins. The default is for an index that has none.
#[derive(Debug, Default)]
pub struct IndexPlacements {
    remaining: std::vec::IntoIter<Placement>,
    separate_steps: Vec<(StepGroupId, u8)>,
}

impl IndexPlacements {
    /// Decodes the result of [`Population::index_placements`].
    pub(crate) fn read(bytes: &[u8], read_split: SplitLayoutReader) -> Read<IndexPlacements> {
        let mut reader = Reader::new(bytes);
        let placements = Placement::read_all(&mut reader, read_split)?;
        let separate_steps = reader.list(|reader| {
            let structure = reader.take(size_of::<StepGroupId>())?.try_into().map_err(|_| Malformed("a step group"))?;
            Ok((StepGroupId::from_le_bytes(structure), reader.take(1)?[0]))
        })?;
        Ok(IndexPlacements { remaining: placements.into_iter(), separate_steps })
    }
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
        self.insert(registration, Some(&layout), StepPlacing::Fixed(&steps))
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
        Placement::encode_all(self.subscriptions.iter().map(|(_, subscription)| self.placement(subscription)))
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

    /// An empty population in which the subscriptions of this one can be compiled again.
    pub(crate) fn emptied(&self) -> Population {
        let mut empty = Population::new(QueryLimits::STORED, self.cost_limit());
        empty.version = self.version;
        empty.sharing = self.sharing;
        empty.separate_steps = self.separate_steps.clone();
        empty
    }

    /// A subscription without a placement is split as before, but gets new numbers.
    fn compile_again(&self, subscriptions: &[(&Subscription, Option<Placement>)]) -> Population {
        let mut placed = self.emptied();
        for (known, wanted) in subscriptions {
            let (layout, steps) = match wanted {
                Some(wanted) => (Some(wanted.layout.clone()), StepPlacing::Fixed(&wanted.steps)),
                None => (known.layout.unnumbered(), self.step_placing()),
            };
            placed.insert(known.registration(), layout.as_ref(), steps).expect("a query that was compiled before");
            placed.set_warning(&known.id, known.warning.clone());
        }
        placed
    }
}
