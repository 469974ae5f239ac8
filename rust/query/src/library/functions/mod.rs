//! Calls of functions under the rules of XPath 3.1 (Functions and Operators 3.1).

mod aggregates;
mod arguments;
mod dates;
mod deep_equal;
mod formatting;
mod ietf_date;
mod nodes;
mod numbers;
mod patterns;
mod sequences;
mod strings;
mod tuples;

use super::failure::{Failure, Outcome};
use super::function::Function;
use super::search::patterns::is_found;
use super::search::{SearchedNodes, satisfies};
use super::text::{fold, lower_case, positions, upper_case, words};
use super::value::{Atomic, Environment, Sequence, Text, effective_boolean, single};
use arguments::Call;
use std::ops::Range;

fn boolean<'a>(value: bool) -> Sequence<'a> {
    single(Atomic::Boolean(value))
}

fn integer<'a>(value: usize) -> Sequence<'a> {
    single(Atomic::Integer(value as i64))
}

fn string<'a>(value: impl Into<Text<'a>>) -> Sequence<'a> {
    single(Atomic::String(value.into()))
}

fn optional(value: Option<Atomic<'_>>) -> Sequence<'_> {
    value.map_or_else(Sequence::new, single)
}

/// Which of so many items `subsequence` selects; its first argument is not read.
pub(crate) fn subsequence<'a>(
    count: usize,
    arguments: &mut [Sequence<'a>],
    environment: &mut Environment<'a, '_>,
) -> Outcome<Range<usize>> {
    let (first, end) = Call { function: Function::Subsequence, arguments, environment }.span()?;
    Ok(positions(count, first, end))
}

/// Calls a function; it may take items out of the arguments.
///
/// The context item, where a function takes it by default, has to be passed as the argument. `position`, `last`, `id`
/// and `lang` need the focus, so they are the evaluator's.
///
/// # Errors
/// A dynamic error, or more cost than the limit.
pub fn call<'a>(
    function: Function,
    arguments: &mut [Sequence<'a>],
    environment: &mut Environment<'a, '_>,
) -> Outcome<Sequence<'a>> {
    use Function as F;
    let mut call = Call { function, arguments, environment };
    match function {
        F::Last | F::Position | F::Id | F::Lang => {
            Err(Failure::dynamic("XPDY0002", format!("{}() needs a context item", function.name())))
        }
        F::True | F::False => Ok(boolean(function == F::True)),
        F::Boolean | F::Not => Ok(boolean(effective_boolean(call.items(0))? == (function == F::Boolean))),
        // Lowering turns this call into a cell that catches errors. An argument that arrives here has not failed.
        F::Fails => Ok(boolean(false)),
        F::Error => Err(call.error()?),

        F::String => call.string().map(string),
        F::Concat => call.concat().map(string),
        F::StringJoin => call.string_join().map(string),
        F::StartsWith | F::EndsWith | F::Contains => call.has_part().map(boolean),
        F::SubstringBefore | F::SubstringAfter => call.beside_part().map(string),
        F::Substring => call.substring().map(string),
        F::StringLength => call.string_length().map(integer),
        F::NormalizeSpace => call.normalize_space().map(string),
        F::Translate => call.translate().map(string),
        F::LowerCase => call.mapped(lower_case).map(string),
        F::UpperCase => call.mapped(upper_case).map(string),
        F::Fold => call.mapped(fold).map(string),
        F::Words => call.mapped(words).map(string),
        F::Compare | F::CodepointEqual => call.compare().map(optional),
        F::ContainsToken => call.contains_token().map(boolean),
        F::StringToCodepoints => call.string_to_codepoints(),
        F::CodepointsToString => call.codepoints_to_string().map(string),
        F::NormalizeUnicode => call.normalize_unicode().map(string),
        F::EncodeForUri | F::IriToUri | F::EscapeHtmlUri => call.percent_encoded().map(string),

        F::Matches => call.matches().map(boolean),
        F::Replace => call.replace().map(string),
        F::Tokenize => call.tokenize(),
        F::ContainsWords => call.contains_words().map(boolean),
        F::SearchedWords => SearchedNodes::default().words(&call.take(0), call.environment).map(string),
        F::Search => {
            let words = SearchedNodes::default().words(&call.take(0), call.environment)?;
            satisfies(&words, &call.needed_text(1)?, call.meter()).map(boolean)
        }
        F::HasPattern => is_found(&call.needed_text(0)?, &call.needed_text(1)?, call.meter()).map(boolean),

        F::Number => call.number().map(single),
        F::Abs | F::Ceiling | F::Floor | F::Round | F::RoundHalfToEven => call.rounding().map(optional),
        F::FormatNumber => call.format_number().map(string),
        F::Sum | F::Avg => call.sum().map(optional),
        F::Min | F::Max => call.extreme().map(optional),

        F::Count => Ok(integer(call.items(0).len())),
        F::Exists | F::Empty => Ok(boolean(call.items(0).is_empty() == (function == F::Empty))),
        F::Data => call.data(),
        F::DeepEqual => call.deep_equal().map(boolean),
        F::DistinctValues => call.distinct_values(),
        F::IndexOf => call.index_of(),
        F::Head => Ok(call.items(0).iter().take(1).cloned().collect()),
        F::Tail => call.without(1),
        F::Remove => call.needed_integer(1).and_then(|position| call.without(position)),
        F::InsertBefore => call.insert_before(),
        F::Reverse => call.reverse(),
        F::Subsequence => call.subsequence(),
        F::Unordered => Ok(call.take(0)),
        F::ZeroOrOne | F::OneOrMore | F::ExactlyOne => call.counted(),
        F::GroupLeaders => call.group_leaders(),
        F::SortedPositions => call.sorted_positions(),

        F::Name | F::LocalName | F::NamespaceUri => call.name().map(string),
        F::Root => call.root(),
        F::HasChildren => call.has_children().map(boolean),
        F::Innermost | F::Outermost => call.unnested(),
        F::Without => call.partial_copies(),

        F::CurrentDateTime | F::CurrentDate | F::CurrentTime | F::ImplicitTimezone => Ok(single(call.current())),
        F::FormatDate | F::FormatTime | F::FormatDateTime => call.format_moment().map(optional),
        F::DateTime => call.date_time().map(optional),
        F::ParseIetfDate => call.parse_ietf_date().map(optional),
        F::ParseDateTime => call.parse_date_time().map(optional),
        F::AdjustDateTimeToTimezone | F::AdjustDateToTimezone | F::AdjustTimeToTimezone => call.adjust().map(optional),
        F::YearFromDateTime
        | F::MonthFromDateTime
        | F::DayFromDateTime
        | F::HoursFromDateTime
        | F::MinutesFromDateTime
        | F::SecondsFromDateTime
        | F::TimezoneFromDateTime
        | F::YearFromDate
        | F::MonthFromDate
        | F::DayFromDate
        | F::TimezoneFromDate
        | F::HoursFromTime
        | F::MinutesFromTime
        | F::SecondsFromTime
        | F::TimezoneFromTime => call.moment_component().map(optional),
        F::YearsFromDuration
        | F::MonthsFromDuration
        | F::DaysFromDuration
        | F::HoursFromDuration
        | F::MinutesFromDuration
        | F::SecondsFromDuration => call.duration_component().map(optional),
    }
}
