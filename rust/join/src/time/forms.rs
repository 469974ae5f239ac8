//! Decides which times can be compared, by the *form* in which each was written.
//!
//! Local times without a `time_zone` count as UTC. That is right while all times of a stream set are local and lie in
//! the past, as in a replay. Beside the real clock or a time with a zone it would be a guess, so the document is refused.
//! A number such as 260504 is refused too, unless the stream set has had a number that cannot be a date.
//!
//! A batch is judged in two passes, [`SeenForms::observe`] and [`SeenForms::admit`]. After the first, a verdict depends
//! only on the form and the stream sets. So buckets agree on it, although they share only the extreme timestamps.

use super::timestamp_paths::DAY_US;
pub use crate::extract::time_form::TimeForm;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::collections::BTreeMap;

/// Why a time cannot be compared with the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ambiguity {
    BesideRealClock,
    BesideZonedTimes,
    /// The time has a zone, but the earlier times have none.
    BesideLocalTimes,
    NumberOrDate,
}

/// The forms that one stream set has accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SetForms {
    /// The largest instant, or [`NEVER`]. Once there is one, the set takes no local time.
    latest_instant: i64,
    /// The largest local time since the setting `time_zone` has changed, or [`NEVER`].
    latest_local: i64,
    flags: u8,
}

const NEVER: i64 = i64::MIN;
const HAS_COUNTS: u8 = 1;
const HAS_DATES: u8 = 2;
const HAS_TIMES_OF_DAY: u8 = 4;
/// The set has documents whose forms were not recorded. It refuses no form, so that it continues as it began.
const KEEPS_UTC: u8 = 8;
const HAS_MIDNIGHTS: u8 = 16;

impl Default for SetForms {
    fn default() -> SetForms {
        SetForms { latest_instant: NEVER, latest_local: NEVER, flags: 0 }
    }
}

impl SetForms {
    fn has_only_local_times(&self) -> bool {
        self.latest_local != NEVER && self.latest_instant == NEVER
    }
}

/// The forms that each stream set has accepted.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeenForms {
    by_set: BTreeMap<StreamSetId, SetForms>,
    /// The value of `Settings::zones_digest` under which the local times were accepted.
    zones_digest: u64,
    /// The union of the flags of all stream sets.
    flags: u8,
    /// Whether any stream set has accepted a local time.
    has_local_times: bool,
    /// Whether any stream set may have accepted an instant.
    has_instants: bool,
}

/// Whether `time` is so much later than `earlier` that no zone could bring both into one window of a stream set.
fn is_beyond_windows(population: &Population, set: StreamSetId, earlier: i64, time: i64) -> bool {
    let distance = time.saturating_sub(earlier).saturating_sub(DAY_US);
    let mut queries = population.queries().iter().filter(|(_, query)| query.stream_set == set);
    distance > 0 && queries.all(|(_, query)| query.key.max_distance() < distance)
}

impl SeenForms {
    /// The forms of stream sets that have had documents before forms were recorded.
    pub(crate) fn unrecorded(sets: impl Iterator<Item = StreamSetId>) -> SeenForms {
        let mut forms = SeenForms::default();
        sets.for_each(|set| forms.keep_utc(set));
        forms
    }

    pub(crate) fn keep_utc(&mut self, set: StreamSetId) {
        self.add_flags(&[set], KEEPS_UTC | HAS_TIMES_OF_DAY);
    }

    /// The stream sets that read local times as UTC beside any other time.
    pub(crate) fn sets_keeping_utc(&self) -> Vec<StreamSetId> {
        self.by_set.iter().filter(|(_, forms)| forms.flags & KEEPS_UTC != 0).map(|(set, _)| *set).collect()
    }

    fn add_flags(&mut self, sets: &[StreamSetId], flags: u8) {
        self.flags |= flags;
        sets.iter().for_each(|set| self.by_set.entry(*set).or_default().flags |= flags);
    }

    fn any(&self, sets: &[StreamSetId], holds: impl Fn(&SetForms) -> bool) -> bool {
        sets.iter().any(|set| self.by_set.get(set).is_some_and(&holds))
    }

    fn has_flag(&self, sets: &[StreamSetId], flag: u8) -> bool {
        self.flags & flag != 0 && self.any(sets, |forms| forms.flags & flag != 0)
    }

    fn has_times_of_day(&self, sets: &[StreamSetId]) -> bool {
        self.has_flag(sets, HAS_TIMES_OF_DAY)
    }

    pub(crate) fn has_only_dates(&self, set: StreamSetId) -> bool {
        self.has_flag(&[set], HAS_DATES | HAS_MIDNIGHTS) && !self.has_times_of_day(&[set])
    }

    pub(crate) fn has_recorded_times_of_day(&self, set: StreamSetId) -> bool {
        let has_latest = |forms: &SetForms| forms.latest_instant != NEVER || forms.latest_local != NEVER;
        self.any(&[set], has_latest)
    }

    fn has_zoned_times(&self, sets: &[StreamSetId]) -> bool {
        self.any(sets, |forms| forms.latest_instant != NEVER) && !self.has_flag(sets, KEEPS_UTC)
    }

    /// Among local times, a midnight is a time like the others.
    pub(crate) fn has_dates(&self, sets: &[StreamSetId]) -> bool {
        self.has_flag(sets, HAS_DATES) || (self.has_flag(sets, HAS_MIDNIGHTS) && self.has_zoned_times(sets))
    }

    /// Whether a time of this form may be a date that has a time of day beside it in some stream sets, or the reverse.
    pub(crate) fn meets_other_precision(&self, sets: &[StreamSetId], form: TimeForm) -> bool {
        match form {
            TimeForm::Date => self.has_times_of_day(sets),
            TimeForm::Midnight => self.has_zoned_times(sets),
            _ => self.has_dates(sets),
        }
    }

    /// Whether any stream set has had dates, and any has had times of day.
    pub(crate) fn is_mixed(&self) -> bool {
        self.flags & (HAS_DATES | HAS_MIDNIGHTS) != 0 && self.flags & HAS_TIMES_OF_DAY != 0
    }

    /// Forgets the local times if the zones have changed, since the user has then said what such times mean.
    #[inline]
    pub(crate) fn adopt_zones(&mut self, zones_digest: u64) {
        if std::mem::replace(&mut self.zones_digest, zones_digest) != zones_digest {
            self.by_set.values_mut().for_each(|forms| forms.latest_local = NEVER);
            self.has_local_times = false;
        }
    }

    /// The first pass: records a time that decides how the others of its batch are judged. `sets` read its document.
    #[inline]
    pub(crate) fn observe(&mut self, population: &Population, sets: &[StreamSetId], form: TimeForm, time: i64) {
        match form {
            TimeForm::Instant if !self.is_near_local_times(population, sets, time) => {
                self.flags |= HAS_TIMES_OF_DAY;
                self.has_instants |= !sets.is_empty();
                for set in sets {
                    let forms = self.by_set.entry(*set).or_default();
                    forms.latest_instant = forms.latest_instant.max(time);
                    forms.flags |= HAS_TIMES_OF_DAY;
                }
            }
            // Even if no stream set reads it, such a time may fire the deadline of a date.
            TimeForm::Local => self.flags |= HAS_TIMES_OF_DAY,
            TimeForm::Count => self.add_flags(sets, HAS_COUNTS),
            TimeForm::Date => self.add_flags(sets, HAS_DATES),
            TimeForm::Midnight => self.add_flags(sets, HAS_MIDNIGHTS),
            TimeForm::Unrecorded => sets.iter().for_each(|set| self.keep_utc(*set)),
            _ => {}
        }
    }

    fn is_near_local_times(&self, population: &Population, sets: &[StreamSetId], time: i64) -> bool {
        let is_near = |set: &StreamSetId| {
            let forms = self.by_set.get(set).filter(|forms| forms.has_only_local_times());
            forms.is_some_and(|forms| !is_beyond_windows(population, *set, forms.latest_local, time))
        };
        self.has_local_times && sets.iter().any(is_near) && !self.has_flag(sets, KEEPS_UTC)
    }

    /// Whether any stream set may refuse this form.
    #[inline]
    pub(crate) fn may_refuse(&self, form: TimeForm) -> bool {
        match form {
            TimeForm::Instant => self.has_local_times,
            TimeForm::Local | TimeForm::RecentLocal | TimeForm::DateLike => true,
            _ => false,
        }
    }

    /// Whether every stream set takes this form, as far as that is known without visiting them.
    pub(crate) fn suits_all(&self, form: TimeForm) -> bool {
        form == TimeForm::Local && !self.has_instants
    }

    /// Why some stream sets cannot take a time of this form.
    pub(crate) fn ambiguity(&self, sets: &[StreamSetId], form: TimeForm) -> Option<Ambiguity> {
        let ambiguity = match form {
            TimeForm::Instant if self.any(sets, SetForms::has_only_local_times) => Ambiguity::BesideLocalTimes,
            TimeForm::Local if self.any(sets, |forms| forms.latest_instant != NEVER) => Ambiguity::BesideZonedTimes,
            TimeForm::RecentLocal => Ambiguity::BesideRealClock,
            TimeForm::DateLike if !self.has_flag(sets, HAS_COUNTS) => Ambiguity::NumberOrDate,
            _ => return None,
        };
        (!self.has_flag(sets, KEEPS_UTC)).then_some(ambiguity)
    }

    /// The second pass: records a time, or says why it is refused.
    pub(crate) fn admit(&mut self, sets: &[StreamSetId], form: TimeForm, time: i64) -> Option<Ambiguity> {
        let ambiguity = self.ambiguity(sets, form);
        if ambiguity.is_none() && matches!(form, TimeForm::Local | TimeForm::RecentLocal) {
            self.add_flags(sets, HAS_TIMES_OF_DAY);
            // Beside a stream set that keeps UTC, the time counts as an instant.
            for set in if self.has_flag(sets, KEEPS_UTC) { &[] } else { sets } {
                let forms = self.by_set.entry(*set).or_default();
                forms.latest_local = forms.latest_local.max(time);
                self.has_local_times = true;
            }
        }
        ambiguity
    }

    /// Whether the zone of local times decides what is due for a stream set at `time`, which is local or an instant.
    pub(crate) fn is_ambiguous_advance(
        &self,
        population: &Population,
        set: StreamSetId,
        time: i64,
        is_local: bool,
    ) -> bool {
        let Some(forms) = self.by_set.get(&set).filter(|forms| forms.flags & KEEPS_UTC == 0) else { return false };
        let latest_of_other_form = match is_local {
            true => forms.latest_instant,
            false if forms.has_only_local_times() => forms.latest_local,
            false => NEVER,
        };
        latest_of_other_form != NEVER && !is_beyond_windows(population, set, latest_of_other_form, time)
    }

    /// Writes the forms of the stream sets that are `kept`.
    pub(crate) fn write(&self, writer: &mut Writer, is_kept: impl Fn(StreamSetId) -> bool) {
        let is_written = |(set, forms): &(&StreamSetId, &SetForms)| forms.flags & KEEPS_UTC != 0 || is_kept(**set);
        writer.write_u64(self.zones_digest);
        writer.length(self.by_set.iter().filter(is_written).count());
        for (set, forms) in self.by_set.iter().filter(is_written) {
            writer.write_u64(*set);
            writer.write_i64(forms.latest_instant);
            writer.write_i64(forms.latest_local);
            writer.bytes.push(forms.flags);
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<SeenForms> {
        let zones_digest = reader.read_u64()?;
        let sets = reader.list(|reader| {
            let set = reader.read_u64()?;
            let latest_instant = reader.read_i64()?;
            let latest_local = reader.read_i64()?;
            Ok((set, SetForms { latest_instant, latest_local, flags: reader.take(1)?[0] }))
        })?;
        Ok(SeenForms {
            zones_digest,
            flags: sets.iter().fold(0, |flags, (_, forms)| flags | forms.flags),
            has_local_times: sets.iter().any(|(_, forms)| forms.latest_local != NEVER),
            has_instants: sets.iter().any(|(_, forms)| forms.latest_instant != NEVER),
            by_set: sets.into_iter().collect(),
        })
    }
}
