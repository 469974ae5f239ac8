about: Books with sections in sections; recursive
source: W3C, "XML Query Use Cases", use case TREE
dtds: [book.dtd]
documents: {doc_depth: 8, max_repeats: 4, repeats: {author: [1, 3]}}
queries:
  paths: {depth: 8, wildcard: 0.1, descendant: 0.4, predicates: 1, branches: 0.3, equality: 0.6}
  nested: {depth: 8, wildcard: 0.1, descendant: 0.4, predicates: 1, nested_paths: 1}
values:
  section/@difficulty: [easy, medium, hard]
  figure/@width: {format: "{}", parts: [[100, 800]]}
  figure/@height: {format: "{}", parts: [[100, 600]]}
  image/@source: {format: "image{}.gif", parts: [[1, 400]]}
  author: {format: "{} {}", parts: [[Anna, Boris, Carla, David, Elena, Frank, Grace, Hugo, Irene, Jonas],
                                    [Stevens, Miller, Garcia, Olsen, Schmidt, Tanaka, Rossi, Novak, Dubois, Haddad]]}
  title:
    words: [Algebra, Audience, Base, Data, Databases, Graphs, Introduction, Model, Objects, Queries, Relations, Syntax,
            Trees, Types, Views, Web]
    count: [1, 3]
  p:
    words: [a, and, data, in, is, of, query, schema, structure, that, the, to, tree, type, value, with, language]
    count: [5, 30]
