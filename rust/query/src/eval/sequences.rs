//! The entry for the sequences of XPath 3.1: variables, loops and calls.

use super::derived::Derivation;
use super::paths::NO_NODES;
use super::typed::nodes_of;
use super::value::{Items, Long, NodeRef};
use super::{Context, Evaluation, Focus, Subject};
use crate::ir::cells::{Binder, ConstantRef, Expr, ExprId, Function, ListId, NumberType, Type};
use crate::library::{self, Atomic, AtomicType, Failure, Item, KEEPING, Outcome, Sequence, Text, compare, single};
use smallvec::SmallVec;

/// Cost of an error that is not raised: its message was made.
pub(super) const FAILING: u64 = 8;

type Arguments<'d> = SmallVec<Sequence<'d>, 3>;

fn of_nodes<'d>(nodes: &[NodeRef]) -> Sequence<'d> {
    nodes.iter().map(|node| Item::Node(node.id())).collect()
}

impl<'d> Evaluation<'_, 'd> {
    /// The value of an expression.
    #[inline]
    pub(super) fn sequence(&mut self, expr: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        let items = self.items(expr, context)?;
        self.owned(items)
    }

    #[inline]
    fn owned(&mut self, items: Items<'d>) -> Outcome<Sequence<'d>> {
        match items {
            Items::Own(items) => Ok(items),
            shared => self.charge(shared.len() as u64).map(|()| shared.into_own()),
        }
    }

    /// The same, for reading.
    #[inline]
    pub(super) fn items(&mut self, expr: ExprId, context: Context) -> Outcome<Items<'d>> {
        Ok(Items::Own(match self.type_of(expr) {
            Type::NodeSet => {
                let nodes = self.nodes(expr, context)?;
                return self.items_of(&nodes);
            }
            Type::String => single(Atomic::String(self.string(expr, context)?)),
            Type::Number => single(Atomic::Double(self.number(expr, context)?)),
            Type::Boolean => single(Atomic::Boolean(self.boolean(expr, context)?)),
            _ if self.is_invariant(expr) => return self.closed(expr, Self::computed_sequence),
            _ => return self.unless_repeated(expr, context, Self::computed_sequence),
        }))
    }

    /// The value of an expression that no entry for one of the four types evaluates itself.
    pub(super) fn computed_sequence(&mut self, expr: ExprId, context: Context) -> Outcome<Items<'d>> {
        self.charge(1)?;
        let optional = |value: Option<Atomic<'d>>| value.map_or_else(Sequence::new, single);
        let value = match self.query.inlined_expr(expr) {
            Expr::Literal(kind, slot) => literal(kind, self.constant(slot)).map(single),
            Expr::Sequence(members) => {
                let mut all = Items::Own(Sequence::new());
                for member in self.query.list(members) {
                    let more = self.items(member, context)?;
                    all = if let Some(both) = all.followed_by(&more) {
                        self.charge(1)?;
                        both
                    } else {
                        let (mut own, more) = (self.owned(all)?, self.owned(more)?);
                        self.append(&mut own, more)?;
                        Items::Own(own)
                    };
                }
                return Ok(all);
            }
            Expr::ContextItem => Ok(Sequence::from([self.context_item(context)])),
            Expr::Variable(slot) => {
                let value = self.evaluator.bound(slot)?;
                return self
                    .charge(if let Items::Own(items) = &value { items.len() as u64 } else { 1 })
                    .map(|()| value);
            }
            Expr::Bind(Binder::Let, slot, value, body) => {
                self.bind(slot, value, context)?;
                return self.items(body, context);
            }
            Expr::Bind(Binder::For, slot, value, body) => {
                let mut all = Sequence::new();
                self.for_each((slot, value, body), false, context, |run| {
                    let value = run.sequence(body, context)?;
                    run.append(&mut all, value)
                })?;
                Ok(all)
            }
            Expr::If(condition, yes, no) => {
                let branch = if self.boolean(condition, context)? { yes } else { no };
                return self.items(branch, context);
            }
            Expr::Filter(primary, predicates) => return self.filter(primary, predicates, context),
            Expr::Map(a, b) => {
                let items = self.items(a, context)?;
                if let Some(whole) = items.whole()
                    && let Some(values) =
                        self.derived_from(Derivation::Map, whole, Some(b), |run| run.map(&items, b).map(Items::Own))?
                {
                    return Ok(values);
                }
                self.map(&items, b)
            }
            Expr::Each(a, b) => {
                let items = self.items(a, context)?;
                return self.each_of(&items, b);
            }
            Expr::Value(op, a, b) => Ok(optional(self.value_comparison(op, a, b, context)?.map(Atomic::Boolean))),
            Expr::Order(op, a, b) => Ok(optional(self.node_comparison(op, a, b, context)?.map(Atomic::Boolean))),
            Expr::Calculate(op, a, b) => self.calculate(op, a, b, context).map(optional),
            Expr::Minus(a) => {
                let operand = self.one_atom(a, context, "an operand of arithmetic")?;
                operand.map(|operand| library::negate(&operand)).transpose().map(optional)
            }
            Expr::Range(a, b) => self.range(a, b, context),
            Expr::Cast(to, is_optional, a) => self.cast(to, is_optional, a, context).map(optional),
            Expr::Castable(to, is_optional, a) => {
                Ok(single(Atomic::Boolean(self.is_castable(to, is_optional, a, context)?)))
            }
            Expr::InstanceOf(kind, a) => {
                let items = self.items(a, context)?;
                self.charge(items.len() as u64 / 8)?;
                Ok(single(Atomic::Boolean(library::is_instance(&items, kind, self.document))))
            }
            Expr::Treat(kind, a) => {
                let items = self.sequence(a, context)?;
                let wrong = || Failure::dynamic("XPDY0050", format!("the value cannot be treated as {kind}"));
                if library::is_instance(&items, kind, self.document) { Ok(items) } else { Err(wrong()) }
            }
            Expr::Apply(function, arguments) => return self.apply(function, arguments, context),
            Expr::Host(call) => {
                let focus = Focus { item: self.context_item(context), position: context.position, size: context.size };
                self.host.expect("a program with such cells has a host").evaluate(call.number, self.evaluator, &focus)
            }
            other => unreachable!("{other:?} has one of the four types"),
        };
        value.map(Items::Own)
    }

    /// Binds the variable of a `let`.
    pub(super) fn bind(&mut self, slot: u32, value: ExprId, context: Context) -> Outcome<()> {
        match self.items(value, context) {
            Err(Failure::CostLimit) => return Err(Failure::CostLimit),
            value => self.evaluator.bind_items(slot, value),
        }
        Ok(())
    }

    /// Runs the turns of a `for` whose body may give something, or if it `is_tried` may fail.
    #[inline]
    fn for_each(
        &mut self,
        (slot, value, body): (u32, ExprId, ExprId),
        is_tried: bool,
        context: Context,
        mut turn: impl FnMut(&mut Self) -> Outcome<()>,
    ) -> Outcome<()> {
        let items = self.items(value, context)?;
        let mut places = self.turns(&items, (Binder::For, slot, body), is_tried, context)?;
        self.nested(items.len(), false, |run| {
            places.try_for_each(|place| {
                run.evaluator.bind(slot, Ok(Sequence::from([items[place].clone()])));
                turn(run)
            })
        })
    }

    #[inline]
    fn append(&mut self, all: &mut Sequence<'d>, more: Sequence<'d>) -> Outcome<()> {
        self.charge(1 + KEEPING * more.len() as u64)?;
        if all.is_empty() {
            *all = more;
        } else {
            all.extend(more);
        }
        Ok(())
    }

    /// Whether the body is true for some item, or for every one.
    pub(super) fn quantified(
        &mut self,
        is_some: bool,
        slot: u32,
        value: ExprId,
        body: ExprId,
        context: Context,
    ) -> Outcome<bool> {
        let items = self.items(value, context)?;
        let places =
            self.turns(&items, (if is_some { Binder::Some } else { Binder::Every }, slot, body), false, context)?;
        self.nested(items.len(), false, |run| {
            let mut undecided = Ok(!is_some);
            for place in places {
                run.charge(1)?;
                run.evaluator.bind(slot, Ok(Sequence::from([items[place].clone()])));
                match run.boolean(body, context) {
                    Ok(held) if held == is_some => return Ok(is_some),
                    Ok(_) => {}
                    // Another item may decide.
                    unknown @ Err(Failure::Dynamic(_)) if !run.is_strict => {
                        run.charge(FAILING)?;
                        undecided = undecided.and(unknown);
                    }
                    failed => return failed,
                }
            }
            undecided
        })
    }

    fn filter(&mut self, primary: ExprId, predicates: ListId, context: Context) -> Outcome<Items<'d>> {
        let items = self.items(primary, context)?;
        self.query.list(predicates).try_fold(items, |items, predicate| self.passing_items(&items, predicate))
    }

    /// The items that pass a predicate.
    fn passing_items(&mut self, items: &Items<'d>, predicate: ExprId) -> Outcome<Items<'d>> {
        let (size, again) = (items.len(), self.nesting > 0);
        if let Some(places) = self.part_by_position(predicate, size, items.whole().is_some())? {
            return Ok(items.part(places));
        }
        let scan = |run: &mut Self| {
            run.nested(size, again, |run| {
                let mut kept = Sequence::new();
                for (at, item) in items.iter().enumerate() {
                    if run.focused(item, (at + 1, size), |run, context| run.passes(predicate, context))? {
                        kept.push(item.clone());
                    }
                }
                Ok(Items::Own(kept))
            })
        };
        if let Some(long) = items.long().filter(|_| self.query.facts(predicate).has_variables()) {
            let candidates = self.candidates(
                long.clone(),
                &[(predicate, Subject::Context)],
                &[],
                false,
                Context::of(NodeRef::ROOT),
            )?;
            if let Some(places) = candidates.exact() {
                return Ok(items.part(places));
            }
            let collect =
                |places: Vec<usize>| Items::Own(places.into_iter().map(|place| items[place].clone()).collect());
            if items.whole().is_some()
                && let Some(kept) = self.partition(&long, predicate, &candidates, collect)?
            {
                return Ok(kept);
            }
            return self.passing_places(long, candidates, (predicate, again), usize::MAX).map(collect);
        }
        let Some(whole) = items.whole() else { return scan(self) };
        self.derived_from(Derivation::Filter, whole, Some(predicate), scan)?.map_or_else(|| scan(self), Ok)
    }

    /// The values of an expression at each item, one after the other.
    fn map(&mut self, items: &[Item<'d>], expr: ExprId) -> Outcome<Sequence<'d>> {
        self.nested(items.len(), false, |run| {
            let mut all = Sequence::new();
            for (at, item) in items.iter().enumerate() {
                let value = run.focused(item, (at + 1, items.len()), |run, context| run.sequence(expr, context))?;
                run.append(&mut all, value)?;
            }
            Ok(all)
        })
    }

    /// `a/b`: nodes in document order, or values as they come.
    fn each_of(&mut self, items: &Items<'d>, b: ExprId) -> Outcome<Items<'d>> {
        let each = |run: &mut Self| {
            if items.iter().any(|item| matches!(item, Item::Atomic(_))) {
                return Err(Failure::dynamic(NO_NODES.0, "a path goes on from an atomic value"));
            }
            let values = run.map(items, b)?;
            match values.iter().filter(|item| matches!(item, Item::Atomic(_))).count() {
                0 => Ok(Items::Own(nodes_of(&values).map_or(values, |nodes| of_nodes(&nodes)))),
                atomic if atomic == values.len() => Ok(Items::Own(values)),
                _ => Err(Failure::dynamic("XPTY0018", "the last step of a path gives both nodes and atomic values")),
            }
        };
        let known = match (items.whole(), items.long()) {
            (Some(whole), _) => self.derived_from(Derivation::Each, whole, Some(b), each)?,
            (None, Some(part)) => self.keys_of_part(part, b)?,
            (None, None) => None,
        };
        known.map_or_else(|| each(self), Ok)
    }

    fn apply(&mut self, function: Function, arguments: ListId, context: Context) -> Outcome<Items<'d>> {
        let integer = |value: usize| Ok(Items::Own(single(Atomic::Integer(value as i64))));
        match function {
            Function::Position => return integer(context.position),
            Function::Last => return integer(context.size),
            Function::Count => return integer(self.count(self.argument(arguments, 0), context)?),
            Function::Without => return self.without(arguments, context).map(Items::Own),
            Function::True | Function::False | Function::Not | Function::Boolean | Function::Search => {
                return Ok(Items::Own(single(Atomic::Boolean(self.boolean_call(function, arguments, context)?))));
            }
            _ => {}
        }
        let (mut values, mut list) = (Arguments::new(), self.query.list(arguments));
        if let Some(first) = list.next() {
            let items = self.items(first, context)?;
            if let Some(long) = items.long() {
                return self.apply_to_shared(function, (&items, long), arguments, context);
            }
            values.push(self.owned(items)?);
        }
        for argument in list {
            values.push(self.sequence(argument, context)?);
        }
        self.call(function, &mut values, context).map(Items::Own)
    }

    /// Calls `sx:without`. If there is nothing to copy, the second argument is not evaluated and so cannot fail. The
    /// derived filters of transformations rely on that.
    #[inline(never)]
    fn without(&mut self, arguments: ListId, context: Context) -> Outcome<Sequence<'d>> {
        let originals = self.sequence(self.argument(arguments, 0), context)?;
        if originals.is_empty() {
            return Ok(originals);
        }
        let mut parts = [Sequence::new(), Sequence::new()];
        for (found, expr) in parts.iter_mut().zip(self.query.list(arguments).skip(1)) {
            *found = self.parts_of(&originals, expr, context)?;
        }
        let [removed, guarded] = parts;
        self.call(Function::Without, &mut [originals, removed, guarded], context)
    }

    /// Evaluates the parts of `sx:without`, or its guard.
    fn parts_of(&mut self, originals: &[Item<'d>], parts: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        match *originals {
            // Pass only the nodes inside the original, so that `for $p in //p return sx:without($p, //img)` takes
            // linear time.
            [Item::Node(original)] if self.type_of(parts) == Type::NodeSet => {
                let nodes = self.nodes(parts, context)?;
                let last = self.document.node(original).last;
                let start = nodes.partition_point(|node| node.id() < original);
                let end = nodes.partition_point(|node| node.id() <= last);
                Ok(of_nodes(&nodes[start..end]))
            }
            _ => self.sequence(parts, context),
        }
    }

    fn count(&mut self, expr: ExprId, context: Context) -> Outcome<usize> {
        if self.query.facts(expr).has_variables()
            && self.is_large()
            && let Some(count) = self.count_by_rank(expr, context)?
        {
            return Ok(count);
        }
        match self.type_of(expr) {
            Type::NodeSet => self.nodes(expr, context).map(|nodes| nodes.len()),
            _ => self.items(expr, context).map(|items| items.len()),
        }
    }

    #[inline]
    fn call(&mut self, function: Function, values: &mut [Sequence<'d>], context: Context) -> Outcome<Sequence<'d>> {
        match function {
            Function::Lang | Function::Id => self.look_around(function, values, context),
            _ => library::call(function, values, &mut self.environment()).map_err(|failure| self.failed(failure)),
        }
    }

    /// A call whose first argument is long and shared, so that copying or reading all of it each time is to be avoided.
    #[inline(never)]
    fn apply_to_shared(
        &mut self,
        function: Function,
        (items, long): (&Items<'d>, Long<'_, 'd>),
        arguments: ListId,
        context: Context,
    ) -> Outcome<Items<'d>> {
        let query = self.query;
        let others = || query.list(arguments).skip(1);
        let mut values = smallvec::from_elem(Sequence::new(), 1);
        for argument in others() {
            values.push(self.sequence(argument, context)?);
        }
        match (function, &values[1..]) {
            (Function::IndexOf, [wanted]) if wanted.len() == 1 => {
                return self.index_of((items, long), wanted).map(Items::Own);
            }
            (Function::Subsequence, _) => {
                let wanted = library::subsequence(items.len(), &mut values, &mut self.environment())?;
                return Ok(items.part(wanted));
            }
            (Function::Head, _) => return Ok(items.part(0..1)),
            (Function::Avg, _) if items.whole().is_none() => {
                if let Some(Item::Atomic(sum)) = self.running(Function::Sum, long)?
                    && let Ok(mean) =
                        library::arithmetic(library::ArithmeticOp::Divide, &sum, &Atomic::Integer(items.len() as i64))
                {
                    return self.charge_text(sum.read_bytes()).map(|()| Items::Own(single(mean)));
                }
            }
            (Function::Sum | Function::Min | Function::Max, _) if items.whole().is_none() => {
                if let Some(value) = self.running(function, long)? {
                    values[0].push(value);
                    return self.call(function, &mut values, context).map(Items::Own);
                }
            }
            _ => {}
        }
        let call = |run: &mut Self, mut values: Arguments<'d>| {
            values[0] = run.owned(items.clone())?;
            run.call(function, &mut values, context).map(Items::Own)
        };
        if let Some(whole) = items.whole()
            && !matches!(function, Function::Lang | Function::Id)
            && others().all(|other| query.facts(other).is_closed())
        {
            let mut key = self.key_of(Derivation::Call, whole, others());
            key.push(function as u64);
            if let Some(value) = self.derived(&key, (items.len(), false), |run| call(run, values.clone()))? {
                return Ok(value);
            }
        }
        call(self, values)
    }

    /// `index-of` one item.
    fn index_of(&mut self, (items, long): (&Items<'d>, Long<'_, 'd>), wanted: &[Item<'d>]) -> Outcome<Sequence<'d>> {
        let (value, mut found) = (self.atom(&wanted[0])?, Sequence::new());
        for place in self.equal_places(long, wanted, false)? {
            let other = self.atom(&items[place])?;
            self.charge_text(other.read_bytes() + if value.is_numeric() { value.read_bytes() } else { 0 })?;
            if compare::is_equal(&other, &value) {
                self.charge(KEEPING)?;
                found.push(Item::Atomic(Atomic::Integer(place as i64 + 1)));
            }
        }
        Ok(found)
    }

    /// `lang` and `id`, at the node that is their second argument or the context item.
    fn look_around(&mut self, function: Function, values: &[Sequence<'d>], context: Context) -> Outcome<Sequence<'d>> {
        let wrong = |needed: &str| Failure::dynamic("XPTY0004", format!("{}() takes {needed}", function.name()));
        let node = match values.get(1).map(|value| &value[..]) {
            None => self.context_node(context).map_err(|_| wrong("a node"))?,
            Some([Item::Node(node)]) => NodeRef::tree(*node),
            Some(_) => return Err(wrong("one node")),
        };
        let mut texts = Vec::new();
        for item in &values[0] {
            let (Atomic::String(text) | Atomic::Untyped(text)) = self.atom(item)? else { return Err(wrong("strings")) };
            texts.push(text);
        }
        match (function, &texts[..]) {
            (Function::Id, _) => Ok(of_nodes(&self.elements_with_ids(&texts)?)),
            (_, []) => Ok(single(Atomic::Boolean(self.has_language(node, "")?))),
            (_, [wanted]) => Ok(single(Atomic::Boolean(self.has_language(node, wanted)?))),
            _ => Err(wrong("one string")),
        }
    }

    /// Whether evaluating an expression strictly raises a dynamic error.
    pub(super) fn fails(&mut self, expr: ExprId, context: Context) -> Outcome<bool> {
        if !self.query.facts(expr).can_fail() {
            return Ok(false);
        }
        let outer = (std::mem::replace(&mut self.is_strict, true), std::mem::take(&mut self.memo));
        let value = self.tried(expr, context);
        (self.is_strict, self.memo) = outer;
        match value {
            Err(Failure::CostLimit) => Err(Failure::CostLimit),
            value => Ok(value.is_err()),
        }
    }

    /// Evaluates an expression for its errors alone.
    fn tried(&mut self, expr: ExprId, context: Context) -> Outcome<()> {
        match self.query.expr(expr) {
            Expr::Bind(Binder::For, slot, value, body) if !self.is_invariant(expr) => {
                self.for_each((slot, value, body), true, context, |run| run.charge(1).and(run.tried(body, context)))
            }
            Expr::Bind(Binder::Let, slot, value, body) if !self.is_invariant(expr) => {
                self.bind(slot, value, context).and_then(|()| self.tried(body, context))
            }
            _ => self.items(expr, context).map(drop),
        }
    }
}

fn literal<'d>(kind: NumberType, constant: ConstantRef<'d>) -> Outcome<Atomic<'d>> {
    let text = match constant {
        ConstantRef::String(text) => text,
        ConstantRef::Number(value) => return Ok(Atomic::Double(value)),
    };
    let to = match kind {
        NumberType::Integer => match text.parse() {
            Ok(value) => return Ok(Atomic::Integer(value)),
            Err(_) => AtomicType::Integer,
        },
        NumberType::Decimal => AtomicType::Decimal,
        NumberType::Double => AtomicType::Double,
    };
    library::cast(&Atomic::String(Text::Borrowed(text)), to)
}
