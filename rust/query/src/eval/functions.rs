//! Calls with the conversions of XPath 1.0 (§4); what they do with text is in the [`library`](crate::library).

use super::value::{NodeList, NodeRef};
use super::{Context, Evaluation, Evaluator};
use crate::ir::cells::{ExprId, Function, Function as F, ListId, Type};
use crate::library::function_groups::{xpath1_booleans, xpath1_numbers, xpath1_strings, xpath3_functions};
use crate::library::xpath1_number::round;
use crate::library::{Atomic, Environment, Failure, Item, Outcome, Sequence, Text, regex, search, single, text};
use hashbrown::HashMap;
use sardonyx_document::{NodeKind, XML_URI};

impl<'d> Evaluation<'_, 'd> {
    fn optional_argument(&self, arguments: ListId, number: usize) -> Option<ExprId> {
        self.query.list(arguments).nth(number)
    }

    #[inline]
    pub(super) fn argument(&self, arguments: ListId, number: usize) -> ExprId {
        self.optional_argument(arguments, number).expect("the parser has counted the arguments")
    }

    /// A string argument, or the string-value of the context node if there is none.
    #[inline]
    fn text(&mut self, arguments: ListId, number: usize, context: Context) -> Outcome<Text<'d>> {
        match self.optional_argument(arguments, number) {
            Some(argument) => self.string(argument, context),
            None => self.string_of(context.node).map(Text::Borrowed),
        }
    }

    /// The flags of a regular expression.
    fn flags(&mut self, arguments: ListId, number: usize, context: Context) -> Outcome<Text<'d>> {
        self.optional_argument(arguments, number).map_or(Ok(Text::Borrowed("")), |flags| self.string(flags, context))
    }

    /// The string-values of a node-set, or the string of anything else.
    fn texts(&mut self, expr: ExprId, context: Context) -> Outcome<Vec<Text<'d>>> {
        if self.type_of(expr) != Type::NodeSet {
            return Ok(vec![self.string(expr, context)?]);
        }
        self.nodes(expr, context)?.iter().map(|node| self.string_of(*node).map(Text::Borrowed)).collect()
    }

    pub(super) fn boolean_call(&mut self, function: Function, arguments: ListId, context: Context) -> Outcome<bool> {
        Ok(match function {
            Function::True => true,
            Function::False => false,
            Function::Boolean | Function::Exists => self.boolean(self.argument(arguments, 0), context)?,
            Function::Not => !self.boolean(self.argument(arguments, 0), context)?,
            Function::StartsWith | Function::EndsWith | Function::Contains => {
                let text = self.text(arguments, 0, context)?;
                let part = self.text(arguments, 1, context)?;
                if function == Function::Contains {
                    return Ok(self.find(&text, &part)?.is_some());
                }
                self.charge_text(part.len())?;
                if function == Function::StartsWith { text.starts_with(&*part) } else { text.ends_with(&*part) }
            }
            Function::Matches => {
                let text = self.text(arguments, 0, context)?;
                let (pattern, flags) = (self.text(arguments, 1, context)?, self.flags(arguments, 2, context)?);
                regex::matches(&text, &pattern, &flags, &mut self.evaluator.meter)?
            }
            Function::ContainsWords => {
                let texts = self.texts(self.argument(arguments, 0), context)?;
                let phrase = self.text(arguments, 1, context)?;
                let phrase = self.converted(text::words, &phrase)?;
                for text in texts.iter().filter(|_| !phrase.is_empty()) {
                    let words = self.converted(text::words, text)?;
                    if self.find(&words, &phrase)?.is_some() {
                        return Ok(true);
                    }
                }
                false
            }
            Function::Search => {
                let wanted = self.text(arguments, 1, context)?;
                let words = self.searched_words(self.argument(arguments, 0), context)?;
                let Evaluator { searched, meter, .. } = &mut *self.evaluator;
                match wanted {
                    Text::Borrowed(wanted) => searched.satisfy(&words, wanted, meter)?,
                    _ => search::satisfies(&words, &wanted, meter)?,
                }
            }
            Function::HasPattern => {
                let (words, pattern) = (self.text(arguments, 0, context)?, self.text(arguments, 1, context)?);
                search::patterns::is_found(&words, &pattern, &mut self.evaluator.meter)?
            }
            Function::Lang => {
                let wanted = self.text(arguments, 0, context)?;
                self.has_language(context.node, &wanted)?
            }
            F::Id | F::Root | xpath1_numbers!() | xpath1_strings!() | xpath3_functions!() => {
                return Err(no_such_call(function, "a boolean"));
            }
        })
    }

    /// What `sx:search` reads of the value of an expression of any type.
    pub(super) fn searched_items(&mut self, expr: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        let mut items = Sequence::new();
        match self.type_of(expr) {
            Type::NodeSet => {
                for &node in self.nodes(expr, context)?.iter() {
                    items.push(match node.is_namespace() {
                        true => Item::Atomic(Atomic::String(self.string_of(node)?.into())),
                        false => Item::Node(node.id()),
                    });
                }
            }
            kind if kind.is_sequence() => items = self.sequence(expr, context)?,
            _ => items = single(Atomic::String(self.string(expr, context)?)),
        }
        Ok(items)
    }

    /// The words that `sx:search` sees in that value.
    fn searched_words(&mut self, expr: ExprId, context: Context) -> Outcome<Text<'d>> {
        let items = self.searched_items(expr, context)?;
        let (document, evaluator) = (self.document, &mut *self.evaluator);
        evaluator
            .searched
            .words(&items, &mut Environment { document, meter: &mut evaluator.meter, now: document.now() })
    }

    fn find(&mut self, text: &str, part: &str) -> Outcome<Option<usize>> {
        self.charge_text(text.len() + part.len())?;
        Ok(memchr::memmem::find(text.as_bytes(), part.as_bytes()))
    }

    /// A text with its characters mapped.
    fn converted(&mut self, convert: fn(&str) -> String, text: &str) -> Outcome<Text<'d>> {
        self.evaluator.meter.charge_made(text.len())?;
        Ok(convert(text).into())
    }

    /// The first argument with its characters mapped.
    fn converted_argument(
        &mut self,
        convert: fn(&str) -> String,
        arguments: ListId,
        context: Context,
    ) -> Outcome<Text<'d>> {
        let text = self.text(arguments, 0, context)?;
        self.converted(convert, &text)
    }

    pub(super) fn has_language(&mut self, node: NodeRef, wanted: &str) -> Outcome<bool> {
        Ok(self.language(node)?.is_some_and(|language| is_language(language, wanted)))
    }

    /// The value of the nearest `xml:lang` attribute.
    fn language(&mut self, node: NodeRef) -> Outcome<Option<&'d str>> {
        let document = self.document;
        let mut at = node.id();
        loop {
            let mut visited = 1;
            for attribute in document.attributes(at) {
                visited += 1;
                let name = document.name(attribute);
                if &*name.local == "lang" && &*name.uri == XML_URI {
                    return Ok(Some(document.string_value(attribute)));
                }
            }
            self.charge(visited)?;
            if at == 0 {
                return Ok(None);
            }
            at = document.node(at).parent;
        }
    }

    pub(super) fn number_call(&mut self, function: Function, arguments: ListId, context: Context) -> Outcome<f64> {
        Ok(match (function, self.optional_argument(arguments, 0)) {
            (Function::Last, _) => context.size as f64,
            (Function::Position, _) => context.position as f64,
            (Function::Count, Some(argument)) => self.nodes(argument, context)?.len() as f64,
            (Function::Sum, Some(argument)) => {
                let (nodes, mut sum) = (self.nodes(argument, context)?, 0.0);
                if let Some(long) = nodes.long()
                    && let Some(sum) = self.running_sum(long)?
                {
                    return Ok(sum);
                }
                for &node in nodes.iter() {
                    sum += self.number_of(node)?;
                }
                sum
            }
            (Function::StringLength, _) => {
                let text = self.text(arguments, 0, context)?;
                self.charge_text(text.len())?;
                text.chars().count() as f64
            }
            (Function::Number, Some(argument)) => self.number(argument, context)?,
            (Function::Number, None) => self.number_of(context.node)?,
            (Function::Floor, Some(argument)) => self.number(argument, context)?.floor(),
            (Function::Ceiling, Some(argument)) => self.number(argument, context)?.ceil(),
            (Function::Round, Some(argument)) => round(self.number(argument, context)?),
            (F::Count | F::Sum | F::Floor | F::Ceiling | F::Round, None)
            | (F::Id | F::Lang | F::Root | xpath1_booleans!() | xpath1_strings!() | xpath3_functions!(), _) => {
                return Err(no_such_call(function, "a number"));
            }
        })
    }

    pub(super) fn string_call(&mut self, function: Function, arguments: ListId, context: Context) -> Outcome<Text<'d>> {
        match function {
            Function::LocalName | Function::NamespaceUri | Function::Name => {
                let node = match self.optional_argument(arguments, 0) {
                    Some(argument) => self.nodes(argument, context)?.first().copied(),
                    None => Some(context.node),
                };
                node.map_or(Ok(Text::Borrowed("")), |node| self.name_of(function, node))
            }
            Function::SearchedWords => self.searched_words(self.argument(arguments, 0), context),
            Function::Concat => {
                let mut joined = String::new();
                for argument in self.query.list(arguments) {
                    let text = self.string(argument, context)?;
                    self.evaluator.meter.charge_made(text.len())?;
                    joined.push_str(&text);
                }
                Ok(joined.into())
            }
            Function::String => self.text(arguments, 0, context),
            Function::SubstringBefore | Function::SubstringAfter => {
                let text = self.text(arguments, 0, context)?;
                let part = self.text(arguments, 1, context)?;
                Ok(match self.find(&text, &part)? {
                    None => Text::Borrowed(""),
                    Some(at) if function == Function::SubstringBefore => text.slice(0..at),
                    Some(at) => text.slice(at + part.len()..text.len()),
                })
            }
            Function::Substring => {
                let text = self.text(arguments, 0, context)?;
                let first = round(self.number(self.argument(arguments, 1), context)?);
                let end = match self.optional_argument(arguments, 2) {
                    Some(argument) => first + round(self.number(argument, context)?),
                    None => f64::INFINITY,
                };
                self.charge_text(text.len())?;
                Ok(text.slice(text::substring(&text, first, end)))
            }
            Function::NormalizeSpace => {
                let text = self.text(arguments, 0, context)?;
                self.charge_text(text.len()).map(|()| text::normalize_space(text))
            }
            Function::LowerCase => self.converted_argument(text::lower_case, arguments, context),
            Function::UpperCase => self.converted_argument(text::upper_case, arguments, context),
            Function::Fold => self.converted_argument(text::fold, arguments, context),
            Function::Words => self.converted_argument(text::words, arguments, context),
            Function::Translate => {
                let text = self.text(arguments, 0, context)?;
                let (from, to) = (self.text(arguments, 1, context)?, self.text(arguments, 2, context)?);
                self.charge(text::translation_cost(&text, &from, &to))?;
                Ok(text::translate(&text, &from, &to).into())
            }
            Function::Replace => {
                let text = self.text(arguments, 0, context)?;
                let (pattern, replacement) = (self.text(arguments, 1, context)?, self.text(arguments, 2, context)?);
                let flags = self.flags(arguments, 3, context)?;
                regex::replace(&text, &pattern, &replacement, &flags, &mut self.evaluator.meter).map(Text::from)
            }
            F::Id | F::Lang | F::Root | xpath1_booleans!() | xpath1_numbers!() | xpath3_functions!() => {
                Err(no_such_call(function, "a string"))
            }
        }
    }

    fn name_of(&mut self, function: Function, node: NodeRef) -> Outcome<Text<'d>> {
        let document = self.document;
        if let Some(number) = node.namespace_number() {
            let prefix = self.namespaces(node.id())?.get(number).map_or("", |(prefix, _)| *prefix);
            return Ok(Text::Borrowed(if function == Function::NamespaceUri { "" } else { prefix }));
        }
        let name = document.name(node.id());
        Ok(match function {
            Function::NamespaceUri if document.node(node.id()).kind == NodeKind::ProcessingInstruction => {
                Text::Borrowed("")
            }
            Function::NamespaceUri => Text::Borrowed(&name.uri),
            Function::Name if !name.prefix.is_empty() => name.qualified().into(),
            Function::Name | Function::LocalName => Text::Borrowed(&name.local),
            other => other.misrouted(),
        })
    }

    pub(super) fn id_call(&mut self, arguments: ListId, context: Context) -> Outcome<NodeList> {
        let texts = self.texts(self.argument(arguments, 0), context)?;
        self.elements_with_ids(&texts)
    }

    /// `id()`: elements with an attribute that the DTD declares to be of type ID.
    pub(super) fn elements_with_ids(&mut self, texts: &[Text<'d>]) -> Outcome<NodeList> {
        let document = self.document;
        if self.evaluator.ids.is_none() {
            self.charge(document.len() as u64)?;
            let mut ids = HashMap::default();
            for (number, node) in document.nodes().iter().enumerate() {
                if node.is_id {
                    // Of several elements with one ID only the first has it (§5.2.1).
                    ids.entry(document.string_value(number as u32)).or_insert(node.parent);
                }
            }
            self.evaluator.ids = Some(ids);
        }
        let mut found = NodeList::new();
        for text in texts {
            self.charge_text(text.len())?;
            let ids = self.evaluator.ids.as_ref();
            let words = text.split([' ', '\t', '\n', '\r']).filter(|word| !word.is_empty());
            found.extend(words.filter_map(|word| ids?.get(word)).map(|element| NodeRef::tree(*element)));
        }
        super::axes::in_order(&mut found);
        Ok(found)
    }
}

/// The error for a call that no parser makes.
#[cold]
fn no_such_call(function: Function, result: &str) -> Failure {
    Failure::dynamic("XPST0017", format!("XPath 1.0 has no such call of {}() that returns {result}", function.name()))
}

/// Whether a language is the wanted one or a sublanguage of it, ignoring case.
fn is_language(language: &str, wanted: &str) -> bool {
    let (language, wanted) = (language.as_bytes(), wanted.as_bytes());
    language.len() >= wanted.len()
        && language[..wanted.len()].eq_ignore_ascii_case(wanted)
        && (language.len() == wanted.len() || language[wanted.len()] == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn xpath_calls_no_function_that_has_only_the_rules_of_xpath3() {
        for name in crate::ir::semantics::function_names() {
            let function = Function::named(name).unwrap();
            assert!(!matches!(function, xpath3_functions!() | F::Root), "{name}");
        }
    }

    #[test]
    fn languages_match_whole_parts() {
        assert!(is_language("en-GB", "EN"));
        assert!(is_language("en", "en"));
        assert!(!is_language("eng", "en"));
        assert!(!is_language("", "en"));
    }
}
