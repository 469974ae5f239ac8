//! Patterns for groups of functions, so that a `match` on all functions needs no default.
//!
//! A new function is in no group, and the compiler therefore names each such `match`. Where it names a dispatcher of
//! XPath 1.0, implement the function there and add it to the group of its type. Add it to `xpath3_functions` if `xpath`
//! cannot call it. The patterns need [`Function`] under the name `F`.

use super::function::{Function, Function as F};

/// The functions that return a boolean under the rules of XPath 1.0, except `lang`.
#[rustfmt::skip]
macro_rules! xpath1_booleans {
    () => {
        F::True | F::False | F::Boolean | F::Exists | F::Not | F::StartsWith | F::EndsWith | F::Contains | F::Matches
        | F::ContainsWords | F::Search | F::HasPattern
    };
}

/// The functions that return a number under the rules of XPath 1.0.
#[rustfmt::skip]
macro_rules! xpath1_numbers {
    () => {
        F::Last | F::Position | F::Count | F::Sum | F::StringLength | F::Number | F::Floor | F::Ceiling | F::Round
    };
}

/// The functions that return a string under the rules of XPath 1.0.
#[rustfmt::skip]
macro_rules! xpath1_strings {
    () => {
        F::LocalName | F::NamespaceUri | F::Name | F::SearchedWords | F::Concat | F::String
        | F::SubstringBefore | F::SubstringAfter | F::Substring | F::NormalizeSpace | F::LowerCase | F::UpperCase
        | F::Fold | F::Words | F::Translate | F::Replace
    };
}

/// The functions that have only the rules of XPath 3.1, and read no node outside the subtrees of their arguments.
#[rustfmt::skip]
macro_rules! xpath3_functions {
    () => {
        F::Empty | F::Tokenize | F::Compare | F::CodepointEqual | F::ContainsToken | F::StringJoin
        | F::StringToCodepoints | F::CodepointsToString | F::NormalizeUnicode | F::EncodeForUri | F::IriToUri
        | F::EscapeHtmlUri | F::Abs | F::RoundHalfToEven | F::Avg | F::Max | F::Min | F::Data | F::DeepEqual
        | F::DistinctValues | F::IndexOf | F::Head | F::Tail | F::InsertBefore | F::Remove | F::Reverse
        | F::Subsequence | F::Unordered | F::ZeroOrOne | F::OneOrMore | F::ExactlyOne | F::Error | F::HasChildren
        | F::Innermost | F::Outermost | F::CurrentDateTime | F::CurrentDate | F::CurrentTime | F::ImplicitTimezone
        | F::DateTime | F::ParseIetfDate | F::AdjustDateTimeToTimezone | F::AdjustDateToTimezone
        | F::AdjustTimeToTimezone | F::YearFromDateTime | F::MonthFromDateTime | F::DayFromDateTime
        | F::HoursFromDateTime | F::MinutesFromDateTime | F::SecondsFromDateTime | F::TimezoneFromDateTime
        | F::YearFromDate | F::MonthFromDate | F::DayFromDate | F::TimezoneFromDate | F::HoursFromTime
        | F::MinutesFromTime | F::SecondsFromTime | F::TimezoneFromTime | F::YearsFromDuration | F::MonthsFromDuration
        | F::DaysFromDuration | F::HoursFromDuration | F::MinutesFromDuration | F::SecondsFromDuration
        | F::ParseDateTime | F::FormatNumber | F::FormatDate | F::FormatTime | F::FormatDateTime | F::Fails
        | F::GroupLeaders | F::SortedPositions | F::Without
    };
}

pub(crate) use {xpath1_booleans, xpath1_numbers, xpath1_strings, xpath3_functions};

impl Function {
    /// Whether it may read nodes outside the subtrees of its arguments and of the context node.
    pub fn reads_surroundings(self) -> bool {
        match self {
            F::Id | F::Lang | F::Root => true,
            xpath1_booleans!() | xpath1_numbers!() | xpath1_strings!() | xpath3_functions!() => false,
        }
    }

    /// The default of a `match` on a family of functions, such as those that round. It never guesses a member.
    ///
    /// # Panics
    /// Always.
    #[cold]
    #[track_caller]
    pub fn misrouted(self) -> ! {
        panic!("{}() was passed to the code of other functions", self.name())
    }
}
