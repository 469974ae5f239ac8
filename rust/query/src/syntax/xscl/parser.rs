//! The clauses of a query, and what reading them has in common.

use super::ast::{Block, JoinQuery, NodeAt, OperatorKind, PatternNode, Select};
use super::error::{Outcome, XsclError, XsclErrorKind, in_piece};
use super::lexer::{Kind, Token, Tokens, is_keyword, name_end, skip, tokens};
use super::operators::{MadeNodes, OpenOperator};
use super::patterns::OpenBlock;
use super::typed;
use crate::ir::cells::{Constant, ConstantRef};
use crate::ir::display::query_text;
use crate::ir::semantics::{Type, static_type, uses_position};
use crate::ir::symbols::Symbols;
use crate::syntax::xpath::error::XPathError;
use crate::syntax::xpath::parser as xpath;
use crate::syntax::xquery::joined::{Constructor, parse_constructor, primes};
use crate::syntax::xquery::parser::StaticContext;
use sardonyx_document::chars::find_forbidden;
use std::collections::HashMap;

/// Parses a join.
///
/// # Errors
/// If the text is no query of the language, or exceeds the limits.
pub fn parse<'t>(text: &'t str, context: &StaticContext<'t>) -> Result<JoinQuery, XsclError> {
    parse_observed(text, context, &|_, _| {})
}

/// Is shown each `WHERE` of a join, in which variables are names of elements, and then each path of its blocks.
pub type Observer<'o> = &'o dyn Fn(xpath::ParsedQuery<'_>, &Symbols);

/// As [`parse`], with an observer.
///
/// # Errors
/// As [`parse`].
pub fn parse_observed<'t>(
    text: &'t str,
    context: &StaticContext<'t>,
    observer: Observer<'t>,
) -> Result<JoinQuery, XsclError> {
    let limits = context.limits;
    let error = |kind, message: String, offset| Err(XsclError::new(kind, message, text, offset));
    if text.len() > limits.length_bytes {
        let message = format!("the query has {} bytes, more than query_bytes = {}", text.len(), limits.length_bytes);
        return error(XsclErrorKind::Limit, message, 0);
    }
    if let Some((offset, found)) = find_forbidden(text) {
        return error(XsclErrorKind::Syntax, format!("the character {found:?} is not allowed in XML"), offset);
    }
    let word = |at: usize| &text[at..name_end(text, at)];
    let mut at = skip(text, 0)?;
    let mut constructor = None;
    let has_select = is_keyword(word(at), "SELECT");
    if has_select {
        at = skip(text, at + "SELECT".len())?;
        if text[at..].starts_with('*') {
            at += 1;
        } else if text[at..].starts_with('<') && name_end(text, at + 1) > at + 1 {
            let found = parse_constructor(text, at, context)?;
            at = found.end;
            constructor = Some(found);
        } else {
            let message = "SELECT is followed by * or an element constructor such as <r>{$a}</r>";
            return error(XsclErrorKind::Syntax, message.to_owned(), at);
        }
        at = skip(text, at)?;
    }
    if is_keyword(word(at), "FROM") {
        at += "FROM".len();
    } else if has_select {
        let found: String = text[at..].chars().take(20).collect();
        return error(XsclErrorKind::Syntax, format!("found {found:?} where FROM is expected"), at);
    }
    let mut parser = Parser {
        source: text,
        tokens: tokens(text, at, limits.cells)?,
        at: 0,
        context: xpath::StaticContext { namespaces: context.namespaces, ignore_namespaces: false, limits },
        xpath: xpath::Parser::for_joins(),
        symbols: Symbols::default(),
        observer,
        depth: 0,
        path_bytes: 0,
        blocks: Vec::new(),
        variables: HashMap::new(),
    };
    let (operators, mut made) = (parser.chain()?, MadeNodes::new());
    let total = if operators.is_empty() && parser.keyword("GROUP") {
        Some(parser.total(constructor.as_ref().map_or(&[][..], |constructor| &constructor.variables), &mut made)?)
    } else {
        None
    };
    parser.refuse_operator(total.is_some())?;
    if parser.is_at("FOR") {
        let message = "there is no FOR: for a value that stays above 100, bind it without that condition, and write \
                       /reading[@sensor->s][@celsius->c] GROUP{s, 10 min} HAVING min(c) > 100";
        return error(XsclErrorKind::Unsupported, message.to_owned(), parser.offset());
    }
    if parser.kind() != Kind::End && !parser.is_at("QUIET") && !parser.is_at("PUBLISH") {
        return Err(parser.unexpected(match total {
            None => "JOIN, FOLLOWED BY, PRECEDED BY, NEXT, NOT FOLLOWED BY, GROUP, QUIET, PUBLISH or the end",
            Some(_) => "and, or, QUIET, PUBLISH or the end",
        }));
    }
    let operators = parser.resolve(operators, &mut made)?;
    let quiet = parser.keyword("QUIET").then(|| parser.quiet(&operators, total.as_ref(), &mut made)).transpose()?;
    let is_published = parser.keyword("PUBLISH");
    if is_published && quiet.is_some() {
        parser.read_word_as_name();
    }
    let publish = is_published.then(|| parser.stream_name()).transpose()?;
    if parser.kind() != Kind::End {
        return Err(parser.unexpected(if publish.is_some() { "the end" } else { "PUBLISH or the end" }));
    }
    let select = match constructor {
        Some(constructor) if total.is_some() => {
            Select::Construct { module: Box::new(constructor.module), variables: Vec::new() }
        }
        Some(constructor) => parser.select(constructor, operators.last().map(|operator| operator.kind))?,
        None => Select::Roots,
    };
    let query = JoinQuery { select, blocks: parser.finish()?, operators, total, quiet, publish };
    let (carried, limit) = (carried_nodes(&query), limits.length_bytes);
    if carried > limit {
        let message =
            format!("the chain passes {carried} nodes between its operators, more than query_bytes = {limit}");
        return error(XsclErrorKind::Limit, message, 0);
    }
    Ok(query)
}

/// How often an operator passes a node on to the next one. The compiled chain has this size, which can be quadratic
/// in the length of the text.
fn carried_nodes(query: &JoinQuery) -> usize {
    let hops = |block: usize, operator: usize| (operator + 1).saturating_sub(block.max(1));
    let last = query.operators.len().saturating_sub(1);
    let selected: usize = match &query.select {
        Select::Roots => (0..query.blocks.len()).map(|block| hops(block, last)).sum(),
        Select::Construct { variables, .. } => variables.iter().map(|at| hops(at.block.into(), last)).sum(),
    };
    let compared = query
        .operators
        .iter()
        .enumerate()
        .flat_map(|(number, operator)| operator.nodes().map(move |at| hops(at.block.into(), number)));
    let quiet = query.quiet.iter().flat_map(|quiet| &quiet.keys).map(|key| hops(key.operand.at.block.into(), last));
    selected + compared.chain(quiet).sum::<usize>()
}

/// What the parser needs to know of a piece of XPath.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    pub(super) is_number: bool,
    pub(super) uses_position: bool,
}

/// A text being parsed.
pub(super) struct Parser<'t> {
    source: &'t str,
    tokens: Tokens<'t>,
    /// Number of the token that comes next.
    pub(super) at: usize,
    context: xpath::StaticContext<'t>,
    xpath: xpath::Parser,
    symbols: Symbols,
    observer: Observer<'t>,
    /// How many conditions are open.
    depth: usize,
    /// Length of all paths.
    path_bytes: usize,
    pub(super) blocks: Vec<OpenBlock>,
    pub(super) variables: HashMap<&'t str, NodeAt>,
}

impl<'t> Parser<'t> {
    pub(super) fn error(&self, kind: XsclErrorKind, message: impl Into<String>, offset: usize) -> XsclError {
        XsclError::new(kind, message, self.source, offset)
    }

    pub(super) fn unexpected(&self, expected: &str) -> XsclError {
        let message = if self.kind() == Kind::End {
            format!("the query ends where {expected} is expected")
        } else {
            let found: String = self.text().chars().take(20).collect();
            format!("found {found:?} where {expected} is expected")
        };
        self.error(XsclErrorKind::Syntax, message, self.offset())
    }

    pub(super) fn token(&self, number: usize) -> Token {
        // Nothing reads on behind the end, which is the last.
        self.tokens.list[number.min(self.tokens.list.len() - 1)]
    }

    pub(super) fn text_of(&self, number: usize) -> &'t str {
        let token = self.token(number);
        &self.source[token.start..token.end]
    }

    pub(super) fn kind(&self) -> Kind {
        self.token(self.at).kind
    }

    pub(super) fn kind_after(&self) -> Kind {
        self.token(self.at + 1).kind
    }

    pub(super) fn text(&self) -> &'t str {
        self.text_of(self.at)
    }

    pub(super) fn offset(&self) -> usize {
        self.token(self.at).start
    }

    pub(super) fn expect(&mut self, kind: Kind, shown: &str) -> Outcome<()> {
        if self.kind() != kind {
            return Err(self.unexpected(shown));
        }
        self.at += 1;
        Ok(())
    }

    /// Whether a keyword comes next.
    pub(super) fn is_at(&self, capitals: &str) -> bool {
        matches!(self.kind(), Kind::Name | Kind::Word | Kind::And | Kind::Or) && is_keyword(self.text(), capitals)
    }

    /// Takes a keyword, if it comes next.
    pub(super) fn keyword(&mut self, capitals: &str) -> bool {
        let found = self.is_at(capitals);
        self.at += usize::from(found);
        found
    }

    /// A name without colon.
    pub(super) fn plain_name(&mut self, what: &str) -> Outcome<&'t str> {
        let name = self.text();
        if self.kind() != Kind::Name {
            return Err(self.unexpected(what));
        }
        if name.contains(':') {
            let message = format!("found {name:?} where {what} is expected, which has no colon");
            return Err(self.error(XsclErrorKind::Syntax, message, self.offset()));
        }
        self.at += 1;
        Ok(name)
    }

    pub(super) fn stream_name(&mut self) -> Outcome<Box<str>> {
        if self.kind() != Kind::Literal {
            if self.kind() == Kind::Name && !primes(&self.text()[name_end(self.text(), 0)..]).is_empty() {
                return Err(self.unexpected("the name of a stream, which has primes only in quotes,"));
            }
            return self.plain_name("the name of a stream").map(Box::from);
        }
        let quoted = self.text();
        if quoted.len() == 2 {
            return Err(self.error(XsclErrorKind::Syntax, "the name of a stream is empty", self.offset()));
        }
        self.at += 1;
        Ok(quoted[1..quoted.len() - 1].into())
    }

    /// Blocks and the operators between them.
    fn chain(&mut self) -> Outcome<Vec<OpenOperator<'t>>> {
        let mut operators = Vec::new();
        loop {
            self.block()?;
            let Some((kind, is_preceded)) = self.operator_kind()? else { return Ok(operators) };
            operators.push(self.operator(kind, is_preceded)?);
            if kind == OperatorKind::Absence {
                self.block()?;
                return Ok(operators);
            }
        }
    }

    /// Takes the keywords of an operator between blocks, if they come next. Also returns whether they have `PRECEDED`.
    fn operator_kind(&mut self) -> Outcome<Option<(OperatorKind, bool)>> {
        if self.keyword("JOIN") {
            return Ok(Some((OperatorKind::Join, false)));
        }
        if self.keyword("NEXT") {
            return Ok(Some((OperatorKind::Next, false)));
        }
        let is_absence = self.keyword("NOT");
        let is_preceded = self.keyword("PRECEDED");
        if !is_preceded && !self.keyword("FOLLOWED") {
            return if is_absence { Err(self.unexpected("PRECEDED BY or FOLLOWED BY")) } else { Ok(None) };
        }
        if !self.keyword("BY") {
            return Err(self.unexpected("BY"));
        }
        Ok(Some((if is_absence { OperatorKind::Absence } else { OperatorKind::FollowedBy }, is_preceded)))
    }

    /// Refuses an operator behind the last one that a query can have.
    fn refuse_operator(&mut self, has_total: bool) -> Outcome<()> {
        let offset = self.offset();
        let is_group = self.keyword("GROUP");
        if !is_group && self.operator_kind()?.is_none() {
            return Ok(());
        }
        let rule = if is_group || has_total {
            "GROUP is the only operator of its query"
        } else {
            "NOT PRECEDED BY or NOT FOLLOWED BY is the last operator of its query"
        };
        let message = format!("{rule}: PUBLISH the results so far to a stream, and read that in another subscription");
        Err(self.error(XsclErrorKind::Unsupported, message, offset))
    }

    /// The comma or closing brace that ends the part of an operator which begins at a token.
    pub(super) fn item_end(&self, mut at: usize) -> usize {
        loop {
            let token = self.token(at);
            match token.kind {
                Kind::Comma | Kind::CloseBrace | Kind::End => return at,
                Kind::Open | Kind::OpenBracket | Kind::OpenBrace => at = token.partner + 1,
                _ => at += 1,
            }
        }
    }

    /// Makes a name of the next token, which the lexer takes for an operator because it follows a keyword.
    pub(super) fn read_word_as_name(&mut self) {
        if matches!(self.kind(), Kind::Word | Kind::And | Kind::Or | Kind::As) {
            self.tokens.list[self.at].kind = Kind::Name;
        }
    }

    /// The node of a variable.
    pub(super) fn variable(&self, name: &str, offset: usize) -> Outcome<NodeAt> {
        match self.variables.get(name) {
            Some(at) => Ok(*at),
            None => {
                let is_difference = name.split_once('-').is_some_and(|(first, _)| self.variables.contains_key(first));
                let remedy = if is_difference {
                    "; to subtract, put spaces around the -".to_owned()
                } else if matches!(name, "true" | "false") {
                    format!("; to compare with the value, write '{name}'")
                } else {
                    format!("; bind it in a block, as in [price->{name}]")
                };
                let message = format!("nothing binds the variable {name}{remedy}");
                Err(self.error(XsclErrorKind::Variable, message, offset))
            }
        }
    }

    /// The `SELECT` of a chain that ends with the operator `last`.
    fn select(&self, constructor: Constructor, last: Option<OperatorKind>) -> Outcome<Select> {
        let nodes = constructor.variables.iter().map(|(name, offset)| {
            let at = self.variable(name, *offset)?;
            if last == Some(OperatorKind::Absence) && usize::from(at.block) + 1 == self.blocks.len() {
                let message = format!(
                    "${name} is bound right of NOT FOLLOWED BY, in the document that did not come: SELECT can use the \
                     variables left of it"
                );
                return Err(self.error(XsclErrorKind::Variable, message, *offset));
            }
            Ok(at)
        });
        let variables = nodes.collect::<Outcome<Vec<NodeAt>>>()?;
        Ok(Select::Construct { module: Box::new(constructor.module), variables })
    }

    /// Reads something nested: depth is bounded, so that recursion is.
    pub(super) fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        self.depth += 1;
        self.check_depth(self.depth, self.offset())?;
        let result = read(self);
        self.depth -= 1;
        result
    }

    pub(super) fn check_depth(&self, depth: usize, offset: usize) -> Outcome<()> {
        let limit = self.context.limits.depth;
        if depth > limit {
            let message = format!("the query nests deeper than query_depth = {limit}");
            return Err(self.error(XsclErrorKind::Limit, message, offset));
        }
        Ok(())
    }

    /// Counts the text of paths. It can be longer than the query, as positions repeat conditions.
    pub(super) fn count_path(&mut self, bytes: usize, offset: usize) -> Outcome<()> {
        self.path_bytes += bytes;
        let limit = self.context.limits.length_bytes;
        if self.path_bytes > limit {
            let message = format!("the paths of the query have more than query_bytes = {limit} bytes");
            return Err(self.error(XsclErrorKind::Limit, message, offset));
        }
        Ok(())
    }

    /// Checks the tokens from `from` up to `to` as an XPath expression.
    pub(super) fn piece(&mut self, from: usize, to: usize) -> Outcome<Piece> {
        // With the white space behind, so that what is missing is missed at the next token.
        let (start, end) = (self.token(from).start, self.token(to).start);
        let parsed = self.xpath.parse(&self.tokens.clean[start..end], &self.context, &mut self.symbols);
        let parsed = parsed.map_err(|error| in_piece(error, self.source, start))?;
        Ok(Piece {
            is_number: matches!(static_type(parsed.query(), parsed.root), Type::Number | Type::Any),
            uses_position: uses_position(parsed.query(), parsed.root),
        })
    }

    /// The text of the tokens from `from` up to `to`, with spaces in place of comments.
    pub(super) fn clean_text(&self, from: usize, to: usize) -> &str {
        &self.tokens.clean[self.token(from).start..self.token(to).start]
    }

    /// Checks an XPath expression that stands for the text of the same length at byte `start` of the query.
    /// Gives whether it has operands in `xpath3`.
    pub(super) fn check_xpath(&mut self, text: &str, start: usize) -> Outcome<bool> {
        let parsed = self.xpath.parse(text, &self.context, &mut self.symbols);
        (self.observer)(parsed.map_err(|error| in_piece(error, self.source, start))?, &self.symbols);
        Ok(!self.xpath.languages().is_empty())
    }

    /// Whether the path of a reference is a path of XPath 1.0, although its predicates may have operands in `xpath3`.
    pub(super) fn is_plain_path(&mut self, path: &str) -> bool {
        // As an argument, any other value than a condition makes the whole call an operand in `xpath3`.
        let parsed = self.xpath.parse(&format!("count({path})"), &self.context, &mut self.symbols);
        parsed.is_ok_and(|parsed| parsed.query().facts(parsed.root).kind() == Type::Number)
    }

    /// Checks a [`Condition::expression`](super::ast::Condition::expression) that has operands in `xpath3`.
    pub(super) fn check_typed(&mut self, expression: &str, offset: usize) -> Outcome<()> {
        let refusal = match self.xpath.parse(expression, &self.context, &mut self.symbols) {
            Ok(parsed) => typed::refusal(parsed.query()).map(|message| (XsclErrorKind::Unsupported, message)),
            Err(error) => return Err(self.whole_error(error, expression, offset)),
        };
        refusal.map_or(Ok(()), |(kind, message)| Err(self.error(kind, message, offset)))
    }

    /// A fault of a path that was put together, which is at `offset`.
    fn whole_error(&self, error: XPathError, path: &str, offset: usize) -> XsclError {
        let fault = in_piece(error, path, 0);
        self.error(fault.kind, fault.message, offset)
    }

    /// The text that a path has in common with all that are spelled otherwise.
    pub(super) fn canonical(&mut self, path: &str, offset: usize) -> Outcome<String> {
        let parsed = match self.xpath.parse(path, &self.context, &mut self.symbols) {
            Ok(parsed) => parsed,
            Err(error) => return Err(self.whole_error(error, path, offset)),
        };
        let constants: Vec<ConstantRef<'_>> = parsed.constants().iter().map(Constant::as_ref).collect();
        let text = query_text(parsed.query(), &constants, &self.symbols, None);
        Ok(text + &self.xpath.languages())
    }

    /// The tokens from `from` up to `to` as text, without comments and without what binds variables.
    pub(super) fn render(&self, from: usize, to: usize, into: &mut String) {
        let mut at = from;
        while at < to {
            let token = self.token(at);
            if matches!(token.kind, Kind::Arrow | Kind::As) {
                at += 2;
                continue;
            }
            if at > from && self.token(at - 1).end < token.start {
                into.push(' ');
            }
            into.push_str(self.text_of(at));
            at += 1;
        }
    }

    /// The blocks. Every path is parsed as a whole, so that whoever parses it again will succeed.
    fn finish(&mut self) -> Outcome<Vec<Block>> {
        let mut finished = Vec::new();
        for block in std::mem::take(&mut self.blocks) {
            let mut nodes = Vec::with_capacity(block.nodes.len());
            for node in block.nodes {
                match self.xpath.parse(&node.path, &self.context, &mut self.symbols) {
                    Ok(parsed) => (self.observer)(parsed, &self.symbols),
                    Err(error) => return Err(self.whole_error(error, &node.path, node.offset)),
                }
                let variable = node.variable.map(Box::from);
                nodes.push(PatternNode { parent: node.parent, path: node.path.into(), variable });
            }
            finished.push(Block { stream: block.stream, nodes });
        }
        Ok(finished)
    }
}
