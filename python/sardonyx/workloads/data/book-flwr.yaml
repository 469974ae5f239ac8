about: Books with sections in sections and transformations; recursive; all values are numbers of one range
source: Diao and Franklin, "Query processing for high-volume XML message brokering", VLDB 2003, section 6
language: xquery
dtds: [book.dtd]
documents: {doc_depth: 6, max_repeats: 4, max_value: 20, repeats: {author: [1, 3]}}
queries:
  flwr: {depth: 6, wildcard: 0.1, descendant: 0.1, predicates: 2, returns: 2}
