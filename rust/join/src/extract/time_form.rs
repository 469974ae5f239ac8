//! The *form* of a timestamp, which is stored with the witnesses of its document. `time/forms.rs` judges it.

use sardonyx_index::bytes::{Malformed, Read};

/// How the time of a document was written. Witnesses store these numbers, and `inputs/given_times.py` has those
/// that may be given with a timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimeForm {
    /// An arrival, or a time with a zone, which may come from the setting `time_zone`.
    Instant = 0,
    /// A date and a time of day without a zone.
    Local = 1,
    /// A date alone, which stands for the first moment of its day.
    Date = 2,
    /// A small number of seconds, as from a logical clock.
    Count = 3,
    /// No time could be read, which has been reported. The document only marks absences.
    Unreadable = 4,
    /// The arrival of a document for which the timestamp path of another stream was probably meant.
    Misdirected = 5,
    /// A midnight without any zone, which is how many programs write a date. It counts as one beside instants.
    Midnight = 6,
    /// A [`TimeForm::Count`] that may as well be a date.
    DateLike = 7,
    /// A [`TimeForm::Local`] within a day of the document's arrival.
    RecentLocal = 8,
    /// As [`TimeForm::Unreadable`], for a local time that the clocks repeat or skip. The timestamp is a day before it.
    Unplaced = 9,
    /// As [`TimeForm::Unreadable`], for a time too far in the future. The timestamp is the latest acceptable time.
    Ahead = 10,
    /// The form was not recorded, so local times have counted as UTC.
    #[default]
    Unrecorded = 11,
    /// A given [`TimeForm::Date`] to which the runner has applied a zone.
    ZonedDate = 12,
}

impl TimeForm {
    const ALL: [TimeForm; 13] = [
        TimeForm::Instant,
        TimeForm::Local,
        TimeForm::Date,
        TimeForm::Count,
        TimeForm::Unreadable,
        TimeForm::Misdirected,
        TimeForm::Midnight,
        TimeForm::DateLike,
        TimeForm::RecentLocal,
        TimeForm::Unplaced,
        TimeForm::Ahead,
        TimeForm::Unrecorded,
        TimeForm::ZonedDate,
    ];

    /// The form with a number.
    ///
    /// # Errors
    /// If there is none.
    pub fn numbered(number: u8) -> Read<TimeForm> {
        TimeForm::ALL.get(usize::from(number)).copied().ok_or(Malformed("the form of a time is unknown"))
    }

    /// Whether the document has been refused already.
    pub(crate) fn is_refused(self) -> bool {
        matches!(self, TimeForm::Unreadable | TimeForm::Unplaced | TimeForm::Ahead)
    }

    pub(crate) fn may_be_date(self) -> bool {
        matches!(self, TimeForm::Date | TimeForm::Midnight)
    }

    pub(crate) fn has_time_of_day(self) -> bool {
        matches!(self, TimeForm::Instant | TimeForm::Local | TimeForm::RecentLocal)
    }
}
