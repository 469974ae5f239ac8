//! Tests that equivalent spellings compile to one normal form, and that the form has atoms that can be looked up.

use super::{Compiler, Dialect};
use crate::pattern::Pattern;
use sardonyx_query::ir::cells::Constant;
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::StaticContext;

/// Returns the normal form as text, the looked-up leaves of each conjunction, and whether normalisation read the
/// constants.
fn normal(text: &str, dialect: Dialect) -> (String, Vec<Vec<String>>, bool) {
    let (mut compiler, mut symbols) = (Compiler::default(), Symbols::default());
    let compiled = compiler.compile(text, dialect, &StaticContext::default(), &mut symbols).expect(text);
    let (query, constants) = (compiled.query(), compiled.constants().iter().map(Constant::as_ref).collect::<Vec<_>>());
    let pattern = Pattern::new(&query, &constants);
    let leaves = pattern.conjunctions.iter().map(|conjunction| {
        let leaves = conjunction.leaves.iter().filter(|leaf| leaf.atom.test.is_looked_up());
        leaves.map(|leaf| leaf.atom.text(query, &symbols, &constants).replace('"', "'")).collect()
    });
    (query_text(query, &constants, &symbols, None).replace('"', "'"), leaves.collect(), compiled.normal.reads_constants)
}

#[test]
fn spellings_of_xpath_end_in_one_form() {
    for (written, expected) in [
        ("//a[not(not(x))]", "//a[x]"),
        ("(//a | //c)[x]/y", "//a[x]/y or //c[x]/y"),
        ("/a[not(b or not(c))]", "/a[not(b) and c]"),
        ("/a[not(b | c)]", "/a[not(b) and not(c)]"),
        ("/a[count(b) > 0][count(c) = 0][count(d) = 1]", "/a[b][not(c)][count(d) = 1]"),
        ("/a[exists(b) and boolean(c) and true()]", "/a[b and c]"),
        ("/a[b = concat('x', 'y')][c > '5'][2 * 3 = d]", "/a[b = 'xy'][c > 5][d = 6]"),
        ("/a[(b = 1) = false()]", "/a[not(b = 1)]"),
        ("/a/b[position() = 2]", "/a/b[2]"),
        ("/a[not(normalize-space(b) != 'x')]", "/a[normalize-space(b) = 'x']"),
        (
            "/a[sx:search(b, 'Café -tea')]",
            "/a[contains(sx:searched-words(b), ' cafe ') and not(contains(sx:searched-words(b), ' tea '))]",
        ),
        ("/a[sx:contains-words(b, 'New  York!')]", "/a[b[contains(sx:words(.), ' new york ')]]"),
        // Columns can store neither NaN nor negative zero.
        ("/a[b = 0 div 0][1 div (0 * -1) = c]", "/a[b = 0 div 0][c = -1{}]"),
    ] {
        assert_eq!(normal(written, Dialect::XPath).0, expected.replace("{}", &"0".repeat(309)), "{written}");
    }
}

#[test]
fn xpath3_becomes_xpath_where_they_agree() {
    for (written, expected) in [
        ("/a[@k eq 'x']", "/a[@k = 'x']"),
        ("/a[k eq 'x']", "/a[string(k) = 'x']"),
        ("/a[k = ('x', 'y')]", "/a[k = 'x' or k = 'y']"),
        ("/a[not(k = ('x', 'y'))]", "/a[not(k = 'x') and not(k = 'y')]"),
        ("some $b in //b satisfies $b/c = 'x'", "//b[c = 'x']"),
        ("every $b in //b satisfies $b/c", "not(//b[not(c)])"),
        ("/a[some $w in ('x', 'y') satisfies @k = $w]", "/a[@k = 'x' or @k = 'y']"),
        ("/a[let $k := @k return $k = 'x']", "/a[@k = 'x']"),
        ("/a[if (b) then c else empty(d)]", "/a[b and c or not(b) and not(d)]"),
        ("/a/(b | c)[d]", "/a/b[d] or /a/c[d]"),
        ("/a/b[2]", "/a/b[2]"),
        ("for $b in //b return $b/c", "//b/c"),
        ("let $b := //b return $b[. = 'x']", "//b[. = 'x']"),
        ("/a[exists((b, c)[d])][head(e ! f)]", "/a[b[d] or c[d]][e/f]"),
        ("/a[some $x in (b, c) satisfies $x = 'x']", "/a[b[. = 'x'] or c[. = 'x']]"),
        ("/a[k = tokenize('x y')]", "/a[k = 'x' or k = 'y']"),
    ] {
        assert_eq!(normal(written, Dialect::XPath3).0, expected, "{written}");
    }
}

#[test]
fn a_variable_keeps_its_context() {
    let (text, ..) = normal("/a[let $k := @k return b[@k = $k]]", Dialect::XPath3);
    assert_eq!(text, "/a[let $v1 := @k return b[@k = $v1]]");
}

#[test]
fn normal_forms_give_indexable_leaves() {
    let day = 2 * 86_400_000_u64;
    let cases: [(&str, &[&[&str]]); 9] = [
        ("/a[ends-with(@k, 'x')]", &[&["contains(/a/@k, 'x')", "contains(/a/(string(@k)), 'x')"]]),
        ("/a[matches(b, 'Harbo.*r', 'i')]", &[&["contains(/a/(sx:fold(b)), 'harbo')"]]),
        ("/a[b > 5]", &[&["/a/b/(sx:double-key(.)) > 5"]]),
        ("/a[xs:decimal(b) le 0.1]", &[&["/a/(sx:decimal-key(xs:decimal(b))) <= 0.1"]]),
        ("/a[xs:date(b) = xs:date('1970-01-02')]", &[&[&format!("/a/(sx:date-key(xs:date(b))) = {day}")]]),
        ("/a[tokenize(b, ' ') = 'x']", &[&["/a/(tokenize(b, ' ')) = 'x'"]]),
        ("/a[not(b > 5)]", &[&[]]),
        ("/a[xs:float(b) > 0.1]", &[&[]]),
        ("/a[contains(translate(., 'AB', 'ba'), 'ab')]", &[&["contains(/a/(translate(., 'AB', 'ba')), 'ab')"]]),
    ];
    for (written, expected) in cases {
        assert_eq!(normal(written, Dialect::XPath3).1, expected, "{written}");
    }
    let (_, leaves, _) = normal("/a[xs:dateTime(b) > current-dateTime() - xs:dayTimeDuration('P1D')]", Dialect::XPath3);
    assert!(leaves[0][0].ends_with(&format!("(xs:dateTime(b) - current-dateTime())) > -{day}")), "{leaves:?}");
    let (_, leaves, _) = normal("/a[contains(translate(., 'AB', 'ab'), 'aB')]", Dialect::XPath);
    assert!(leaves[0].contains(&"contains(/a/(sx:fold(.)), 'ab')".to_owned()), "{leaves:?}");
}

#[test]
fn only_forms_that_ignore_their_constants_are_templates() {
    for (written, reads_constants) in [
        ("/a[b = 'x'][contains(c, 'y')][not(not(d > 5))]", false),
        ("/a[contains(lower-case(b), 'x')]", false),
        ("/a[b > '5']", true),
        ("/a['x' and b]", true),
        ("/a[not(matches(b, 'x'))]", true),
        ("/a[replace(b, 'x', '') = c]", true),
    ] {
        assert_eq!(normal(written, Dialect::XPath).2, reads_constants, "{written}");
    }
}

#[test]
fn rewrites_that_would_grow_too_large_are_skipped() {
    let doubling = |operator: &str, first: &str| {
        let lets = (1..60).map(|number| format!(", $v{number} := ($v{0} {operator} $v{0})", number - 1));
        format!("let $v0 := {first}{} return $v59", lets.collect::<String>())
    };
    let choices = format!("/a[{}b{}]", "if (".repeat(40), ") then c else d".repeat(40));
    let unions = format!("/a[{}x{}]", "(b | c | d)[".repeat(30), "]".repeat(30));
    for written in [doubling("or", "/a"), doubling("|", "/a[b > 1]"), doubling(",", "1"), choices, unions] {
        assert!(normal(&written, Dialect::XPath3).0.len() < 3 * written.len(), "{written}");
    }
}
