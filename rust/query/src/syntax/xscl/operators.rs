//! Operators: what is equal to what.

use super::ast::{Equality, NodeAt, Normal, Operand, Operator, OperatorKind};
use super::conditions::OpenCondition;
use super::error::{Outcome, XsclErrorKind};
use super::lexer::{Kind, is_keyword};
use super::mentions::{MENTIONS, OpenMentions, REFERENCE};
use super::parser::Parser;
use std::collections::HashMap;

/// The pattern nodes that were made of the paths in operands, by variable and canonical path.
pub(super) type MadeNodes = HashMap<(NodeAt, String), u16>;

/// An operator whose operands are not resolved yet: the block right of it has to be read first.
pub(super) struct OpenOperator<'t> {
    kind: OperatorKind,
    /// Empty in an absence without a key, and with `mentions`.
    equalities: Vec<OpenEquality<'t>>,
    mentions: Option<OpenMentions<'t>>,
    condition: Option<OpenCondition<'t>>,
    lower_us: Option<i64>,
    window_us: Option<i64>,
}

type OpenEquality<'t> = (OpenOperand<'t>, OpenOperand<'t>);

pub(super) struct OpenOperand<'t> {
    variable: &'t str,
    /// Path below the variable's node, empty for this node itself.
    path: String,
    normal: Normal,
    pub(super) offset: usize,
}

impl OpenOperand<'_> {
    /// Its variable, with its path.
    pub(super) fn name(&self) -> String {
        [self.variable, self.path.strip_prefix('.').unwrap_or_default()].concat()
    }
}

impl<'t> Parser<'t> {
    /// What follows the keywords of an operator. `PRECEDED BY` is read as `FOLLOWED BY` with a window that looks back.
    pub(super) fn operator(&mut self, kind: OperatorKind, is_preceded: bool) -> Outcome<OpenOperator<'t>> {
        self.expect(Kind::OpenBrace, "{")?;
        let end = self.item_end(self.at);
        let has_only_window = self.token(end).kind == Kind::CloseBrace
            && !self.is_at("WHERE")
            && (self.at..end).all(|number| self.token(number).kind != Kind::Equal);
        if has_only_window && kind != OperatorKind::Absence && self.kind() == Kind::Number {
            let message = format!(
                "{} needs an equality before its window, as in {{a = b, 1 h}}: only NOT FOLLOWED BY and GROUP work \
                 without a key",
                if is_preceded { "PRECEDED BY" } else { kind.name() }
            );
            return Err(self.error(XsclErrorKind::Syntax, message, self.offset()));
        }
        let (mut equalities, mut mentions, mut condition) = (Vec::new(), None, None);
        if !(has_only_window && kind == OperatorKind::Absence) {
            mentions = (self.text() == MENTIONS).then(|| self.mentions()).transpose()?;
            if mentions.is_none() {
                equalities = self.equalities()?;
            }
            condition = self.keyword("WHERE").then(|| self.where_clause()).transpose()?;
            let expected =
                if condition.is_some() { "a comma and a window" } else { "WHERE, AND, or a comma and a window," };
            self.expect(Kind::Comma, expected)?;
        }
        let offset = self.offset();
        let (lower_us, window_us) = match kind {
            _ if is_preceded => {
                let message = "PRECEDED BY needs a finite window, such as 365 d";
                let length = self.window()?.ok_or_else(|| self.error(XsclErrorKind::Unsupported, message, offset))?;
                (Some(-length), Some(0))
            }
            OperatorKind::FollowedBy | OperatorKind::Absence => {
                let (lower_us, window_us) = self.bounded_window()?;
                (lower_us.or(Some(0)), window_us)
            }
            OperatorKind::Join | OperatorKind::Next => (None, self.window()?),
        };
        if kind == OperatorKind::Absence && window_us.is_none() {
            let message = "NOT FOLLOWED BY reports when its window ends, which INF never does: give a finite window \
                           such as 2 d";
            return Err(self.error(XsclErrorKind::Unsupported, message, offset));
        }
        self.expect(Kind::CloseBrace, "}")?;
        Ok(OpenOperator { kind, equalities, mentions, condition, lower_us, window_us })
    }

    fn equalities(&mut self) -> Outcome<Vec<OpenEquality<'t>>> {
        // A variable may have that name.
        if is_keyword(self.text(), "WHERE")
            && !matches!(self.kind_after(), Kind::Equal | Kind::Slash | Kind::SlashSlash)
        {
            let message = "WHERE follows at least one equality, which is the key of the join: {a = b WHERE p < s, 1 h}";
            return Err(self.error(XsclErrorKind::Syntax, message, self.offset()));
        }
        let mut equalities = Vec::new();
        loop {
            let first = self.operand()?;
            if self.kind() != Kind::Equal {
                return Err(self.unexpected(
                    "= (a join compares with = alone; other comparisons follow WHERE, after an equality)",
                ));
            }
            self.at += 1;
            equalities.push((first, self.operand()?));
            if !self.keyword("AND") {
                return Ok(equalities);
            }
        }
    }

    /// A variable, perhaps with a path, in any number of functions; these are idempotent and can be exchanged.
    pub(super) fn operand(&mut self) -> Outcome<OpenOperand<'t>> {
        let offset = self.offset();
        let (mut spaces, mut lower, mut is_reference, mut open) = (false, false, false, 0);
        while self.kind() == Kind::Name && self.kind_after() == Kind::Open {
            match self.text() {
                "normalize-space" => spaces = true,
                "lower-case" => lower = true,
                REFERENCE => is_reference = true,
                MENTIONS => return Err(self.misplaced_mentions(self.offset())),
                name => {
                    let message = format!(
                        "operands of a join can be put in normalize-space() and lower-case(), not {name}(): convert \
                         the value in the SELECT of a join of one block, PUBLISH that, and read its stream here. \
                         sx:reference() ignores punctuation and leading zeros"
                    );
                    return Err(self.error(XsclErrorKind::Unsupported, message, self.offset()));
                }
            }
            open += 1;
            self.at += 2;
        }
        self.at += usize::from(self.kind() == Kind::Dollar);
        let variable = self.plain_name("a variable")?;
        let path = self.plain_path()?;
        for _ in 0..open {
            self.expect(Kind::Close, ")")?;
        }
        let normal = match (spaces, lower) {
            _ if is_reference => Normal::Reference,
            (false, false) => Normal::Exact,
            (true, false) => Normal::Spaces,
            (false, true) => Normal::Lower,
            (true, true) => Normal::SpacesLower,
        };
        Ok(OpenOperand { variable, path, normal, offset })
    }

    /// Finds the nodes of all operands, making those of paths.
    pub(super) fn resolve(&mut self, operators: Vec<OpenOperator<'t>>, made: &mut MadeNodes) -> Outcome<Vec<Operator>> {
        let (mut resolved, is_chain) = (Vec::new(), operators.len() > 1);
        for (number, operator) in operators.into_iter().enumerate() {
            let mut equalities = Vec::new();
            for (first, second) in operator.equalities {
                let offset = first.offset;
                let first = self.resolve_operand(first, number + 1, made)?;
                let second = self.resolve_operand(second, number + 1, made)?;
                let is_right = |operand: Operand| usize::from(operand.at.block) == number + 1;
                let (left, right) = match (is_right(first), is_right(second)) {
                    (false, true) => (first, second),
                    (true, false) => (second, first),
                    (both_right, _) => {
                        let where_ = if both_right { "right" } else { "left" };
                        let message = format!(
                            "both sides of this equality are of blocks {where_} of the operator; one has to be of the \
                             block right of it, the other of a block left of it"
                        );
                        return Err(self.error(XsclErrorKind::Variable, message, offset));
                    }
                };
                equalities.push(Equality { left, right });
            }
            let mut mentions = None;
            if let Some(open) = operator.mentions {
                let (equality, sides) = self.resolve_mentions(open, is_chain || operator.kind == OperatorKind::Next)?;
                equalities.push(equality);
                mentions = Some(sides);
            }
            if equalities.is_empty() {
                let root = |block| Operand { at: NodeAt { block: block as u16, node: 0 }, normal: Normal::Constant };
                equalities.push(Equality { left: root(number), right: root(number + 1) });
            }
            let condition = operator.condition.map(|open| self.resolve_condition(open, number + 1)).transpose()?;
            let OpenOperator { kind, lower_us, window_us, .. } = operator;
            resolved.push(Operator { kind, equalities, mentions, condition, lower_us, window_us });
        }
        Ok(resolved)
    }

    /// The node of a variable that an operator uses; `last` is the block right of the operator.
    pub(super) fn variable_up_to(&self, variable: &str, last: usize, offset: usize) -> Outcome<NodeAt> {
        let at = self.variable(variable, offset)?;
        if usize::from(at.block) > last {
            let message = format!("the variable {variable} is bound only in a later block than this operator joins");
            return Err(self.error(XsclErrorKind::Variable, message, offset));
        }
        Ok(at)
    }

    /// The node of an operand; `last` is the block right of the operator.
    pub(super) fn resolve_operand(
        &mut self,
        operand: OpenOperand<'t>,
        last: usize,
        made: &mut MadeNodes,
    ) -> Outcome<Operand> {
        let OpenOperand { variable, path, normal, offset } = operand;
        let mut at = self.variable_up_to(variable, last, offset)?;
        if !path.is_empty() {
            // Equal paths are one node, however they are spelled.
            let key = (at, self.canonical(&path, offset)?);
            at.node = match made.get(&key) {
                Some(node) => *node,
                None => {
                    let node = self.add_node(at.block, Some(at.node), path, None, offset)?;
                    made.insert(key, node);
                    node
                }
            };
        }
        Ok(Operand { at, normal })
    }
}
