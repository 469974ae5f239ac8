about: Items of news sites and blogs, half of them RSS 2.0 and half Atom
source: the form of real feeds; all words are made up
dtds: [rss.dtd, atom.dtd]
documents:
  doc_depth: 4
  max_repeats: 3
  max_value: 60
  value_skew: 0.5
  implied: 0.6
  repeats: {item: [1, 1], entry: [1, 1], link: [1, 2], category: [0, 4]}
records: [item, entry]
queries:
  conditions: {depth: 4, wildcard: 0.05, descendant: 0.3, predicates: 1.5, branches: 0.6, equality: 0.6, conjunction: 1}
  paths: {depth: 4, wildcard: 0.2, descendant: 0.3, distinct: false}
values:
  rss/@version: ["2.0"]
  channel/title: &site
    words: [Daily, Evening, Morning, City, World, Coast, Valley, News, Times, Post, Notes, Journal, Weekly, Blog]
    count: [2, 3]
  feed/title: *site
  title: &headline
    words: [Council, approves, new, budget, storm, closes, harbour, team, wins, final, prices, rise, after, strike, talks,
            begin, "on", climate, plan, museum, opens, phone, review, market, falls, election, results, expected]
    count: [4, 9]
  description: &prose
    words: [the, a, of, and, to, in, "on", said, more, than, people, city, officials, report, week, year, new, after, over,
            company, government, first, two, plans, million, "<p>", "</p>", "&", "&#8217;"]
    count: [10, 50]
  subtitle: *prose
  summary: *prose
  link: &address {format: "https://{}.example/{}/{:02d}/{}", parts: [[news, daily, blog, post, notes], [2016, 2026],
                                                                    [1, 12], [1, 90000]]}
  link/@href: *address
  link/@type: [text/html, application/atom+xml]
  guid: *address
  uri: {format: "https://{}.example/", parts: [[anna, boris, carla, david, elena, frank]]}
  id: {format: "tag:{}.example,{}:/{}", parts: [[news, daily, blog, post, notes], [2016, 2026], [1, 90000]]}
  language: [en-us, en, de, fr, es, ja, it, pt-br, nl, sv]
  lastBuildDate: &mailed {format: "{:02d} {} {} {:02d}:{:02d}:{:02d} GMT", parts: [[1, 28], [Jan, Feb, Mar, Apr, May,
                          Jun, Jul, Aug, Sep, Oct, Nov, Dec], [2016, 2026], [0, 23], [0, 59], [0, 59]]}
  pubDate: *mailed
  updated: &moment {format: "{}-{:02d}-{:02d}T{:02d}:{:02d}:{:02d}Z", parts: [[2016, 2026], [1, 12], [1, 28], [0, 23],
                    [0, 59], [0, 59]]}
  published: *moment
  dc:creator: &person {format: "{} {}", parts: [[Anna, Boris, Carla, David, Elena, Frank, Grace, Hugo, Irene, Jonas],
                       [Stevens, Miller, Garcia, Olsen, Schmidt, Tanaka, Rossi, Novak, Dubois, Haddad, Kim, Silva]]}
  name: *person
  category: &topic [world, politics, business, technology, sport, science, health, culture, travel, food, books, music,
                    film, weather, education, opinion, photography, apple, linux, python]
  category/@term: *topic
  category/@domain: ["https://news.example/topics"]
