about: Documents of two levels, and joins of pairs of them by equal leaves
source: Hong et al., "Massively multi-query join processing in publish/subscribe systems", SIGMOD 2007, section 6
language: xscl
documents: {middles: 0, leaves: 6, values: 20}
queries:
  joins: {value_joins: 4, zipf: 0.8, same_name: 0.5}
  windows: {value_joins: 4, zipf: 0.8, same_name: 0.5, followed_by: 0.5, window: 604800}
