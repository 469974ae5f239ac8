//! *Whole* values: the texts that conditions and totals read again, so that they are never kept as a hash.

use sardonyx_query::library::{Atomic, AtomicType, Failure, Item, Outcome, Sequence, cast};

/// Stands before each text of a *whole* value, which is never hashed because it is read again. No document has it.
pub(crate) const WHOLE: char = '\0';

/// The whole value that has these texts.
pub(crate) fn whole_value<'t>(texts: impl IntoIterator<Item = &'t str>) -> String {
    let mut value = String::new();
    for text in texts {
        value.reserve(1 + text.len());
        value.push(WHOLE);
        value.push_str(text);
    }
    value
}

/// The texts of a whole value.
pub(crate) fn whole_texts(value: &str) -> impl Iterator<Item = &str> {
    value.split(WHOLE).skip(1)
}

/// Begins the only text of a typed value whose evaluation has ended in a dynamic error. The message may follow.
pub(crate) const UNKNOWN: &str = "?";

/// The text of an atomic value in a *typed* whole value: a letter for its type, then its canonical form.
pub(crate) fn typed_text(value: &Atomic<'_>) -> String {
    let letter = char::from(b'A' + value.atomic_type() as u8);
    match cast(value, AtomicType::String) {
        Ok(Atomic::String(text)) => format!("{letter}{}", text.as_str()),
        _ => UNKNOWN.to_owned(),
    }
}

/// The type and the canonical form in a [typed text](typed_text); None for [`UNKNOWN`].
pub(crate) fn typed_parts(text: &str) -> Option<(AtomicType, &str)> {
    let number = text.as_bytes().first()?.checked_sub(b'A')?;
    Some((AtomicType::from_u8(number), &text[1..]))
}

fn unknown_message(text: &str) -> &str {
    text.strip_prefix(UNKNOWN)
        .filter(|message| !message.is_empty())
        .unwrap_or("a value of a document could not be read")
}

/// The items of a whole value. If it is not typed, they are the untyped values of nodes.
pub(crate) fn whole_items(value: &str, is_typed: bool) -> Outcome<Sequence<'_>> {
    let item = |text| match is_typed.then(|| typed_parts(text)) {
        None => Ok(Atomic::Untyped(text.into())),
        Some(Some((kind, text))) => cast(&Atomic::Untyped(text.into()), kind),
        Some(None) => Err(Failure::dynamic("FORG0001", unknown_message(text))),
    };
    whole_texts(value).map(|text| item(text).map(Item::Atomic)).collect()
}
