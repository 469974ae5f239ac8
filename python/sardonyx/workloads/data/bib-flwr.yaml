about: Bibliographies of a few books with transformations; all values are numbers of one range
source: Diao and Franklin, "Query processing for high-volume XML message brokering", VLDB 2003, section 6
language: xquery
dtds: [bib.dtd]
documents: {doc_depth: 4, max_repeats: 3, implied: 1, max_value: 20, repeats: {book: [1, 8]}}
records: [book]
queries:
  flwr: {depth: 4, wildcard: 0.1, descendant: 0.1, predicates: 2, returns: 2}
