about: News in the News Industry Text Format with transformations
source: Diao and Franklin, "Query processing for high-volume XML message brokering", VLDB 2003, section 6
language: xquery
dtds: []  # the IPTC's NITF 2.5 is not part of this package
documents: {doc_depth: 6, max_repeats: 3, max_value: 20}
queries:
  flwr: {depth: 6, wildcard: 0.1, descendant: 0.1, predicates: 2, returns: 2}
