about: Bibliographies of a few books
source: W3C, "XML Query Use Cases", use case XMP
dtds: [bib.dtd]
documents: {doc_depth: 4, max_repeats: 3, repeats: {book: [1, 8]}}
records: [book]
queries:
  conditions: {depth: 4, wildcard: 0.1, descendant: 0.2, predicates: 2, branches: 0.5, equality: 0.6, conjunction: 0.5}
  paths: {depth: 4, wildcard: 0.2, descendant: 0.3, distinct: false}
values:
  book/@year: {format: "{}", parts: [[1970, 2003]]}
  price: {format: "{}.{:02d}", parts: [[9, 199], [0, 99]]}
  title:
    words: [Advanced, Data, Databases, Distributed, Economics, Foundations, Guide, Introduction, Networks, Practice,
            Principles, Programming, Queries, Streams, Systems, Theory, Unix, Web, XML]
    count: [2, 4]
  last: [Stevens, Abiteboul, Buneman, Suciu, Gerbarg, Miller, Garcia, Olsen, Schmidt, Tanaka, Rossi, Novak, Dubois,
         Haddad, Kowalski, Lindgren, Moreau, Okafor, Petrov, Quinn, Rahman, Silva, Taylor, Ueda, Vogel, Weber, Young]
  first: [Anna, Boris, Carla, David, Elena, Frank, Grace, Hugo, Irene, Jonas, Karin, Louis, Maria, Nora, Oscar, Paula,
          Serge, Tom, Ute, Victor, W.]
  affiliation: [CITI, CWI, INRIA, MIT, ETH, University of Oslo, University of Tokyo]
  publisher: [Addison-Wesley, Morgan Kaufmann Publishers, Kluwer Academic Publishers, Springer, Elsevier, Wiley,
              MIT Press, Prentice Hall]
