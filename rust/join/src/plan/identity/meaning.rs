//! Decides whether two query texts are the same join, so that rewording a subscription keeps its state.
//!
//! Both texts are compiled, and the stable names of their steps are compared together with the form of their results.

use super::stable_names::StableNames;
use crate::plan::population::Population;
use crate::plan::subscription::{Registration, ResultTemplate, Subscription};
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::parser::StaticContext;
use sardonyx_query::syntax::xscl::ast::Select;
use sardonyx_query::syntax::xscl::parser::parse;

/// A hash of a join's compiled steps and of its result. It may change between releases. Bucket plans store it, but look
/// a subscription up by its text first.
pub type Meaning = [u8; 16];

/// Hashes a subscription. White space, comments, unused prefixes and other subscriptions do not affect the hash.
pub fn meaning(population: &Population, subscription: &Subscription) -> Meaning {
    meaning_with(&mut StableNames::new(population), population, subscription)
}

/// Like [`meaning`], but reuses a cache of stable names.
pub(crate) fn meaning_with(
    names: &mut StableNames<'_>,
    population: &Population,
    subscription: &Subscription,
) -> Meaning {
    if population.is_placed(subscription) {
        return meaning_alone(subscription.registration()).expect("a query that was compiled before");
    }
    let mut digest = Blake2b::<U16>::new();
    for step in &subscription.steps {
        let key = &population.queries()[*step].key;
        digest.update(names.query(*step));
        key.left.into_iter().chain([key.right]).for_each(|source| digest.update(names.source(source)));
    }
    digest.update(format!("{:?}", (&subscription.total, subscription.quiet_period, &subscription.publish)));
    if let ResultTemplate::Constructed { blocks, .. } = &subscription.template
        && let Select::Construct { module, .. } = subscription.registration().parsed.select
    {
        digest.update(format!("{:?}", (blocks, module.body.unguarded())));
    }
    digest.finalize().into()
}

/// Whether a query, with its namespaces and stream, means the same as a subscription of the population.
pub(crate) fn is_spelling_of(
    population: &Population,
    subscription: &Subscription,
    query: &str,
    namespaces: &[(String, String)],
    stream: Option<&str>,
) -> bool {
    if (query, namespaces, stream) == (&*subscription.query, &*subscription.namespaces, subscription.stream.as_deref())
    {
        return true;
    }
    let borrowed: Vec<(&str, &str)> = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
    let Ok(parsed) = parse(query, &StaticContext { namespaces: &borrowed, limits: QueryLimits::STORED }) else {
        return false;
    };
    let (id, stream) = (subscription.id.clone(), stream.map(Into::into));
    let registration = Registration { id, query: query.into(), namespaces: namespaces.into(), stream, parsed };
    meaning_alone(registration) == Some(meaning(population, subscription))
}

/// Compiles a subscription in an empty population. Returns `None` if it is refused.
pub(crate) fn compile_alone(registration: Registration) -> Option<Population> {
    let mut alone = Population::new(QueryLimits::STORED, 0);
    alone.add(registration).ok()?;
    Some(alone)
}

fn meaning_alone(registration: Registration) -> Option<Meaning> {
    let id = registration.id.clone();
    let alone = compile_alone(registration)?;
    Some(meaning(&alone, alone.find(&id)?))
}

/// Whether a subscription has the meaning of a saved [`Subscription::identity`]. The strings in an identity are the
/// query, pairs of prefix and URI, and optionally the stream.
pub(crate) fn matches_saved_identity(population: &Population, subscription: &Subscription, identity: &[u8]) -> bool {
    if subscription.identity() == identity {
        return true;
    }
    let texts = str::from_utf8(identity).ok().and_then(quoted_texts).unwrap_or_default();
    let Some((query, rest)) = texts.split_first() else { return false };
    let (pairs, stream) = rest.as_chunks::<2>();
    let namespaces: Vec<_> = pairs.iter().map(|[prefix, uri]| (prefix.clone(), uri.clone())).collect();
    is_spelling_of(population, subscription, query, &namespaces, stream.first().map(String::as_str))
}

/// Extracts and unescapes the strings in `Debug` output. Returns `None` if a string is malformed.
fn quoted_texts(debug_text: &str) -> Option<Vec<String>> {
    let (mut texts, mut chars) = (Vec::new(), debug_text.chars());
    while chars.any(|character| character == '"') {
        let mut text = String::new();
        loop {
            text.push(match chars.next()? {
                '"' => break,
                '\\' => match chars.next()? {
                    '0' => '\0',
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    'u' => {
                        let digits: String = chars.by_ref().skip(1).take_while(|character| *character != '}').collect();
                        char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?
                    }
                    escaped => escaped,
                },
                plain => plain,
            });
        }
        texts.push(text);
    }
    Some(texts)
}
