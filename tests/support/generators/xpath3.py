"""Expressions of all of `xpath3`, mostly well typed, to be evaluated at an item of `typed_documents`."""

from tests.support.generators.grammar import Grammar, templates

_LEAVES = {
    "op": "= ; = ; != ; < ; <= ; > ; >=",
    "vop": "eq ; eq ; ne ; lt ; le ; gt ; ge",
    "cmp": "{op} ; {vop}",
    "equal": "= ; != ; eq ; ne",
    "place": "{INTEGER} ; {INTEGER} ; 2e0 ; count(c) ; last()",
    "sign": "+ ; -",
    "type": """
        xs:string ; xs:boolean ; xs:integer ; xs:decimal ; xs:double ; xs:float ; xs:date ; xs:dateTime ; xs:time
        xs:duration ; xs:dayTimeDuration ; xs:yearMonthDuration ; xs:untypedAtomic""",
    "bounded": "xs:int ; xs:byte ; xs:unsignedLong ; xs:positiveInteger ; xs:nonPositiveInteger",
    "sequence_type": """
        {type} ; {type}? ; {type}* ; {type}+ ; item() ; item()+ ; node()* ; element()+ ; attribute()? ; text()
        xs:numeric ; xs:anyAtomicType* ; empty-sequence() ; document-node() ; comment()*""",
    "zone": "() ; xs:dayTimeDuration('PT2H') ; xs:dayTimeDuration('-PT5H30M') ; implicit-timezone()",
    "bool": """
        true() ; false() ; exists({nodes}) ; (c {equal} {CODE}) ; (@k {cmp} {CODE}) ; (n {op} {NUMBER})
        (b = true()) ; (@n {op} {NUMBER}) ; contains(t, {PART}) ; (d {op} {moment}) ; (y {op} {day})
        (u {op} {span}) ; lang('en')""",
    "node": ". ; t[1] ; c[last()] ; @k ; @n ; .. ; n[1] ; p:t[1]",
    "nodes": """
        t ; c ; n ; * ; @* ; @k ; (//c) ; .//t ; ../i ; p:* ; *:t ; Q{urn:p}t ; text() ; t/text() ; comment()
        node() ; i ; preceding-sibling::i ; following::c ; ancestor-or-self::* ; processing-instruction()
        element() ; (/r/i/@k)""",
    "string": "{PART} ; {CODE} ; {NUMERAL} ; t ; c ; @k ; string(t[1]) ; string(@n) ; name()",
    "strings": "{CODES} ; {MORE_CODES} ; missing ; c ; t ; tokenize(t[1]) ; (c ! string())",
    "integer": "{INTEGER} ; {INTEGER} ; count(c) ; position() ; last() ; string-length(@k)",
    "number": """
        {INTEGER} ; {SHORT_NUMBER} ; {SHORT_NUMBER} ; {DOUBLE} ; n ; @n ; number(n[1]) ; xs:decimal(@n)
        xs:double(n)""",
    "numbers": "{NUMBERS} ; {MORE_NUMBERS} ; n ; (//@n) ; (0 to {INTEGER}) ; missing ; n/xs:decimal(.)",
    "moment": "xs:dateTime({MOMENT}) ; xs:dateTime(d) ; xs:dateTime(@d) ; current-dateTime()",
    "day": "xs:date({DAY}) ; xs:date(y) ; current-date()",
    "time": "xs:time({TIME}) ; xs:time(h) ; current-time()",
    "span": "xs:dayTimeDuration({DURATION}) ; xs:dayTimeDuration(u)",
    "months": "xs:yearMonthDuration({MONTHS})",
    "few": "c ; (//c) ; (//@k) ; {CODES} ; ({CODE}, {CODE}) ; (//c ! string())",
    "member": "{CODE} ; {CODE} ; @k ; .",
    "scoped": "({member} {op} {member})",
}

_RULES = {
    "atom": "{bool} ; {string} ; {string} ; {number} ; {number} ; {moment} ; {day} ; {time} ; {span} ; {months}",
    "any": "{atom} ; {atom} ; {atom} ; {nodes} ; {strings} ; {numbers}",
    "condition": "{bool} ; {bool} ; {bool} ; {bool} ; {bool} ; {nodes} ; {string}",
    "bool": """
        ({condition} and {condition}) ; ({condition} or {condition}) ; not({condition}) ; not({condition})
        ({condition} and {condition}) ; ({condition} or {condition}) ; boolean({any}) ; xs:boolean(b)
        xs:boolean({number}) ; ({string} {cmp} {string}) ; ({number} {cmp} {number}) ; ({number} {cmp} {NUMBER})
        ({NUMBER} {cmp} {number}) ; ({strings} {op} {strings}) ; ({numbers} {op} {numbers})
        ({nodes} {op} {string}) ; ({nodes} = {nodes}) ; ({moment} {cmp} {moment}) ; ({day} {cmp} {day})
        ({time} {cmp} {time}) ; ({span} {cmp} {span}) ; ({months} {cmp} {months})
        (xs:duration({span}) {equal} {months}) ; ({bool} {cmp} {bool}) ; ({atom} {cmp} {atom}) ; ({node} is {node})
        ({node} << {node}) ; ({node} >> {node}) ; exists({any}) ; empty({any}) ; has-children({node})
        contains({string}, {string}) ; starts-with({string}, {PART}) ; ends-with({string}, {PART})
        matches({string}, {PATTERN}) ; matches({string}, {PATTERN}, {FLAGS}) ; contains-token({strings}, {WORD})
        codepoint-equal({string}, {string}) ; deep-equal({any}, {any}) ; (count({any}) {cmp} {INTEGER})
        ({atom} castable as {bounded}) ; ({number} cast as {bounded}? {cmp} {NUMBER})
        ({atom} castable as {type}) ; ({nodes} castable as {type}?) ; ({any} instance of {sequence_type})
        (some {in nodes} satisfies {condition}) ; (every {in nodes} satisfies {condition})
        (some {in strings} satisfies {string} {cmp} {string})
        (every {in numbers} satisfies {number} {op} {number})
        (some {in nodes}, {in strings} satisfies {node} = {string})
        (every {in nodes} satisfies {node} {op} {CODE}) ; (if ({condition}) then {bool} else {bool})
        (let {let bool} return {bool}) ; (let {let nodes} return {bool})
        (let {let number}, {let bool} return {bool}) ; (let {let string} return {string} {cmp} {string})
        (some {in nodes} satisfies let {let bool} return some {in nodes} satisfies {bool} and {node} = {node})""",
    "node": """
        ({nodes})[{integer}] ; head({nodes}) ; ({nodes})[last()] ; root({node}) ; {node}/.. ; zero-or-one({nodes})""",
    "nodes": """
        ({nodes} | {nodes}) ; ({nodes} union {node}) ; ({nodes} intersect {nodes}) ; ({nodes} except {nodes})
        {node} ; {nodes}[{condition}] ; (//i[{condition}]) ; ../i[{condition}][{integer}] ; ({nodes})[{number}]
        self::*[{condition}] ; {nodes}/{nodes} ; {nodes}/(t | c) ; {nodes}[. {op} {CODE}]
        {nodes}[position() {op} {integer}] ; ({nodes} ! {nodes}) ; reverse({nodes}) ; tail({nodes})
        ({nodes}, {nodes}) ; innermost({nodes}) ; outermost({nodes}) ; (for {in nodes} return {node}/{nodes})
        (if ({condition}) then {nodes} else {nodes}) ; ({nodes} treat as element()*)""",
    "string": """
        string({atom}) ; string({node}) ; xs:string({atom}) ; xs:untypedAtomic({atom}) ; {node} ; data({node})
        concat({atom}, {string}) ; ({string} || {atom}) ; lower-case({string}) ; upper-case({string})
        ({string} => normalize-space()) ; substring({string}, {place}) ; substring({string}, {place}, {place})
        substring-before({string}, {PART}) ; substring-after({string}, {PART}) ; translate({string}, {PART}, {PART})
        replace({string}, {PATTERN}, '[$0$1]') ; replace({string}, {PATTERN}, {CODE}, {FLAGS})
        format-number({number}, '#,##0.0#') ; format-date({day}, '[D] [MNn] [Y]') ; format-time({time}, '[H]:[m][Z]')
        format-dateTime({moment}, '[FNn,*-3] [d] [h][P]')
        string-join({any}, {CODE}) ; normalize-unicode({string}) ; normalize-unicode({string}, 'NFKD')
        encode-for-uri({string}) ; iri-to-uri({string}) ; escape-html-uri({string})
        codepoints-to-string(reverse(string-to-codepoints({string}))) ; local-name({node}) ; name({node})
        string(namespace-uri({node})) ; ({strings})[{integer}] ; max({strings} ! string())
        (if ({condition}) then {string} else {string}) ; (let {let string} return {string} || {string})""",
    "strings": """
        ({string}, {strings}) ; tokenize({string}) ; tokenize({string}, {PATTERN})
        tokenize({string}, {PATTERN}, {FLAGS}) ; ({strings} ! upper-case(.)) ; {nodes}/string() ; ({nodes} ! name())
        data({nodes}) ; ({strings})[. {op} {CODE}] ; distinct-values({strings}) ; reverse({strings})
        remove({strings}, {integer}) ; one-or-more({strings}) ; insert-before({strings}, {integer}, {string})
        subsequence({strings}, {place}, {place}) ; (for {in strings} return {string})""",
    "integer": """
        count({any}) ; string-length({string}) ; ({integer} {sign} {integer}) ; ({number} idiv {number})
        xs:integer({number}) ; compare({string}, {string}) ; year-from-dateTime({moment})
        month-from-dateTime({moment}) ; day-from-dateTime({moment}) ; hours-from-dateTime({moment})
        minutes-from-dateTime({moment}) ; year-from-date({day}) ; month-from-date({day}) ; day-from-date({day})
        hours-from-time({time}) ; minutes-from-time({time}) ; days-from-duration({span})
        hours-from-duration({span}) ; minutes-from-duration({span}) ; years-from-duration({months})
        months-from-duration({months})""",
    "number": """
        {integer} ; {integer} ; ({number} {sign} {number}) ; ({number} * {SHORT_NUMBER}) ; ({number} div 4)
        (xs:double({number}) div {number}) ; ({number} mod {SHORT_NUMBER}) ; (-xs:decimal({SHORT_NUMBER}))
        (-{integer}) ; (-(n + 7)) ; (+{integer}) ; abs({number}) ; floor({number}) ; ceiling({number})
        round({number}) ; round({number}, {INTEGER} - 1) ; round-half-to-even({number}) ; number({atom})
        xs:double({string}) ; xs:decimal({NUMERAL}) ; xs:float({SHORT_NUMBER}) ; xs:float(@n) ; sum({numbers})
        min({numbers}) ; max({numbers}) ; avg({numbers} ! xs:double(.)) ; exactly-one({numbers})
        seconds-from-dateTime({moment}) ; seconds-from-time({time}) ; seconds-from-duration({span})
        (if ({condition}) then {number} else {number}) ; (let {let number} return {number} + {number})""",
    "numbers": """
        ({number}, {numbers}) ; ({INTEGER} to count({nodes})) ; ({numbers} ! (. * 2)) ; {nodes}/number()
        tail({numbers}) ; ({numbers})[. {op} {NUMBER}] ; index-of({strings}, {CODE})
        string-to-codepoints({string}) ; (for {in numbers} return {number})
        (for {in numbers}, {in numbers} return {number} - {number})""",
    "moment": """
        ({moment} {sign} {span}) ; ({moment} {sign} {months}) ; ({span} + {moment}) ; xs:dateTime({day})
        dateTime({day}, {time}) ; adjust-dateTime-to-timezone({moment}, {zone})
        adjust-dateTime-to-timezone({moment}) ; max(//d/xs:dateTime(.))
        parse-ietf-date('Mon, 02 Mar 2026 07:00:00 EST') ; (@d cast as xs:dateTime?)""",
    "day": """
        ({day} {sign} {span}) ; ({day} {sign} {months}) ; xs:date({moment}) ; adjust-date-to-timezone({day}, {zone})""",
    "time": "({time} {sign} {span}) ; xs:time({moment}) ; adjust-time-to-timezone({time}, {zone})",
    "span": """
        ({moment} - {moment}) ; ({day} - {day}) ; ({time} - {time}) ; ({span} {sign} {span}) ; ({span} * {INTEGER})
        ({span} div 4) ; timezone-from-dateTime({moment}) ; timezone-from-date({day}) ; timezone-from-time({time})
        sum(//u ! xs:dayTimeDuration(.))""",
    "months": "({months} {sign} {months}) ; ({months} * {SHORT_NUMBER}) ; xs:yearMonthDuration(xs:duration(u))",
    "value": """
        /r/i ! {any} ; /r/i[1] ! {any} ; /r/i ! {atom} ; /r/i[1] ! {atom} ; /r/i[1] ! {bool}
        /r/i[last()] ! ({atom} cast as {type}?)""",
    "scoped": """
        (some {in few} satisfies {scoped}) ; (every {in few} satisfies {scoped})
        (let {let scoped} return {scoped}) ; (some {in few}, {in few} satisfies {scoped})
        (let {let scoped} return some {in few} satisfies {scoped}) ; (let {let member} return {scoped})
        ({scoped} and {scoped}) ; ({scoped} or {scoped}) ; not({scoped}) ; exists(c[{scoped}])
        ((for {in few} return {scoped}) = true())""",
    "filter": """
        /r/i[{condition}] ; //i[{bool}] ; /r/i[not({bool})] ; /r/i[1] ! {bool} ; not(//i[{bool}])
        /r/i[some {in few} satisfies let {let scoped} return every {in few} satisfies {scoped}]""",
}

EXPRESSIONS = Grammar(
    rules={kind: templates(text) for kind, text in _RULES.items()},
    leaves={kind: templates(text) for kind, text in _LEAVES.items()},
    members={"nodes": "node", "strings": "string", "numbers": "number", "few": "member"},
)
"""A `value` may be any sequence, and a `filter` has an effective boolean value."""
