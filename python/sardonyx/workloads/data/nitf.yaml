about: News in the News Industry Text Format, with the queries of YFilter
source: Diao et al., "Path sharing and predicate evaluation for high-performance XML filtering", TODS 2003, section 6
dtds: []  # the IPTC's NITF 2.5 is not part of this package
documents: {doc_depth: 6, max_repeats: 3, max_value: 20}
queries:
  paths: {depth: 6, wildcard: 0.1, descendant: 0.2, skip: 0.5}
  predicates: {depth: 6, wildcard: 0.1, descendant: 0.2, predicates: 2}
  nested: {depth: 6, wildcard: 0.1, descendant: 0.2, nested_paths: 1}
