//! Function calls, and what is checked of them before any document is seen (XPath 3.1 §3.1.5, §3.16).

use super::ast::{Expr, Function, Literal, SequenceType, TypeOp};
use super::error::XQueryErrorKind;
use super::parser::{Dialect, FN_URI, Parsed, Parser, XS_URI};
use super::patterns::{first_invalid, has_pattern, text_of};
use super::types::is_other_type;
use crate::library::format::{DecimalFormat, check_picture, formatted_moment};
use crate::library::search::Search;
use crate::library::{AtomicType, CODEPOINT_COLLATION, ItemType, Occurrence};
use crate::syntax::xpath::error::respelling;

/// Functions of XPath 3.1 that are not in the subset.
const OTHER_FUNCTIONS: &str = "\
    QName analyze-string apply available-environment-variables base-uri collation-key collection default-collation \
    default-language doc-available document-uri element-with-id environment-variable filter fold-left fold-right \
    for-each for-each-pair format-integer function-arity \
    function-lookup function-name generate-id idref in-scope-prefixes json-doc json-to-xml load-xquery-module \
    local-name-from-QName namespace-uri-for-prefix namespace-uri-from-QName nilled node-name parse-json parse-xml \
    parse-xml-fragment path prefix-from-QName random-number-generator resolve-QName resolve-uri serialize sort \
    static-base-uri trace transform unparsed-text unparsed-text-available unparsed-text-lines uri-collection \
    xml-to-json";

/// Modules of XPath 3.1 that are not in the subset: their usual prefixes, and the ends of their URIs.
const OTHER_MODULES: [&str; 3] = ["array", "map", "math"];

/// What the name in a call stands for.
#[derive(Clone, Copy)]
enum Callee<'t> {
    Function(Function),
    Constructor(AtomicType),
    /// `doc` or `document`
    Document(&'t str),
}

/// An argument and its place.
type Argument = (Expr, usize);

/// Replaces a `concat` of string literals by one literal. That is how XPath 1.0 quotes a text with both kinds of
/// quotation marks, and so it also occurs in joins.
fn fold_concat(expr: &mut Expr) {
    if let Expr::Call(Function::Concat, pieces) = expr
        && let Some(text) = pieces.iter().map(text_of).collect::<Option<String>>()
    {
        *expr = Expr::Literal(Literal::String(text.into()));
    }
}

/// Whether a function returns items of its argument of this number as they are.
pub fn passes_on(function: Function, argument: usize) -> bool {
    match function {
        Function::ExactlyOne
        | Function::Head
        | Function::Innermost
        | Function::OneOrMore
        | Function::Outermost
        | Function::Remove
        | Function::Reverse
        | Function::Subsequence
        | Function::Tail
        | Function::Unordered
        | Function::ZeroOrOne => argument == 0,
        Function::InsertBefore => argument != 1,
        _ => false,
    }
}

/// Whether a call with so many arguments reads the context item, position or size.
pub fn reads_focus(function: Function, arguments: usize) -> bool {
    match function {
        Function::Position | Function::Last => true,
        Function::Id | Function::Lang => arguments == 1,
        _ => arguments == 0 && function.defaults_to_context(),
    }
}

impl<'t> Parser<'t> {
    /// A function call, if one comes next.
    pub(super) fn call(&mut self) -> Parsed<Option<Expr>> {
        let start = self.at;
        let Some(callee) = self.callee()? else { return Ok(None) };
        match callee {
            Callee::Document(name) => self.document_call(name, start).map(Some),
            _ => self.called(callee, Vec::new(), start).map(Some),
        }
    }

    /// An operand that began at `start`, with the calls `=> f(…)` that follow it.
    pub(super) fn arrows(&mut self, mut operand: Expr, start: usize) -> Parsed<Expr> {
        while self.take("=>") {
            self.skip();
            let offset = self.at;
            if matches!(self.byte(0), b'$' | b'(') {
                return Err(self.unsupported("function items", offset));
            }
            self.deepen(1)?;
            operand = match self.callee()? {
                None => return Err(self.unexpected("a function call")),
                Some(Callee::Document(name)) => return Err(self.unsupported(&format!("=> {name}()"), offset)),
                Some(callee) => self.called(callee, vec![(operand, start)], offset)?,
            };
        }
        Ok(operand)
    }

    /// Takes the name of a function and its `(`, if they come next.
    fn callee(&mut self) -> Parsed<Option<Callee<'t>>> {
        let start = self.at;
        let braced = self.braced_uri()?;
        if braced.is_some() && self.byte(0) == b'*' {
            self.at = start;
            return Ok(None);
        }
        let (prefix, local) = if braced.is_some() { ("", self.ncname("a local name")?) } else { self.qname("a name")? };
        let written = &self.text[start..self.at];
        self.skip();
        if self.byte(0) == b'#' {
            return Err(self.unsupported("function items", start));
        }
        if self.byte(0) != b'(' || self.byte(1) == b':' {
            self.at = start;
            return Ok(None);
        }
        self.at += 1;
        match written {
            "function" => return Err(self.unsupported("inline functions", start)),
            "if" | "typeswitch" | "item" | "switch" | "empty-sequence" | "map" | "array" => {
                return Err(self.error_at(XQueryErrorKind::Syntax, format!("{local} is no function"), start));
            }
            _ if prefix == "sx" => {
                if let Some(function) = Function::named(written) {
                    return Ok(Some(Callee::Function(function)));
                }
            }
            _ => {}
        }
        let uri = match (&braced, prefix) {
            (Some(uri), _) => uri,
            (None, "") => FN_URI,
            (None, _) => match self.bound(prefix, start) {
                Err(_) if prefix == "sx" => "",
                Err(_) if OTHER_MODULES.contains(&prefix) => {
                    return Err(self.unsupported(&format!("the function {written}()"), start));
                }
                bound => bound?,
            },
        };
        let known = match (uri, local) {
            (FN_URI, "doc" | "document") => Some(Callee::Document(local)),
            (FN_URI, _) => Function::named(local).map(Callee::Function),
            (XS_URI, _) => AtomicType::named(local).map(Callee::Constructor),
            _ => None,
        };
        if known.is_some() || self.is_scout {
            // A scout knows no prefixes, and any function takes it past the arguments.
            return Ok(known.or(Some(Callee::Function(Function::Concat))));
        }
        let module = uri.strip_prefix(FN_URI).and_then(|rest| rest.strip_prefix('/'));
        if (uri == XS_URI && is_other_type(local))
            || (uri == FN_URI && OTHER_FUNCTIONS.split(' ').any(|other| other == local))
            || module.is_some_and(|module| OTHER_MODULES.contains(&module))
        {
            return Err(self.unsupported(&format!("the function {written}()"), start));
        }
        Err(self.error_at(XQueryErrorKind::UnknownFunction, format!("there is no function {written}()"), start))
    }

    /// The call, from behind its `(`; `arguments` has what an arrow passes.
    fn called(&mut self, callee: Callee<'_>, mut arguments: Vec<Argument>, start: usize) -> Parsed<Expr> {
        if !self.take(")") {
            loop {
                self.skip();
                let offset = self.at;
                arguments.push((self.nested(Self::single)?, offset));
                if !self.take(",") {
                    break;
                }
            }
            self.expect(")")?;
        }
        self.node()?;
        match callee {
            Callee::Function(function) if !self.is_scout => self.function_call(function, arguments, start),
            Callee::Constructor(to) => {
                self.check_arity(to.qualified_name(), (1, 1), arguments.len(), start)?;
                let wanted = SequenceType { item: ItemType::Atomic(to), occurrence: Occurrence::Optional };
                let (operand, offset) = arguments.remove(0);
                self.type_operation(TypeOp::Cast, operand, wanted, offset.min(start))
            }
            _ => Ok(Expr::Sequence(Vec::new())),
        }
    }

    fn function_call(&mut self, function: Function, mut arguments: Vec<Argument>, start: usize) -> Parsed<Expr> {
        let name = function.name();
        if function.constructs() {
            self.only_in_xquery(&format!("{name}()"), start)?;
        }
        if function.takes_collation()
            && arguments.len() == function.arity().1 + 1
            && let Some((collation, offset)) = arguments.pop()
            && text_of(&collation) != Some(CODEPOINT_COLLATION)
        {
            return Err(self.unsupported("collations other than the codepoint collation", offset));
        }
        if function == Function::FormatNumber || formatted_moment(function).is_some() {
            self.check_format(function, &mut arguments)?;
        }
        self.check_arity(name, function.arity(), arguments.len(), start)?;
        self.check_regex(function, &arguments)?;
        if function == Function::Search {
            fold_concat(&mut arguments[1].0);
            self.check_search(&arguments[1..])?;
        }
        if matches!(function, Function::Root | Function::Id | Function::Lang) {
            self.refuse_in_join(&format!("{name}()"), start)?;
        }
        let reads_focus = reads_focus(function, arguments.len());
        if reads_focus {
            self.check_focus(&format!("{name}() without argument"), start)?;
        }
        // Functions that ask for the names or the tree of nodes do not get constructed ones.
        match function {
            Function::HasChildren
            | Function::Id
            | Function::Innermost
            | Function::Lang
            | Function::LocalName
            | Function::Name
            | Function::NamespaceUri
            | Function::Outermost
            | Function::Root => match arguments.last() {
                Some((nodes, _)) if !reads_focus => self.refuse_constructed(nodes, start)?,
                _ => self.refuse_constructed(&Expr::Context, start)?,
            },
            // A constructor copies its content, so the nodes to remove would not be found in it, and would stay.
            Function::Without => {
                if let Some((_, offset)) = arguments.iter().find(|(argument, _)| self.may_construct(argument)) {
                    return Err(self.unsupported("constructed nodes as arguments of sx:without()", *offset));
                }
            }
            _ => {}
        }
        Ok(Expr::Call(function, arguments.into_iter().map(|(argument, _)| argument).collect()))
    }

    fn check_arity(&self, name: &str, (least, most): (usize, usize), count: usize, start: usize) -> Parsed<()> {
        let needed = match most {
            _ if (least..=most).contains(&count) => return Ok(()),
            _ if least == most => format!("{least}"),
            usize::MAX => format!("{least} or more"),
            _ => format!("{least} to {most}"),
        };
        let message = format!("{name}() takes {needed} arguments, not {count}");
        Err(self.error_at(XQueryErrorKind::WrongArguments, message, start))
    }

    /// Refuses literal flags, patterns and replacements with which a call can only fail.
    /// Other arguments are checked when the whole query has been read.
    fn check_regex(&mut self, function: Function, arguments: &[Argument]) -> Parsed<()> {
        if !has_pattern(function, arguments.len()) {
            return Ok(());
        }
        let mut texts: Vec<Option<&str>> = arguments.iter().map(|(argument, _)| text_of(argument)).collect();
        if texts[1..].contains(&None) {
            self.pattern_calls.push(arguments.iter().map(|(_, offset)| *offset).collect());
        }
        if function == Function::Replace && texts[1].is_none() {
            // The replacement is checked with the computed pattern, so that stored queries are exempt.
            texts[2] = None;
        }
        first_invalid(function, &texts)
            .or_else(|(argument, failure)| self.refuse_pattern(function, failure, arguments[argument].1))
    }

    /// Refuses a literal picture that is invalid. Resolves the decimal format of a number, and takes away the options of a
    /// date, which may only ask for the defaults.
    fn check_format(&mut self, function: Function, arguments: &mut Vec<Argument>) -> Parsed<()> {
        const ELSEWHERE: (&str, Option<&str>) = ("dates in another calendar or place", None);
        let options = [("dates in another language than English", Some("en")), ELSEWHERE, ELSEWHERE];
        if function == Function::FormatNumber {
            if let [_, (_, offset)] | [_, _, (_, offset)] = arguments[..] {
                let written = arguments.drain(2..).next().map(|(name, _)| name);
                arguments.extend(self.format_argument(written, offset)?.map(|name| (name, offset)));
            }
        } else if arguments.len() == 2 + options.len() {
            for ((argument, offset), (feature, default)) in arguments.drain(2..).zip(options) {
                if argument != Expr::Sequence(Vec::new()) && (default.is_none() || text_of(&argument) != default) {
                    return Err(self.unsupported(feature, offset));
                }
            }
        }
        let format = match &arguments[..] {
            [_, _] => Some(DecimalFormat::default()),
            [_, _, (name, _)] => text_of(name).and_then(|name| DecimalFormat::named(name).ok()),
            _ => None,
        };
        let Some((format, (picture, offset))) = format.zip(arguments.get(1)) else { return Ok(()) };
        let checked = text_of(picture).map_or(Ok(()), |picture| check_picture(function, picture, &format));
        checked.or_else(|failure| self.refuse_pattern(function, failure, *offset))
    }

    /// Refuses a search or its option that is malformed, or no literal.
    fn check_search(&self, arguments: &[Argument]) -> Parsed<()> {
        let literal = |number: usize| {
            let Some((argument, offset)) = arguments.get(number) else { return Ok("") };
            let message = "this argument of sx:search() must be a string literal";
            text_of(argument).ok_or_else(|| self.error_at(XQueryErrorKind::Type, message.to_owned(), *offset))
        };
        let refusal = |cause| self.error_at(XQueryErrorKind::Syntax, format!("sx:search(): {cause}"), arguments[0].1);
        Search::check(literal(0)?, literal(1)?).map_err(refusal)
    }

    /// The document, by a call of `doc` or `document`.
    fn document_call(&mut self, name: &str, start: usize) -> Parsed<Expr> {
        if self.dialect == Dialect::XPath3 {
            return Err(self.unsupported(&format!("the function {name}()"), start));
        }
        self.refuse_in_join(&format!("{name}()"), start)?;
        self.skip();
        if !matches!(self.byte(0), b'"' | b'\'') {
            let mut error = self.unsupported(&format!("{name}() of anything but a string literal"), start);
            error.message.push_str(respelling(&self.rest().chars().take(1).collect::<String>()));
            return Err(error);
        }
        let uri = self.string_literal()?;
        self.expect(")")?;
        match &self.document_uri {
            Some(known) if *known != uri => {
                let message = format!(
                    "two documents in one query ({known:?} and {uri:?}): a transformation sees the published document \
                     alone"
                );
                return Err(self.unsupported(&message, start));
            }
            _ => self.document_uri = Some(uri),
        }
        Ok(Expr::Root)
    }
}
