//! Names the attribute of a step, and encodes atomic values in it.
//!
//! Each item is a letter for its type, followed by its text: the integer 42 is `i42`. Decoding is an ordinary XQuery
//! expression in the remainder query, so the evaluator needs no support for it.

use blake2::digest::consts::U12;
use blake2::{Blake2b, Digest};
use sardonyx_query::library::{AtomicType, Item};
use sardonyx_query::syntax::xquery::ast::{Expr, Slot};
use sardonyx_query::syntax::xquery::display::Written;
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use std::sync::LazyLock;

/// Starts the name of each step's attribute. A document whose original attributes use it is not restructured.
pub(super) const ATTRIBUTE_PREFIX: &str = "sdx.";
/// Separates the items of a sequence.
const SEPARATOR: char = '\u{241F}';
/// The types that can be encoded, with their letters.
const TYPES: [(char, AtomicType); 6] = [
    ('s', AtomicType::String),
    ('i', AtomicType::Integer),
    ('d', AtomicType::Double),
    ('b', AtomicType::Boolean),
    ('m', AtomicType::Decimal),
    ('u', AtomicType::Untyped),
];

/// Derives the name from a cryptographic hash of the step's text and namespace URIs, so that no site can announce
/// another step under the same name. The name has 12 characters of 6 bits each after the prefix, and all sites must
/// derive it alike.
pub(super) fn attribute_name(step: &Written) -> String {
    let mut hash = Blake2b::<U12>::new();
    for part in std::iter::once(&step.query).chain(&step.uris) {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    ATTRIBUTE_PREFIX
        .chars()
        .chain(hash.finalize().iter().map(|byte| char::from(LETTERS[usize::from(byte & 63)])))
        .collect()
}

/// Returns `None` if the value would not survive decoding: it has a node, an unsupported type or the separator.
pub(super) fn encode_atomics(value: &[Item<'_>]) -> Option<String> {
    let mut text = String::new();
    for item in value {
        let Item::Atomic(atomic) = item else { return None };
        let (letter, _) = TYPES.iter().find(|(_, atomic_type)| *atomic_type == atomic.atomic_type())?;
        let item_text = atomic.to_text();
        if item_text.contains(SEPARATOR) {
            return None;
        }
        if !text.is_empty() {
            text.push(SEPARATOR);
        }
        text.push(*letter);
        text.push_str(&item_text);
    }
    Some(text)
}

/// Returns an expression that decodes the value of `attribute`.
pub(super) fn atomic_decoder(attribute: &Expr) -> Expr {
    // The slot of `$attribute`, the first variable of the query below. Its `let` only declares it for the parser.
    const ATTRIBUTE: Slot = 0;
    static DECODER: LazyLock<Expr> = LazyLock::new(|| {
        let cases = TYPES.iter().map(|(letter, atomic_type)| {
            format!("if (starts-with(., '{letter}')) then {}(substring(., 2)) else ", atomic_type.qualified_name())
        });
        let cases: String = cases.collect();
        let query = format!("let $attribute := () return tokenize($attribute, '{SEPARATOR}') ! ({cases}())");
        match parse(&query, &StaticContext::default()).map(|module| module.body) {
            Ok(Expr::Flwor(flwor)) => flwor.result,
            _ => unreachable!("it is a FLWOR expression"),
        }
    });
    let mut decoder = DECODER.clone();
    decoder.visit(&mut |expr| {
        if *expr == Expr::Variable(ATTRIBUTE) {
            *expr = attribute.clone();
        }
    });
    decoder
}
