//! Interprets the operations of a program, in particular its constructors (XQuery 1.0, section 3.7).
//!
//! An operation can run in two modes. [`Interpreter::value`] returns a sequence for further computation.
//! [`Interpreter::emit`] appends to the output, which avoids building constructed nodes only to copy them. `program.rs`
//! defines the operations, and `mod.rs` explains the costs.

use super::program::{Element, Operation, Part, Program, Switch};
use crate::construct::{ContentBuilder, constructed_item};
use sardonyx_query::eval::{self as cells, Evaluator, Focus, Host};
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::tuples::keys_equal;
use sardonyx_query::library::{
    self, Atomic, AttributeName, ElementName, Environment, ExactName, Failure, Item, KEEPING, Outcome, Sequence, Text,
};
use sardonyx_query::syntax::xquery::ast::{ComputedName, NodeName};
use std::rc::Rc;

/// Pairs a program with the XPath evaluator, which holds all mutable state. `flwor.rs` adds the methods for tuples.
pub(super) struct Interpreter<'r, 'a> {
    pub(super) program: &'a Program,
    pub(super) evaluator: &'r mut Evaluator<'a>,
}

/// The XPath evaluator calls back here for the *hosted* operations, which it lacks, such as the constructor in
/// `count(<a/>)`.
impl Host for Program {
    fn evaluate<'d>(&'d self, number: u32, evaluator: &mut Evaluator<'d>, focus: &Focus<'d>) -> Outcome<Sequence<'d>> {
        Interpreter { program: self, evaluator }.value(&self.hosted[number as usize], focus)
    }
}

impl<'a> Interpreter<'_, 'a> {
    pub(super) fn charge(&mut self, units: u64) -> Outcome<()> {
        self.evaluator.meter().charge(units)
    }

    /// Presents the cells below `root` in the form that the XPath evaluator runs.
    pub(super) fn xpath_program(&self, root: ExprId) -> cells::Program<'a> {
        let program = self.program;
        let (constants, is_repeated) = (&program.constants.0[..], program.is_repeated);
        cells::Program { query: program.query(root), constants, host: Some(program), is_repeated }
    }

    pub(super) fn sequence(&mut self, root: ExprId, focus: &Focus<'a>) -> Outcome<Sequence<'a>> {
        self.evaluator.sequence(self.xpath_program(root), focus)
    }

    pub(super) fn truth(&mut self, root: ExprId, focus: &Focus<'a>) -> Outcome<bool> {
        self.evaluator.truth(self.xpath_program(root), focus)
    }

    pub(super) fn atomize(&mut self, item: &Item<'a>) -> Outcome<Atomic<'a>> {
        atomize(self.evaluator, item)
    }

    pub(super) fn value(&mut self, operation: &'a Operation, focus: &Focus<'a>) -> Outcome<Sequence<'a>> {
        let mut items = Sequence::new();
        match operation {
            Operation::Cells(root, _) => return self.sequence(*root, focus),
            Operation::SharedCall(call) => return self.shared_call(call, focus),
            Operation::Sequence(members) => {
                self.charge(1)?;
                members.iter().try_for_each(|member| self.append(member, focus, &mut items))?;
            }
            Operation::If(condition, branches) => {
                let branch = &branches[usize::from(!self.truth(*condition, focus)?)];
                return self.value(branch, focus);
            }
            Operation::Switch(switch) => {
                let branch = self.choose_case(switch, focus)?;
                return self.value(branch, focus);
            }
            Operation::Flwor(flwor) => {
                self.for_each_tuple(flwor, focus, &mut |interpreter| {
                    interpreter.append(&flwor.result, focus, &mut items)
                })?;
            }
            // A long path runs in parts, each of which reads the previous part's value from `slot`.
            Operation::Path(slot, parts) => {
                for part in parts {
                    self.evaluator.bind(*slot, Ok(items));
                    items = self.sequence(*part, focus)?;
                }
            }
            Operation::Element(_)
            | Operation::Attribute(..)
            | Operation::Text(_)
            | Operation::Comment(_)
            | Operation::ProcessingInstruction(_) => {
                let mut builder = ContentBuilder::new(self.evaluator.document());
                self.emit(operation, focus, &mut builder)?;
                self.charge(1 + KEEPING * builder.event_count() as u64)?;
                // Only a text constructor with an empty sequence creates no node.
                if builder.item_count() > 0 {
                    items.push(constructed_item(builder.into_events()));
                }
            }
        }
        Ok(items)
    }

    fn append(&mut self, operation: &'a Operation, focus: &Focus<'a>, items: &mut Sequence<'a>) -> Outcome<()> {
        let value = self.value(operation, focus)?;
        self.charge(KEEPING * value.len() as u64)?;
        items.extend(value);
        Ok(())
    }

    /// Adds the value of an operation to `builder`. Returns whether a selecting expression contributed an item.
    pub(super) fn emit(
        &mut self,
        operation: &'a Operation,
        focus: &Focus<'a>,
        builder: &mut ContentBuilder<'a>,
    ) -> Outcome<bool> {
        let items_before = builder.item_count();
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
                let branch = self.choose_case(switch, focus)?;
                self.emit(branch, focus, builder)?;
            }
            Operation::Flwor(flwor) => {
                self.for_each_tuple(flwor, focus, &mut |interpreter| {
                    interpreter.emit(&flwor.result, focus, builder).map(|_| ())
                })?;
            }
            Operation::Attribute(name, content) => {
                let name = match &**name {
                    NodeName::Constant(name) => AttributeName::Constructed(name),
                    NodeName::Computed(name) => AttributeName::Computed(self.compute_name(name, false, focus)?),
                };
                let (value, mut text) = (self.sequence(*content, focus)?, String::new());
                self.append_atomized(&value, &mut text)?;
                builder.attribute(name, text.into())?;
            }
            Operation::Text(content) => {
                let (value, mut text) = (self.sequence(*content, focus)?, String::new());
                if !value.is_empty() {
                    self.append_atomized(&value, &mut text)?;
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
            Operation::Cells(..) | Operation::SharedCall(_) | Operation::Path(..) => {
                let value = self.value(operation, focus)?;
                self.charge(KEEPING * value.len() as u64)?;
                value.iter().try_for_each(|item| builder.item(item))?;
            }
        }
        // The flag of `Cells` says whether they are selecting. `if` and `switch` never are, whatever their branches
        // contain.
        let is_selecting = matches!(operation, Operation::Cells(_, true) | Operation::Path(..) | Operation::Flwor(_));
        Ok(is_selecting && builder.item_count() > items_before)
    }

    /// Returns the branch of the first matching case, or the default.
    fn choose_case(&mut self, switch: &'a Switch, focus: &Focus<'a>) -> Outcome<&'a Operation> {
        let operand = self.evaluate_key(switch.operand, focus, "the operand of switch")?;
        for (values, result) in &switch.cases {
            for value in values {
                let value = self.evaluate_key(*value, focus, "a case of switch")?;
                self.evaluator.meter().charge_text(value.as_ref().map_or(0, Atomic::read_bytes))?;
                if keys_equal(operand.as_ref(), value.as_ref()) {
                    return Ok(result);
                }
            }
        }
        Ok(&switch.default)
    }

    /// Evaluates and validates the name of a computed element or attribute.
    fn compute_name(
        &mut self,
        name: &ComputedName<ExprId>,
        is_element: bool,
        focus: &Focus<'a>,
    ) -> Outcome<Rc<ExactName>> {
        let text = match self.evaluate_key(name.value, focus, "a computed name")? {
            Some(Atomic::String(text) | Atomic::Untyped(text)) => text,
            other => {
                let found = other.map_or("an empty sequence", |value| value.type_name());
                return Err(Failure::dynamic("XPTY0004", format!("a computed name is a string, not {found}")));
            }
        };
        self.evaluator.meter().charge_made(text.len())?;
        let computed = ExactName::computed(&text, is_element, &name.namespaces)?;
        // The name holds a copy of its URI, which costs as much as any allocated text.
        self.charge(KEEPING + computed.0.uri.len() as u64 / 2)?;
        Ok(Rc::new(computed))
    }

    fn emit_element(
        &mut self,
        element: &'a Element,
        focus: &Focus<'a>,
        builder: &mut ContentBuilder<'a>,
    ) -> Outcome<bool> {
        self.charge(KEEPING)?;
        let name = match &element.name {
            NodeName::Constant(name) => ElementName::Constant(name),
            NodeName::Computed(name) => ElementName::Computed(self.compute_name(name, true, focus)?),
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
                    self.append_atomized(&value, &mut text)?;
                }
            }
        }
        Ok(text.into())
    }

    /// Appends the atomised items, separated by single spaces.
    pub(super) fn append_atomized(&mut self, items: &[Item<'a>], text: &mut String) -> Outcome<()> {
        for (index, item) in items.iter().enumerate() {
            let value = self.atomize(item)?.to_text();
            self.evaluator.meter().charge_made(value.len())?;
            text.extend([if index > 0 { " " } else { "" }, &value]);
        }
        Ok(())
    }
}

pub(super) fn atomize<'a>(evaluator: &mut Evaluator<'a>, item: &Item<'a>) -> Outcome<Atomic<'a>> {
    let document = evaluator.document();
    library::atomize(item, &mut Environment { document, meter: evaluator.meter(), now: document.now() })
}
