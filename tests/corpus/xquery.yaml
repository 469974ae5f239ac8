# Transformations: what each query makes of the document. `corpus/README.md` describes the keys.

# Comparison

- name: xq-general-untyped-with-untyped
  rule: Two untyped values compare as strings.
  document: <r a="10" b="9" c="10.0" d=" 10"/>
  results:
    /r/@a < /r/@b: "true"
    /r/@a = /r/@c: "false"
    /r/@a = /r/@d: "false"
    /r/@a != /r/@c: "true"
    <x>{/r/@a > /r/@b}</x>: <x>false</x>

- name: xq-general-untyped-with-number
  rule: An untyped value compares with a number as a double, with a string as a string.
  document: <r a="10" b="9" c="10.0" d=" 10 " e="1e1"/>
  results:
    /r/@a = 10: "true"
    /r/@c = 10: "true"
    /r/@d = 10: "true"
    /r/@e = 10: "true"
    /r/@c = "10": "false"
    /r/@b < 10: "true"
    /r/@b < "10": "false"
    10.0 = /r/@a: "true"
    /r/@* = 9: "true"

- name: xq-general-untyped-not-a-number
  rule: What is no number can not be compared with one; the comparison of all items raises FORG0001.
  document: <r><v>n/a</v><w/><x>NaN</x><y>INF</y><z>Infinity</z></r>
  results:
    //v > 1: {error: FORG0001}
    //w > 1: {error: FORG0001}
    //x = 1: "false"
    //x != 1: "true"
    //y > 1e300: "true"
    //z > 1: {error: FORG0001}
    //q > 1: "false"
    <o>{//v[. > 1]}</o>: {error: FORG0001}

- name: xq-general-is-existential
  rule: A general comparison is true if any pair is; != is not the negation of =.
  document: <r><a>1</a><a>2</a><b>2</b><b>3</b></r>
  results:
    //a = //b: "true"
    //a != //b: "true"
    //a = //a: "true"
    //a != //a: "true"
    not(//a = //b): "false"
    //a = (): "false"
    () != (): "false"
    (1, 2) = (2, 3): "true"
    (1, 2) != (1): "true"
    count(//a[. = //b]): "1"

- name: xq-general-boolean
  rule: A boolean compares with untyped text cast to a boolean.
  document: <r><t>true</t><one>1</one><f>0</f><x>yes</x></r>
  results:
    //t = true(): "true"
    //one = true(): "true"
    //f = false(): "true"
    //x = true(): {error: FORG0001}

- name: xq-value-comparison
  rule: Value comparisons take single values; untyped ones are strings, so that a number can not be compared with them.
  document: <r><a>10</a><a>9</a><b>9</b></r>
  results:
    //a[1] lt //b: "true"
    //a[1] eq 10: {error: XPTY0004}
    //a eq "10": {error: XPTY0004}
    <o>{//c eq "10"}</o>: <o/>
    string(//b) eq "9": "true"
    number(//a[1]) gt number(//b): "true"
    1 eq 1.0: "true"
    1.0 eq 1e0: "true"
    '"a" lt "b"': "true"
    '"a" lt 1': {error: XPTY0004}

- name: xq-nan-compares-with-nothing
  rule: NaN equals nothing, itself included, yet is one distinct value.
  document: <r><n>x</n></r>
  results:
    number(//n) = number(//n): "false"
    number(//n) != number(//n): "true"
    number(//n) < 1: "false"
    not(number(//n) >= 1): "true"
    count(distinct-values((number(//n), number("y"), 1))): "2"

- name: xq-strings-compare-by-code-point
  rule: Strings compare by code point, capital letters before small ones, shorter before longer.
  document: <r><w>b</w><w>B</w><w>a</w><w>é</w><w>z</w><w></w><w>ab</w></r>
  results:
    string-join(for $w in //w order by $w return concat("[", $w, "]"), ""): "[][B][a][ab][b][z][é]"
    compare("a", "B"): "1"
    compare("a", "ab"): "-1"
    '"Z" < "a"': "true"
    compare((), "a"): ""

- name: xq-node-comparison
  rule: is, << and >> compare single nodes; an empty operand gives an empty result.
  document: <r><a/><b/><a/></r>
  results:
    //a[1] is //a[1]: "true"
    //a[1] is //a[2]: "false"
    //a[1] << //b: "true"
    //a[2] >> //b: "true"
    //b << //b: "false"
    <o>{//c is //a[1]}</o>: <o/>
    count(//a[. << //b]): "1"
    //a is //b: {error: XPTY0004}

# Order and duplicates

- name: xq-paths-give-document-order-without-duplicates
  rule: A path gives each node once, in document order, whatever its steps.
  document: <r><s i="1"><s i="2"><t>x</t></s></s><s i="3"><t>y</t></s></r>
  results:
    count(//s//t): "2"
    string-join(//s//t, "-"): "x-y"
    string-join((//t)/ancestor::s/string(@i), " "): "1 2 3"
    string-join(for $t in //t return $t/ancestor::s/string(@i), " "): "1 2 3"
    (//t[2] | //s[3])/count(.): ""
    string-join(//t/../@i, " "): "2 3"

- name: xq-for-over-descendants-binds-duplicates-apart
  rule: Nested for clauses over // bind the same node once per outer binding; one path binds it once.
  document: <r><s i="1"><s i="2"><t>x</t></s></s></r>
  results:
    <o>{for $s in //s, $t in $s//t return <b s="{$s/@i}">{$t/text()}</b>}</o>: <o><b s="1">x</b><b s="2">x</b></o>
    <o>{for $t in //s//t return <b>{$t/text()}</b>}</o>: <o><b>x</b></o>
    <o>{for $s in //s return $s//t}</o>: <o><t>x</t><t>x</t></o>

- name: xq-union-intersect-except
  rule: Set operators work on identity and give document order.
  document: <r><b/><a/><b/><c/></r>
  results:
    <o>{//a | //b}</o>: <o><b/><a/><b/></o>
    <o>{//b union //a union //b}</o>: <o><b/><a/><b/></o>
    <o>{//* intersect //b}</o>: <o><b/><b/></o>
    <o>{/r/* except //b}</o>: <o><a/><c/></o>
    <o>{(//b, //a, //b)}</o>: <o><b/><b/><a/><b/><b/></o>
    //a | 1: {error: XPTY0004}

- name: xq-positions-of-reverse-axes
  rule: In a step, positions on reverse axes count backwards; the path's result is in document order all the same.
  document: <r><a i="1"/><a i="2"/><a i="3"/><b/></r>
  results:
    string(//b/preceding-sibling::a[1]/@i): "3"
    string((//b/preceding-sibling::a)[1]/@i): "1"
    string-join(//b/preceding-sibling::a/@i, " "): "1 2 3"
    string(//b/preceding-sibling::a[last()]/@i): "1"
    string(//b/preceding::a[position() = 2]/@i): "2"

- name: xq-numeric-or-boolean-predicates
  rule: A predicate of one number is a position, any other one a condition by its effective boolean value.
  document: <r><a n="3">x</a><a n="2">y</a><a n="1">z</a></r>
  results:
    string-join(//a[2], ""): "y"
    string-join(//a[2.0], ""): "y"
    string-join(//a[1.5], ""): ""
    string-join(//a[last()], ""): "z"
    string-join(//a[@n], ""): "xyz"
    string-join(//a[number(@n)], ""): "y"
    string-join(//a[@n = 3], ""): "x"
    string-join(//a["2"], ""): "xyz"
    string-join(//a[""], ""): ""
    string-join(//a[position() = (1, 3)], ""): "xz"
    string-join(//a[position() < 3][2], ""): "y"
    (1, 2, 3)[. > 1][1]: "2"
    (4, 5, 6)[position() > 1]: "5 6"
    //a[(1, 2)]: {error: FORG0006}

- name: xq-first-of-each-or-of-all
  rule: //a[1] is the first of each parent, (//a)[1] the first of all.
  document: <r><s><a>1</a><a>2</a></s><s><a>3</a></s></r>
  results:
    string-join(//a[1], " "): "1 3"
    string-join((//a)[1], " "): "1"
    string-join(//s/a[last()], " "): "2 3"
    string-join((//s/a)[last()], " "): "3"
    string-join(/descendant::a[2], " "): "2"

# Order by and at

- name: xq-at-counts-before-order
  rule: A positional variable is the position in the sequence, before where and order by.
  document: <r><p>c</p><p>a</p><p>b</p></r>
  results:
    for $p at $i in //p order by $p return $i: "2 3 1"
    for $p at $i in //p where $p != "c" return $i: "2 3"
    for $s in (1, 2), $p at $i in //p[. > "a"] return $i: "1 2 1 2"
    <o>{for $p at $i in //p where $i mod 2 = 1 return $p}</o>: <o><p>c</p><p>b</p></o>

- name: xq-order-of-several-keys
  rule: Later keys decide ties; ties of all keys keep their order.
  document: <r><p a="1" b="2" i="1"/><p a="1" b="1" i="2"/><p a="0" b="9" i="3"/><p a="1" b="1" i="4"/></r>
  results:
    string-join(for $p in //p order by $p/@a, $p/@b return string($p/@i), ""): "3241"
    string-join(for $p in //p order by $p/@a descending, $p/@b descending return string($p/@i), ""): "1243"
    string-join(for $p in //p stable order by $p/@a return string($p/@i), ""): "3124"

- name: xq-order-with-empty-keys
  rule: An absent key is less than all others, or greater if so declared; NaN comes between.
  document: <r><p i="1" k="5"/><p i="2"/><p i="3" k="x"/><p i="4" k="-1"/></r>
  results:
    string-join(for $p in //p order by $p/@k/number() empty least return string($p/@i), ""): "2341"
    string-join(for $p in //p order by $p/@k/number() empty greatest return string($p/@i), ""): "4132"
    string-join(for $p in //p order by $p/@k/number() descending empty least return string($p/@i), ""): "1432"
    string-join(for $p in //p order by $p/@k/number() descending empty greatest return string($p/@i), ""): "2314"
    string-join(for $p in //p order by $p/@k empty least return string($p/@i), ""): "2413"

- name: xq-order-keys-are-single-and-of-one-type
  rule: A key of several items, or keys of types that do not compare, are errors.
  document: <r><p><k>1</k><k>2</k></p><p><k>3</k></p></r>
  results:
    for $p in //p order by $p/k return 1: {error: XPTY0004}
    for $p at $i in //p order by (if ($i = 1) then 1 else "a") return 1: {error: XPTY0004}
    for $p in //p order by $p/k[1] descending return string($p): "3 12"

# FLWOR

- name: xq-nested-flwr-correlation
  rule: An inner FLWR sees the outer variables and gives its results in place.
  document: <r><o id="1"/><o id="2"/><i o="2">x</i><i o="1">y</i><i o="2">z</i></r>
  results:
    <all>{for $o in //o return <g k="{$o/@id}">{for $i in //i where $i/@o = $o/@id return <m>{$i/text()}</m>}</g>}</all>:
      <all><g k="1"><m>y</m></g><g k="2"><m>x</m><m>z</m></g></all>
    <all>{for $o in //o let $n := count(//i[@o = $o/@id]) where $n > 1 return <g n="{$n}">{$o/@id}</g>}</all>: <all><g n="2" id="2"/></all>
    <all>{for $o in //o let $n := count(//i[@o = $o/@id]) where $n > 1 return <g n="{$n}"/>}</all>: <all><g n="2"/></all>

- name: xq-let-binds-sequences
  rule: let binds a whole sequence, also an empty one, and does not multiply tuples.
  document: <r><a>1</a><a>2</a></r>
  results:
    let $a := //a return count($a): "2"
    let $a := //b return <o n="{count($a)}">{$a}</o>: <o n="0"/>
    for $b in //b let $c := 1 return 1: ""
    let $x := 1, $y := ($x, 2) return count($y): "2"
    let $n := <n/> return <o>{$n, $n}</o>: <o><n/><n/></o>

- name: xq-variables-shadow
  rule: An inner variable of the same name hides the outer one, and its own sequence still sees that.
  document: <r><a><a>x</a></a></r>
  results:
    for $a in /r/a for $a in $a/a return string($a): x
    let $x := 1 let $x := $x + 1 return $x: "2"
    for $x in (1, 2) return (for $x in (3, 4) return $x, $x): "3 4 1 3 4 2"
    some $x in (1, 2) satisfies (some $x in (3) satisfies $x = 3): "true"

- name: xq-where-takes-the-effective-boolean-value
  rule: where takes nodes, booleans, one number or one string; anything else is an error.
  document: <r><a>0</a><b/></r>
  results:
    for $a in //a where $a return 1: "1"
    for $a in //a where $a/x return 1: ""
    for $a in //a where string($a) return 1: "1"
    for $a in //a where number($a) return 1: ""
    for $a in //a where (1, 2) return 1: {error: FORG0006}

- name: xq-quantified
  rule: some over nothing is false, every over nothing true.
  document: <r><a>1</a><a>2</a></r>
  results:
    some $a in //a satisfies $a = 2: "true"
    every $a in //a satisfies $a = 2: "false"
    some $b in //b satisfies true(): "false"
    every $b in //b satisfies false(): "true"
    some $a in //a, $b in //a satisfies $a > $b: "true"
    every $a in //a, $b in $a satisfies $a is $b: "true"

- name: xq-if
  rule: Only the chosen branch is evaluated; the condition's effective boolean value decides, and some have none.
  document: <r><a>x</a><a>y</a></r>
  results:
    'if (//a) then "yes" else "no"': "yes"
    'if (//b) then "yes" else "no"': "no"
    'if ("") then 1 else 2': "2"
    'if ("false") then 1 else 2': "1"
    'if (0) then 1 else 2': "2"
    'if (number("x")) then 1 else 2': "2"
    'if ((//a, 1)) then 1 else 2': "1"
    'if ((1, //a)) then 1 else 2': {error: FORG0006}
    'if (("a", "b")) then 1 else 2': {error: FORG0006}
    'if (true()) then 1 else 1 idiv 0': "1"
    'if (()) then 1 else ()': ""

- name: xq-empty-sequences
  rule: Empty operands give empty results in arithmetic and value comparison, false in general comparison.
  document: <r/>
  results:
    <o>{//x + 1}</o>: <o/>
    <o>{() * 2, -(), () eq 1}</o>: <o/>
    count((//x, (), //y)): "0"
    <o a="{//x}">{()}</o>: <o a=""/>
    concat("a", (), "b"): ab
    string-length(()): "0"
    'contains((), "")': "true"
    'starts-with("a", ())': "true"
    upper-case(()): ""
    string(()): ""
    number(()): NaN
    1 to 0: ""
    () to 3: ""
    not(()): "true"

# Aggregates

- name: xq-aggregates-of-nothing
  rule: count and sum of nothing are 0 (or what sum is told), avg, min and max are empty.
  document: <r/>
  results:
    count(//x): "0"
    sum(//x): "0"
    <o>{sum(//x, ())}</o>: <o/>
    <o>{sum(//x, /r)}</o>: <o/>
    'sum(//x, 7.5)': "7.5"
    <o>{avg(//x), min(//x), max(//x)}</o>: <o/>
    'string-join(//x, ",")': ""
    <o>{distinct-values(//x)}</o>: <o/>

- name: xq-aggregates-of-untyped
  rule: Untyped values are doubles to sum, avg, min and max.
  document: <r><v>10</v><v>9</v><v>1.5</v><v> 2 </v></r>
  results:
    sum(//v): "22.5"
    avg(//v): "5.625"
    max(//v): "10"
    min(//v): "1.5"
    max(//v/string()): "9"
    min(//v/string()): " 2 "
    sum((1, 2.5)): "3.5"
    avg((1, 2)): "1.5"
    max((1, 2.5, 2e0)): "2.5"
    sum((0.1, 0.2)): "0.3"
    sum((0.1e0, 0.2e0)): "0.30000000000000004"

- name: xq-aggregates-of-text-and-nan
  rule: What is no number is an error to sum, avg, min and max; NaN makes any of them NaN.
  document: <r><v>1</v><v>n/a</v><w>NaN</w><w>3</w></r>
  results:
    sum(//v): {error: FORG0001}
    avg(//v): {error: FORG0001}
    max(//v): {error: FORG0001}
    min(//v): {error: FORG0001}
    sum(//w): NaN
    max(//w): NaN
    min(//w): NaN
    avg(//w): NaN
    'max(("a", 1))': {error: FORG0006}
    'sum(("a", "b"))': {error: FORG0006}
    'max(("a", "b"))': b

- name: xq-distinct-values
  rule: Distinct values compare as eq does, untyped as strings, numbers across types; the first of each stays.
  document: <r><v>1</v><v>1.0</v><v>a</v><v>1</v><v>a</v></r>
  results:
    distinct-values(//v): 1 1.0 a
    distinct-values((1, 1.0, 1e0, "1")): 1 1
    count(distinct-values(//v/number(.))): "2"
    <o>{for $d in distinct-values(//v) return <d n="{count(//v[. = $d])}">{$d}</d>}</o>: <o><d n="2">1</d><d n="1">1.0</d><d n="2">a</d></o>

# Numbers

- name: xq-number-formats
  rule: Integers and decimals are plain, doubles plain from 1e-6 below 1e6 and scientific beyond, without needless zeros.
  document: <r/>
  results:
    1e6: 1.0E6
    999999.5e0: "999999.5"
    1e0: "1"
    1.0: "1"
    "0.10": "0.1"
    0.1e0: "0.1"
    1e-6: "0.000001"
    1e-7: 1.0E-7
    123456789e0: 1.23456789E8
    1.5e300: 1.5E300
    -0e0: "-0"
    -0.0: "0"
    1 div 0e0: INF
    -1e0 div 0: -INF
    0e0 div 0: NaN
    1000000: "1000000"
    1000000.50: "1000000.5"
    xs:double("1e3"): "1000"
    xs:double(-0.0): "0"
    0.1e0 + 0.2e0: "0.30000000000000004"
    100 div 3e0: "33.333333333333336"

- name: xq-arithmetic-types
  rule: Integers stay integers, div of integers is decimal, decimals are exact, a double makes a double, untyped is double.
  document: <r><v>3</v><x>a</x></r>
  results:
    7 div 2: "3.5"
    7 idiv 2: "3"
    "-7 idiv 2": "-3"
    7 mod 2: "1"
    -7 mod 2: "-1"
    7.5 mod 2: "1.5"
    7.5 idiv 2: "3"
    0.1 + 0.2: "0.3"
    1 + 1.0: "2"
    //v + 1: "4"
    //v * //v: "9"
    //v div 2: "1.5"
    //v idiv 2: "1"
    "- //v": "-3"
    //x + 1: {error: FORG0001}
    '"3" + 1': {error: XPTY0004}
    (1, 2) + 1: {error: XPTY0004}
    1 div 0: {error: FOAR0001}
    1.0 div 0: {error: FOAR0001}
    1 idiv 0: {error: FOAR0001}
    1 mod 0: {error: FOAR0001}
    1e0 mod 0: NaN
    1e0 idiv 0: {error: FOAR0001}
    2 * 3 + 4 * 5 - 6 div 2: "23"
    10 - 3 - 2: "5"
    "--1": "1"

- name: xq-rounding
  rule: round goes to the nearest, halves up; signs of zero stay; the type stays.
  document: <r/>
  results:
    round(2.5): "3"
    round(-2.5): "-2"
    round(2.4999e0): "2"
    round(-0.4e0): "-0"
    floor(-1.5): "-2"
    ceiling(-1.5): "-1"
    ceiling(-0.5e0): "-0"
    abs(-1.5): "1.5"
    abs(-0e0): "0"
    round(7922816251426433759354395033.5): "7922816251426433759354395034"
    round(number("x")): NaN
    floor(1e0 div 0): INF
    <o>{round(())}</o>: <o/>

- name: xq-casts
  rule: Constructor functions read their type's forms, with white space around, and give errors for others.
  document: <r><i> 7 </i><d>1.50</d><e>1e2</e><x>x</x><b>true</b></r>
  results:
    xs:integer(//i): "7"
    xs:decimal(//d): "1.5"
    xs:double(//e): "100"
    xs:integer(//d): {error: FORG0001}
    xs:decimal(//e): {error: FORG0001}
    xs:integer(1.9): "1"
    xs:integer(-1.9): "-1"
    xs:integer(true()): "1"
    xs:boolean(//b): "true"
    xs:boolean(0): "false"
    xs:boolean(//x): {error: FORG0001}
    xs:string(1.0): "1"
    xs:string(1e7): 1.0E7
    <o>{xs:integer(//none)}</o>: <o/>
    xs:integer(number("x")): {error: FOCA0002}
    xs:double("INF"): INF
    xs:double("Infinity"): {error: FORG0001}
    number("Infinity"): NaN
    number(" 1e1 "): "10"
    number(true()): "1"

- name: xq-ranges
  rule: A range holds whole numbers upwards and needs integers.
  document: <r><n>3</n></r>
  results:
    1 to 3: 1 2 3
    3 to 1: ""
    count(1 to //n): "3"
    (1 to 3)[last()]: "3"
    1.5 to 3: {error: XPTY0004}
    for $i in 1 to 2, $j in 1 to $i return $i * 10 + $j: 11 21 22
    reverse(1 to 3): 3 2 1
    -1 to 1: -1 0 1

# Strings

- name: xq-string-functions
  rule: Strings count characters from 1, not bytes or code units.
  document: <r><s>naïve 🙂 x</s><t>  a  b  </t></r>
  results:
    string-length(//s): "9"
    substring(//s, 7, 1): 🙂
    substring("12345", 2): "2345"
    substring("12345", 0): "12345"
    substring("12345", 0, 3): "12"
    substring("12345", 1.5, 2.6): "234"
    substring("12345", -42, 1 div 0e0): "12345"
    substring("12345", number("x")): ""
    substring-before("a-b-c", "-"): a
    substring-after("a-b-c", "-"): b-c
    substring-before("abc", ""): ""
    substring-after("abc", ""): abc
    substring-after("abc", "x"): ""
    translate("bar", "abc", "AB"): BAr
    translate("--aaa--", "abc-", "ABC"): AAA
    normalize-space(//t): a b
    upper-case("straße é"): STRASSE É
    lower-case("ÀB"): àb
    string-join(("a", "b"), ""): ab
    concat(1, true(), 1.50, ()): 1true1.5
    ends-with("abc", "bc"): "true"
    contains("abc", ""): "true"

- name: xq-string-functions-take-one-value
  rule: A sequence of several items where one value is wanted is an error.
  document: <r><a>x</a><a>y</a></r>
  results:
    contains(//a, "x"): {error: XPTY0004}
    string(//a): {error: XPTY0004}
    number(//a): {error: XPTY0004}
    concat(//a, "x"): {error: XPTY0004}
    string-length(//a): {error: XPTY0004}
    name(//a): {error: XPTY0004}
    contains(//a[1], "x"): "true"
    //a[contains(., "x")]/string(): x
    upper-case(1): {error: XPTY0004}
    translate("a", (), "b"): {error: XPTY0004}
    translate("a", "a", ()): {error: XPTY0004}
    string-join(("a", "b"), ()): {error: XPTY0004}
    <o>{translate((), "a", "b"), contains((), ())}</o>: <o> true</o>

- name: xq-string-values
  rule: The string value of an element is all its text; of comments, instructions and attributes their content.
  document: <r k="v">a<b>c</b><!--no--><?p no?><![CDATA[<d>]]></r>
  results:
    string(/r): ac&lt;d&gt;
    string(/): ac&lt;d&gt;
    string(/r/@k): v
    string(/r/comment()): "no"
    string(/r/processing-instruction()): "no"
    name(/r/processing-instruction()): p
    count(/r/text()): "2"
    data(/r/b): c
    name(/): ""
    string-join(/r/node()/name(), ","): ",b,,p,"

- name: xq-sequence-functions
  rule: subsequence counts from 1 with rounded bounds; index-of compares as eq; cardinality functions check.
  document: <r><a>x</a><a>y</a><a>x</a></r>
  results:
    string-join(subsequence(//a, 2), ""): yx
    string-join(subsequence(//a, 2, 1), ""): y
    string-join(subsequence(//a, 0, 2), ""): x
    string-join(subsequence(//a, 1.5, 1), ""): y
    index-of(//a, "x"): 1 3
    index-of((1, 2), 2.0): "2"
    <o>{index-of(//a, 1)}</o>: <o/>
    string-join(reverse(//a), ""): xyx
    exactly-one(//a): {error: FORG0005}
    zero-or-one(//a): {error: FORG0003}
    one-or-more(//b): {error: FORG0004}
    <o>{zero-or-one(//b)}</o>: <o/>
    string(exactly-one(//a[2])): y
    count(unordered(//a)): "3"
    exists(//b): "false"
    empty(//b): "true"

# Construction

- name: xq-content-spacing-and-merging
  rule: Values of one enclosed expression are separated by a space, text nodes are not; adjacent text merges.
  document: <r><a>1</a><a>2</a></r>
  results:
    <o>{1, 2}</o>: <o>1 2</o>
    <o>{1}{2}</o>: <o>12</o>
    <o>{//a/text()}</o>: <o>12</o>
    <o>{data(//a)}</o>: <o>1 2</o>
    <o>{1, //a[1]/text(), 2}</o>: <o>112</o>
    <o>{1, //a[1], 2, 3}</o>: <o>1<a>1</a>2 3</o>
    <o>x{1}y{()}z</o>: <o>x1yz</o>
    <o>{"", ""}</o>: <o> </o>
    <o>{""}</o>: <o/>
    <o>{"a", (), "b"}</o>: <o>a b</o>
    count(<o>{"a"}{"b"}</o>): "1"
    <o a="{1, 2}{3}-{//a}"/>: <o a="1 23-1 2"/>
    1, 2, <x/>, 3, 4: 1 2<x/>3 4
    //a/text(): "12"

- name: xq-boundary-space
  rule: White space between tags and braces is stripped, unless it comes from a reference, CDATA or beside text.
  document: <r/>
  results:
    "<o> {1} </o>": <o>1</o>
    "<o> <p/>\n </o>": <o><p/></o>
    "<o> x </o>": "<o> x </o>"
    "<o>&#x20;{1}</o>": "<o> 1</o>"
    "<o><![CDATA[ ]]>{1}</o>": "<o> 1</o>"
    "<o> {1} a {2} </o>": "<o>1 a 2</o>"
    "<o>{' '}</o>": "<o> </o>"
    "<o> </o>": <o/>
    "<o> <!--c--> </o>": <o><!--c--></o>
    "<o> &#10; </o>": "<o> \n </o>"
    "declare boundary-space preserve; <o> {1} </o>": "<o> 1 </o>"

- name: xq-escaping-in-constructors
  rule: Double braces, entity and character references stand for characters; the result is escaped again.
  document: <r a="&lt;&quot;&amp;'">x &lt; y &amp; z</r>
  results:
    "<o>{{1}}</o>": "<o>{1}</o>"
    <o a="{{x}}"/>: <o a="{x}"/>
    <o a="""q"""/>: <o a="&quot;q&quot;"/>
    "<o a='it''s'/>": <o a="it's"/>
    <o>&lt;&amp;&#65;&#x42;&gt;&quot;&apos;</o>: <o>&lt;&amp;AB&gt;"'</o>
    <o>{"<&amp;>"}</o>: <o>&lt;&amp;&gt;</o>
    '"a""b"': a"b
    "'a''b'": a'b
    '"{1}"': "{1}"
    <o a="{/r/@a}">{/r/text()}</o>: <o a="&lt;&quot;&amp;'">x &lt; y &amp; z</o>
    string(/r): x &lt; y &amp; z
    <o>{"&amp;lt;"}</o>: <o>&amp;lt;</o>
    <o><![CDATA[<&amp;{1}]]></o>: <o>&lt;&amp;amp;{1}</o>

- name: xq-attribute-value-normalisation
  rule: Literal white space in a constructed attribute becomes blanks; from references and values it stays.
  document: <r a="x&#10;y&#9;z"/>
  results:
    "<o a='x\ny\tz'/>": <o a="x y z"/>
    <o a="x&#10;y"/>: "<o a='x&#10;y'/>"
    <o a="{/r/@a}"/>: <o a="x&#10;y&#9;z"/>
    <o>{/r/@a}</o>: <o a="x&#10;y&#9;z"/>
    <o a="{'a  b'}"/>: <o a="a  b"/>
    string-length(string(<o>{"  "}</o>)): "2"

- name: xq-constructed-attributes
  rule: Attributes come first and once each; copied ones keep their name and value.
  document: <r a="1" b="2"><c a="3"/></r>
  results:
    <o>{/r/@a}</o>: <o a="1"/>
    <o>{/r/@*}x</o>: <o a="1" b="2">x</o>
    <o k="0">{/r/@a}</o>: <o k="0" a="1"/>
    <o>x{/r/@a}</o>: {error: XQTY0024}
    <o>{"", /r/@a}</o>: <o a="1"/>
    <o>{1, /r/@a}</o>: {error: XQTY0024}
    <o>{(), /r/@a}</o>: <o a="1"/>
    <o>{//@a}</o>: {error: XQDY0025}
    <o a="0">{/r/@a}</o>: {error: XQDY0025}
    <o a="1" a="2"/>: {error: XQST0040}
    <o>{attribute x {1, 2}, attribute y {()}}</o>: <o x="1 2" y=""/>
    /r/@a: {error: SENR0001}
    attribute x {1}: {error: SENR0001}
    <o>{data(/r/@a)}</o>: <o>1</o>

- name: xq-computed-constructors
  rule: element, attribute and text constructors follow the same rules as direct ones.
  document: <r><a>1</a><a>2</a></r>
  results:
    element e {//a}: <e><a>1</a><a>2</a></e>
    element e {}: <e/>
    element e {attribute k {//a}, "x"}: <e k="1 2">x</e>
    <o>{text {"a", 1}}</o>: <o>a 1</o>
    <o>{text {()}}</o>: <o/>
    <o>{text {"a"}, text {"b"}}</o>: <o>ab</o>
    <o>{text {""}, 1}</o>: <o>1</o>
    count(text {()}): "0"
    count(text {""}): "1"
    let $t := text {""} return <o>{$t}{$t instance of text()}</o>: <o>true</o>
    element a {element b {element c {1 + 1}}}: <a><b><c>2</c></b></a>

- name: xq-copies-of-everything
  rule: Copied elements keep comments, instructions, text and attributes; a document node gives its children.
  document: <?top x?><r><!--c--><?pi data ?><a k="1">t<b/>u</a><![CDATA[<x>]]></r><!--end-->
  results:
    <o>{/r}</o>: <o><r><!--c--><?pi data ?><a k="1">t<b/>u</a>&lt;x&gt;</r></o>
    <o>{/}</o>: <o><?top x?><r><!--c--><?pi data ?><a k="1">t<b/>u</a>&lt;x&gt;</r><!--end--></o>
    <o>{//comment(), //processing-instruction()}</o>: <o><!--c--><!--end--><?top x?><?pi data ?></o>
    //a: <a k="1">t<b/>u</a>
    /: <?top x?><r><!--c--><?pi data ?><a k="1">t<b/>u</a>&lt;x&gt;</r><!--end-->
    <o>{//a/node()}</o>: <o>t<b/>u</o>
    <!--x-->, <?y z?>: <!--x--><?y z?>
    "<o><?y   z ?><!-- - --></o>": "<o><?y z ?><!-- - --></o>"

- name: xq-nested-constructors
  rule: Constructors nest in text and in expressions; constructed values are atomised like others.
  document: <r><a>1</a></r>
  results:
    <o><p><q/></p>t<p/></o>: <o><p><q/></p>t<p/></o>
    <o>{<p>{<q>{//a}</q>}</p>, <p/>}</o>: <o><p><q><a>1</a></q></p><p/></o>
    string(<o>a{//a}</o>): a1
    <o>1</o> + 1: "2"
    <o>1</o> = 1: "true"
    data(<o>{1, 2}</o>): 1 2
    <o a="{<p>x</p>}"/>: <o a="x"/>
    for $x in (<p>1</p>, <p>2</p>) return $x + 0: 1 2

# Namespaces

- name: xq-names-without-a-prefix
  rule: Element names of queries are in no namespace by default, whatever the document's default is.
  namespaces: {p: "urn:1"}
  document: <a xmlns="urn:1" k="v"><b>x</b></a>
  results:
    count(//b): "0"
    string(//p:b): x
    string(//*:b): x
    count(//p:*): "2"
    string(/p:a/@k): v
    count(/p:a/@p:k): "0"
    namespace-uri(/*): urn:1
    name(/*): a
    declare namespace q = "urn:1"; string(//q:b): x
    'declare default element namespace "urn:1"; string(//b)': x
    'declare default element namespace "urn:1"; string(/a/@k)': v

- name: xq-default-element-namespace-of-the-query
  rule: A default element namespace counts for paths and for constructors, not for attributes.
  namespaces: {"": "urn:1"}
  scopes: true
  document: <a xmlns="urn:1" k="v"><b>x</b></a>
  results:
    string(//b): x
    <o k="1"/>: <o xmlns="urn:1" k="1"/>
    string(/a/@k): v
    <o>{//b}</o>: <o xmlns="urn:1"><b>x</b></o>
    string(<o xmlns="urn:2">{//b}</o>): ""
    <o xmlns="">{//a}</o>: <o/>

- name: xq-default-namespace-in-a-constructor
  rule: A default namespace declared in a constructor counts for names in its content, paths included.
  document: <r><b>none</b><b xmlns="urn:1">one</b></r>
  results:
    string-join(//b, ","): none
    <o xmlns="urn:1">{string(//b)}</o>: <o xmlns="urn:1">one</o>
    <o xmlns="urn:1"><p/></o>: <o xmlns="urn:1"><p/></o>
    <o><p xmlns="urn:1"/><q/></o>: <o><p xmlns="urn:1"/><q/></o>
    <x:o xmlns:x="urn:1">{string(//x:b)}</x:o>: <x:o xmlns:x="urn:1">one</x:o>

- name: xq-declarations-hold-for-the-whole-constructor
  rule: What a constructor declares is in scope of its name, of all its attributes and of its content, in whatever order.
  document: <r xmlns="urn:1"><a/><a/></r>
  results:
    <e n="{count(//a)}"/>: <e n="0"/>
    <e xmlns="urn:1" n="{count(//a)}"/>: <e xmlns="urn:1" n="2"/>
    <e n="{count(//a)}" xmlns="urn:1"/>: <e xmlns="urn:1" n="2"/>
    <e xmlns:p="urn:1" n="{count(//p:a)}"/>: <e n="2"/>
    <p:e n="{count(//p:a)}" xmlns:p="urn:1" p:m="1">{count(//p:a)}</p:e>: <p:e xmlns:p="urn:1" n="2" p:m="1">2</p:e>
    <e n="{string(<f m="{count(//a)}" xmlns="">{count(//a)}</f>)}" xmlns="urn:1"/>: <e xmlns="urn:1" n="0"/>
    <e n="{let $p:x := 1 return $q:x}" xmlns:p="urn:1" xmlns:q="urn:1"/>: <e n="1"/>
    <e n="{f:count(//*)}" xmlns:f="http://www.w3.org/2005/xpath-functions"/>: <e n="3"/>
    <e n="{count(//q:a)}" xmlns:p="urn:1"/>: {error: XPST0081}

- name: xq-copies-keep-namespaces-in-scope
  rule: A copied element keeps all its namespaces in scope, also unused ones, since values may need them.
  namespaces: {m: "urn:m"}
  scopes: true
  document: <m xmlns="urn:m" xmlns:t="urn:t" xmlns:x="urn:x"><v x:type="t:PQ">3</v></m>
  results:
    //m:v: <v xmlns="urn:m" xmlns:t="urn:t" xmlns:x="urn:x" x:type="t:PQ">3</v>
    <o>{//m:v}</o>: <o><v xmlns="urn:m" xmlns:t="urn:t" xmlns:x="urn:x" x:type="t:PQ">3</v></o>
    <o>{//m:v/@*}</o>: <o xmlns:x="urn:x" x:type="t:PQ"/>
    <o>{//m:v/text()}</o>: <o>3</o>

- name: xq-copies-inherit-from-constructors
  rule: A copied element also inherits what its new parents declare.
  scopes: true
  document: <r><a>1</a></r>
  results:
    <o xmlns:z="urn:z">{//a}</o>: <o xmlns:z="urn:z"><a>1</a></o>
    <z:o xmlns:z="urn:z">{//a}</z:o>: <z:o xmlns:z="urn:z"><a>1</a></z:o>
    <o xmlns="urn:z">{/*:r/*:a}</o>: <o xmlns="urn:z"><a xmlns="">1</a></o>

- name: xq-prefix-conflicts-of-copies
  rule: Where prefixes clash, names keep their namespaces; some prefix is found for each.
  namespaces: {p: "urn:1"}
  document: <r xmlns:p="urn:2" xmlns:q="urn:1" p:a="two" q:a="one"><p:x/><q:x/></r>
  results:
    <p:o>{//p:x}</p:o>: <p:o xmlns:p="urn:1"><q:x xmlns:q="urn:1"/></p:o>
    <p:o>{/r/@*}</p:o>: <p:o xmlns:p="urn:1" xmlns:n="urn:2" n:a="two" p:a="one"/>
    <o>{/r/@*:a}</o>: <o xmlns:p="urn:2" xmlns:q="urn:1" p:a="two" q:a="one"/>
    <o>{//*:x}</o>: <o xmlns:p="urn:2" xmlns:q="urn:1"><p:x/><q:x/></o>

- name: xq-constructed-names-with-prefixes
  rule: Prefixes of constructed names come from the query; unused ones are not added to the result.
  namespaces: {p: "urn:1", unused: "urn:u"}
  scopes: true
  document: <r/>
  results:
    <p:o/>: <p:o xmlns:p="urn:1"/>
    <o p:k="1"/>: <o xmlns:p="urn:1" p:k="1"/>
    <o/>: <o/>
    element p:o {attribute p:k {1}}: <p:o xmlns:p="urn:1" p:k="1"/>
    <p:o><p:i/></p:o>: <p:o xmlns:p="urn:1"><p:i/></p:o>
    <o xml:lang="en"/>: <o xml:lang="en"/>
    <z:o/>: {error: XPST0081}

- name: xq-name-functions
  rule: name keeps the document's prefix, local-name and namespace-uri do not depend on it.
  document: <a:r xmlns:a="urn:1" a:k="1" k="2"><b xmlns="urn:2"/></a:r>
  results:
    name(/*): a:r
    local-name(/*): r
    namespace-uri(/*): urn:1
    name(/*/*): b
    namespace-uri(/*/*): urn:2
    string-join(for $k in /*/@* order by name($k) return name($k), " "): a:k k
    namespace-uri(/*/@k): ""
    name(//none): ""
    count(//@*:k): "2"

# Naming the document, and the prolog

- name: xq-ways-to-name-the-document
  rule: /, $doc and doc() of any name are the document; a relative path starts from it too.
  document: <r><a>1</a></r>
  results:
    string(/r/a): "1"
    string($doc/r/a): "1"
    string(doc("any.xml")/r/a): "1"
    string(doc('x')//a): "1"
    string(r/a): "1"
    string(root(//a)/r): "1"
    $doc is doc("x"): "true"
    doc("x")//a is /r/a: "true"
    for $d in doc("x") return count($d/r): "1"
    count(//a/root()): "1"

- name: xq-comments-and-spaces
  rule: Comments nest and stand wherever white space may.
  document: <r><a>1</a></r>
  results:
    "(: a (: b :) c :) count(//a)": "1"
    "count (: x :) (//a)": "1"
    "for(:x:)$a in//a return(:y:)string($a)": "1"
    "<o>(: text :)</o>": "<o>(: text :)</o>"
    "<o>{(: none :)}</o>": <o/>
    "1(: :)+(: :)1": "2"
    "//a(: unclosed": {error: XPST0003}

- name: xq-words-are-names-too
  rule: The language's words are not reserved.
  document: <for><return>1</return><div>2</div><if><then/></if><order>4</order></for>
  results:
    string(/for/return): "1"
    for $for in /for return string($for/return): "1"
    /for/div div 2: "1"
    count(//if/then): "1"
    for $in in //order order by $in return string($in): "4"
    count(/for/for): "0"
    string(/for/element()[1]): "1"

- name: xq-static-errors
  rule: A query that is wrong by itself is refused when it is registered.
  document: <r/>
  results:
    <a></b>: {error: XQST0118}
    for $x in //a: {error: XPST0003}
    $undefined: {error: XPST0008}
    nosuch(1): {error: XPST0017}
    count(): {error: XPST0017}
    q:a: {error: XPST0081}
    <a b="1" b="2"/>: {error: XQST0040}
    for $a at $a in //a return 1: {error: XQST0089}
    "": {error: XPST0003}
    "//a[": {error: XPST0003}
    "<a>{1": {error: XPST0003}
    "<a>}</a>": {error: XPST0003}
    "1 = 2 = 3": {error: XPST0003}
    let $x = 1 return $x: {error: XPST0003}

- name: xq-precedence
  rule: Operators bind as the grammar says; comparisons do not chain.
  document: <r><a>2</a><a>3</a></r>
  results:
    1 + 2 * 3: "7"
    1 to 2 + 1: 1 2 3
    true() or false() and false(): "true"
    1 < 2 and 2 < 3 or false(): "true"
    "-2 + 3": "1"
    "- 2 * - 3": "6"
    count(//a | //r | //a): "3"
    1, 2 + 3: 1 5
    for $a in //a return $a + 1, 9: 3 4 9
    if (true()) then 1 else 2, 3: 1 3
    6 div 2 div 3: "1"
    6 div 2 * 3: "9"
    //a[1] + 1 = 3: "true"

- name: xq-axes
  rule: Every axis but namespace, attributes and namespaces are on none of the others.
  document: <r><a i="1"><b/><c>t</c></a><d/><a i="2"/></r>
  results:
    string-join(//c/ancestor::*/name(), " "): r a
    string-join(//c/ancestor-or-self::*/name(), " "): r a c
    string-join(//c/preceding::*/name(), " "): b
    string-join(//c/following::*/name(), " "): d a
    string-join(//d/following-sibling::*/@i, " "): "2"
    string-join(//d/preceding-sibling::a/@i, " "): "1"
    string-join(/r/descendant::*/name(), " "): a b c d a
    count(/descendant-or-self::node()): "8"
    name(//@i[. = 1]/..): a
    count(//@i/following::*): "4"
    count(//@i/self::node()): "2"
    count(//@i/self::*): "0"
    count(//@i/child::node()): "0"
    string-join(//a[1]/self::a/@i, " "): "1"
    string-join(//text()/parent::*/name(), " "): c
    count(/..): "0"
    string-join(//a/(b | c)/name(), " "): b c
    string-join(//a/string(@i), " "): 1 2
    //a/(1, 2): 1 2 1 2
    "(1, 2)/a": {error: XPTY0019}

# As brokers use them

- name: xq-join-on-values
  rule: Two independent variables join by value, many to many; the first one's order comes first.
  document: <r><b y="1"><t>A</t></b><b y="2"><t>B</t></b><e><t>B</t><p>5</p></e><e><t>A</t><p>7</p></e><e><t>B</t><p>5</p></e></r>
  results:
    <o>{for $b in //b, $e in //e where $b/t = $e/t return <m y="{$b/@y}">{$e/p}</m>}</o>:
      <o><m y="1"><p>7</p></m><m y="2"><p>5</p></m><m y="2"><p>5</p></m></o>
    <o>{for $e in //e, $b in //b[t = $e/t] return string($b/@y)}</o>: <o>2 1 2</o>
    <o>{for $b in //b where not(some $e in //e satisfies $e/t = $b/t) return $b}</o>: <o/>
    <o>{for $b in //b where every $e in //e[t = $b/t] satisfies $e/p > 5 return $b/t}</o>: <o><t>A</t></o>

- name: xq-recursive-elements
  rule: Variables over // bind every level; relative paths stay inside their own level or go below as written.
  document: <book><section i="1"><title>A</title><section i="1.1"><title>B</title><section i="1.1.1"><title>C</title></section></section></section></book>
  results:
    <toc>{for $s in //section return <s i="{$s/@i}" n="{count($s/section)}">{$s/title/text()}</s>}</toc>:
      <toc><s i="1" n="1">A</s><s i="1.1" n="1">B</s><s i="1.1.1" n="0">C</s></toc>
    <toc>{for $s in /book/section/section return $s//title}</toc>: <toc><title>B</title><title>C</title></toc>
    <toc>{for $s in //section, $t in $s//section return <p o="{$s/@i}" i="{$t/@i}"/>}</toc>:
      <toc><p o="1" i="1.1"/><p o="1" i="1.1.1"/><p o="1.1" i="1.1.1"/></toc>
    count(//section//section): "2"
    count(//section[section]): "2"
    string-join(//section[not(.//section)]/title, ""): C
    <o>{for $s in //section where $s/ancestor::section return $s/@i/string()}</o>: <o>1.1 1.1.1</o>

- name: xq-wildcards-and-missing-parts
  rule: A missing part leaves its place in the result empty; it does not drop the tuple.
  document: <bib><book><title>A</title><price>9</price></book><book><title>B</title></book><article><title>C</title></article></bib>
  results:
    <o>{for $b in /bib/* return <i t="{$b/title}" p="{$b/price}">{$b/price/text()}</i>}</o>:
      <o><i t="A" p="9">9</i><i t="B" p=""/><i t="C" p=""/></o>
    <o>{for $b in /bib/book where $b/price < 10 return $b/title}</o>: <o><title>A</title></o>
    <o>{for $b in /bib/book where not($b/price) return $b/title}</o>: <o><title>B</title></o>
    <o>{for $t in //*/title return local-name($t/..)}</o>: <o>book book article</o>
    for $b in /bib/none return <x/>: ""
    <o>{for $b in /bib/none return <x/>}</o>: <o/>
    <o n="{count(/bib/*)}" s="{sum(/bib/book/price)}"/>: <o n="3" s="9"/>

- name: xq-white-space-of-documents
  rule: White space between elements of the document is text and is copied with them.
  document: "<r>\n <a> x </a>\n</r>"
  results:
    <o>{/r}</o>: "<o><r>\n <a> x </a>\n</r></o>"
    count(/r/text()): "2"
    '//a = "x"': "false"
    '//a[normalize-space() = "x"]': <a> x </a>
    'string(//a)': " x "

- name: xq-characters-that-need-references
  rule: What a parser would change or reject is written as references.
  document: "<r a='&#13;&#10;&#9;'>&#13;]]&gt;\u00a0🙂é</r>"
  results:
    <o>{/r}</o>: "<o><r a='&#13;&#10;&#9;'>&#13;]]&gt;\u00a0🙂é</r></o>"
    string(/r): "&#13;]]&gt;\u00a0🙂é"
    string-length(/r): "7"
    string-length(/r/@a): "3"
    <o>{"]]&gt;"}</o>: <o>]]&gt;</o>

- name: xq-entities-and-default-attributes
  rule: What the internal subset declares is part of the document and of its copies.
  document: <!DOCTYPE r [<!ENTITY e "x<b/>y"><!ATTLIST a k CDATA "7" n NMTOKEN " 8 ">]><r><a>&e;</a></r>
  results:
    //a/@k = 7: "true"
    string-join(for $k in //a/@* order by name($k) return concat(name($k), $k), " "): k7 n8
    count(//b): "1"
    <o>{//a}</o>: <o><a k="7" n="8">x<b/>y</a></o>
    <o>{for $a in //a[@k] return $a/text()}</o>: <o>xy</o>

- name: xq-nothing-to-change-in-the-document
  rule: A copy is a new node; the document's nodes are not moved into results.
  document: <r><a>1</a></r>
  results:
    let $c := <o>{//a}</o> return count(//a): "1"
    <o>{//a, //a}</o>: <o><a>1</a><a>1</a></o>
    count((//a, //a)): "2"
    count(//a | //a): "1"

- name: xq-prolog
  rule: The prolog declares the version, prefixes, boundary space and where empty keys go; the rest is one expression.
  namespaces: {p: "urn:2"}
  document: <r xmlns:p="urn:1"><p:a k="2">x</p:a><p:a>y</p:a><a>z</a></r>
  results:
    'xquery version "1.0"; string(//a)': z
    'xquery version "1.0" encoding "utf-8"; string(//a)': z
    '(: first :) xquery version "1.0"; (: then :) declare namespace q = "urn:1"; count(//q:a)': "2"
    'declare namespace p = "urn:1"; count(//p:a)': "2"
    count(//p:a): "0"
    'declare default order empty greatest; string-join(for $a in //*:a order by $a/@k, $a return string($a), "")': xyz
    'declare default order empty least; string-join(for $a in //*:a order by $a/@k, $a return string($a), "")': yzx
    'declare boundary-space strip; <o> {1} </o>': <o>1</o>
    'declare boundary-space preserve; <o> <p/> </o>': <o> <p/> </o>
    'declare ordering ordered; count(//a)': "1"
    'declare construction preserve; <o>{//a}</o>': <o><a xmlns:p="urn:1">z</a></o>
    'declare namespace a = "urn:1"; declare namespace b = "urn:1"; count(//a:a | //b:a)': "2"
    'fn:count(//a)': "1"
    'xs:integer("1") + 1': "2"

- name: xq-conditions-of-several-parts
  rule: and, or and not combine conditions on paths, counts and text; each sees the whole variable.
  document: <r><b y="1999"><t>Data</t><a>X</a><a>Y</a></b><b y="2001"><t>Web</t></b><b><t>Data Web</t><a>Y</a></b></r>
  results:
    string-join(for $b in //b where $b/@y > 1998 and contains($b/t, "D") return $b/t, ";"): Data
    string-join(for $b in //b where $b/@y > 2000 or count($b/a) = 1 return $b/t, ";"): Web;Data Web
    string-join(for $b in //b where not($b/@y) and $b/a = "Y" return $b/t, ";"): Data Web
    string-join(for $b in //b where not($b/@y and $b/a) return $b/t, ";"): Web;Data Web
    string-join(for $b in //b where $b/a != "Y" return $b/t, ";"): Data
    string-join(for $b in //b where not($b/a = "Y") return $b/t, ";"): Web
    string-join(for $b in //b where starts-with($b/t, "Data") and (some $a in $b/a satisfies $a = "X") return $b/t, ";"): Data
    string-join(for $b in //b[a][@y] return $b/t, ";"): Data
    string-join(for $b in //b, $a in $b/a where $a = "Y" return $b/t, ";"): Data;Data Web
    string-join(for $b in //b where count($b/a) = count(//b[1]/a) return $b/t, ";"): Data

# Short examples

- name: xq-everyday-values
  rule: Values of nodes, numbers and constructed content, on one ordinary document.
  document: <a k="1"><b>1</b><b>07</b><c>x</c><e/></a>
  results:
    '//c = 7': {error: FORG0001}
    '//b = "7"': 'false'
    '//b[1] eq "1"': 'true'
    'concat(//c, "y")': 'xy'
    'count(//none + 1)': '0'
    '"1" + 1': {error: XPTY0004}
    'string(/a)': '107x'
    '/a/*[3]': '<c>x</c>'
    '1 to 3': '1 2 3'
    '(1, 2) and true()': {error: FORG0006}
    'for $b in //b order by number($b) descending return string($b)': '07 1'
    '(//c | //b[1])/string()': '1 x'
    '10 div 4': '2.5'
    '(7 idiv 2), (-7 mod 3)': '3 -1'
    '1.50': '1.5'
    '0.1 + 0.2': '0.3'
    '1e0 div 3': '0.3333333333333333'
    '(1e0 div 0), (-1e0 div 0), (0e0 div 0)': 'INF -INF NaN'
    '(round(2.5)), (round(-2.5))': '3 -2'
    '99999999999999999999 + 1': '100000000000000000000'
    '(1e0 div 0), (0e0 div 0)': 'INF NaN'
    '<r>{1, "x", true()}</r>': '<r>1 x true</r>'
    '<r>{1}{2}</r>': '<r>12</r>'
    '<r>{/a/@k}</r>': '<r k="1"/>'
    '<r k="2">{/a/@k}</r>': {error: XQDY0025}
    '<r>{" "}<s/></r>': '<r> <s/></r>'
    '<r>{{}}</r>': '<r>{}</r>'
    '<r>{/}</r>': '<r><a k="1"><b>1</b><b>07</b><c>x</c><e/></a></r>'
    '1, 2, <r/>, 3, 4': '1 2<r/>3 4'

- name: xq-prefixed-root
  rule: A name without a prefix does not select an element in a namespace.
  document: <q:a xmlns:q="urn:q"><b/></q:a>
  results:
    'count(/a)': '0'
    'count(/*:a)': '1'
    '<z:r xmlns:z="urn:z"><z:s/></z:r>': '<z:r xmlns:z="urn:z"><z:s/></z:r>'
