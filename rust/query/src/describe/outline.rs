//! A parsed join in the words of its documents: what messages about the join and its notifications are made of.

use crate::syntax::xscl::ast::{Block, Condition, JoinQuery, NodeAt, Reference};
use crate::syntax::xscl::lexer::{Kind, Token, tokens};

/// What a variable or an operand stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The number of its block.
    pub block: u16,
    /// XPath from the root of the block.
    pub path: String,
    /// The local names on that path, beginning with the name of the root.
    pub names: Vec<String>,
}

/// The root of a block.
#[derive(Clone, Debug)]
pub struct Root {
    /// The block as a filter: XPath that selects the roots which have a node for each variable and operand.
    pub filter: String,
    /// Its local name, or `document`.
    pub name: String,
    /// Whether it is certain to be an element.
    pub is_element: bool,
}

/// A piece of a `WHERE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Text, with the spaces around it.
    Text(String),
    /// A variable alone.
    Variable(Node),
}

/// The tokens of a text that the parser has accepted, each with its text. An operator such as `!=` is one token.
fn words(text: &str) -> Vec<(Kind, &str)> {
    let mut merged: Vec<Token> = Vec::new();
    for token in tokens(text, 0, usize::MAX).map(|tokens| tokens.list).unwrap_or_default() {
        match merged.last_mut() {
            Some(last) if (last.kind, token.kind, last.end) == (Kind::Other, Kind::Equal, token.start) => {
                last.end = token.end;
            }
            _ => merged.push(token),
        }
    }
    merged.into_iter().map(|token| (token.kind, &text[token.start..token.end])).collect()
}

/// For each step of a path: its local name, unless it has a wildcard or a node type, and whether it selects elements.
fn steps(path: &str) -> Vec<(Option<&str>, bool)> {
    let (words, mut depth, mut steps) = (words(path), 0, Vec::new());
    for (at, (kind, text)) in words.iter().copied().enumerate() {
        depth += i32::from(kind == Kind::OpenBracket) - i32::from(kind == Kind::CloseBracket);
        if depth == 0 && matches!(kind, Kind::Name | Kind::Star) && words[at + 1].0 != Kind::ColonColon {
            let is_node_type = words[at + 1].0 == Kind::Open;
            let is_attribute =
                matches!(words[..at], [.., (Kind::At, _)] | [.., (_, "attribute"), (Kind::ColonColon, _)]);
            let name = text.rsplit(':').next().filter(|name| *name != "*" && !is_node_type);
            steps.push((name, !is_node_type && !is_attribute));
        }
    }
    steps
}

/// The root of a block.
pub fn root(block: &Block) -> Root {
    // Children come after their parents, so that going backwards a node's conditions are complete before it is used.
    let mut conditions = vec![String::new(); block.nodes.len()];
    for (number, node) in block.nodes.iter().enumerate().rev() {
        if let Some(parent) = node.parent.filter(|_| !node.path.starts_with(Reference::HOLDER)) {
            // The path of an operand, as in `o/id`, keeps its dot.
            let is_written = node.variable.is_some() || !conditions[number].is_empty();
            let short = node.path.strip_prefix("./").filter(|rest| is_written && !rest.starts_with('/'));
            let path = short.unwrap_or(&node.path);
            let condition = format!("[{path}{}]", conditions[number]);
            conditions[usize::from(parent)].insert_str(0, &condition);
        }
    }
    let path = &block.nodes[0].path;
    let (name, is_element) = steps(path).pop().unwrap_or_default();
    Root { filter: format!("{path}{}", conditions[0]), name: name.unwrap_or("document").to_owned(), is_element }
}

/// A pattern node of a query.
pub fn node(query: &JoinQuery, at: NodeAt) -> Node {
    let nodes = &query.blocks[usize::from(at.block)].nodes;
    let above = std::iter::successors(Some(at.node), |own| nodes[usize::from(*own)].parent).filter(|own| *own > 0);
    let above = above.filter(|own| !nodes[usize::from(*own)].path.starts_with(Reference::HOLDER));
    let mut below: Vec<&str> = above.map(|own| &nodes[usize::from(own)].path[1..]).collect();
    below.reverse();
    let path = format!(".{}", below.concat());
    let root = steps(&nodes[0].path).pop().and_then(|(name, _)| name).unwrap_or("document");
    let names = [root].into_iter().chain(steps(&path).into_iter().filter_map(|(name, _)| name));
    Node { block: at.block, names: names.map(str::to_owned).collect(), path }
}

/// A `WHERE` with the usual spaces. A variable that a path follows is replaced by the name of its node.
pub fn condition(query: &JoinQuery, condition: &Condition) -> Vec<Piece> {
    let variable = |name: &str| {
        let is_named = |at: &NodeAt| {
            query.blocks[usize::from(at.block)].nodes[usize::from(at.node)].variable.as_deref() == Some(name)
        };
        condition.references.iter().map(|reference| reference.variable).find(is_named).map(|at| node(query, at))
    };
    let words: Vec<_> = words(&condition.text).into_iter().filter(|(kind, _)| *kind != Kind::Dollar).collect();
    let (mut pieces, mut text, mut depth, mut before) = (Vec::new(), String::new(), 0, Kind::Open);
    for pair in words.windows(2) {
        let ((kind, word), (next, _)) = (pair[0], pair[1]);
        depth += i32::from(kind == Kind::OpenBracket) - i32::from(kind == Kind::CloseBracket);
        let is_step = |kind| matches!(kind, Kind::Slash | Kind::SlashSlash | Kind::ColonColon | Kind::OpenBracket);
        let follows_closely = is_step(before) || matches!(before, Kind::At | Kind::Open);
        let is_attached = is_step(kind)
            || matches!(kind, Kind::CloseBracket | Kind::Close | Kind::Comma)
            || (before, kind) == (Kind::Name, Kind::Open);
        if !follows_closely && !is_attached {
            text.push(' ');
        }
        let is_operand = depth == 0 && !is_step(before) && before != Kind::At;
        let may_be_variable = kind == Kind::Name && is_operand && !matches!(next, Kind::Open | Kind::ColonColon);
        match may_be_variable.then(|| variable(word)).flatten() {
            Some(node) if is_step(next) => text.extend(node.names.last().map(String::as_str)),
            Some(node) => pieces.extend([Piece::Text(std::mem::take(&mut text)), Piece::Variable(node)]),
            None => text.push_str(word),
        }
        before = kind;
    }
    pieces.push(Piece::Text(text));
    pieces.retain(|piece| *piece != Piece::Text(String::new()));
    pieces
}
