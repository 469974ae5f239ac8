//! What to write in the place of a feature that is refused.
//!
//! Whatever stands in backticks here is a query, given `$x` and `$items`. The tests run each of them.

use super::parser::Dialect;

/// Features as refusals name them, separated by commas, and what to write instead in both languages.
const IN_BOTH: &[(&str, &str)] = &[
    (
        "inline functions",
        "write the body in the place of each call, with a let for each parameter: `let $p := $x return $p * 2`",
    ),
    ("try", "test the value first: `if ($x castable as xs:integer) then xs:integer($x) else 0`"),
    (
        "types of variables",
        "leave the type out, or check it with treat as: `let $n := count($items) treat as xs:integer return $n`",
    ),
    ("typeswitch", "test each type: `if ($x instance of element()) then 'element' else 'other'`"),
    ("the function for-each()", "write `$items ! (. * 2)`"),
    ("the function filter()", "write a predicate: `$items[. > 1]`"),
    ("the function format-integer()", "write `format-number(xs:integer($x), '000')`"),
    ("the function node-name()", "write `name($x)`"),
    ("the function trace()", "leave the call out, and look at the result with explain"),
    ("collations,collations other than the codepoint collation", "to ignore case, compare `lower-case($x)`"),
    (
        "undeclared decimal formats",
        "declare the format in the prolog of a transformation, or exchange the signs afterwards: \
         `translate(format-number($x, '#,##0.00'), ',.', '.,')`",
    ),
    (
        "dates in another language than English",
        "pick the name by its number: `('Januar', 'Februar', 'März')[month-from-date(xs:date('2026-03-04'))]`",
    ),
    (
        "dates in another calendar or place",
        "for another time zone, adjust the value first: \
         `format-time(adjust-time-to-timezone(xs:time('12:00:00Z'), xs:dayTimeDuration('PT2H')), '[H01]:[m01]')`",
    ),
    ("derived integer types in instance of and treat as", "test the value: `$x castable as xs:int`"),
    (
        "the function xs:anyURI(),the type xs:anyURI,the function xs:token(),the type xs:token",
        "write `normalize-space($x)`",
    ),
    ("element() with a name as a type", "test the name with a step: `exists($x/self::price)`"),
    ("string constructors", "join strings: `'price: ' || $x`"),
];

/// The same for what only XQuery can write.
const IN_XQUERY: &[(&str, &str)] = &[
    (
        "user-defined functions",
        "write the body in the place of each call, with a let for each parameter: `let $p := $x return $p * 2`; \
         instead of a recursion that copies a node and leaves out some of its parts, call sx:without(node, parts)",
    ),
    ("copy … modify", "to copy a node without some of its parts, write `sx:without($x, $x//*:name | $x//@*:id)`"),
    (
        "constructed nodes as arguments of sx:without()",
        "remove all parts in one call, and construct elements around it: \
         `<r>{sx:without($x, $x//*:name | $x//comment())}</r>`",
    ),
    ("the function sort()", "write `for $i in $items order by $i return $i`"),
    (
        "the function serialize(),the function xml-to-json()",
        "results are XML or text; to write JSON, join its parts with || and string-join(), each string as \
         `'\"' || normalize-space($x) => replace('[\"\\\\]', '\\\\$0') => replace('&amp;', '\\\\u0026') \
         => replace('<', '\\\\u003c') => replace('>', '\\\\u003e') || '\"'`",
    ),
    (
        "map {…}",
        "to look a value up, write `switch ($x) case '1' return 'one' case '2' return 'two' default return ()`",
    ),
    ("array {…}", "use a sequence: `($x, $items)[2]`"),
    (
        "paths into constructed nodes",
        "keep the values in variables, and construct elements last: \
         `let $values := for $i in $items return $i * 2 return <total>{sum($values)}</total>`",
    ),
    (
        "the count clause",
        "number the items in an outer loop: `for $i at $n in (for $i in $items order by $i return $i) return $n * $i`",
    ),
    ("windows", "group by position: `for $i at $n in $items group by $window := ($n - 1) idiv 2 return sum($i)`"),
    ("allowing empty", "write `if (empty($items)) then '' else for $i in $items return string($i)`"),
    ("external variables", "give the variable a value: `declare variable $limit := 5; $limit`"),
    ("the function QName()", "a computed name may be a string: `element {'Q{urn:example}' || name($x)} {}`"),
    ("document {…}", "write its content without it"),
    ("options", "leave the declaration out: results are always written as XML"),
];

/// What to write instead of a feature, if there is something.
pub(super) fn alternative(feature: &str, dialect: Dialect) -> Option<&'static str> {
    let own = if dialect == Dialect::XQuery { IN_XQUERY } else { &[] };
    let feature = feature.replace("function fn:", "function ");
    let is_named = |features: &str| features.split(',').any(|known| known == feature);
    IN_BOTH.iter().chain(own).find(|(features, _)| is_named(features)).map(|(_, instead)| *instead)
}
