//! The stored format of a partition plan: what the next plan inherits.

use crate::plan::identity::placements::{Placement, SplitLayoutReader};
use crate::plan::subscription::Subscription;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_128;

pub(crate) const MAGIC: &[u8; 8] = b"SDXPLAN6";

/// The saved entry of one subscription in a plan.
#[derive(Default)]
pub(crate) struct PlanEntry {
    pub(super) since: u64,
    pub(super) is_serial: bool,
    /// The shortened stable names of the key's edges, for a single `JOIN` or `FOLLOWED BY`.
    pub(crate) key: Vec<u64>,
    /// A hash of the id and the meaning, which finds the entry after a rewording. Zero if it is unknown.
    pub(crate) meaning: u128,
    /// See [`super::quiet_names::NamedMember::names`].
    pub(crate) quiet_names: Vec<u64>,
    pub(super) placement: Placement,
}

impl PlanEntry {
    /// Reads the identity and the first three fields. The other fields follow those of all entries.
    pub(crate) fn read_start(reader: &mut Reader<'_>) -> Read<([u8; 16], PlanEntry)> {
        let identity = read_hash(reader)?;
        let (since, is_serial) = (reader.read_u64()?, reader.take(1)?[0] != 0);
        Ok((identity, PlanEntry { since, is_serial, key: reader.list(Reader::read_u64)?, ..PlanEntry::default() }))
    }
}

pub(crate) fn read_hash(reader: &mut Reader<'_>) -> Read<[u8; 16]> {
    reader.take(16)?.try_into().map_err(|_| Malformed("a hash"))
}

/// By the [`identity`] of their subscriptions.
pub(super) type PlanEntries = BTreeMap<[u8; 16], PlanEntry>;

pub(crate) struct SavedPlan {
    pub(crate) version: u64,
    /// The joins up to this version ran before their beginnings (`time/beginnings.rs`) were recorded. Usually zero.
    pub(crate) last_without_beginning: u64,
    /// The tuples up to this version may be stored under former names of their steps. Usually zero.
    pub(crate) last_with_former_names: u64,
    pub(crate) entries: PlanEntries,
}

impl SavedPlan {
    /// The predecessor of a first plan. `lost_plans` bounds the number of earlier plans, whose tuples become garbage.
    pub(crate) fn empty(lost_plans: u64) -> SavedPlan {
        SavedPlan {
            version: lost_plans + 1,
            last_without_beginning: 0,
            last_with_former_names: 0,
            entries: PlanEntries::new(),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer { bytes: MAGIC.to_vec() };
        writer.write_u64(self.version);
        writer.length(self.entries.len());
        for (identity, entry) in &self.entries {
            writer.bytes.extend(identity);
            writer.write_u64(entry.since);
            writer.bytes.push(u8::from(entry.is_serial));
            writer.length(entry.key.len());
            entry.key.iter().for_each(|name| writer.write_u64(*name));
        }
        self.entries.values().for_each(|entry| writer.bytes.extend(entry.meaning.to_le_bytes()));
        for entry in self.entries.values() {
            writer.length(entry.quiet_names.len());
            entry.quiet_names.iter().for_each(|name| writer.write_u64(*name));
        }
        writer.write_u64(self.last_without_beginning);
        self.entries.values().for_each(|entry| writer.block(&entry.placement.encode(&[])));
        writer.write_u64(self.last_with_former_names);
        writer.bytes
    }

    /// Decodes the bytes after the magic string.
    pub(crate) fn read(reader: &mut Reader<'_>, read_split: SplitLayoutReader) -> Read<SavedPlan> {
        let (version, mut entries) = (reader.read_u64()?, reader.list(PlanEntry::read_start)?);
        for (_, entry) in &mut entries {
            entry.meaning = u128::from_le_bytes(read_hash(reader)?);
        }
        for (_, entry) in &mut entries {
            entry.quiet_names = reader.list(Reader::read_u64)?;
        }
        let last_without_beginning = reader.read_u64()?;
        for (_, entry) in &mut entries {
            entry.placement = Placement::decode(reader.block()?, read_split)?.0;
        }
        let last_with_former_names = if reader.is_empty() { version } else { reader.read_u64()? };
        Ok(SavedPlan {
            version,
            last_without_beginning,
            last_with_former_names,
            entries: entries.into_iter().collect(),
        })
    }
}

/// A hash of the id, the text, the stream and the namespaces of a subscription.
pub(crate) fn identity(subscription: &Subscription) -> [u8; 16] {
    let mut writer = Writer::default();
    writer.block(subscription.id.as_bytes());
    writer.block(subscription.query.as_bytes());
    writer.option(subscription.stream.as_deref().map(str::as_bytes), Writer::block);
    for (prefix, uri) in subscription.namespaces.iter() {
        writer.block(prefix.as_bytes());
        writer.block(uri.as_bytes());
    }
    xxh3_128(&writer.bytes).to_le_bytes()
}
