//! The operations of programs: constructors (XQuery 1.0 §3.7), and what holds them.

use super::grouping::is_same;
use crate::construct::{Builder, constructed};
use crate::program::{Element, Operation, Part, Program, Switch};
use sardonyx_query::eval::{self as cells, Evaluator, Focus, Host};
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::{
    self, Atomic, AttributeName, ElementName, Environment, ExactName, Failure, Item, KEEPING, Outcome, Sequence, Text,
};
use sardonyx_query::syntax::xquery::ast::{ComputedName, NodeName};
use std::rc::Rc;

/// A program at work.
pub(super) struct Run<'r, 'a> {
    pub(super) program: &'a Program,
    pub(super) evaluator: &'r mut Evaluator<'a>,
}

impl Host for Program {
    fn evaluate<'d>(&'d self, number: u32, evaluator: &mut Evaluator<'d>, focus: &Focus<'d>) -> Outcome<Sequence<'d>> {
        Run { program: self, evaluator }.value(&self.hosted[number as usize], focus)
    }
}

impl<'a> Run<'_, 'a> {
    pub(super) fn charge(&mut self, units: u64) -> Outcome<()> {
        self.evaluator.meter().charge(units)
    }

    pub(super) fn cells(&self, root: ExprId) -> cells::Program<'a> {
        let program = self.program;
        let (constants, is_repeated) = (&program.constants.0[..], program.is_repeated);
        cells::Program { query: program.query(root), constants, host: Some(program), is_repeated }
    }

    pub(super) fn sequence(&mut self, root: ExprId, focus: &Focus<'a>) -> Outcome<Sequence<'a>> {
        self.evaluator.sequence(self.cells(root), focus)
    }

    pub(super) fn truth(&mut self, root: ExprId, focus: &Focus<'a>) -> Outcome<bool> {
        self.evaluator.truth(self.cells(root), focus)
    }

    pub(super) fn atom(&mut self, item: &Item<'a>) -> Outcome<Atomic<'a>> {
        atom(self.evaluator, item)
    }

    /// The value of an operation.
    pub(super) fn value(&mut self, operation: &'a Operation, focus: &Focus<'a>) -> Outcome<Sequence<'a>> {
        let mut all = Sequence::new();
        match operation {
            Operation::Cells(root, _) => return self.sequence(*root, focus),
            Operation::Sequence(members) => {
                self.charge(1)?;
                members.iter().try_for_each(|member| self.append(member, focus, &mut all))?;
            }
            Operation::If(condition, branches) => {
                let branch = &branches[usize::from(!self.truth(*condition, focus)?)];
                return self.value(branch, focus);
            }
            Operation::Switch(switch) => {
                let branch = self.branch(switch, focus)?;
                return self.value(branch, focus);
            }
            Operation::Flwor(flwor) => {
                self.flwor(flwor, focus, &mut |run| run.append(&flwor.result, focus, &mut all))?;
            }
            Operation::Path(slot, parts) => {
                for part in parts {
                    self.evaluator.bind(*slot, Ok(all));
                    all = self.sequence(*part, focus)?;
                }
            }
            Operation::Element(_)
            | Operation::Attribute(..)
            | Operation::Text(_)
            | Operation::Comment(_)
            | Operation::ProcessingInstruction(_) => {
                let mut builder = Builder::new(self.evaluator.document());
                self.emit(operation, focus, &mut builder)?;
                self.charge(1 + KEEPING * builder.event_count() as u64)?;
                // Only a computed text of an empty sequence makes no node.
                if builder.item_count() > 0 {
                    all.push(constructed(builder.into_events()));
                }
            }
        }
        Ok(all)
    }

    fn append(&mut self, operation: &'a Operation, focus: &Focus<'a>, all: &mut Sequence<'a>) -> Outcome<()> {
        let value = self.value(operation, focus)?;
        self.charge(KEEPING * value.len() as u64)?;
        all.extend(value);
        Ok(())
    }

    /// Adds the items of an operation's value to content, constructed nodes without making them first. Gives whether any
    /// came from what it [asks](super::asks) the document for.
    pub(super) fn emit(
        &mut self,
        operation: &'a Operation,
        focus: &Focus<'a>,
        builder: &mut Builder<'a>,
    ) -> Outcome<bool> {
        let before = builder.item_count();
        match operation {
            Operation::Sequence(members) => {
                self.charge(1)?;
                return members.iter().try_fold(false, |any, member| Ok(self.emit(member, focus, builder)? | any));
            }
            Operation::Element(element) => return self.emit_element(element, focus, builder),
            Operation::If(condition, branches) => {
                let branch = &branches[usize::from(!self.truth(*condition, focus)?)];
                self.emit(branch, focus, builder)?;
            }
            Operation::Switch(switch) => {
                let branch = self.branch(switch, focus)?;
                self.emit(branch, focus, builder)?;
            }
            Operation::Flwor(flwor) => {
                self.flwor(flwor, focus, &mut |run| run.emit(&flwor.result, focus, builder).map(|_| ()))?;
            }
            Operation::Attribute(name, content) => {
                let name = match &**name {
                    NodeName::Constant(name) => AttributeName::Constructed(name),
                    NodeName::Computed(name) => AttributeName::Computed(self.name(name, false, focus)?),
                };
                let (value, mut text) = (self.sequence(*content, focus)?, String::new());
                self.join_into(&value, &mut text)?;
                builder.attribute(name, text.into())?;
            }
            Operation::Text(content) => {
                let (value, mut text) = (self.sequence(*content, focus)?, String::new());
                if !value.is_empty() {
                    self.join_into(&value, &mut text)?;
                    builder.text(text.into());
                }
            }
            Operation::Comment(text) => {
                builder.comment(text);
                self.charge(KEEPING)?;
            }
            Operation::ProcessingInstruction(instruction) => {
                builder.processing_instruction(&instruction.0, &instruction.1);
                self.charge(KEEPING)?;
            }
            Operation::Cells(..) | Operation::Path(..) => {
                let value = self.value(operation, focus)?;
                self.charge(KEEPING * value.len() as u64)?;
                value.iter().try_for_each(|item| builder.item(item))?;
            }
        }
        let asks = matches!(operation, Operation::Cells(_, true) | Operation::Path(..) | Operation::Flwor(_));
        Ok(asks && builder.item_count() > before)
    }

    /// The result of the first case that matches.
    fn branch(&mut self, switch: &'a Switch, focus: &Focus<'a>) -> Outcome<&'a Operation> {
        let operand = self.key_of(switch.operand, focus, "the operand of switch")?;
        for (values, result) in &switch.cases {
            for value in values {
                let value = self.key_of(*value, focus, "a case of switch")?;
                self.evaluator.meter().charge_text(value.as_ref().map_or(0, Atomic::read_bytes))?;
                if is_same(operand.as_ref(), value.as_ref()) {
                    return Ok(result);
                }
            }
        }
        Ok(&switch.default)
    }

    /// The computed name of an element or an attribute.
    fn name(&mut self, name: &ComputedName<ExprId>, is_element: bool, focus: &Focus<'a>) -> Outcome<Rc<ExactName>> {
        let text = match self.key_of(name.value, focus, "a computed name")? {
            Some(Atomic::String(text) | Atomic::Untyped(text)) => text,
            other => {
                let found = other.map_or("an empty sequence", |value| value.type_name());
                return Err(Failure::dynamic("XPTY0004", format!("a computed name is a string, not {found}")));
            }
        };
        self.evaluator.meter().charge_made(text.len())?;
        let made = ExactName::computed(&text, is_element, &name.namespaces)?;
        self.charge(KEEPING + made.0.uri.len() as u64 / 2)?;
        Ok(Rc::new(made))
    }

    fn emit_element(&mut self, element: &'a Element, focus: &Focus<'a>, builder: &mut Builder<'a>) -> Outcome<bool> {
        self.charge(KEEPING)?;
        let name = match &element.name {
            NodeName::Constant(name) => ElementName::Constant(name),
            NodeName::Computed(name) => ElementName::Computed(self.name(name, true, focus)?),
        };
        builder.start(name, &element.namespaces);
        for (name, parts) in &element.attributes {
            builder.attribute(AttributeName::Constructed(name), self.attribute_value(parts, focus)?)?;
        }
        let mut selected = false;
        for part in &element.content {
            match part {
                Part::Text(text) => builder.text(Text::Borrowed(text)),
                Part::Enclosed(operation) => {
                    builder.boundary();
                    selected |= self.emit(operation, focus, builder)?;
                    builder.boundary();
                }
            }
        }
        builder.end();
        Ok(selected)
    }

    fn attribute_value(&mut self, parts: &'a [Part<ExprId>], focus: &Focus<'a>) -> Outcome<Text<'a>> {
        match parts {
            [] => return Ok(Text::Borrowed("")),
            [Part::Text(text)] => return Ok(Text::Borrowed(text)),
            _ => {}
        }
        let mut text = String::new();
        for part in parts {
            match part {
                Part::Text(literal) => text.push_str(literal),
                Part::Enclosed(root) => {
                    let value = self.sequence(*root, focus)?;
                    self.join_into(&value, &mut text)?;
                }
            }
        }
        Ok(text.into())
    }

    /// Appends the atomised items, joined by single spaces.
    pub(super) fn join_into(&mut self, items: &[Item<'a>], text: &mut String) -> Outcome<()> {
        for (at, item) in items.iter().enumerate() {
            let value = self.atom(item)?.to_text();
            self.evaluator.meter().charge_made(value.len())?;
            text.extend([if at > 0 { " " } else { "" }, &value]);
        }
        Ok(())
    }
}

/// The typed value of an item.
pub(super) fn atom<'a>(evaluator: &mut Evaluator<'a>, item: &Item<'a>) -> Outcome<Atomic<'a>> {
    let document = evaluator.document();
    library::atomize(item, &mut Environment { document, meter: evaluator.meter(), now: document.now() })
}
