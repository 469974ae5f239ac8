//! Dictionary encoding for *labels*, the strings that many subscriptions share: stream names and namespace bindings.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// The number that stands for no label.
pub(crate) const NONE: u32 = 0;

/// Separates prefixes and namespace URIs. XML does not allow this character.
const SEPARATOR: char = '\u{3}';

/// Encodes namespace bindings as one label, or as `None` if there are no bindings.
pub(crate) fn bindings_text(namespaces: &[(&str, &str)]) -> Option<String> {
    // No query can use a prefix that contains the separator, and storing it would shift the later bindings.
    let usable = namespaces.iter().filter(|(prefix, _)| !prefix.contains(SEPARATOR));
    let texts: Vec<&str> = usable.flat_map(|(prefix, uri)| [*prefix, *uri]).collect();
    (!texts.is_empty()).then(|| texts.join(&SEPARATOR.to_string()))
}

/// Decodes a label from [`bindings_text`] into pairs of prefix and URI.
pub(crate) fn bindings(text: &str) -> Vec<(&str, &str)> {
    let mut texts = text.split(SEPARATOR);
    std::iter::from_fn(|| Some((texts.next()?, texts.next()?))).collect()
}

/// An optional label for each subscription of a builder. Distinct labels are stored once, and numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    texts: Vec<Box<str>>,
    numbers: HashMap<Box<str>, u32, FixedState>,
    by_subscription: Vec<u32>,
}

impl Labels {
    /// Interns a label and returns its number.
    pub(crate) fn number(&mut self, text: Option<&str>) -> u32 {
        let Some(text) = text else { return NONE };
        if let Some(known) = self.numbers.get(text) {
            return *known;
        }
        self.texts.push(text.into());
        let number = self.texts.len() as u32;
        self.numbers.insert(text.into(), number);
        number
    }

    pub(crate) fn set(&mut self, subscription: usize, number: u32) {
        if subscription >= self.by_subscription.len() {
            self.by_subscription.resize(subscription + 1, NONE);
        }
        self.by_subscription[subscription] = number;
    }

    /// The distinct labels, in the order of their numbers.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.texts.iter().map(|text| &**text)
    }

    /// The label numbers of the subscriptions in `order`. To save space, the result is empty if no subscription has a
    /// label.
    pub(crate) fn in_order(&self, order: &[u32]) -> Vec<u32> {
        if self.by_subscription.iter().all(|number| *number == NONE) {
            return Vec::new();
        }
        order.iter().map(|subscription| self.by_subscription[*subscription as usize]).collect()
    }
}
