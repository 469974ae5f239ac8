# Joins: which documents belong together. `corpus/README.md` describes the keys.

# Time

- name: join-followed-by-ends
  rule: FOLLOWED BY holds when 0 <= t2 - t1 <= T, both ends as written.
  subscriptions:
    q: S//order->o[.//sku->a] FOLLOWED BY{a = b, 10} S//ship->s[.//sku->b]
  documents:
    - {id: long-before, at: "89.999999", xml: <ship><sku>K</sku></ship>}
    - {id: before, at: "90", xml: <ship><sku>K</sku></ship>}
    - {id: just-before, at: "99.999999", xml: <ship><sku>K</sku></ship>}
    - {id: same, at: "100", xml: <ship><sku>K</sku></ship>}
    - {id: o, at: "100", xml: <order><sku>K</sku></order>}
    - {id: just-after, at: "100.000001", xml: <ship><sku>K</sku></ship>}
    - {id: end, at: "110", xml: <ship><sku>K</sku></ship>}
    - {id: beyond, at: "110.000001", xml: <ship><sku>K</sku></ship>}
  notifications:
    q: [[o, same], [o, just-after], [o, end]]

- name: join-join-ends
  rule: JOIN holds when |t1 - t2| <= T, whichever came first.
  subscriptions:
    q: S//order->o[.//sku->a] JOIN{a = b, 10} S//ship->s[.//sku->b]
    turned: S//ship->s[.//sku->b] JOIN{a = b, 10} S//order->o[.//sku->a]
  documents:
    - {id: long-before, at: "89.999999", xml: <ship><sku>K</sku></ship>}
    - {id: before, at: "90", xml: <ship><sku>K</sku></ship>}
    - {id: o, at: "100", xml: <order><sku>K</sku></order>}
    - {id: same, at: "100", xml: <ship><sku>K</sku></ship>}
    - {id: end, at: "110", xml: <ship><sku>K</sku></ship>}
    - {id: beyond, at: "110.000001", xml: <ship><sku>K</sku></ship>}
  notifications:
    q: [[o, before], [o, same], [o, end]]
    turned: [[before, o], [same, o], [end, o]]

- name: join-window-of-nothing
  rule: A window of 0 leaves only the equal timestamps.
  subscriptions:
    join: S//a->x[k->v] JOIN{v = w, 0} S//b->y[k->w]
    followed: S//a->x[k->v] FOLLOWED BY{v = w, 0 us} S//b->y[k->w]
  documents:
    - {id: a, at: "5", xml: <a><k>1</k></a>}
    - {id: b, at: "5", xml: <b><k>1</k></b>}
    - {id: c, at: "5.000001", xml: <b><k>1</k></b>}
  notifications:
    join: [[a, b]]
    followed: [[a, b]]

- name: join-window-of-a-microsecond
  rule: The finest window is a microsecond.
  subscriptions:
    join: S//a->x[k->v] JOIN{v = w, 1 us} S//b->y[k->w]
    followed: S//a->x[k->v] FOLLOWED BY{v = w, 0.000001} S//b->y[k->w]
  documents:
    - {id: before, at: "4.999999", xml: <b><k>1</k></b>}
    - {id: a, at: "5", xml: <a><k>1</k></a>}
    - {id: b, at: "5", xml: <b><k>1</k></b>}
    - {id: c, at: "5.000001", xml: <b><k>1</k></b>}
    - {id: d, at: "5.000002", xml: <b><k>1</k></b>}
  notifications:
    join: [[a, before], [a, b], [a, c]]
    followed: [[a, b], [a, c]]

- name: join-window-units
  rule: A number without unit is seconds; units and ISO 8601 durations say the same.
  subscriptions:
    plain: S//a->x[k->v] FOLLOWED BY{v = w, 7200} S//b->y[k->w]
    us: S//a->x[k->v] FOLLOWED BY{v = w, 7200000000 us} S//b->y[k->w]
    ms: S//a->x[k->v] FOLLOWED BY{v = w, 7200000ms} S//b->y[k->w]
    s: S//a->x[k->v] FOLLOWED BY{v = w, 7200 s} S//b->y[k->w]
    min: S//a->x[k->v] FOLLOWED BY{v = w, 120 min} S//b->y[k->w]
    h: S//a->x[k->v] FOLLOWED BY{v = w, 2 h} S//b->y[k->w]
    iso: S//a->x[k->v] FOLLOWED BY{v = w, PT2H} S//b->y[k->w]
    minutes: S//a->x[k->v] FOLLOWED BY{v = w, PT120M} S//b->y[k->w]
    mixed: S//a->x[k->v] FOLLOWED BY{v = w, PT1H59M60S} S//b->y[k->w]
  documents:
    - {id: a, at: "0", xml: <a><k>1</k></a>}
    - {id: b, at: "7200", xml: <b><k>1</k></b>}
    - {id: c, at: "7200.000001", xml: <b><k>1</k></b>}
  notifications:
    plain: [[a, b]]
    us: [[a, b]]
    ms: [[a, b]]
    s: [[a, b]]
    min: [[a, b]]
    h: [[a, b]]
    iso: [[a, b]]
    minutes: [[a, b]]
    mixed: [[a, b]]

- name: join-window-of-days
  rule: Days and weeks are 24 hours and 7 days.
  subscriptions:
    d: S//a->x[k->v] FOLLOWED BY{v = w, 7 d} S//b->y[k->w]
    week: S//a->x[k->v] FOLLOWED BY{v = w, P1W} S//b->y[k->w]
    days: S//a->x[k->v] FOLLOWED BY{v = w, P7D} S//b->y[k->w]
    hours: S//a->x[k->v] FOLLOWED BY{v = w, P6DT24H} S//b->y[k->w]
  documents:
    - {id: a, at: "0", xml: <a><k>1</k></a>}
    - {id: b, at: "604800", xml: <b><k>1</k></b>}
    - {id: c, at: "604800.000001", xml: <b><k>1</k></b>}
  notifications:
    d: [[a, b]]
    week: [[a, b]]
    days: [[a, b]]
    hours: [[a, b]]

- name: join-window-without-end
  rule: INF keeps every document for ever.
  subscriptions:
    followed: S//a->x[k->v] FOLLOWED BY{v = w, INF} S//b->y[k->w]
    join: S//a->x[k->v] JOIN{v = w, INF} S//b->y[k->w]
  documents:
    - {id: b, at: "-1000000000", xml: <b><k>1</k></b>}
    - {id: a, at: "0", xml: <a><k>1</k></a>}
    - {id: c, at: "4000000000", xml: <b><k>1</k></b>}
  notifications:
    followed: [[a, c]]
    join: [[a, b], [a, c]]

- name: join-before-1970
  rule: Times before 1970 are times like others.
  subscriptions:
    q: S//a->x[k->v] FOLLOWED BY{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "-5", xml: <a><k>1</k></a>}
    - {id: b, at: "-0.000001", xml: <b><k>1</k></b>}
    - {id: c, at: "5", xml: <b><k>1</k></b>}
    - {id: d, at: "5.000001", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b], [a, c]]

- name: join-equal-times
  rule: At equal times JOIN and FOLLOWED BY each find the pair once.
  subscriptions:
    followed: S//order->o[.//sku->a] FOLLOWED BY{a = b, 10} S//ship->s[.//sku->b]
    join: S//order->o[.//sku->a] JOIN{a = b, 10} S//ship->s[.//sku->b]
    turned: S//ship->s[.//sku->b] JOIN{a = b, 10} S//order->o[.//sku->a]
  documents:
    - {id: o1, at: "5", xml: <order><sku>K</sku></order>}
    - {id: s1, at: "5", xml: <ship><sku>K</sku></ship>}
    - {id: o2, at: "5", xml: <order><sku>K</sku></order>}
  notifications:
    followed: [[o1, s1], [o2, s1]]
    join: [[o1, s1], [o2, s1]]
    turned: [[s1, o1], [s1, o2]]

- name: join-arrival-is-not-time
  rule: FOLLOWED BY goes by timestamps, also if the follower arrives first.
  lateness: "100"
  subscriptions:
    q: S//a->x[k->v] FOLLOWED BY{v = w, 10} S//b->y[k->w]
  documents:
    - {id: b, at: "15", xml: <b><k>1</k></b>}
    - {id: a, at: "10", xml: <a><k>1</k></a>}
    - {id: c, at: "12", xml: <b><k>1</k></b>}
    - {id: d, at: "9", xml: <b><k>1</k></b>}
    - {id: e, at: "5", xml: <a><k>1</k></a>}
  notifications:
    q: [[a, b], [a, c], [e, b], [e, c], [e, d]]

# Late and repeated documents

- name: join-late
  rule: Late is before the watermark, which is the largest timestamp less the lateness; equal to it is in time.
  lateness: "2"
  subscriptions:
    q: S//order->o[.//sku->a] JOIN{a = b, 10} S//ship->s[.//sku->b]
  documents:
    - {id: o1, at: "1", xml: <order><sku>K</sku></order>}
    - {id: w, at: "20", xml: <tick/>}
    - {id: s1, at: "17.999999", xml: <ship><sku>K</sku></ship>}
    - {id: s2, at: "18", xml: <ship><sku>K</sku></ship>}
    - {id: o2, at: "19", xml: <order><sku>K</sku></order>}
  notifications:
    q: [[o2, s2]]
  late: [s1]

- name: join-late-without-lateness
  rule: Without lateness everything before the largest timestamp is late, and what is equal to it is not.
  subscriptions:
    q: S//order->o[.//sku->a] JOIN{a = b, 10} S//ship->s[.//sku->b]
  documents:
    - {id: o1, at: "5", xml: <order><sku>K</sku></order>}
    - {id: s1, at: "4.999999", xml: <ship><sku>K</sku></ship>}
    - {id: s2, at: "5", xml: <ship><sku>K</sku></ship>}
  notifications:
    q: [[o1, s2]]
  late: [s1]

- name: join-late-by-its-own-streams
  rule: A join has the watermark of the streams that it reads; without a named stream, of those that have had its paths.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]
    all: //a->x[k->v] JOIN{v = w, 100} //b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: t, at: "10", stream: unheard, xml: <t/>}
    - {id: b1, at: "9", xml: <b><k>1</k></b>}
    - {id: b2, at: "10", xml: <b><k>1</k></b>}
    - {id: t, at: "20", stream: "", xml: <t/>}
    - {id: b3, at: "19", xml: <b><k>1</k></b>}
    - {id: b4, at: "18", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b1], [a, b2], [a, b3]]
    all: [[a, b1], [a, b2], [a, b3]]
  late: [b4]

- name: join-batch-is-not-late
  rule: The documents of one batch do not make each other late; the next batch is judged by all of it.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]
  documents:
    - together:
        - {id: t, at: "50", xml: <t/>}
        - {id: a, at: "1", xml: <a><k>1</k></a>}
        - {id: b, at: "2", xml: <b><k>1</k></b>}
    - together:
        - {id: c, at: "49", xml: <b><k>1</k></b>}
        - {id: d, at: "50", xml: <b><k>1</k></b>}
        - {id: e, at: "60", xml: <b><k>1</k></b>}
    - {id: f, at: "59", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b], [a, d], [a, e]]
  late: [c, f]

- name: join-kept-until-late
  rule: A document is kept as long as one in time could join it, at the very end of window and lateness too.
  lateness: "5"
  subscriptions:
    q: S//a->x[k->v] FOLLOWED BY{v = w, 10} S//b->y[k->w]
    join: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "0", xml: <a><k>1</k></a>}
    - {id: t, at: "15", xml: <t/>}
    - {id: b, at: "10", xml: <b><k>1</k></b>}
    - {id: t, at: "15.000001", xml: <t/>}
    - {id: c, at: "10", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b]]
    join: [[a, b]]
  late: [c]

- name: join-repetition
  rule: A document of a stream, id, timestamp and content seen already is counted and changes nothing.
  lateness: "10"
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
    - {id: a, at: "1", xml: <a><k>2</k></a>}
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "3", xml: <b><k>1</k></b>}
    - {id: b, at: "2", stream: T, xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b], [a, b]]
  repetitions: "2"

- name: join-repetition-in-a-batch
  rule: A document that comes twice in one batch joins once.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - together:
        - {id: a, at: "1", xml: <a><k>1</k></a>}
        - {id: b, at: "2", xml: <b><k>1</k></b>}
        - {id: a, at: "1", xml: <a><k>1</k></a>}
        - {id: b, at: "2", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b]]
  repetitions: "2"

- name: join-repetition-of-a-late-one
  rule: A late document that comes again is late again, not a repetition; one that was in time may be too late as well.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: t, at: "5", xml: <t/>}
    - {id: b, at: "4", xml: <b><k>1</k></b>}
    - {id: b, at: "4", xml: <b><k>1</k></b>}
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: t, at: "5", xml: <t/>}
  notifications:
    q: []
  late: [b, b, a]
  repetitions: "1"

- name: join-filters-hear-late-ones
  rule: Filters and transformations hear of late documents all the same.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    filter: {language: xpath, query: //b}
    made: {language: xquery, query: "for $k in //k return <n>{$k/text()}</n>"}
  documents:
    - {id: t, at: "5", xml: <t/>}
    - {id: b, at: "4", xml: <b><k>1</k></b>}
  notifications:
    q: []
    filter: [[b]]
    made: [[b]]
  late: [b]

- name: join-bad-document
  rule: What is not well formed is a dead letter, moves no watermark and was never seen.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "99", xml: "<b><k>1</k>"}
    - {id: b, at: "2", xml: "<b><k>1</k>"}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b]]
  failed: [b, b]

# Which documents are different ones

- name: join-not-with-itself
  rule: A document that satisfies both blocks does not join itself, but others both ways round.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//a->y[k->w]
    followed: S//a->x[k->v] FOLLOWED BY{v = w, 10} S//a->y[k->w]
  documents:
    - {id: m, at: "1", xml: <a><k>1</k><k>1</k></a>}
    - {id: n, at: "2", xml: <a><k>1</k></a>}
    - {id: o, at: "3", xml: <a><k>2</k></a>}
  notifications:
    q: [[m, n], [n, m]]
    followed: [[m, n]]

- name: join-two-roots-in-one-document
  rule: Two blocks that find their roots in one document still need two documents.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: m, at: "1", xml: <r><a><k>1</k></a><b><k>1</k></b></r>}
    - {id: n, at: "1", xml: <r><a><k>1</k></a><b><k>1</k></b></r>}
  notifications:
    q: [[m, n], [n, m]]

- name: join-same-id-other-time
  rule: Two documents of one stream and id join each other only if their content differs.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    self: S//a->x[k->v] JOIN{v = w, 10} S//a->y[k->w]
  documents:
    - {id: m, at: "1", xml: <a><k>1</k></a>}
    - {id: m, at: "2", xml: <b><k>1</k></b>}
    - {id: m, at: "3", xml: <a><k>1</k></a>}
    - {id: n, at: "4", xml: <b><k>1</k></b>}
  notifications:
    q: [[m, m], [m, m], [m, n], [m, n]]
    self: []

- name: join-same-id-other-stream
  rule: Documents of different streams are different ones, also with one id and no stream.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} T//a->y[k->w]
    any: //a->x[k->v] JOIN{v = w, 10} //a->y[k->w]
  documents:
    - {id: m, at: "1", xml: <a><k>1</k></a>}
    - {id: m, at: "1", stream: T, xml: <a><k>1</k></a>}
    - {id: m, at: "1", stream: "", xml: <a><k>1</k></a>}
  notifications:
    q: [[m, m]]
    any: [[m, m], [m, m], [m, m], [m, m], [m, m], [m, m]]

- name: join-chain-of-different-ones
  rule: In a chain every document is another one than every other.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//a->y[k->w] JOIN{v = u, 10} S//a->z[k->u]
  documents:
    - {id: m, at: "1", xml: <a><k>1</k></a>}
    - {id: n, at: "2", xml: <a><k>1</k></a>}
    - {id: o, at: "3", xml: <a><k>1</k></a>}
    - {id: o, at: "4", xml: <a><k>1</k></a>}
  notifications:
    q:
      - [m, n, o]
      - [m, n, o]
      - [m, o, n]
      - [m, o, n]
      - [n, m, o]
      - [n, m, o]
      - [n, o, m]
      - [n, o, m]
      - [o, m, n]
      - [o, m, n]
      - [o, n, m]
      - [o, n, m]

# One notification for each choice

- name: join-once-for-many-values
  rule: However many values two documents share, with SELECT * they are one notification.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    star: SELECT * FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k><k>1</k><k>2</k><k>3</k></a>}
    - {id: b, at: "2", xml: <b><k>2</k><k>1</k><k>2</k></b>}
  notifications:
    q: [[a, b]]
    star: [[a, b]]

- name: join-once-for-each-root
  rule: SELECT * tells roots apart.
  subscriptions:
    q: S//e->x[k->v] JOIN{v = w, 10} S//f->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><e n="1"><k>1</k></e><e n="2"><k>1</k><k>2</k></e><e n="3"><k>3</k></e></a>}
    - {id: b, at: "2", xml: <b><f n="4"><k>1</k></f><f n="5"><k>2</k></f></b>}
  notifications:
    q: [[a, b], [a, b], [a, b]]
  results:
    q:
      - <result><e n="1"><k>1</k></e><f n="4"><k>1</k></f></result>
      - <result><e n="2"><k>1</k><k>2</k></e><f n="4"><k>1</k></f></result>
      - <result><e n="2"><k>1</k><k>2</k></e><f n="5"><k>2</k></f></result>

- name: join-once-for-what-select-uses
  rule: A constructor tells apart the nodes of the variables that it uses, and nothing else.
  subscriptions:
    none: SELECT <r/> FROM S//e->x[k->v] JOIN{v = w, 10} S//f->y[k->w]
    left: SELECT <r>{$x/@n}</r> FROM S//e->x[k->v] JOIN{v = w, 10} S//f->y[k->w]
    value: SELECT <r>{string($v)}</r> FROM S//e->x[k->v] JOIN{v = w, 10} S//f->y[k->w]
    both: SELECT <r v="{$v}" w="{$w}"/> FROM S//e->x[k->v] JOIN{v = w, 10} S//f->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><e n="1"><k>1</k></e><e n="2"><k>1</k><k>2</k></e><e n="3"><k>3</k></e></a>}
    - {id: b, at: "2", xml: <b><f n="4"><k>1</k></f><f n="5"><k>2</k></f><f n="6"><k>2</k></f></b>}
  notifications:
    none: [[a, b]]
    left: [[a, b], [a, b]]
    value: [[a, b], [a, b], [a, b]]
    both: [[a, b], [a, b], [a, b], [a, b]]
  results:
    none: [<r/>]
    left: [<r n="1"/>, <r n="2"/>]
    value: [<r>1</r>, <r>1</r>, <r>2</r>]
    both: [<r v="1" w="1"/>, <r v="1" w="1"/>, <r v="2" w="2"/>, <r v="2" w="2"/>]

- name: join-same-pair-by-two-subscriptions
  rule: Equal subscriptions are told each; so are those that differ in nothing but spelling.
  subscriptions:
    a: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    b: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    c: "select * from (: the same :) 'S'//a AS x[./k as v] join {$w=$v,PT10S} S//b[child::k->w] -> y"
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
  notifications:
    a: [[a, b]]
    b: [[a, b]]
    c: [[a, b]]

- name: join-order-of-ids
  rule: A notification's documents are in the order of the blocks, not of time.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: late-block, at: "1", xml: <b><k>1</k></b>}
    - {id: early-block, at: "2", xml: <a><k>1</k></a>}
  notifications:
    q: [[early-block, late-block]]

# Values

- name: join-values-are-texts
  rule: String-values are compared character by character; numbers are texts, and empty values are equal.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: seven, at: "1", xml: <a><k>7</k></a>}
    - {id: empty, at: "1", xml: <a><k/></a>}
    - {id: blank, at: "1", xml: <a><k> </k></a>}
    - {id: none, at: "1", xml: <a/>}
    - {id: b, at: "2", xml: <b><k>07</k></b>}
    - {id: c, at: "2", xml: <b><k>7.0</k></b>}
    - {id: d, at: "2", xml: <b><k> 7</k></b>}
    - {id: e, at: "2", xml: <b><k>7</k></b>}
    - {id: f, at: "2", xml: <b><k></k></b>}
    - {id: g, at: "2", xml: <b/>}
  notifications:
    q: [[seven, e], [empty, f]]

- name: join-string-value
  rule: The string-value of an element is all text inside it; comments, CDATA and references make no difference.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: "<a><k>x &amp; <i>y</i>z</k></a>"}
    - {id: b, at: "2", xml: "<b><k><![CDATA[x & ]]>y<!-- no -->&#122;</k></b>"}
    - {id: c, at: "2", xml: "<b><k>x &#38; y</k></b>"}
    - {id: d, at: "2", xml: "<b><k><u>x &amp; </u><u>yz</u></k><k>more</k></b>"}
  notifications:
    q: [[a, b], [a, d]]

- name: join-normalize-space
  rule: normalize-space() takes XML's white space away, on its side only; U+00A0 is a character.
  subscriptions:
    both: S//a->x[k->v] JOIN{normalize-space(v) = normalize-space(w), 10} S//b->y[k->w]
    left: S//a->x[k->v] JOIN{normalize-space(v) = w, 10} S//b->y[k->w]
    right: S//a->x[k->v] JOIN{v = normalize-space($w), 10} S//b->y[k->w]
    turned: S//a->x[k->v] JOIN{normalize-space( w ) = v, 10} S//b->y[k->w]
  documents:
    - {id: plain, at: "1", xml: <a><k>A b</k></a>}
    - {id: spaced, at: "1", xml: "<a><k>\n A\t\r\n b </k></a>"}
    - {id: b, at: "2", xml: <b><k>A b</k></b>}
    - {id: c, at: "2", xml: "<b><k> A  b</k></b>"}
    - {id: d, at: "2", xml: "<b><k>A&#160;b</k></b>"}
  notifications:
    both: [[plain, b], [plain, c], [spaced, b], [spaced, c]]
    left: [[plain, b], [spaced, b]]
    right: [[plain, b], [plain, c]]
    turned: [[plain, b], [plain, c]]

- name: join-lower-case
  rule: lower-case() is that of Unicode; accents stay.
  subscriptions:
    q: S//a->x[k->v] JOIN{lower-case(v) = lower-case(w), 10} S//b->y[k->w]
    both: S//a->x[k->v] JOIN{lower-case(normalize-space(v)) = normalize-space(lower-case(w)), 10} S//b->y[k->w]
    exact: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: "<a><k>\u00c9t\u00c9 \u0414\u0410</k></a>"}
    - {id: b, at: "2", xml: "<b><k>\u00e9T\u00e9 \u0434\u0430</k></b>"}
    - {id: c, at: "2", xml: "<b><k> \u00e9t\u00e9  \u0434\u0410</k></b>"}
    - {id: d, at: "2", xml: "<b><k>ete \u0434\u0430</k></b>"}
  notifications:
    q: [[a, b]]
    both: [[a, b], [a, c]]
    exact: []

# Patterns

- name: join-nodes-belong-together
  rule: All steps and conditions of a pattern hold at once, for one choice of nodes.
  subscriptions:
    one: S//f->x[e[k->a and l->c]] JOIN{a = b AND c = d, 10} S//g->y[k->b][l->d]
    apart: S//f->x[e/k->a][e/l->c] JOIN{a = b AND c = d, 10} S//g->y[k->b][l->d]
    root: S//e->x[k->a][l->c] JOIN{a = b AND c = d, 10} S//g->y[k->b][l->d]
  documents:
    - {id: crossed, at: "1", xml: <f><e><k>1</k><l>1</l></e><e><k>2</k><l>2</l></e></f>}
    - {id: straight, at: "1", xml: <f><e><k>1</k><l>2</l></e></f>}
    - {id: g, at: "2", xml: <g><k>1</k><l>2</l></g>}
  notifications:
    one: [[straight, g]]
    apart: [[crossed, g], [straight, g]]
    root: [[straight, g]]

- name: join-patterns-have-to-exist
  rule: A pattern in a condition must exist also if nothing uses its variable.
  subscriptions:
    q: S//a->x[k->v][m->unused] JOIN{v = w, 10} S//b->y[k->w]
    after: S//a->x[k->v]/m JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: without, at: "1", xml: <a><k>1</k></a>}
    - {id: with, at: "1", xml: <a><k>1</k><m/><m/></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
  notifications:
    q: [[with, b]]
    after: [[with, b]]

- name: join-root-of-a-block
  rule: The root is the first node that is bound or whose condition binds, else the last; what follows hangs from it.
  subscriptions:
    bound: S//r/e->x/k->v
    condition: S//r/e[k->v]/m
    last: S//r/e/k
    first: S/r->x//k->v
    inner: S//r[e[k->v]]
  documents:
    - {id: m, at: "1", xml: <r><e><k>1</k><k>2</k><m/></e><e><k>3</k></e><e/></r>}
  notifications:
    bound: [[m], [m]]
    condition: [[m]]
    last: [[m], [m], [m]]
    first: [[m]]
    inner: [[m]]
  results:
    bound: [<result><e><k>1</k><k>2</k><m/></e></result>, <result><e><k>3</k></e></result>]
    condition: [<result><e><k>1</k><k>2</k><m/></e></result>]
    last: [<result><k>1</k></result>, <result><k>2</k></result>, <result><k>3</k></result>]

- name: join-attributes
  rule: Attributes are bound, compared and asked for like elements, by name or any.
  subscriptions:
    q: S//a->x[@k->v] JOIN{v = w, 10} S//b->y[e/@k->w]
    any: S//a->x[@*->v] JOIN{v = w, 10} S//b->y[.//@k->w]
    below: S//a->x JOIN{x/@k = y//@k, 10} S//b->y
    axis: S//a->x[attribute::k AS v] JOIN{v = w, 10} S//b->y[e/attribute::* AS w]
    steps: SELECT <r>{string($v)}</r> FROM S//a/@k->v JOIN{v = w, 10} S//b/e/@k->w
    copied: SELECT <r>{$v}</r> FROM S//a/@k->v JOIN{v = w, 10} S//b/e/@k->w
    inner: SELECT <r v="{$v}">{$w}{string($v)}</r> FROM S//a[@k->v] JOIN{v = w, 10} S//b[e/@k->w]
  documents:
    - {id: a, at: "1", xml: <a k="1" l="2"/>}
    - {id: b, at: "2", xml: <b><e k="1"/></b>}
    - {id: c, at: "2", xml: <b><e k="2"/></b>}
    - {id: d, at: "2", xml: <b k="1"><e l="1"/></b>}
  notifications:
    q: [[a, b]]
    any: [[a, b], [a, c], [a, d]]
    below: [[a, b], [a, d]]
    axis: [[a, b], [a, d]]
    steps: [[a, b]]
    copied: [[a, b]]
    inner: [[a, b]]
  results:
    steps: [<r>1</r>]
    copied: [<r k="1"/>]
    inner: [<r v="1" k="1">1</r>]

- name: join-attribute-as-a-root
  rule: An attribute may be the root of a block, wherever it stands in its document.
  subscriptions:
    unused: SELECT <r>{string($v)}</r> FROM S//e->v JOIN{v = w, 10} S//b/@k->w
    used: SELECT <r>{$w}{string($w)}</r> FROM S//e->v JOIN{v = w, 10} S//b/@k->w
  documents:
    - {id: e, at: "1", xml: <e>1</e>}
    - {id: a, at: "1", xml: <b k="1"/>}
    - {id: b, at: "1", xml: <r><a>x</a><b k="1"/></r>}
    - {id: c, at: "1", xml: <r><a>x</a>y<b k="1"/></r>}
    - {id: d, at: "1", xml: "<r>x<a>y</a><b k='1'/></r>"}
    - {id: f, at: "1", xml: "<r>x<a l='2'>y</a>z<b m='3' k='1'>u</b><b k='1'/></r>"}
  notifications:
    unused: [[e, a], [e, b], [e, c], [e, d], [e, f]]
    used: [[e, a], [e, b], [e, c], [e, d], [e, f], [e, f]]
  results:
    unused: [<r>1</r>, <r>1</r>, <r>1</r>, <r>1</r>, <r>1</r>]
    used: [<r k="1">1</r>, <r k="1">1</r>, <r k="1">1</r>, <r k="1">1</r>, <r k="1">1</r>, <r k="1">1</r>]

- name: join-namespaces
  rule: Names are compared by namespace and local part, with the prefixes of the subscription.
  namespaces: {p: "urn:one", q: "urn:two"}
  subscriptions:
    one: S//p:a->x[p:k->v] JOIN{v = w, 10} S//q:b->y[@p:k->w]
    plain: S//a->x[k->v] JOIN{v = w, 10} S//b->y[@k->w]
    below: S//p:a->x JOIN{x/p:k = y/@p:k, 10} S//q:b->y
  documents:
    - {id: a, at: "1", xml: <a xmlns="urn:one"><k>1</k></a>}
    - {id: b, at: "1", xml: <z:a xmlns:z="urn:one"><z:k>1</z:k></z:a>}
    - {id: c, at: "1", xml: <z:a xmlns:z="urn:two"><z:k>1</z:k></z:a>}
    - {id: d, at: "1", xml: <a><k>1</k></a>}
    - {id: e, at: "2", xml: <b xmlns="urn:two" xmlns:o="urn:one" o:k="1" k="2"/>}
    - {id: f, at: "2", xml: <b k="1"/>}
  notifications:
    one: [[a, e], [b, e]]
    plain: [[d, f]]
    below: [[a, e], [b, e]]

- name: join-default-namespace
  rule: The prefix "" is a default namespace for names of elements, in conditions and equalities too, not of attributes.
  namespaces: {"": "urn:one"}
  subscriptions:
    q: S//a->x[k->v and k = '1'] JOIN{v = w, 10} S//b->y[@k->w]
    below: S//a->x JOIN{x/k = y/@k, 10} S//b->y
    any: S//*->x[k->v] JOIN{v = w, 10} S//b->y[@k->w]
  documents:
    - {id: a, at: "1", xml: <a xmlns="urn:one"><k>1</k></a>}
    - {id: d, at: "1", xml: <a><k>1</k></a>}
    - {id: e, at: "2", xml: <z:b xmlns:z="urn:one" k="1"/>}
    - {id: f, at: "2", xml: <b k="1"/>}
  notifications:
    q: [[a, e]]
    below: [[a, e]]
    any: [[a, e]]

- name: join-wildcards-and-texts
  rule: "*, text() and node() select what they select in XPath."
  subscriptions:
    star: S/*->x[*->v] JOIN{v = w, 10} S//b->y[k->w]
    text: S//a->x[k/text()->v] JOIN{v = w, 10} S//b->y[k->w]
    node: S//a->x[k/node()->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: "<a><k>1<i>2</i>3</k></a>"}
    - {id: b, at: "1", xml: <b><k>123</k></b>}
    - {id: c, at: "1", xml: <b><k>1</k></b>}
    - {id: d, at: "1", xml: <b><k>2</k></b>}
    - {id: e, at: "1", xml: <b><k>3</k></b>}
  notifications:
    star: [[a, b]]
    text: [[a, c], [a, e]]
    node: [[a, c], [a, d], [a, e]]

- name: join-axes
  rule: The axes child, descendant, descendant-or-self, self and attribute may be written out.
  subscriptions:
    child: S/child::r->x[child::k->v] JOIN{v = w, 10} S//b->y[k->w]
    descendant: S/descendant::e->x[descendant::k->v] JOIN{v = w, 10} S//b->y[k->w]
    or-self: S/r->x[descendant-or-self::k->v] JOIN{v = w, 10} S//b->y[k->w]
    self: S//k->v[self::k->u] JOIN{u = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <r><k>1</k><e><k>2</k></e></r>}
    - {id: b, at: "1", xml: <b><k>1</k></b>}
    - {id: c, at: "1", xml: <b><k>2</k></b>}
  notifications:
    child: [[a, b]]
    descendant: [[a, c]]
    or-self: [[a, b], [a, c]]
    self: [[a, b], [a, c]]

- name: join-positions
  rule: Positions count as in XPath, among what the conditions before them leave.
  subscriptions:
    second: S//e[2]->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    second-with: S//e[k->v][2] JOIN{v = w, 10} S//b->y[k->w]
    last: S//e[last()]/k->v JOIN{v = w, 10} S//b->y[k->w]
    leaf: S//e->x/k[1]->v JOIN{v = w, 10} S//b->y[k->w]
    bound-first: S//e->x[2][k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <r><e><k>1</k><k>9</k></e><e/><e><k>2</k></e><e><k>3</k></e></r>}
    - {id: w1, at: "1", xml: <b><k>1</k></b>}
    - {id: w2, at: "1", xml: <b><k>2</k></b>}
    - {id: w3, at: "1", xml: <b><k>3</k></b>}
    - {id: w9, at: "1", xml: <b><k>9</k></b>}
  notifications:
    second: []
    second-with: [[a, w2]]
    last: [[a, w3]]
    leaf: [[a, w1], [a, w2], [a, w3]]
    bound-first: []

- name: join-plain-conditions
  rule: Conditions without variables are XPath 1.0, all of it; beside patterns they stand between `and`.
  subscriptions:
    compare: S//e->x[price > 10 and k->v] JOIN{v = w, 10} S//b->y[k->w]
    or: S//e->x[price > 20 or @free][k->v] JOIN{v = w, 10} S//b->y[k->w]
    up: S//k->v[../price = 5] JOIN{v = w, 10} S//b->y[k->w]
    count: S//e->x[k->v and count(k) = 2 and not(@free)] JOIN{v = w, 10} S//b->y[k->w]
    preceding: S//e->x[preceding-sibling::e[1]/k = '1'][k->v] JOIN{v = w, 10} S//b->y[k->w]
    and-in-text: S//e->x[@t = 'this and that' and k->v] JOIN{v = w, 10} S//b->y[k->w]
    arrow-in-text: S//e->x[@u = 'a->b and c'][k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - id: a
      at: "1"
      xml: <r><e><price>5</price><k>1</k></e><e t="this and that"><price>15</price><k>2</k><k>4</k></e><e free="" u="a->b and c"><k>3</k></e></r>
    - {id: w1, at: "1", xml: <b><k>1</k></b>}
    - {id: w2, at: "1", xml: <b><k>2</k></b>}
    - {id: w3, at: "1", xml: <b><k>3</k></b>}
  notifications:
    compare: [[a, w2]]
    or: [[a, w3]]
    up: [[a, w1]]
    count: [[a, w2]]
    preceding: [[a, w2]]
    and-in-text: [[a, w2]]
    arrow-in-text: [[a, w3]]

- name: join-recursion
  rule: Elements inside others of their name are nodes of their own.
  subscriptions:
    q: S//part->x[name->v] JOIN{v = w, 10} S//b->y[k->w]
    deep: S//part->x[.//name->v] JOIN{v = w, 10} S//b->y[k->w]
    pair: S//part[name->n]//part->x[name->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <part><name>A</name><part><name>B</name><part><name>A</name></part></part></part>}
    - {id: w, at: "1", xml: <b><k>A</k></b>}
  notifications:
    q: [[a, w], [a, w]]
    deep: [[a, w], [a, w], [a, w]]
    pair: [[a, w], [a, w]]

- name: join-relative-paths
  rule: A path in an equality is a new variable below its own; the same path is the same one, however it is spelled.
  subscriptions:
    q: S//a->x JOIN{x/k = y/k, 10} S//b->y
    deep: S//a->x JOIN{x//k = y/@n, 10} S//b->y
    same: S//a->x JOIN{x/k = y/k AND x/k = y/@n, 10} S//b->y
    spelled: S//a->x JOIN{x/k = y/k AND $x/child::k = y/@n, 10} S//b->y
    other: S//a->x JOIN{x/k = y/k AND x//k = y/@n, 10} S//b->y
    one: S//a->x[k->v] JOIN{v = y/k AND v = y/@n, 10} S//b->y
    normal: S//a->x JOIN{normalize-space(x/k) = lower-case($y/k), 10} S//b->y
    inner: S//r[a->x] JOIN{x/k = y/k, 10} S//b->y
  documents:
    - {id: a, at: "1", xml: <r><a><k>1</k><k> 2</k><e><k>3</k></e></a></r>}
    - {id: b, at: "1", xml: <b n="3"><k>1</k></b>}
    - {id: c, at: "1", xml: <b n=" 2"><k>1</k></b>}
    - {id: d, at: "1", xml: <b n="1"><k>1</k></b>}
    - {id: e, at: "1", xml: <b><k>2</k></b>}
  notifications:
    q: [[a, b], [a, c], [a, d]]
    deep: [[a, b], [a, c], [a, d]]
    same: [[a, d]]
    spelled: [[a, d]]
    other: [[a, b], [a, c], [a, d]]
    one: [[a, d]]
    normal: [[a, b], [a, c], [a, d], [a, e]]
    inner: [[a, b], [a, c], [a, d]]

# Graphs of equalities

- name: join-one-variable-twice
  rule: A variable in two equalities is one node in both.
  subscriptions:
    v: S//a->x[k->v] JOIN{v = w AND v = u, 10} S//b->y[k->w][l->u]
    four: S//a->x[k->v][l->t] JOIN{v = w AND v = u AND t = w AND t = u, 10} S//b->y[k->w][l->u]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k><k>2</k><l>1</l></a>}
    - {id: one-two, at: "1", xml: <b><k>1</k><l>2</l></b>}
    - {id: one-one, at: "1", xml: <b><k>1</k><l>1</l></b>}
    - {id: two-two, at: "1", xml: <b><k>2</k><l>2</l></b>}
  notifications:
    v: [[a, one-one], [a, two-two]]
    four: [[a, one-one]]

- name: join-one-equality-twice
  rule: An equality that is written twice, in two spellings or turned round, is as good as once.
  subscriptions:
    plain: S//l->y[m->v] JOIN{v = x/e/t, 3} S/f->x JOIN{x/c = w AND x/e/t = u, 3} S/g[m->w][k->u]
    same: S//l->y[m->v] JOIN{v = x/e/t, 3} S/f->x JOIN{x/c = w AND x/e/t = u AND x/e/t = u, 3} S/g[m->w][k->u]
    turned: S//l->y[m->v] JOIN{v = x/e/t, 3} S/f->x JOIN{x/c = w AND x/e/t = u AND u = $x/e/t, 3} S/g[m->w][k->u]
    spelled: S//l->y[m->v] JOIN{v = x/e/t, 3} S/f->x JOIN{x/c = w AND x/e/t = u AND x/e/child::t = u, 3} S/g[m->w][k->u]
    loose: S//l->y[m->v] JOIN{v = x/e/t, 3} S/f->x JOIN{x/c = w AND x/child::e/t = u AND lower-case(x/e/t) = lower-case(u), 3} S/g[m->w][k->u]
  documents:
    - {id: l, at: "1", xml: <l><m>A</m></l>}
    - {id: f, at: "1", xml: <f><e><t>A</t></e><c/><c>A</c></f>}
    - {id: g, at: "1", xml: <g><m>A</m><k>A</k></g>}
  notifications:
    plain: [[l, f, g]]
    same: [[l, f, g]]
    turned: [[l, f, g]]
    spelled: [[l, f, g]]
    loose: [[l, f, g]]

- name: join-over-an-intermediate-variable
  rule: Two equalities below one bound element need one element for both.
  subscriptions:
    q: S//book->b[author->p[first->f][last->l]] JOIN{f = g AND l = m, 10} S//blog->c[author->r[first->g][last->m]]
    paths: S//book->b[author->p] JOIN{p/first = r/first AND p/last = r/last, 10} S//blog->c[author->r]
    free: S//book->b JOIN{b/author/first = c/author/first AND b/author/last = c/author/last, 10} S//blog->c
  documents:
    - id: book
      at: "1"
      xml: <book><author><first>A</first><last>B</last></author><author><first>C</first><last>D</last></author></book>
    - {id: same, at: "2", xml: <blog><author><first>C</first><last>D</last></author></blog>}
    - {id: mixed, at: "2", xml: <blog><author><first>A</first><last>D</last></author></blog>}
  notifications:
    q: [[book, same]]
    paths: [[book, same]]
    free: [[book, same], [book, mixed]]

- name: join-chain-of-three
  rule: "`A op B op C` is `(A op B) op C`, and what the first found has the later of its two timestamps."
  lateness: "100"
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w] FOLLOWED BY{v = u, 5} S//c->z[k->u]
  documents:
    - {id: b, at: "12", xml: <b><k>1</k></b>}
    - {id: a, at: "20", xml: <a><k>1</k></a>}
    - {id: c1, at: "17", xml: <c><k>1</k></c>}
    - {id: c2, at: "20", xml: <c><k>1</k></c>}
    - {id: c3, at: "20.000001", xml: <c><k>1</k></c>}
    - {id: c4, at: "25", xml: <c><k>1</k></c>}
    - {id: c5, at: "25.000001", xml: <c><k>1</k></c>}
  notifications:
    q: [[a, b, c2], [a, b, c3], [a, b, c4]]

- name: join-chain-last-comes-first
  rule: In a chain of JOINs the document of the last block may be the first in time; the parts wait for each other.
  lateness: "100"
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w] JOIN{w = u, 10} S//c->z[k->u]
  documents:
    - {id: c, at: "0", xml: <c><k>1</k></c>}
    - {id: b, at: "10", xml: <b><k>1</k></b>}
    - {id: a, at: "0", xml: <a><k>1</k></a>}
    - {id: a2, at: "11", xml: <a><k>1</k></a>}
  notifications:
    q: [[a, b, c]]

- name: join-chain-of-four
  rule: Equalities reach back to any block on the left.
  subscriptions:
    q: >-
      S//a->x[k->v][l->l1] FOLLOWED BY{v = w, 10} S//b->y[k->w] FOLLOWED BY{v = u, 10} S//c->z[k->u][m->m1]
      FOLLOWED BY{l1 = l2 AND m1 = m2, 10} S//d->t[l->l2][m->m2]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k><l>L</l></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
    - {id: c, at: "3", xml: <c><k>1</k><m>M</m></c>}
    - {id: d, at: "4", xml: <d><l>L</l><m>M</m></d>}
    - {id: e, at: "5", xml: <d><l>L</l><m>N</m></d>}
    - {id: f, at: "13", xml: <d><l>L</l><m>M</m></d>}
    - {id: g, at: "13.000001", xml: <d><l>L</l><m>M</m></d>}
  notifications:
    q: [[a, b, c, d], [a, b, c, f]]

- name: join-chain-outlives-its-first-window
  rule: A pair found waits for the third document longer than its own documents wait for each other.
  subscriptions:
    q: S//a->x[k->v] FOLLOWED BY{v = w, 1} S//b->y[k->w] FOLLOWED BY{v = u, 100} S//c->z[k->u]
  documents:
    - {id: a, at: "0", xml: <a><k>1</k></a>}
    - {id: b, at: "1", xml: <b><k>1</k></b>}
    - {id: t, at: "50", xml: <t/>}
    - {id: b2, at: "50", xml: <b><k>1</k></b>}
    - {id: c, at: "101", xml: <c><k>1</k></c>}
    - {id: d, at: "101.000001", xml: <c><k>1</k></c>}
  notifications:
    q: [[a, b, c]]

# Streams

- name: join-streams
  rule: A block hears the stream that it names, else that of its subscription, else every one.
  subscriptions:
    named: S//a->x[k->v] JOIN{v = w, 10} T//b->y[k->w]
    own: {query: "//a->x[k->v] JOIN{v = w, 10} //b->y[k->w]", stream: T}
    mixed: {query: "S//a->x[k->v] JOIN{v = w, 10} //b->y[k->w]", stream: T}
    all: //a->x[k->v] JOIN{v = w, 10} //b->y[k->w]
  documents:
    - {id: as, at: "1", stream: S, xml: <a><k>1</k></a>}
    - {id: at, at: "1", stream: T, xml: <a><k>1</k></a>}
    - {id: an, at: "1", stream: "", xml: <a><k>1</k></a>}
    - {id: bs, at: "1", stream: S, xml: <b><k>1</k></b>}
    - {id: bt, at: "1", stream: T, xml: <b><k>1</k></b>}
  notifications:
    named: [[as, bt]]
    own: [[at, bt]]
    mixed: [[as, bt]]
    all: [[as, bs], [as, bt], [at, bs], [at, bt], [an, bs], [an, bt]]

- name: join-stream-names
  rule: A stream whose name is no name without colon is written as a string.
  subscriptions:
    quoted: "\"my stream\"//a->x[k->v] JOIN{v = w, 10} 'urn:s'//b->y[k->w]"
    plain: "\"S\"//a->x[k->v] JOIN{v = w, 10} s-1.x//b->y[k->w]"
  documents:
    - {id: a, at: "1", stream: my stream, xml: <a><k>1</k></a>}
    - {id: b, at: "1", stream: "urn:s", xml: <b><k>1</k></b>}
    - {id: c, at: "1", stream: S, xml: <a><k>1</k></a>}
    - {id: d, at: "1", stream: s-1.x, xml: <b><k>1</k></b>}
  notifications:
    quoted: [[a, b]]
    plain: [[c, d]]

- name: join-chain-of-one
  rule: A chain may be one block; its notifications are one for each root.
  subscriptions:
    q: S//e->x[k->v]
    whole: SELECT * FROM S/r
    made: SELECT <k>{string($v)}</k> FROM S//e[k->v]
  documents:
    - {id: a, at: "1", xml: <r><e n="1"><k>1</k><k>2</k></e><e n="2"><k>1</k></e><e n="3"/></r>}
    - {id: a, at: "2", xml: <r/>}
    - {id: a, at: "2", xml: <r/>}
    - {id: a, at: "1", xml: <r/>}
  notifications:
    q: [[a], [a]]
    whole: [[a], [a]]
    made: [[a], [a], [a]]
  results:
    made: [<k>1</k>, <k>2</k>, <k>1</k>]
  late: [a]
  repetitions: "1"

- name: join-derived-stream
  rule: PUBLISH makes results documents of a stream, at the latest time of what was joined; others hear them.
  subscriptions:
    first: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w] PUBLISH pairs
    second: pairs//a->x[k->v] FOLLOWED BY{v = w, 5} S//c->y[k->w]
    filter: {language: xpath, query: /result/a, stream: pairs}
    any-filter: {language: xpath, query: /result}
    made: {language: xquery, query: "for $k in /result//k return <n>{$k/text()}</n>"}
    own: {query: "//b->x", stream: pairs}
    deaf: //b->x
  documents:
    - {id: b, at: "0", xml: <b><k>1</k></b>}
    - {id: a, at: "7", xml: <a><k>1</k></a>}
    - {id: c, at: "12", xml: <c><k>1</k></c>}
    - {id: d, at: "12.000001", xml: <c><k>1</k></c>}
  notifications:
    first: [[a, b]]
    second: [[[first, a, b], c]]
    filter: [[[first, a, b]]]
    any-filter: [[[first, a, b]]]
    made: [[[first, a, b]]]
    own: [[[first, a, b]]]
    deaf: [[b]]
  results:
    first: [<result><a><k>1</k></a><b><k>1</k></b></result>]
    second: [<result><a><k>1</k></a><c><k>1</k></c></result>]
    made: [<n>1</n><n>1</n>]

- name: join-derived-of-derived
  rule: What is made of results can be published again, and several subscriptions may publish to one stream.
  subscriptions:
    one: S//a->x[k->v] PUBLISH d
    two: S//b->x[k->v] PUBLISH d
    three: d//a->x[k->v] JOIN{v = w, 10} d//b->y[k->w] PUBLISH e
    four: e//a->x[k->v] JOIN{v = w, 10} S//c->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: c, at: "2", xml: <c><k>1</k></c>}
    - {id: b, at: "3", xml: <b><k>1</k></b>}
  notifications:
    one: [[a]]
    two: [[b]]
    three: [[[one, a], [two, b]]]
    four: [[[three, [one, a], [two, b]], c]]

- name: join-derived-with-its-source
  rule: A result and a document that it was made of are two documents.
  subscriptions:
    one: S//a->x[k->v] PUBLISH d
    two: d//a->x[k->v] JOIN{v = w, 0} S//a->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
  notifications:
    one: [[a]]
    two: [[[one, a], a]]

- name: join-constructed-derived
  rule: What a constructor makes can be published as well.
  subscriptions:
    one: SELECT <pair key="{$v}"/> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w] PUBLISH pairs
    two: SELECT <seen>{string($p/@key)}</seen> FROM pairs/pair->p[@key->k] JOIN{k = u, 10} S//c[k->u]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
    - {id: c, at: "2", xml: <c><k>1</k></c>}
  notifications:
    one: [[a, b]]
    two: [[[one, a, b], c]]
  results:
    one: [<pair key="1"/>]
    two: [<seen>1</seen>]

- name: join-cycles
  rule: The subscription that closes a cycle of streams is refused; the others go on.
  subscriptions:
    a: S//a->x[k->v] PUBLISH d
    b: d//a->x[k->v] PUBLISH e
  refused:
    - {query: e//a->x PUBLISH S}
    - {query: e//a->x PUBLISH d}
    - {query: d//a->x PUBLISH d}
    - {query: //a->x PUBLISH e, stream: e}
    - {query: "T//b->y JOIN{y = x, 1} e//a->x PUBLISH d"}
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - unregister: b
    - register:
        c: d//a->x PUBLISH T
        all: //a->x PUBLISH U
    - {id: b, at: "2", xml: <a><k>1</k></a>}
  notifications:
    a: [[a], [b]]
    b: [[[a, a]]]
    c: [[[a, b]]]
    all: [[b]]

# Subscriptions that come and go

- name: join-registered-while-published
  rule: A subscription joins what was published while it was registered, equal ones each by their own time.
  subscriptions:
    always: S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]
  documents:
    - {id: a1, at: "1", xml: <a><k>1</k></a>}
    - register: {later: "S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]"}
    - {id: a2, at: "2", xml: <a><k>1</k></a>}
    - {id: b2, at: "2", xml: <b><k>1</k></b>}
    - unregister: always
    - {id: b3, at: "3", xml: <b><k>1</k></b>}
    - unregister: later
    - {id: b4, at: "4", xml: <b><k>1</k></b>}
  notifications:
    always: [[a1, b2], [a2, b2]]
    later: [[a2, b2], [a2, b3]]

- name: join-replaced
  rule: A subscription that replaces another of its id begins anew.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]
  documents:
    - {id: a1, at: "1", xml: <a><k>1</k></a>}
    - register: {q: "S//b->x[k->v] JOIN{v = w, 100} S//a->y[k->w]"}
    - {id: b2, at: "2", xml: <b><k>1</k></b>}
    - {id: a3, at: "3", xml: <a><k>1</k></a>}
  notifications:
    q: [[b2, a3]]

- name: join-registered-again
  rule: A subscription that was ended and comes again begins anew.
  subscriptions:
    q: S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]
  documents:
    - {id: a1, at: "1", xml: <a><k>1</k></a>}
    - unregister: q
    - {id: b2, at: "2", xml: <b><k>1</k></b>}
    - register: {q: "S//a->x[k->v] JOIN{v = w, 100} S//b->y[k->w]"}
    - {id: b3, at: "3", xml: <b><k>1</k></b>}
    - {id: a4, at: "4", xml: <a><k>1</k></a>}
  notifications:
    q: [[a4, b3]]

- name: join-restart
  rule: State, watermark and what was seen survive a restart in any place.
  lateness: "1"
  subscriptions:
    q: S//order->o[.//sku->a] FOLLOWED BY{a = b, 10} S//ship->s[.//sku->b]
    chain: S//order->o[.//sku->a] FOLLOWED BY{a = b, 10} S//ship->s[.//sku->b] FOLLOWED BY{a = c, 10} S//bill->t[.//sku->c]
  documents:
    - {id: o1, at: "1", xml: <order><sku>K</sku></order>}
    - restart: before the second
    - {id: s1, at: "3", xml: <ship><sku>K</sku></ship>}
    - restart: after the second
    - {id: s1, at: "3", xml: <ship><sku>K</sku></ship>}
    - {id: s2, at: "1.999999", xml: <ship><sku>K</sku></ship>}
    - {id: s3, at: "2", xml: <ship><sku>K</sku></ship>}
    - restart: before the third
    - {id: b1, at: "11", xml: <bill><sku>K</sku></bill>}
  notifications:
    q: [[o1, s1], [o1, s3]]
    chain: [[o1, s1, b1], [o1, s3, b1]]
  late: [s2]
  repetitions: "1"

# Spelling

- name: join-keywords
  rule: Keywords may be written in small letters, and comments stand between tokens.
  subscriptions:
    q: >-
      select (: all :) * from S (: the stream :) //a as x [ k as v ] (: then :) followed (: soon :) by { (: the key :) v
      = w (: exactly :) , (: in :) 10 (: seconds :) s } S//b as y[k as w] publish (: as :) p
    bare: S//a->x[k->v]FOLLOWED BY{v=w,10}S//b->y[k->w]
    from: FROM S//a -> x [ k -> v ] JOIN { $v = $w , 10 } S//b -> y [ k -> w ]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
  notifications:
    q: [[a, b]]
    bare: [[a, b]]
    from: [[a, b]]

- name: join-names-with-hyphens
  rule: A name may hold hyphens and points; an arrow after it is an arrow.
  subscriptions:
    q: S//a-b->x-1[k.k->v-w] JOIN{v-w = u.u, 10} S//by->join[k-k->u.u]
  documents:
    - {id: a, at: "1", xml: <a-b><k.k>1</k.k></a-b>}
    - {id: b, at: "2", xml: <by><k-k>1</k-k></by>}
  notifications:
    q: [[a, b]]

- name: join-names-like-keywords
  rule: Words of the grammar are names where a name has to stand.
  subscriptions:
    q: S//from->select[and->or] JOIN{or = as, 10} S//join->publish[by->as]
    axes: S//child->x[self->v] JOIN{v = w, 10} S//text->y[node->w]
  documents:
    - {id: a, at: "1", xml: <from><and>1</and></from>}
    - {id: b, at: "2", xml: <join><by>1</by></join>}
    - {id: c, at: "2", xml: <child><self>1</self></child>}
    - {id: d, at: "2", xml: <text><node>1</node></text>}
  notifications:
    q: [[a, b]]
    axes: [[c, d]]

# Results

- name: join-select-star
  rule: SELECT * copies the roots whole, in the order of the blocks, with their own prefixes.
  namespaces: {p: "urn:one"}
  subscriptions:
    q: S//p:a->x[@k->v] JOIN{v = w, 10} S//b->y[@k->w]
  documents:
    - {id: b, at: "1", xml: "<r>no<b k='1'>x &lt; y<!-- c --><i/><?go on?></b>tail</r>"}
    - {id: a, at: "2", xml: "<z:r xmlns:z='urn:one'><z:a k='1' z:l='\"'><z:e/></z:a>tail</z:r>"}
  notifications:
    q: [[a, b]]
  results:
    q:
      - "<result><z:a xmlns:z='urn:one' k='1' z:l='\"'><z:e/></z:a><b k='1'>x &lt; y<!-- c --><i/><?go on?></b></result>"

- name: join-constructors
  rule: An element constructor is one of XQuery, in which the variables of all blocks may be used.
  subscriptions:
    copies: SELECT <r>{$v}{$y/l}</r> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    attribute: SELECT <r a="{$v}-{$w}" b="x"/> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    nested: "SELECT <r>so: <e>{count($y/l)}</e><f/>{{}}</r> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]"
    loop: "SELECT <r>{for $l in $y/l where $l > 1 return <m>{$l/text()}</m>}</r> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]"
    condition: SELECT <r>{if ($y/l = $v) then 'yes' else 'no'}</r> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
    keyword: SELECT <r>FROM S//a</r> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "2", xml: <b><k>1</k><l>1</l><l>2</l><l>3</l></b>}
  notifications:
    copies: [[a, b]]
    attribute: [[a, b]]
    nested: [[a, b]]
    loop: [[a, b]]
    condition: [[a, b]]
    keyword: [[a, b]]
  results:
    copies: [<r><k>1</k><l>1</l><l>2</l><l>3</l></r>]
    attribute: [<r a="1-1" b="x"/>]
    nested: ["<r>so: <e>3</e><f/>{}</r>"]
    loop: [<r><m>2</m><m>3</m></r>]
    condition: [<r>yes</r>]
    keyword: [<r>FROM S//a</r>]

# Refusals

- name: join-refused-syntax
  rule: What is not in the grammar is refused, with the place.
  subscriptions:
    ok: S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]
  refused:
    - {query: "", kind: query_syntax}
    - {query: SELECT *, kind: query_syntax, line: "1"}
    - {query: "S//a->x[k->v] JOIN{v = w} S//b->y[k->w]", kind: query_syntax, line: "1", column: "25"}
    - {query: "S//a->x[k->v] JOIN{10} S//b->y[k->w]", kind: query_syntax, line: "1", column: "20"}
    - {query: "S//a->x[k->v] JOIN{v = w, 10}", kind: query_syntax, line: "1", column: "30"}
    - {query: "S//a->x[k->v] JOIN v = w, 10 S//b->y[k->w]", kind: query_syntax, line: "1", column: "20"}
    - {query: "S//a->x[k->v] FOLLOWED{v = w, 10} S//b->y[k->w]", kind: query_syntax, line: "1", column: "23"}
    - {query: "S//a->x[k->v] JOIN{v = w OR v = u, 10} S//b->y[k->w][k->u]", kind: query_syntax, line: "1", column: "26"}
    - {query: "S//a->x[k->v] JOIN{v < w, 10} S//b->y[k->w]", kind: query_syntax, line: "1", column: "22"}
    - {query: "S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w] nonsense", kind: query_syntax, line: "1", column: "45"}
    - {query: "S//a->x[k->v]\nJOIN{v = w, 10}\n S//b->y[k->w]]", kind: query_syntax, line: "3", column: "15"}
    - {query: "S//a->[k->v] JOIN{v = w, 10} S//b->y[k->w]", kind: query_syntax, line: "1", column: "7"}
    - {query: "S a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]", kind: query_syntax, line: "1", column: "3"}
    - {query: "S//a->x[k->v JOIN{v = w, 10} S//b->y[k->w]", kind: query_syntax, line: "1"}
    - {query: "S//a->x[count(k][k->v] JOIN{v = w, 10} S//b->y[k->w]", kind: query_syntax, line: "1"}
    - {query: "S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w] PUBLISH", kind: query_syntax, line: "1"}
    - {query: "SELECT * S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]", kind: query_syntax, line: "1", column: "10"}
    - {query: "Select * From S//a->x", kind: query_syntax, line: "1"}
    - {query: "SELECT <r> FROM S//a->x", line: "1"}
  documents:
    - {id: a, at: "1", xml: <a><k>1</k></a>}
    - {id: b, at: "2", xml: <b><k>1</k></b>}
  notifications:
    ok: [[a, b]]

- name: join-refused-windows
  rule: Windows are not negative, not finer than a microsecond, and have a fixed length.
  refused:
    - {query: "S//a->x[k->v] JOIN{v = w, P1M} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, P1Y} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, P} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, PT} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, -1} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, 0.5 us} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, 0.0000001} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, 10 weeks} S//b->y[k->w]", line: "1"}
    - {query: "S//a->x[k->v] JOIN{v = w, ten} S//b->y[k->w]", line: "1", column: "27"}
    - {query: "S//a->x[k->v] JOIN{v = w, 999999999999999999999 d} S//b->y[k->w]", line: "1", column: "27"}
  documents: []
  notifications: {}

- name: join-refused-variables
  rule: Variables are bound once, before they are compared, and an equality is between right and left of its operator.
  refused:
    - {query: "S//a->x[k->v] JOIN{v = nowhere, 10} S//b->y[k->w]", kind: variable, line: "1", column: "24"}
    - {query: "S//a->x[k->v] JOIN{v = x, 10} S//b->y[k->w]", line: "1"}
    - {query: "S//a->x[k->v] JOIN{y = w, 10} S//b->y[k->w]", line: "1"}
    - {query: "S//a->x[k->v] JOIN{v = w, 10} S//b->x[k->w]", line: "1", column: "37"}
    - {query: "S//a->x[k->v][l->v] JOIN{v = w, 10} S//b->y[k->w]", line: "1", column: "18"}
    - {query: "S//a->x[k->v] JOIN{v = u, 10} S//b->y[k->w] JOIN{v = u, 10} S//c[k->u]", line: "1", column: "24"}
    - {query: "S//a->p:x[k->v] JOIN{v = w, 10} S//b->y[k->w]", line: "1"}
    - {query: "SELECT <r>{$z}</r> FROM S//a->x[k->v] JOIN{v = w, 10} S//b->y[k->w]", kind: variable, line: "1", column: "12"}
  documents: []
  notifications: {}

- name: join-refused-patterns
  rule: What binds stands between `and` only, and leads downward; names and functions are checked as in filters.
  refused:
    - {query: "S//a[k->v or l]", line: "1"}
    - {query: "S//a[not(k->v)]", line: "1"}
    - {query: "S//a[k->v = 1]", line: "1"}
    - {query: "S//a[count(k->v) > 1]", line: "1"}
    - {query: "S//a->x/../b->y", line: "1"}
    - {query: "S//a->x/following-sibling::b->y", line: "1"}
    - {query: "S//a->x[ancestor::b->y]", line: "1"}
    - {query: "S//a->x[/b->y]", line: "1"}
    - {query: "S//p:a->x", kind: unbound_prefix, line: "1", column: "4"}
    - {query: "S//a->x[p:k->v] JOIN{v = w, 1} S//b[k->w]", kind: unbound_prefix, line: "1", column: "9"}
    - {query: "S//a->x[frobnicate(k)]", kind: unknown_function, line: "1", column: "9"}
    - {query: "S//a->x[contains(k)]", kind: wrong_arguments, line: "1", column: "9"}
    - {query: "S//a->x JOIN{upper-case(x) = y, 1} S//b->y", line: "1"}
    - {query: "S//a->x JOIN{x/.. = y, 1} S//b->y", line: "1"}
  documents: []
  notifications: {}

- name: join-refused-constructors
  rule: A constructor goes downward from the variables, and has no other documents.
  refused:
    - {query: "SELECT <r>{$x/..}</r> FROM S//a->x", line: "1"}
    - {query: "SELECT <r>{$x/ancestor::b}</r> FROM S//a->x", line: "1"}
    - {query: "SELECT <r>{doc('a.xml')}</r> FROM S//a->x", line: "1"}
    - {query: "SELECT <r>{//a}</r> FROM S//a->x", line: "1"}
    - {query: "SELECT $x FROM S//a->x", line: "1", column: "8"}
    - {query: "SELECT 'text' FROM S//a->x", line: "1", column: "8"}
    - {query: "SELECT <r></s> FROM S//a->x", line: "1"}
  documents: []
  notifications: {}
