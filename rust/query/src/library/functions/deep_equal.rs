//! `deep-equal` (§14.2.3), of nodes of the document and constructed ones alike.

use super::arguments::Call;
use crate::library::compare::is_same;
use crate::library::{Event, Item, KEEPING, Meter, Outcome};
use sardonyx_document::{Document, NodeId, NodeKind};
use std::borrow::Cow;

/// What counts of a node, in document order. Names are a namespace URI and a local part.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Token<'t> {
    Start(&'t str, &'t str),
    Attribute(&'t str, &'t str, &'t str),
    Text(Cow<'t, str>),
    End,
    /// A comment or processing instruction, with its target: it parts texts, and counts only on its own.
    Aside(&'t str, &'t str),
}

struct Tokens<'t, 'm> {
    document: &'t Document,
    meter: &'m mut Meter,
    all: Vec<Token<'t>>,
}

impl<'t> Tokens<'t, '_> {
    fn push(&mut self, token: Token<'t>) -> Outcome<()> {
        self.meter.charge(KEEPING)?;
        self.meter.charge_text(match &token {
            Token::Start(a, b) | Token::Aside(a, b) => a.len() + b.len(),
            Token::Attribute(uri, local, value) => uri.len() + local.len() + value.len(),
            Token::Text(text) => text.len(),
            Token::End => 0,
        })?;
        match (self.all.last_mut(), token) {
            (_, Token::Text(text)) if text.is_empty() => {}
            (Some(Token::Text(before)), Token::Text(text)) => {
                self.meter.charge_made(text.len() + if let Cow::Borrowed(first) = before { first.len() } else { 0 })?;
                before.to_mut().push_str(&text);
            }
            (_, token) => self.all.push(token),
        }
        Ok(())
    }

    fn node(&mut self, top: NodeId) -> Outcome<()> {
        self.nodes(top..=self.document.node(top).last)
    }

    /// Adds the nodes of a subtree or of a partial copy, which are in document order.
    fn nodes(&mut self, nodes: impl Iterator<Item = NodeId>) -> Outcome<()> {
        let document = self.document;
        // The last nodes of the elements that are open.
        let mut open: Vec<NodeId> = Vec::new();
        for id in nodes {
            while open.pop_if(|last| *last < id).is_some() {
                self.push(Token::End)?;
            }
            let (node, name, value) = (document.node(id), document.name(id), document.string_value(id));
            self.push(match node.kind {
                NodeKind::Root | NodeKind::Element => {
                    open.push(node.last);
                    Token::Start(&name.uri, &name.local)
                }
                NodeKind::Attribute => Token::Attribute(&name.uri, &name.local, value),
                NodeKind::Text => Token::Text(value.into()),
                NodeKind::Comment | NodeKind::ProcessingInstruction => Token::Aside(&name.local, value),
            })?;
        }
        open.iter().try_for_each(|_| self.push(Token::End))
    }

    fn event(&mut self, event: &'t Event<'_>) -> Outcome<()> {
        let document = self.document;
        self.push(match event {
            Event::Copy(node) => return self.node(*node),
            Event::PartialCopy(copy) => return self.nodes(copy.nodes()),
            Event::Start(name, _) => Token::Start(&name.0.uri, &name.0.local),
            Event::Attribute(name, value) => {
                let (_, local, uri) = name.parts(document);
                Token::Attribute(uri, local, value)
            }
            Event::End => Token::End,
            Event::Text(text) => Token::Text(text.as_str().into()),
            Event::Comment(text) => Token::Aside("", text),
            Event::ProcessingInstruction(target, data) => Token::Aside(target, data),
        })
    }
}

/// The tokens of a node, with the attributes of each element sorted.
fn tokens<'t>(item: &'t Item<'_>, document: &'t Document, meter: &mut Meter) -> Outcome<Vec<Token<'t>>> {
    let mut tokens = Tokens { document, meter, all: Vec::new() };
    match item {
        Item::Node(node) => tokens.node(*node)?,
        Item::Constructed(fragment) => fragment.events().iter().try_for_each(|event| tokens.event(event))?,
        Item::Atomic(_) => {}
    }
    let mut all = tokens.all;
    if all.len() > 1 {
        all.retain(|token| !matches!(token, Token::Aside(..)));
    }
    all.split_mut(|token| !matches!(token, Token::Attribute(..))).for_each(<[Token<'t>]>::sort_unstable);
    Ok(all)
}

impl Call<'_, '_, '_> {
    pub(super) fn deep_equal(&mut self) -> Outcome<bool> {
        let (a, b) = (self.take(0), self.take(1));
        if a.len() != b.len() {
            return Ok(false);
        }
        let document = self.environment.document;
        for pair in a.iter().zip(&b) {
            let is_equal = match pair {
                (Item::Atomic(a), Item::Atomic(b)) => {
                    self.meter().charge_text(a.as_text().map_or(0, str::len))?;
                    is_same(a, b)
                }
                (Item::Atomic(_), _) | (_, Item::Atomic(_)) => false,
                (a, b) => tokens(a, document, self.meter())? == tokens(b, document, self.meter())?,
            };
            if !is_equal {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
