- name: sub-refused-beside-good
  rule: what is not XPath 1.0 is refused by itself, with the others registered
  documents:
    - <a><b k="1"/></a>
  matches:
    "/a": "+"
    "//b[@k=1]": "+"
  refused:
    - "//a["
    - "//a]"
    - "/a/"
    - "//"
    - "a b"
    - ""
    - " "
    - "/zz:a"
    - "//*:a"
    - "a:*:b"
    - "$x"
    - "//a[$x=1]"
    - "foo()"
    - "count()"
    - "count(//a, //b)"
    - "count(1)"
    - "sum('x')"
    - "1 | 2"
    - "'a' | //a"
    - "(1)/a"
    - "'x'[1]/a"
    - "//a/@k[1"
    - "'unclosed"
    - "\"unclosed"
    - "1 +"
    - "= 1"
    - "//a[1]]"
    - "for $x in //a return $x"
    - "if (//a) then 1 else 2"
    - "//a eq 1"
    - "//a is //b"
    - "some $x in //a satisfies $x"
    - "//a[. = (1, 2)]"
    - "matches(//a, //b)"
    - "empty(//a)"
    - "tokenize(//a, 'x')"
    - "abs(//a)"
    - "//a/string()"
    - "//a!b"
    - "sideways::a"
    - "child:a"
    - "child::"
    - "@"
    - "@@k"
    - "//@*[..::a]"
    - "..[a]"
    - ".[a]"
    - "..a"
    - "1e3"
    - "1 == 1"
    - "//a <> 1"
    - "//a && //b"
    - "text("
    - "comment('x')"
    - "text('x')"
    - "node(1)"
    - "processing-instruction(x)"
    - "processing-instruction(1)"
    - "not()"
    - "not(1, 2)"
    - "concat('x')"
    - "lang()"
    - "substring('x')"
    - "position(1)"
    - "last(1)"
    - "id()"
    - "translate('a', 'b')"
    - "name(1)"
    - "local-name('a')"
    - "namespace-uri(true())"
    - "floor()"
    - "string(1, 2)"
    - "normalize-space(1, 2)"
    - "current()"
    - "document('x')"
    - "key('a', 'b')"
    - "#"
    - "//a[@k=‘1’]"
    - "/a/\u0000"
- name: sub-function-names-as-elements
  rule: "'true' is a path to an element called true, not a constant"
  documents:
    - <a><true/></a>
    - <true/>
  matches:
    "true": "-+"
    "//true": "++"
    "true()": "++"
    "false": "--"
    "not //true": "--"
- name: sub-white-space-in-expressions
  rule: white space may stand between any two tokens, of XML's four kinds
  documents:
    - <a k="1"><b>x</b></a>
  matches:
    " /  a [ @ k = 1 ] / child :: b [ text ( ) = 'x' ] ": "+"
    "\n//\ta\r[\n1\t]\n": "+"
    "count ( //b ) = 1": "+"
    "/a/b[.='x'][ last( ) ]": "+"
    "/a[@k='1 ']": "-"
    "processing-instruction ( 'p' )": "-"
    "not ( //c )": "+"
- name: sub-conditions-must-meet-in-one-node
  rule: conditions of one predicate hold for the same node, those of two paths need not
  documents:
    - <r><g k="1"><m>a</m></g><g k="2"><m>b</m></g></r>
    - <r><g k="1"><m>b</m></g></r>
    - <r><g k="1"/><g><m>b</m></g></r>
  matches:
    "//g[@k='1'][m='b']": "-+-"
    "//g[@k='1' and m='b']": "-+-"
    "//g[m='b' and @k='1']": "-+-"
    "//g/@k='1' and //g/m='b'": "+++"
    "//r[g/@k='1'][g/m='b']": "+++"
    "//g[@k='1']/m[.='b']": "-+-"
    "//g[m[.='b']]/@k='1'": "-+-"
    "//m[.='b'][../@k='1']": "-+-"
    "/r[g[@k='1']/m='b']": "-+-"
- name: sub-disjunctions
  rule: every branch of a disjunction can satisfy alone
  documents:
    - <r><a>1</a></r>
    - <r><b>2</b></r>
    - <r><c/></r>
    - <r/>
  matches:
    "//a=1 or //b=2": "++--"
    "/r[a=1 or b=2]": "++--"
    "//a or //c": "+-+-"
    "/r[a or not(b)]": "+-++"
    "/r[not(a) and not(b)]": "--++"
    "/r[(a=1 or b=2) and not(c)]": "++--"
    "//a[.=1]|//b[.=2]": "++--"
    "/r[a=1 or true()]": "++++"
    "/r[a=1 and false()]": "----"
    "//a=1 or count(//*)=1": "+--+"
- name: sub-negations-match-documents-without-anything
  rule: what is true of a document that holds none of the names has to be found as well
  documents:
    - <z/>
    - <a k="1"/>
    - <a/>
  matches:
    "not(//a)": "+--"
    "not(//@k)": "+-+"
    "not(/a/@k='1')": "+-+"
    "/*[not(@k)]": "+-+"
    "//*[not(@k='2')]": "+++"
    "count(//a)=0": "+--"
    "count(//a)<1": "+--"
    "0=count(//@k)": "+-+"
    "string(//@k)=''": "+-+"
    "string-length(//a/@k)=0": "+-+"
    "boolean(//a)=false()": "+--"
    "//a=false()": "+--"
    "false()=//a": "+--"
    "//a!=true()": "+--"
    "true()": "+++"
    "1": "+++"
    "0": "---"
    "'x'": "+++"
    "''": "---"
    "/": "+++"
    "contains(//a/@k,'')": "+++"
    "starts-with(//zz,'')": "+++"
    "number(//@k)!=1": "+-+"
    "sum(//@k)=0": "+-+"
    "not(not(//a))": "-++"
    "normalize-space(//a)=''": "+++"
    "name(//a)=''": "+--"
    "'' = name(//a)": "+--"
    "concat(//@k,'x')='x'": "+-+"
    "translate(//@k,'1','')=''": "+++"
    "substring(//@k,2)=''": "+++"
    "position()=1": "+++"
    "last()=1": "+++"
    "count(//@k)-1": "+-+"
- name: sub-constants-that-look-alike
  rule: constants that differ only in quotes, zeros, blanks or case are told apart as their type says
  documents:
    - <r><a k="1"/></r>
    - <r><a k="01"/></r>
    - <r><a k="1 "/></r>
    - <r><a k="A"/></r>
    - <r><a k="it's"/></r>
    - <r><a k='say "x"'/></r>
  matches:
    "//a[@k=\"1\"]": "+-----"
    "//a[@k='1']": "+-----"
    "//a[@k=1]": "+++---"
    "//a[@k=01.0]": "+++---"
    "//a[@k='01']": "-+----"
    "//a[@k='1 ']": "--+---"
    "//a[@k='a']": "------"
    "//a[@k='A']": "---+--"
    "//a[@k=\"it's\"]": "----+-"
    "//a[@k='say \"x\"']": "-----+"
    "//a[@k=concat('it',\"'\",'s')]": "----+-"
- name: sub-same-element-many-times
  rule: one match is enough, and a match counts once
  documents:
    - <r><a k="1"/><a k="1"/><a k="1"/><a k="2"/></r>
  matches:
    "//a[@k=1]": "+"
    "/r/*": "+"
    "count(//a[@k=1])=3": "+"
    "//a[3][@k=1]": "+"
    "//a[4][@k=1]": "-"
    "//a[@k=2][1]": "+"
  nodes:
    "//a[@k=1]/@k": [["1", "1", "1"]]
- name: sub-ranges
  rule: bounds are inclusive or not as written; values that are no numbers are in no range
  documents:
    - <r k="5"/>
    - <r k="5.0"/>
    - <r k="4.999"/>
    - <r k=""/>
    - <r k="x"/>
    - <r/>
    - <r k="-5"/>
  matches:
    "/r/@k > 5": "-------"
    "/r/@k >= 5": "++-----"
    "/r/@k < 5": "--+---+"
    "/r/@k <= 5": "+++---+"
    "/r[@k > 4 and @k < 6]": "+++----"
    "/r[@k >= 5 and @k <= 5]": "++-----"
    "/r[not(@k >= 5)]": "--+++++"
    "/r[@k > -6]": "+++---+"
    "/r[@k < 0 or @k > 4.9995]": "++----+"
    "/r[@k > '4']": "+++----"
    "/r[@k < 1 div 0]": "+++---+"
    "/r[@k > 'x']": "-------"
