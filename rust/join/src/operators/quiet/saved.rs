//! Encodes the log of quiet periods as a section of a saved state.
//!
//! A group is saved with the ids of its members, and restored for their current groups. An
//! audience says nothing about the members of another saved group, so if two groups have become one, each member gets bursts.

use super::QuietPeriods;
use super::burst::{read_notification, write_notification};
use super::log::{GroupLimits, keys_of};
use super::timeline::{HeldResult, TimelineEntry};
use crate::collections::point_sets::PointSet;
use crate::plan::population::Population;
use crate::plan::quiet::members::Audience;
use crate::time::timers::Timers;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl TimelineEntry {
    /// Saved states and the segments of buckets share this encoding.
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_i64(self.time);
        writer.bytes.push(self.is_released.into());
        writer.write_i64(self.audience.last_version);
        self.audience.points.write(writer);
        writer.length(self.held.len());
        for held in &self.held {
            write_notification(writer, &held.notification);
            writer.block(&held.id_suffix);
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<TimelineEntry> {
        let (time, is_released) = (reader.read_i64()?, reader.take(1)?[0] != 0);
        let audience = Audience { last_version: reader.read_i64()?, points: PointSet::read(reader)? };
        let held = reader.list(|reader| {
            let notification = read_notification(reader, Arc::default(), [0; 16], time)?;
            Ok(HeldResult { notification, id_suffix: reader.block()?.into() })
        })?;
        Ok(TimelineEntry { time, audience, is_released, held })
    }
}

impl QuietPeriods {
    /// Everything is sorted, so equal states give equal bytes.
    pub(crate) fn save_log(&self, population: &Population) -> Writer {
        let groups = self.log.groups.keys().filter_map(|id| {
            let members = population.quiet_groups.get(*id)?.members();
            Some((members.map(|number| &*population.subscriptions()[number].id).collect::<BTreeSet<_>>(), *id))
        });
        let mut writer = Writer::default();
        for (members, id) in groups.collect::<BTreeMap<_, _>>() {
            writer.length(members.len());
            members.iter().for_each(|member| writer.block(member.as_bytes()));
            let timelines = self.log.timelines.range(keys_of(id));
            writer.length(timelines.clone().count());
            for (_, timeline) in timelines {
                writer.block(timeline.values.as_bytes());
                writer.length(timeline.entries.len());
                timeline.entries.iter().for_each(|entry| entry.write(&mut writer));
            }
        }
        writer
    }

    /// Decodes [`Self::save_log`], for the subscription ids for which `continues` holds.
    pub(crate) fn restore_log(
        &mut self,
        population: &Population,
        reader: &mut Reader<'_>,
        continues: impl Fn(&str) -> bool,
        timers: &mut Timers,
    ) -> Read<()> {
        while !reader.is_empty() {
            let members = reader.list(Reader::text)?.into_iter().filter(|id| continues(id));
            let mut by_group = BTreeMap::<_, Vec<_>>::new();
            for member in members.filter_map(|id| population.find(id)) {
                by_group.entry(member.quiet_group).or_default().push(member);
            }
            let timelines =
                reader.list(|reader| Ok((Arc::<str>::from(reader.text()?), reader.list(TimelineEntry::read)?)))?;
            for (id, members) in by_group {
                let Some((id, group)) = id.and_then(|id| Some((id, population.quiet_groups.get(id)?))) else {
                    continue;
                };
                let continuing = group.members().filter(|number| continues(&population.subscriptions()[*number].id));
                let has_strangers = continuing.count() > members.len();
                for (values, entries) in &timelines {
                    for entry in entries {
                        if has_strangers {
                            let bursts =
                                members.iter().filter_map(|member| entry.burst_for(population, member, values));
                            bursts.for_each(|burst| self.merge(burst, timers));
                            continue;
                        }
                        if entry.audience.points.width() > group.tree(population).corners().0.len() {
                            return Err(Malformed("a quiet period has other thresholds than its subscription"));
                        }
                        self.log.insert(GroupLimits::unknown(group.stream_set), (id, values.clone(), entry.clone()));
                        self.update_timer(group.stream_set, entry.time, timers);
                    }
                }
            }
        }
        Ok(())
    }
}
