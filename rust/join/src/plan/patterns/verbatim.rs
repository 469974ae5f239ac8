//! The encoding of *verbatim* values, which the state stores in full.
//!
//! A value that is only tested for equality may be stored as a hash. Conditions, totals and quiet periods need the text
//! itself, and sometimes a list of texts. A verbatim value is such a list in one string, with a mark before each text.
//! Concatenating two values therefore concatenates their lists. Saved states contain this encoding.

use sardonyx_query::library::{Atomic, AtomicType, Failure, Item, Outcome, Sequence, cast};

/// XML cannot contain NUL, so no ordinary value starts with this mark.
pub(crate) const VERBATIM_MARK: char = '\0';
const SHORT_TEXT_BYTES: usize = 16;

pub(crate) fn encode_verbatim<'t>(texts: impl IntoIterator<Item = &'t str>) -> String {
    let mut value = String::new();
    append_verbatim(texts, &mut value);
    value
}

pub(crate) fn append_verbatim<'t>(texts: impl IntoIterator<Item = &'t str>, value: &mut String) {
    for text in texts {
        value.reserve(1 + text.len());
        value.push(VERBATIM_MARK);
        value.push_str(text);
    }
}

pub(crate) fn verbatim_texts(value: &str) -> impl Iterator<Item = &str> {
    // Most texts are a few digits, for which setting up `str::split` costs more than the search.
    let next_mark = |text: &str| {
        let early = text.bytes().take(SHORT_TEXT_BYTES).position(|byte| char::from(byte) == VERBATIM_MARK);
        early.or_else(|| (text.len() > SHORT_TEXT_BYTES).then(|| text.find(VERBATIM_MARK))?).unwrap_or(text.len())
    };
    let mut rest = &value[next_mark(value)..];
    std::iter::from_fn(move || {
        let unmarked = rest.get(1..)?;
        let (text, later) = unmarked.split_at(next_mark(unmarked));
        rest = later;
        Some(text)
    })
}

/// Starts the only text of a typed value whose evaluation raised an error. The message may follow.
pub(crate) const ERROR_MARK: &str = "?";

/// Encodes an XPath 3.1 value as a letter for its type, followed by its canonical form.
pub(crate) fn typed_text(value: &Atomic<'_>) -> String {
    let letter = char::from(b'A' + value.atomic_type() as u8);
    match cast(value, AtomicType::String) {
        Ok(Atomic::String(text)) => format!("{letter}{}", text.as_str()),
        _ => ERROR_MARK.to_owned(),
    }
}

/// Splits a [`typed_text`] into its type and canonical form. Returns `None` for an error.
pub(crate) fn typed_parts(text: &str) -> Option<(AtomicType, &str)> {
    let number = text.as_bytes().first()?.checked_sub(b'A')?;
    Some((*AtomicType::ALL.get(usize::from(number))?, &text[1..]))
}

fn unknown_message(text: &str) -> &str {
    text.strip_prefix(ERROR_MARK)
        .filter(|message| !message.is_empty())
        .unwrap_or("a value of a document could not be read")
}

/// Decodes a verbatim value into XPath 3.1 items, and raises a stored error again. Unless `is_typed`, the items are
/// untyped.
pub(crate) fn verbatim_items(value: &str, is_typed: bool) -> Outcome<Sequence<'_>> {
    let item = |text| match is_typed.then(|| typed_parts(text)) {
        None => Ok(Atomic::Untyped(text.into())),
        Some(Some((kind, text))) => cast(&Atomic::Untyped(text.into()), kind),
        Some(None) => Err(Failure::dynamic("FORG0001", unknown_message(text))),
    };
    verbatim_texts(value).map(|text| item(text).map(Item::Atomic)).collect()
}
