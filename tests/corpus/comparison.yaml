- name: cmp-exponents-and-plus-signs
  rule: a number may have a plus sign and an exponent, as an xs:double may
  documents:
    - <v>1e3</v>
    - <v>1E3</v>
    - <v>+7</v>
    - <v>-3.99e-09</v>
  libxml2: reads no plus sign
  matches:
    "/v = number(/v)": "++++"
    "/v > 0": "+++-"
    "/v < 0": "---+"
    "/v = 1000": "++--"
    "/v != 7": "++-+"
- name: cmp-number-look-alikes
  rule: a number is an xs:double other than INF and NaN, with XML white space around it; anything else is NaN
  documents:
    - <v>1e3.0</v>
    - <v>e3</v>
    - <v>+-7</v>
    - <v>0x10</v>
    - <v>1,000</v>
    - <v>1_000</v>
    - <v>INF</v>
    - <v>Infinity</v>
    - <v>- 7</v>
    - <v>--7</v>
    - <v>7 7</v>
    - <v>.</v>
    - <v>-</v>
    - <v>7e</v>
    - "<v>\u0667</v>"
  libxml2: reads a lone minus sign, and an exponent without digits
  matches:
    "/v = number(/v)": "---------------"
    "number(/v) != number(/v)": "+++++++++++++++"
    "/v > 0": "---------------"
    "/v < 0": "---------------"
    "/v != 7": "+++++++++++++++"
    "number(/v)": "---------------"
- name: cmp-number-forms
  rule: leading zeros, final and leading points, signs and white space around are fine
  documents:
    - <v>007</v>
    - <v>7.</v>
    - <v>7.000</v>
    - "<v>\n\t 7 \r</v>"
    - <v>-7</v>
    - <v>.7</v>
    - <v>-.7</v>
  matches:
    "/v = 7": "++++---"
    "/v = -7": "----+--"
    "/v = .7": "-----+-"
    "/v = -0.7": "------+"
    "/v = '7'": "-------"
    "/v > 0": "++++-+-"
    "string(number(/v)) = '7'": "++++---"
- name: cmp-minus-zero
  rule: -0 equals 0, prints as 0, and divides to minus infinity
  documents:
    - <v>-0</v>
    - <v>0</v>
    - <v>-0.0</v>
  matches:
    "/v = 0": "+++"
    "0 = /v": "+++"
    "/v = -0": "+++"
    "(/v + 1) div -0 < 0": "+++"
    "(/v + 1) div --0 > 0": "+++"
    "/v >= 0 and /v <= 0": "+++"
    "/v < 0": "---"
    "1 div /v > 0": "-+-"
    "1 div /v < 0": "+-+"
    "string(number(/v)) = '0'": "+++"
    "/v = '0'": "-+-"
    "boolean(number(/v))": "---"
- name: cmp-nan-constant
  rule: NaN equals nothing and differs from everything; as a string it is 'NaN'
  documents:
    - <v>NaN</v>
    - <v>x</v>
    - <r/>
  matches:
    "/v = number('x')": "---"
    "/v != number('x')": "++-"
    "not(/v = number('x'))": "+++"
    "number('x') = number('x')": "---"
    "number('x') != number('x')": "+++"
    "/v = 'NaN'": "+--"
    "string(number(/v)) = 'NaN'": "+++"
    "boolean(number('x'))": "---"
    "/v < number('x') or /v >= number('x')": "---"
- name: cmp-infinities
  rule: division by zero gives infinities; the text 'Infinity' is NaN as a number
  documents:
    - <v>Infinity</v>
    - <v>5</v>
  matches:
    "/v < 1 div 0": "-+"
    "/v > -1 div 0": "-+"
    "string(1 div 0) = /v": "+-"
    "1 div 0 = 1 div 0": "++"
    "/v = 1 div 0": "--"
    "0 div 0 = 0 div 0": "--"
- name: cmp-node-set-with-boolean
  rule: against a boolean the node-set is made boolean, not its values
  documents:
    - <r><v>false</v></r>
    - <r/>
    - <r><v/></r>
  matches:
    "//v = true()": "+-+"
    "//v = false()": "-+-"
    "//v != true()": "-+-"
    "//v != false()": "+-+"
    "//v >= true()": "+-+"
    "//v < true()": "-+-"
    "//v > false()": "+-+"
    "not(//v) = true()": "-+-"
    "true() = //v": "+-+"
    "true() > //v": "-+-"
- name: cmp-scalar-precedence-of-types
  rule: "for = and !=: boolean before number before string; for < always numbers"
  documents:
    - <r/>
  matches:
    "true() = 'x'": "+"
    "true() = ''": "-"
    "true() = 5": "+"
    "true() = 0": "-"
    "1 = '1.0'": "+"
    "'1' = '1.0'": "-"
    "1 = ' 1 '": "+"
    "'10' < '9'": "-"
    "'a' < 'b'": "-"
    "true() > false()": "+"
    "true() > '0'": "+"
    "1 < 2 < 1": "-"
    "3 > 2 > 0": "+"
    "1 = 1 = 1": "+"
    "2 = 2 = 2": "+"
    "2 = 2 = 0": "-"
- name: cmp-existential-with-many-nodes
  rule: each comparison picks its own node
  documents:
    - <r><v>1</v><v>9</v></r>
    - <r><v>5</v></r>
    - <r/>
  matches:
    "//v > 4 and //v < 6": "++-"
    "//v[. > 4 and . < 6]": "-+-"
    "//v > 4 and //v < 2": "+--"
    "//v != 5": "+--"
    "not(//v = 5)": "+-+"
    "//v = 1 and //v = 9": "+--"
    "//v < //v": "+--"
    "//v <= //v": "++-"
    "//v >= 9": "+--"
- name: cmp-literal-left
  rule: "C op path is path with the operator turned round"
  documents:
    - <r k="7"/>
    - <r k="8"/>
  matches:
    "7 = /r/@k": "+-"
    "7 < /r/@k": "-+"
    "7 >= /r/@k": "+-"
    "8 > /r/@k": "+-"
    "8 <= /r/@k": "-+"
    "/r[7 != @k]": "-+"
    "/r['7' <= @k]": "++"
- name: cmp-number-or-string-constant-on-one-column
  rule: the same path with 7 and '7' are different conditions
  documents:
    - <r><a k="7"/></r>
    - <r><a k="7.0"/></r>
    - <r><a k="07"/></r>
    - <r><a k=" 7"/></r>
    - <r><a k=""/></r>
  matches:
    "//a[@k=7]": "++++-"
    "//a[@k='7']": "+----"
    "//a[@k=7.0]": "++++-"
    "//a[@k='7.0']": "-+---"
    "//a[@k=07]": "++++-"
    "//a[@k='']": "----+"
    "//a[@k=0]": "-----"
    "//a[not(@k=7)]": "----+"
    "//a[@k!=7]": "----+"
    "//a[@k!='7']": "-++++"
- name: cmp-string-functions-with-empty-and-missing
  rule: every string contains and starts with ''; a missing node is ''
  documents:
    - <r><a>x</a></r>
    - <r><a/></r>
    - <r/>
  matches:
    "contains(//a, '')": "+++"
    "starts-with(//a, '')": "+++"
    "//a[contains(., '')]": "++-"
    "//a[starts-with(., '')]": "++-"
    "contains('', //a)": "-++"
    "substring-before(//a, '') = ''": "+++"
    "substring-after(//a, '') = 'x'": "+--"
    "string-length(//a) = 0": "-++"
    "//a[contains(@none, '')]": "++-"
- name: cmp-functions-use-the-first-node
  rule: a string function takes the first node in document order, a comparison any
  documents:
    - <r><a>x</a><a>y</a></r>
    - <r><a>y</a><a>x</a></r>
  matches:
    "contains(//a, 'y')": "-+"
    "//a[contains(., 'y')]": "++"
    "//a = 'y'": "++"
    "string(//a) = 'y'": "-+"
    "starts-with(//a, 'x')": "+-"
    "starts-with(//a/following-sibling::a, 'x')": "-+"
    "number(//a) = number(//a)": "--"
- name: cmp-substring-rounding
  rule: the recommendation's own examples of substring()
  documents:
    - <r>12345</r>
  matches:
    "substring(/r, 1.5, 2.6) = '234'": "+"
    "substring(/r, 0, 3) = '12'": "+"
    "substring(/r, 0 div 0, 3) = ''": "+"
    "substring(/r, 1, 0 div 0) = ''": "+"
    "substring(/r, -42, 1 div 0) = '12345'": "+"
    "substring(/r, -1 div 0, 1 div 0) = ''": "+"
    "substring(/r, 2) = '2345'": "+"
    "substring(/r, 2, -1) = ''": "+"
- name: cmp-rounding
  rule: round() goes to the nearest, ties upwards; mod takes the sign of the dividend
  documents:
    - <r/>
  matches:
    "round(2.5) = 3": "+"
    "round(-2.5) = -2": "+"
    "1 div round(-0.2) < 0": "+"
    "1 div round(-0.5) < 0": "+"
    "floor(-1.5) = -2": "+"
    "ceiling(-1.5) = -1": "+"
    "5 mod 2 = 1": "+"
    "5 mod -2 = 1": "+"
    "-5 mod 2 = -1": "+"
    "1.5 mod .5 = 0": "+"
    "round(0 div 0) != 1": "+"
- name: cmp-numbers-as-strings
  rule: integers without a point, decimals without exponents, as many digits as tell the number apart
  documents:
    - <r/>
  libxml2: prints 15 digits and exponents
  matches:
    "string(1.0) = '1'": "+"
    "string(.5) = '0.5'": "+"
    "string(-.5) = '-0.5'": "+"
    "string(1 div 3) = '0.3333333333333333'": "+"
    "string(1000000000000) = '1000000000000'": "+"
    "string(100000 * 100000 * 100000) = '1000000000000000'": "+"
    "string(0.00001) = '0.00001'": "+"
    "string(0.1 + 0.2) = '0.30000000000000004'": "+"
    "concat(7.0, '') = '7'": "+"
- name: cmp-long-digits
  rule: numbers are IEEE doubles, read to the nearest
  documents:
    - <v>9007199254740993</v>
    - <v>0.1</v>
    - <v>123456789012345678901234567890</v>
    - <v>0.3</v>
    - <v>0.49999999999999994</v>
  libxml2: adds digit by digit and rounds at each
  matches:
    "/v = 9007199254740992": "+----"
    "/v = 0.1": "-+---"
    "/v = 123456789012345678901234567890": "--+--"
    "/v = 0.1 + 0.2": "-----"
    "/v = 0.3": "---+-"
    "/v > 1000": "+-+--"
    "round(/v) = 0": "-+-++"
