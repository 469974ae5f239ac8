//! Expressions as text that parses to the same expression.

use super::ast::{
    Axis, Clause, Comparison, ElementConstructor, ExactName, Expr, Flwor, Function, Literal, Module, Name, NodeName,
    NodeTest, Part, Path, SetOp, Slot, Step, TypeOp,
};
use super::error::XQueryError;
use super::parser::{PREDECLARED, StaticContext, parse};
use crate::ir::alternatives::is_several;
use crate::ir::cells::CompareOp;
use crate::ir::display::{axis_name, compare_sign};
use crate::syntax::xpath::parser::QueryLimits;
use std::collections::BTreeMap;

/// A query as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The query.
    pub query: String,
    /// What its prefixes `n1`, `n2` and so on stand for: several namespaces each, which no prolog can say.
    pub uris: Vec<String>,
}

impl Written {
    /// The text of an expression whose slots count up as the parser's do; `None` unless it parses to the same.
    pub fn of(expr: &Expr, limits: QueryLimits) -> Option<Written> {
        let mut writer = Writer::default();
        let mut body = writer.expr(expr);
        if writer.has_default {
            body = writer.expr(expr);
        }
        let prolog = writer.prolog.iter().map(|(prefix, uri)| match *prefix {
            "" => format!("declare default element namespace {}; ", quoted(uri)),
            prefix => format!("declare namespace {prefix} = {}; ", quoted(uri)),
        });
        let written = Written { query: prolog.chain([body]).collect(), uris: writer.uris };
        (written.parse(limits).ok()?.body == *expr).then_some(written)
    }

    /// Its prefixes, each with what it stands for.
    pub fn namespaces(&self) -> impl Iterator<Item = (String, &str)> {
        self.uris.iter().enumerate().map(|(at, uri)| (format!("n{}", at + 1), uri.as_str()))
    }

    /// Parses it.
    ///
    /// # Errors
    /// Those of [`parse`].
    pub fn parse(&self, limits: QueryLimits) -> Result<Module, XQueryError> {
        let bound: Vec<(String, &str)> = self.namespaces().collect();
        let namespaces: Vec<(&str, &str)> = bound.iter().map(|(prefix, uri)| (prefix.as_str(), *uri)).collect();
        parse(&self.query, &StaticContext { namespaces: &namespaces, limits })
    }
}

#[derive(Default)]
struct Writer<'e> {
    uris: Vec<String>,
    /// Prefixes of constructed names that no constructor around them declares.
    prolog: BTreeMap<&'e str, &'e str>,
    /// Prefixes that the constructors around declare.
    declared: Vec<&'e str>,
    /// Whether a default element namespace has been met, so that tests of names without a namespace have to say so.
    has_default: bool,
    /// For a slot behind `group by`, the slot whose name its variable has.
    regrouped: BTreeMap<Slot, Slot>,
}

impl<'e> Writer<'e> {
    /// An expression that may be the operand of any other.
    fn operand(&mut self, expr: &'e Expr) -> String {
        let text = self.expr(expr);
        let is_primary =
            matches!(expr, Expr::Literal(_) | Expr::Sequence(_) | Expr::Variable(_) | Expr::Context | Expr::Call(..));
        if is_primary && !text.starts_with('-') { text } else { format!("({text})") }
    }

    fn binary(&mut self, a: &'e Expr, sign: &str, b: &'e Expr) -> String {
        format!("{} {sign} {}", self.operand(a), self.operand(b))
    }

    fn list(&mut self, members: &'e [Expr]) -> String {
        members.iter().map(|member| self.expr(member)).collect::<Vec<_>>().join(", ")
    }

    fn predicates(&mut self, predicates: &'e [Expr]) -> String {
        predicates.iter().map(|predicate| format!("[{}]", self.expr(predicate))).collect()
    }

    fn expr(&mut self, expr: &'e Expr) -> String {
        // The parser adds the guards of redactions again.
        let expr = expr.guarded_except().unwrap_or(expr);
        match expr {
            Expr::Literal(Literal::String(text)) => quoted(text),
            Expr::Literal(Literal::Integer(number)) => number.to_string(),
            Expr::Literal(Literal::Decimal(number)) if number.scale() == 0 => format!("{number}."),
            Expr::Literal(Literal::Decimal(number)) => number.to_string(),
            Expr::Literal(Literal::Big(text)) => text.to_string(),
            Expr::Literal(Literal::Double(number)) => format!("{:e}", number.0),
            Expr::Sequence(members) => format!("({})", self.list(members)),
            Expr::Variable(slot) => format!("$v{}", self.regrouped.get(slot).unwrap_or(slot)),
            Expr::Root => "$doc".to_owned(),
            Expr::Context => ".".to_owned(),
            Expr::Flwor(flwor) => self.flwor(flwor),
            Expr::Quantified { every, bindings, satisfies } => {
                let bound: Vec<String> =
                    bindings.iter().map(|(slot, sequence)| format!("$v{slot} in {}", self.expr(sequence))).collect();
                let word = if *every { "every" } else { "some" };
                format!("{word} {} satisfies {}", bound.join(", "), self.expr(satisfies))
            }
            Expr::If(condition, yes, no) => {
                format!("if ({}) then {} else {}", self.expr(condition), self.expr(yes), self.expr(no))
            }
            Expr::Switch(switch) => {
                let mut text = format!("switch ({})", self.expr(&switch.operand));
                for (values, result) in &switch.cases {
                    text.extend(values.iter().map(|value| format!(" case {}", self.operand(value))));
                    text += &format!(" return {}", self.operand(result));
                }
                format!("{text} default return {}", self.expr(&switch.default))
            }
            Expr::Or(a, b) => self.binary(a, "or", b),
            Expr::And(a, b) => self.binary(a, "and", b),
            Expr::Compare(comparison, a, b) => self.binary(a, comparison_sign(*comparison), b),
            Expr::Arithmetic(op, a, b) => self.binary(a, op.symbol(), b),
            Expr::Negate(a) => format!("-{}", self.operand(a)),
            Expr::Range(a, b) => self.binary(a, "to", b),
            Expr::Combine(SetOp::Union, a, b) => self.binary(a, "|", b),
            Expr::Combine(SetOp::Intersect, a, b) => self.binary(a, "intersect", b),
            Expr::Combine(SetOp::Except, a, b) => self.binary(a, "except", b),
            Expr::Map(a, b) => self.binary(a, "!", b),
            Expr::Typed(op, operand, wanted) => {
                let words = match op {
                    TypeOp::Cast => "cast as",
                    TypeOp::Castable => "castable as",
                    TypeOp::InstanceOf => "instance of",
                    TypeOp::Treat => "treat as",
                };
                format!("{} {words} {wanted}", self.operand(operand))
            }
            Expr::Path(path) => self.path(path),
            Expr::Filter(primary, predicates) => self.operand(primary) + &self.predicates(predicates),
            Expr::Call(Function::Without, arguments) => format!("sx:without({})", self.list(&arguments[..2])),
            Expr::Call(function, arguments) => format!("{}({})", function.name(), self.list(arguments)),
            Expr::Element(element) => self.element(element),
            Expr::ComputedAttribute(name, value) => {
                format!("attribute {} {{{}}}", self.node_name(name), self.expr(value))
            }
            Expr::ComputedText(value) => format!("text {{{}}}", self.expr(value)),
            Expr::Comment(text) => format!("<!--{text}-->"),
            Expr::ProcessingInstruction(target, data) => format!("<?{target} {data}?>"),
        }
    }

    fn flwor(&mut self, flwor: &'e Flwor) -> String {
        let mut text = String::new();
        for clause in &flwor.clauses {
            text += &match clause {
                Clause::For { slot, position, sequence } => {
                    let at = position.map(|position| format!(" at $v{position}")).unwrap_or_default();
                    format!("for $v{slot}{at} in {} ", self.expr(sequence))
                }
                Clause::Let { slot, value } => format!("let $v{slot} := {} ", self.expr(value)),
                Clause::Where(condition) => format!("where {} ", self.expr(condition)),
                Clause::OrderBy(keys) => {
                    let keys = keys.iter().map(|key| {
                        let way = if key.descending { " descending" } else { "" };
                        let empty = if key.empty_greatest { " empty greatest" } else { "" };
                        format!("{}{way}{empty}", self.operand(&key.key))
                    });
                    format!("order by {} ", keys.collect::<Vec<_>>().join(", "))
                }
                Clause::GroupBy(grouping) => {
                    for (slot, before) in grouping.keys.iter().chain(&grouping.others) {
                        if let Expr::Variable(before) = before {
                            self.regrouped.insert(*slot, *self.regrouped.get(before).unwrap_or(before));
                        }
                    }
                    let keys: Vec<String> = grouping.keys.iter().map(|(_, key)| self.expr(key)).collect();
                    format!("group by {} ", keys.join(", "))
                }
            };
        }
        format!("{text}return {}", self.expr(&flwor.result))
    }

    fn path(&mut self, path: &'e Path) -> String {
        let mut text = if path.start == Expr::Root { String::new() } else { self.operand(&path.start) };
        for step in &path.steps {
            text += &match step {
                Step::Expr(expr) => format!("/({})", self.expr(expr)),
                Step::Axis { axis, test, predicates } => {
                    let way = match axis {
                        Axis::Child if !matches!(test, NodeTest::Attribute(_)) => String::new(),
                        Axis::Attribute => "@".to_owned(),
                        _ => format!("{}::", axis_name(*axis)),
                    };
                    format!("/{way}{}{}", self.test(test), self.predicates(predicates))
                }
            };
        }
        text
    }

    fn test(&mut self, test: &NodeTest) -> String {
        let mut named = |name: &Option<Name>| name.as_ref().map(|name| self.tested_name(name)).unwrap_or_default();
        match test {
            NodeTest::Element(name) => format!("element({})", named(name)),
            NodeTest::Attribute(name) => format!("attribute({})", named(name)),
            NodeTest::Name(name) => self.tested_name(name),
            NodeTest::Namespace(uri) => self.namespace(uri) + "*",
            NodeTest::Local(local) => format!("*:{local}"),
            NodeTest::Node => "node()".to_owned(),
            NodeTest::Any => "*".to_owned(),
            NodeTest::Text => "text()".to_owned(),
            NodeTest::Comment => "comment()".to_owned(),
            NodeTest::Document => "document-node()".to_owned(),
            NodeTest::ProcessingInstruction(target) => {
                format!("processing-instruction({})", target.as_deref().map(quoted).unwrap_or_default())
            }
        }
    }

    fn tested_name(&mut self, name: &Name) -> String {
        if name.uri.is_empty() && !self.has_default {
            name.local.to_string()
        } else {
            self.namespace(&name.uri) + &name.local
        }
    }

    /// What stands before the local part of a name that is tested.
    fn namespace(&mut self, uri: &str) -> String {
        if !is_several(uri) {
            return format!("Q{{{}}}", escaped(uri, "&{}"));
        }
        let at = self.uris.iter().position(|known| known == uri).unwrap_or_else(|| {
            self.uris.push(uri.to_owned());
            self.uris.len() - 1
        });
        format!("n{}:", at + 1)
    }

    fn made_name(&mut self, ExactName(name): &'e ExactName) -> String {
        if !name.uri.is_empty() && &*name.prefix != "xml" && !self.declared.contains(&&*name.prefix) {
            self.prolog.insert(&name.prefix, &name.uri);
            self.has_default |= name.prefix.is_empty();
        }
        if name.prefix.is_empty() { name.local.to_string() } else { format!("{}:{}", name.prefix, name.local) }
    }

    fn node_name(&mut self, name: &'e NodeName) -> String {
        let name = match name {
            NodeName::Constant(name) => return self.made_name(name),
            NodeName::Computed(name) => name,
        };
        for (prefix, uri) in &name.namespaces {
            if !PREDECLARED.contains(&(&**prefix, &**uri)) && !self.declared.contains(&&**prefix) {
                self.prolog.insert(prefix, uri);
                self.has_default |= prefix.is_empty();
            }
        }
        format!("{{{}}}", self.expr(&name.value))
    }

    fn element(&mut self, element: &'e ElementConstructor) -> String {
        if element.name.expr().is_some() {
            return format!("element {} {}", self.node_name(&element.name), self.parts(&element.content));
        }
        let around = self.declared.len();
        let mut attributes = String::new();
        for (prefix, uri) in &element.namespaces {
            self.declared.push(prefix);
            self.has_default |= prefix.is_empty();
            let colon = if prefix.is_empty() { "" } else { ":" };
            attributes += &format!(" xmlns{colon}{prefix}=\"{}\"", escaped(uri, IN_CONSTRUCTORS));
        }
        for (name, value) in &element.attributes {
            attributes += &format!(" {}=\"{}\"", self.made_name(name), self.parts(value));
        }
        let (name, content) = (self.node_name(&element.name), self.parts(&element.content));
        self.declared.truncate(around);
        format!("<{name}{attributes}>{content}</{name}>")
    }

    fn parts(&mut self, parts: &'e [Part]) -> String {
        let each = parts.iter().map(|part| match part {
            Part::Text(text) => escaped(text, IN_CONSTRUCTORS),
            Part::Expr(expr) => format!("{{{}}}", self.expr(expr)),
        });
        each.collect()
    }
}

/// What does not stand for itself in the text of constructors.
const IN_CONSTRUCTORS: &str = "&<{}\" \t\n\r";

fn escaped(text: &str, special: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        if special.contains(letter) {
            out += &format!("&#{};", u32::from(letter));
        } else {
            out.push(letter);
        }
    }
    out
}

fn quoted(text: &str) -> String {
    format!("'{}'", escaped(text, "&'\r"))
}

fn comparison_sign(comparison: Comparison) -> &'static str {
    match comparison {
        Comparison::General(op) => compare_sign(op),
        Comparison::Value(CompareOp::Equal) => "eq",
        Comparison::Value(CompareOp::NotEqual) => "ne",
        Comparison::Value(CompareOp::Less) => "lt",
        Comparison::Value(CompareOp::LessEqual) => "le",
        Comparison::Value(CompareOp::Greater) => "gt",
        Comparison::Value(CompareOp::GreaterEqual) => "ge",
        Comparison::Same => "is",
        Comparison::Before => "<<",
        Comparison::After => ">>",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ir::alternatives::namespace;

    #[test]
    fn queries_are_read_as_they_are_written() {
        let several = namespace(["urn:1", "urn:2*"]).unwrap();
        let namespaces = [("p", "urn:p"), ("s", several.as_str())];
        for query in [
            "for $a at $i in //p:a[1], $b in $a/s:*/@k let $c := -$b where $c > -1.50 or $i eq 2e3 \
             order by $c descending empty greatest, 5. return ($a/.., /, .)",
            "(some $a in a, $b in *:b satisfies $a << $b) = (every $c in c/(d | e)[2] satisfies $c/text())",
            "if (a instance of element()*) then xs:date(a) else (1 to 3) ! (. * 2) || 'it''s &amp;&#13;'",
            "declare default element namespace 'urn:d'; <r k='{{{a/@k}' p:l=' \"'> x {Q{}b}<!--c--><?t d?></r>",
            "<r xmlns='urn:r' xmlns:q='urn:q'><q:s xml:lang='en'>{attribute p:k {a}, text {//comment()}}</q:s></r>",
            "for $a at $i in a group by $k := $a/@k, $i where $k group by $k order by $k return ($a, $i)",
            "switch (a) case 1 case 'b' return element {name()} {attribute {a} {1}} default return xs:int(a)",
            "sx:contains-words(a/processing-instruction(t) except child::attribute(k), 'b')",
        ] {
            let module = parse(query, &StaticContext { namespaces: &namespaces, ..StaticContext::default() }).unwrap();
            assert!(Written::of(&module.body, QueryLimits::default()).is_some(), "{query}");
        }
    }
}
