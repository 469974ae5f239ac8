//! The parser of XQuery and `xpath3`: trees, cells, refusals, warnings, limits, the QT3 applications.
#![allow(clippy::print_stdout)] // what the applications were refused for belongs in the test's output

use crate::support::shared;
use crate::xpath_common::read;
use proptest::prelude::*;
use sardonyx_query::ir::cells::QueryBuilder;
use sardonyx_query::ir::symbols::{SymbolTable, Symbols};
use sardonyx_query::lint::Linter;
use sardonyx_query::syntax::xpath;
use sardonyx_query::syntax::xpath::error::{XPathError, XPathErrorKind};
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Literal, Module, NodeName, NodeTest, Part, Step};
use sardonyx_query::syntax::xquery::error::{XQueryError, XQueryErrorKind as Kind};
use sardonyx_query::syntax::xquery::filter;
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use sardonyx_transform::segment::{CompileOptions, Registration, Segment};
use std::collections::BTreeMap;
use std::thread;

const NAMESPACES: &[(&str, &str)] = &[("p", "urn:p")];

fn context() -> StaticContext<'static> {
    StaticContext { namespaces: NAMESPACES, limits: QueryLimits::default() }
}

fn parsed(text: &str) -> Module {
    parse(text, &context()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn refusal(text: &str) -> XQueryError {
    match parse(text, &context()) {
        Ok(module) => panic!("{text} was accepted: {module:?}"),
        Err(error) => error,
    }
}

#[test]
fn one_meaning_is_one_tree() {
    for group in [
        &[
            "for $b in $doc/a return $b",
            "for $x in doc('u')/a return $x",
            "for\n$b in (:c(:d:):)fn:doc(\"u\")/a return$b",
        ][..],
        &["/p:a", "declare namespace q = 'urn:p'; /q:a", "declare default element namespace 'urn:p'; /a"],
        &["'a&amp;b'", "\"a&#38;b\"", "'a&#x26;b'"],
        &["'a\nb'", "'a\r\nb'", "'a\rb'"],
        &["- 1", "-(1)", "- + 1", "---1"],
        &["<a> <b/> </a>", "<a><b/></a>", "<a\n><b  />\t</a >"],
        &["ordered { a }", "unordered { a }", "a", "(a)", "child::a"],
        &["a | b", "a union b"],
        &["/r/xs:string(.)", "declare namespace t = 'http://www.w3.org/2001/XMLSchema'; /r/t:string(.)"],
    ] {
        for text in group {
            assert_eq!(parsed(text), parsed(group[0]), "{text} against {}", group[0]);
        }
    }
}

#[test]
fn different_meanings_are_different_trees() {
    for (a, b) in [
        ("a - b", "a-b"),
        ("(a)[1]", "a[1]"),
        ("-a", "- -a"),
        ("+a", "a"),
        ("1 - 2 - 3", "1 - (2 - 3)"),
        ("-a | b", "-(a | b)"),
        ("-a ! b", "(-a) ! b"),
        ("-a => abs()", "-abs(a)"),
        ("a || b = c", "a || (b = c)"),
        ("a or b and c", "(a or b) and c"),
        ("<p:a/>", "declare namespace q = 'urn:p'; <q:a/>"),
        ("<a> {1}</a>", "<a>&#32;{1}</a>"),
        ("<a> {1}</a>", "declare boundary-space preserve; <a> {1}</a>"),
        ("<a> {1}</a>", "<a> <![CDATA[]]>{1}</a>"),
        ("for $a in b order by $a empty greatest return 1", "for $a in b order by $a return 1"),
    ] {
        assert_ne!(parsed(a), parsed(b), "{a} against {b}");
    }
}

#[test]
fn keywords_are_names_where_names_may_stand() {
    for text in [
        "for",
        "/if/then/else",
        "div div div",
        "element/attribute",
        "text",
        "return",
        "a/for/let",
        "declare div 2",
        "declare or xquery",
        "element or attribute",
        "or or or",
        "for $for in for return $for",
        "<if then='1'/>",
        "* * *",
        "some/every",
        "import",
        "module/version",
        "order/by",
        "validate/lax",
        "if (if) then then else else",
    ] {
        parsed(text);
    }
    assert_eq!(parsed("mod mod mod"), parsed("child::mod mod child::mod"));
}

#[test]
fn variables_see_what_is_bound_before_them() {
    let Expr::Flwor(flwor) = parsed("for $x at $i in /a let $x := $x return ($x, $i, $doc)").body else { panic!() };
    assert!(matches!(flwor.clauses[0], Clause::For { slot: 0, position: Some(1), .. }));
    let Clause::Let { slot: 2, value: Expr::Variable(0) } = &flwor.clauses[1] else { panic!("{flwor:?}") };
    assert_eq!(flwor.result, Expr::Sequence(vec![Expr::Variable(2), Expr::Variable(1), Expr::Root]));
    assert_eq!(refusal("for $x in $x return 1").kind, Kind::Variable);
    assert_eq!(refusal("(for $x in 1 return $x), $x").offset, 25);
    let Expr::Flwor(flwor) = parsed("let $doc := 1 return $doc").body else { panic!() };
    assert_eq!(flwor.result, Expr::Variable(0));
}

#[test]
fn constructors_keep_what_is_text() {
    let Expr::Element(element) = parsed("<a x=' {{&lt;{1}''\n'> b {2} {{ <c/>&#32;<![CDATA[<]]> </a>").body else {
        panic!()
    };
    let text = |part: &Part| match part {
        Part::Text(text) => text.to_string(),
        Part::Expr(_) => "EXPR".to_owned(),
    };
    let shown = |parts: &[Part]| parts.iter().map(text).collect::<Vec<_>>();
    assert_eq!(shown(&element.attributes[0].1), [" {<", "EXPR", "' "]);
    assert_eq!(shown(&element.content), [" b ", "EXPR", " { ", "EXPR", " < "]);
    let Expr::Element(element) = parsed("<a xmlns='u' xmlns:q='v' q:k=''><!--c--><?t d?><b/></a>").body else {
        panic!()
    };
    assert_eq!(&*element.attributes[0].0.0.uri, "v");
    assert_eq!(element.content[0], Part::Expr(Expr::Comment("c".into())));
    assert_eq!(element.content[1], Part::Expr(Expr::ProcessingInstruction("t".into(), "d".into())));
    let Part::Expr(Expr::Element(inner)) = &element.content[2] else { panic!() };
    for name in [&element.name, &inner.name] {
        assert!(matches!(name, NodeName::Constant(name) if &*name.0.uri == "u"));
    }
}

#[test]
fn paths_and_tests() {
    let Expr::Path(path) = parsed("//p:*/*:b/@p:c/../text()/string()").body else { panic!() };
    let tests: Vec<&NodeTest> = path
        .steps
        .iter()
        .filter_map(|step| match step {
            Step::Axis { test, .. } => Some(test),
            Step::Expr(_) => None,
        })
        .collect();
    assert!(matches!(
        tests[..],
        [NodeTest::Node, NodeTest::Namespace(_), NodeTest::Local(_), NodeTest::Name(_), NodeTest::Node, NodeTest::Text]
    ));
    assert_eq!(path.start, Expr::Root);
    assert!(matches!(path.steps.last(), Some(Step::Expr(Expr::Call(..)))));
    assert_eq!(parsed("1.50").body, Expr::Literal(Literal::Decimal("1.5".parse().unwrap())));
    assert_eq!(parsed("/").body, Expr::Root);
    assert_eq!(parsed("/ = 1"), parsed("(/) = 1"));
}

#[test]
fn refusals_say_what_and_where() {
    use Kind::*;
    for (text, kind, line, column, said) in [
        ("", Syntax, 1, 1, "expression"),
        ("a b", Syntax, 1, 3, "\"b\""),
        ("(: x", Syntax, 1, 1, "comment"),
        ("10div 2", Syntax, 1, 3, "number"),
        ("1 = 2 = 3", Syntax, 1, 7, "\"=\""),
        ("/ * 5", Syntax, 1, 5, "\"5\""),
        ("'a\u{1}'", Syntax, 1, 3, "XML"),
        ("<a>\n</b>", Syntax, 2, 3, "</a>"),
        ("'é',\n 'ü' ]", Syntax, 2, 6, "]"),
        ("declare namespace x='u'; declare namespace x='v'; 1", Syntax, 1, 26, "twice"),
        ("p:a/q:b", UnboundPrefix, 1, 5, "\"q\""),
        ("frob(1)", UnknownFunction, 1, 1, "frob"),
        ("1, contains('a')", WrongArguments, 1, 4, "2"),
        ("<a k='' k=''/>", Type, 1, 9, "k"),
        ("$x", Variable, 1, 1, "$x"),
        ("9".repeat(1001).as_str(), Limit, 1, 1, "1000 digits"),
        ("doc('a') | doc('b')", Unsupported, 1, 12, "two documents in one query"),
        ("doc($doc)", Unsupported, 1, 1, "doc()"),
        ("collection()", Unsupported, 1, 1, "collection"),
        ("xs:gYear('2000')", Unsupported, 1, 1, "xs:gYear"),
        ("matches(a, '(')", Syntax, 1, 12, "FORX0002"),
        ("matches(a, b, 'z')", Syntax, 1, 15, "FORX0001"),
        ("a => tokenize('b*')", Syntax, 1, 15, "FORX0003"),
        ("replace(a, 'b', '$')", Syntax, 1, 17, "FORX0004"),
        ("compare(a, b, 'urn:c')", Unsupported, 1, 15, "collations"),
        ("for $x as item() in 1 return 1", Unsupported, 1, 8, "types"),
        ("for $x in 1 order by $x collation 'c' return 1", Unsupported, 1, 25, "collation"),
        ("typeswitch (1) default return 1", Unsupported, 1, 1, "typeswitch"),
        ("1 instance of element(a)", Unsupported, 1, 15, "element() with a name"),
        ("1 treat as map(*)", Unsupported, 1, 12, "map()"),
        ("1 instance of xs:int", Unsupported, 1, 15, "xs:int"),
        ("1 cast as p:t", Type, 1, 11, "p:t"),
        ("1 cast as xs:nothing", Type, 1, 11, "xs:nothing"),
        ("xs:nothing(1)", UnknownFunction, 1, 1, "xs:nothing"),
        ("Q{urn:p", Syntax, 1, 1, "Q{"),
        ("validate { a }", Unsupported, 1, 1, "validate"),
        ("validate strict { a }", Unsupported, 1, 1, "validate"),
        ("(# p:q #) { 1 }", Unsupported, 1, 1, "extension"),
        ("element { 'a' } 1", Syntax, 1, 17, "{"),
        ("document { 1 }", Unsupported, 1, 1, "document"),
        ("declare function local:f() { 1 }; 1", Unsupported, 1, 1, "function"),
        ("declare variable $x external; 1", Unsupported, 1, 1, "variable"),
        ("import module namespace m = 'u'; 1", Unsupported, 1, 1, "import"),
        ("a/namespace::*", Unsupported, 1, 3, "namespace axis"),
        ("let $x := 1 group by $y return 1", Variable, 1, 22, "group by"),
        ("for $x allowing empty in 1 return 1", Unsupported, 1, 8, "allowing empty"),
        ("try { 1 } catch * { 2 }", Unsupported, 1, 1, "try"),
        ("switch (1) default return 2", Syntax, 1, 12, "case"),
        ("a => $doc()", Unsupported, 1, 6, "function items"),
        ("function($x) { 1 }", Unsupported, 1, 1, "inline functions"),
        ("$doc(1)", Unsupported, 1, 5, "function items"),
        ("map { }", Unsupported, 1, 1, "map"),
    ] {
        let error = refusal(text);
        assert_eq!((error.kind, error.line, error.column), (kind, line, column), "{text}: {error}");
        assert!(error.message.contains(said), "{text}: {error}");
    }
}

#[test]
fn nothing_leads_into_constructed_nodes() {
    for (text, offset) in [
        ("<a/>/b", 0),
        ("(<a/>)[b]", 7),
        ("(<a/>)[/b]", 7),
        ("(<a/>)[..]", 7),
        ("(1, <a/>)/b", 0),
        ("let $x := <a/> return $x/b", 22),
        ("for $x in (a, <a/>) return $x//b", 27),
        ("let $x := (for $y in a return <b/>) return $x/b", 43),
        ("let $x := if (a) then a else <a/> return $x/@b", 41),
        ("let $x := reverse(<a/>)[1] return $x | a", 34),
        ("a | <a/>", 4),
        ("a is <a/>", 5),
        ("text { 1 } << a", 0),
        ("name(<a/>)", 0),
        ("a/<b/>/c", 2),
        ("<a/> ! b", 7),
        ("(<a/> ! .)/b", 0),
        ("insert-before(a, 1, <a/>)/b", 0),
        ("(element a { 1 })/b", 0),
    ] {
        let error = refusal(text);
        assert_eq!((error.kind, error.offset), (Kind::Unsupported, offset), "{text}: {error}");
        assert!(error.message.contains("paths into constructed nodes"), "{text}: {error}");
    }
    for text in [
        "string(<a/>)",
        "<a/> = 1",
        "count((<a/>, <b/>))",
        "a/<b>{c}</b>",
        "let $x := <a/> return ($x, data($x))",
        "for $x in (<a/>, <b/>) order by $x return $x",
        "(<a/>)[. = 1]",
        "(<a/>)[$doc/b]",
        "(<a/>)[last()]",
    ] {
        parsed(text);
    }
}

/// Parses, copies, compares and drops on a small stack.
fn on_a_small_stack(text: String) -> Result<(), Kind> {
    let work = move || parse(&text, &context()).map(|module| assert!(module.clone() == module)).map_err(|e| e.kind);
    thread::Builder::new().stack_size(2 << 20).spawn(work).unwrap().join().unwrap()
}

#[test]
fn hostile_nesting_is_an_error() {
    let many = 100_000;
    for text in [
        "(",
        "<a>",
        "a[",
        "(:",
        "if (",
        "if (1) then 1 else ",
        "-",
        "for $x in ",
        "let $x := 1 return ",
        "<a b='{",
        "<a>{",
        "element a {",
        "count(",
        "some $x in 1 satisfies ",
        "a/(",
        "+1",
        "1+",
        "1 or ",
        "a|",
        "(1, ",
        "ordered {",
    ] {
        assert!(on_a_small_stack(text.repeat(many / text.len().div_ceil(4))).is_err(), "{text}");
    }
    // Chains around chains: each level is within the limit, their sum is not.
    let tower = (0..199).rev().fold("1".to_owned(), |inner, depth| format!("({inner}){}", "+1".repeat(198 - depth)));
    assert_eq!(on_a_small_stack(tower), Err(Kind::Limit));
    let mixed = format!("1{}{}{}", "*1".repeat(150), "+1".repeat(150), " and 1".repeat(150));
    assert_eq!(on_a_small_stack(mixed), Err(Kind::Limit));
}

#[test]
fn what_is_allowed_fits_a_small_stack() {
    for (open, close) in [
        ("(1 or 1 and 1 = 1 to 1 + 1 * a | b intersect ", ")"),
        ("a[", "]"),
        ("<a>{", "}</a>"),
        ("<a>", "</a>"),
        ("+count(", ")[1]/a"),
        ("if (1) then ", " else 3"),
        ("for $x in ", " return 1"),
        ("(", "+1)"),
        ("(", ")[1]"),
        ("(", " ! . => abs() cast as xs:string || 1)"),
    ] {
        let deepest = (1..250).filter(|k| on_a_small_stack(open.repeat(*k) + "1" + &close.repeat(*k)).is_ok()).max();
        assert!(deepest >= Some(20), "{open}: {deepest:?}");
    }
    on_a_small_stack(format!("a{}", "/a[1]/string(b)[1]/..".repeat(10_000))).unwrap();
    on_a_small_stack(format!("(1{})", ", 1".repeat(50_000))).unwrap();
}

#[test]
fn hostile_width_is_an_error() {
    let attributes: String = (0..90_000).map(|i| format!("a{i}='' ")).collect();
    let namespaces: String = (0..40_000).map(|i| format!("xmlns:a{i}='u' ")).collect();
    let variables: String = (0..60_000).map(|i| format!("let $a{i}:=1 ")).collect();
    for text in [format!("<a {attributes}/>"), format!("<a {namespaces}/>"), format!("{variables} return 1")] {
        assert_eq!(refusal(&text).kind, Kind::Limit);
    }
    let limits = QueryLimits { length_bytes: 3, ..QueryLimits::default() };
    assert_eq!(parse("1, 2", &StaticContext { namespaces: &[], limits }).unwrap_err().kind, Kind::Limit);
}

/// Queries that between them use the grammar.
const SEEDS: &[&str] = &[
    "<r>{ for $b at $i in $doc//b[@y > 1.5e0] let $a := $b/a where $a = \"x&lt;\" stable order by $b/t descending \
     empty greatest, $i return <b y=\"{$b/@y}{{\">{ $b/t, 'it''s' }&#65;<![CDATA[<]]></b> }</r>",
    "declare namespace q = 'u'; (: c (: d :) :) some $x in q:a, $y in //q:* satisfies $x/@k << $y or not($x is $y)",
    "if (count(a) idiv 2 >= 1) then element q { -1 to +3 } else (a | *:b except c/..)[last()]/text()",
    "for $a in Q{u}b ! . return $a => replace('a', 'b') || xs:date(c) cast as xs:string? instance of item()+",
];

proptest! {
    #[test]
    fn soup_never_panics(text in "[a-z$/<>{}()\\[\\]'\"&;:*@=|!,.#? \\r\\n0-9éü-]{0,60}", any in any::<String>()) {
        let _ = parse(&text, &context());
        let _ = parse(&any, &context());
        let _ = lowered(&text, false);
    }

    #[test]
    fn mutants_never_panic(
        seed in 0..SEEDS.len(), cuts in prop::collection::vec((any::<prop::sample::Index>(), 0..6usize, "[ -~é]{0,3}"), 1..5)
    ) {
        let mut chars: Vec<char> = SEEDS[seed].chars().collect();
        for (at, count, put) in cuts {
            let at = at.index(chars.len() + 1);
            let end = (at + count).min(chars.len());
            chars.splice(at..end, put.chars());
        }
        let text: String = chars.into_iter().collect();
        let _ = parse(&text, &context());
        let _ = lowered(&text, true);
    }
}

#[test]
fn seeds_are_queries() {
    for seed in SEEDS {
        parsed(seed);
    }
}

#[test]
#[ignore = "needs ../shared"]
fn applications_of_qt3_parse_or_name_what_is_missing() {
    let folder = shared("data/suites/qt3/app");
    let mut accepted = 0;
    let mut refused: BTreeMap<String, usize> = BTreeMap::new();
    for file in ["UseCaseR", "UseCaseSEQ", "UseCaseTREE", "UseCaseXMP", "XMark"] {
        let document = read(&std::fs::read(folder.join(format!("{file}.xml"))).unwrap());
        for node in 0..document.len() as u32 {
            if &*document.name(node).local != "test" || document.string_value(node).trim().is_empty() {
                continue;
            }
            // The cases get several documents as variables: for the parser one is as good as another.
            let text = ["$items", "$bids", "$users", "$bib", "$reviews"]
                .iter()
                .fold(document.string_value(node).to_owned(), |text, name| text.replace(&format!("{name}/"), "$doc/"));
            match parse(&text, &StaticContext::default()) {
                Ok(_) => accepted += 1,
                Err(error) => {
                    assert_eq!(error.kind, Kind::Unsupported, "{file}: {text}\n{error}");
                    *refused.entry(error.message).or_default() += 1;
                }
            }
        }
    }
    println!("{accepted} parse; refused: {refused:#?}");
    assert!(accepted >= 40, "{accepted}");
}

#[test]
fn misleading_queries_get_a_warning() {
    for (text, said) in [
        ("//l[not(@c = doc('codes.xml')//code)]", Some("doc(\"codes.xml\") is the published document")),
        ("doc('codes.xml')//code[. = $doc/c]", Some("codes.xml")),
        ("for $c in doc('u')//c where $c = name() return $c", Some("doc(\"u\")")),
        ("doc('bib.xml')//book[year = /bib/year][name() = 'book']", None),
        ("exists(/b)", Some("also notified when it is false")),
        ("for $i in //item return $i/price > 5", Some("boolean")),
        ("//item/contains(., 'x')", Some("boolean")),
        ("for $i in //item where $i/price > 5 return true()", None),
        ("if (exists(/b)) then <found/> else ()", None),
        ("<n>{exists(/b)}</n>", None),
    ] {
        let found = Linter::default().transformation(&parsed(text), text, &[]);
        assert_eq!(found.is_some(), said.is_some(), "{text}: {found:?}");
        assert!(found.iter().zip(said).all(|(found, said)| found.message.contains(said)), "{text}: {found:?}");
    }
    let registration = |id: &str, query: &str| Registration {
        id: id.into(),
        query: query.into(),
        namespaces: [].into(),
        stream: None,
        notify_empty: false,
        module: parsed(query),
    };
    let given = [("a", "exists(/b)"), ("b", "exists(/b)"), ("a", "/b")].map(|(id, query)| registration(id, query));
    let linted = given.into_iter().map(|registration| {
        let lint = Linter::default().transformation(&registration.module, &registration.query, &[]);
        (registration, lint.map(|lint| lint.message.into()))
    });
    let segment = Segment::with_warnings(CompileOptions::default(), linted);
    assert_eq!((segment.warning_of(0), segment.warning_of(1).is_some()), (None, true));
}

#[test]
fn a_reserved_default_namespace_is_refused_unless_the_query_was_stored() {
    let text = "declare default element namespace 'http://www.w3.org/2000/xmlns/'; <a/>";
    assert_eq!(refusal(text).kind, Kind::Syntax);
    assert!(parse(text, &StaticContext { namespaces: &[], limits: QueryLimits::STORED }).is_ok());
}

/// The cells, constants and name tests of an `xpath3` filter, as text.
fn lowered(text: &str, ignore_namespaces: bool) -> Result<String, XPathError> {
    let context = xpath::parser::StaticContext { namespaces: NAMESPACES, ignore_namespaces, ..Default::default() };
    let (mut symbols, mut builder) = (Symbols::default(), QueryBuilder::default());
    filter::parse(text, &context, &mut symbols, &mut builder)?;
    let tests: Vec<_> = (0..symbols.len() as u32).map(|symbol| symbols.resolve(symbol)).collect();
    Ok(format!("{builder:?} {tests:?}"))
}

#[test]
fn spellings_of_a_filter_have_equal_cells() {
    for (ignore_namespaces, a, b) in [
        (false, "//a[b]/./c", "/descendant::a[b]/c"),
        (false, "/p:a/@p:*", "/Q{urn:p}a/@Q{ urn:p }*"),
        (false, "a => substring(2) || 'x'", "fn:concat(substring(a, 2), 'x')"),
        (false, "xs:date(a)", "a cast as Q{http://www.w3.org/2001/XMLSchema}date?"),
        (false, "a[name() = 'b']", "element(a)[name(.) = 'b']"),
        (false, "contains(a, b, 'http://www.w3.org/2005/xpath-functions/collation/codepoint')", "contains(a, b)"),
        (false, "/<a", "(/) < a"),
        (true, "/q:a/Q{u}b/@c/q:*/element(q:d)", "/*:a/*:b/@*:c/*/*:d"),
    ] {
        assert_eq!(lowered(a, ignore_namespaces).unwrap(), lowered(b, false).unwrap(), "{a}");
    }
    for (a, b) in [("//a[1]", "/descendant::a[1]"), ("//a[$n]", "/descendant::a[$n]"), ("'&amp;'", "'&'")] {
        let bound = |text| lowered(&format!("let $n := 1 return {text}"), false).unwrap();
        assert_ne!(bound(a), bound(b), "{a}");
    }
}

#[test]
fn refusals_of_filters_say_what_and_where() {
    use XPathErrorKind::*;
    for (text, kind, column, said) in [
        ("declare namespace q = 'u'; q:a", Unsupported, 1, "declare namespace: XQuery, not xpath3"),
        ("a = <b/>", Unsupported, 5, "constructors"),
        ("text { 1 }", Unsupported, 1, "text {…}"),
        ("for $a in b where $a return $a", Unsupported, 13, "where"),
        ("for $a in b order by $a return $a", Unsupported, 13, "order by"),
        ("for $a at $i in b return $i", Unsupported, 8, "positional variables"),
        ("for $a in b let $c := 1 return $c", Unsupported, 13, "let without return"),
        ("doc('u')/a", Unsupported, 1, "doc(): not in xpath3"),
        ("format-integer(1, '0')", Unsupported, 1, "docs/reference/xpath3.md"),
        ("map { }", Unsupported, 1, "map"),
        ("[1]", Unsupported, 1, "arrays"),
        ("$doc/a", Variable, 1, "$doc"),
        ("sx:words(a)", UnknownFunction, 1, "sx:words"),
        ("a[xs:date(b) > xs:date('2024-13-01')]", Type, 16, "2024-13-01"),
        ("a = '1.5' cast as xs:integer", Type, 5, "FORG0001"),
    ] {
        let error = lowered(text, false).unwrap_err();
        assert_eq!((error.kind, error.column), (kind, column), "{text}: {error}");
        assert!(error.message.contains(said), "{text}: {error}");
    }
}

#[test]
fn long_chains_of_filters_are_shallow() {
    for operator in [" or ", " and ", " | ", " || "] {
        lowered(&vec!["a[b = 1]"; 5_000].join(operator), false).unwrap();
    }
    let bindings = format!("for {} return 1", vec!["$a in 1"; 500].join(", "));
    for text in [bindings, vec!["(a|b)"; 500].join("/"), vec!["a"; 500].join("!")] {
        assert_eq!(lowered(&text, false).unwrap_err().kind, XPathErrorKind::Limit);
    }
}
