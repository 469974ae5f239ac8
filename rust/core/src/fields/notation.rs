//! How the documents write the texts, numbers and times of a field.

use super::cast::Reason;
use sardonyx_document::timestamps::{DateFormat, TimeZone, Written, parse_written};

/// Which text of an element a field reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Content {
    /// The string-value, which is expected to be a single text.
    #[default]
    Single,
    /// The string-value, with the texts of all inner elements.
    All,
    /// The text outside the child elements.
    Own,
    /// The element as XML.
    Xml,
    /// No text, but whether the node exists.
    Presence,
    /// No text, but the position of the element among the child elements of its parent, from 1. It is 0 without an
    /// element.
    Position,
    /// Like [`Self::Position`], but null without an element.
    PositionOrNull,
}

impl Content {
    pub(super) fn is_text(self) -> bool {
        !matches!(self, Content::Presence | Content::Position | Content::PositionOrNull)
    }
}

/// The options of a field. Without them, numbers and times are read as XML Schema and other standards write them.
#[derive(Clone, Debug, Default)]
pub struct Notation {
    /// Which text of an element is read.
    pub content: Content,
    /// If there are any, the only forms of dates and times. The first that fits is taken.
    pub formats: Vec<DateFormat>,
    /// The zone of times that state none.
    pub time_zone: Option<TimeZone>,
    /// Whether an instant that has no zone, and gets none from `time_zone`, is refused rather than taken for UTC.
    pub needs_zone: bool,
    /// `.` or `,`. With it, digits may also be grouped.
    pub decimal_mark: Option<char>,
    /// Whether the values are versions, so that 2.9 and 2.90 differ.
    pub is_version: bool,
    /// Whether a draft might choose another type after further values, even if they fit this type.
    pub is_tentative: bool,
    /// The changes to the texts of nodes that the field's author has accepted.
    pub cleaning: Cleaning,
}

/// Changes to the text of a node that lose no value, so that the rescued column does not keep the original.
#[derive(Clone, Debug, Default)]
pub struct Cleaning {
    /// Whether a string loses the white space around it, except under `xml:space="preserve"`.
    pub trims: bool,
    /// The texts that mean null, without surrounding white space.
    pub null_values: Vec<String>,
    /// Whether a time may lose its digits below a microsecond.
    pub truncates_times: bool,
}

impl Cleaning {
    pub(super) fn means_null(&self, text: &str) -> bool {
        self.null_values.iter().any(|null| null == text.trim_ascii())
    }
}

impl Notation {
    /// Whether the shortcuts for values in their usual form apply.
    pub(super) fn is_usual(&self) -> bool {
        let is_plain = self.formats.is_empty() && self.decimal_mark.is_none() && !self.is_version && !self.is_tentative;
        is_plain && self.cleaning.null_values.is_empty() && self.content.is_text() && self.content != Content::Xml
    }

    /// The local time and the zone of a text that a field of dates or times has accepted.
    pub(super) fn written(&self, text: &str) -> Option<Written> {
        self.formats.iter().find_map(|format| format.read(text)).or_else(|| parse_written(text).ok())
    }

    /// What of it applies to the numbers and times that XPath writes.
    pub(super) fn for_computed(&self) -> Notation {
        Notation { time_zone: self.time_zone.clone(), needs_zone: self.needs_zone, ..Notation::default() }
    }
}

/// A number with a decimal mark and perhaps groups of three digits, in the notation of XML Schema.
pub(super) fn plain_number(text: &str, mark: char) -> Result<String, Reason> {
    let is_separator = |c: char| c != mark && matches!(c, '.' | ',' | ' ' | '\'' | '\u{A0}' | '\u{202F}' | '\u{2019}');
    let (whole, decimals) = text.split_once(mark).map_or((text, None), |(whole, decimals)| (whole, Some(decimals)));
    let is_grouped = |separator: char| {
        let mut groups = whole.trim_start_matches(['+', '-']).split(separator);
        let first = groups.next().filter(|first| (1..=3).contains(&first.len()) && !first.starts_with('0'));
        let are_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
        first.is_some_and(are_digits) && groups.all(|group| group.len() == 3 && are_digits(group))
    };
    let has_other_mark = decimals.is_some_and(|decimals| decimals.contains(['.', ',']));
    if has_other_mark || !whole.chars().find(|c| is_separator(*c)).is_none_or(is_grouped) {
        return Err(format!("is no number with the decimal_mark {mark:?}").into());
    }
    let mut plain = whole.replace(is_separator, "");
    plain.extend(decimals.into_iter().flat_map(|decimals| [".", decimals]));
    Ok(plain)
}
