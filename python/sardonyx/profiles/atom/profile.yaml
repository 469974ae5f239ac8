title: Atom feeds
about: Blogs, newspapers and software projects publish their updates as Atom feeds.

namespaces:
  atom: http://www.w3.org/2005/Atom
  media: http://search.yahoo.com/mrss/
  georss: http://www.georss.org/georss
  cap: ["urn:oasis:names:tc:emergency:cap:1.1", "urn:oasis:names:tc:emergency:cap:1.2"]

# Filters find Atom 0.3 too. Transformations and joins need one URI to construct <atom:entry>.
filter_namespaces:
  atom: ["http://www.w3.org/2005/Atom", "http://purl.org/atom/ns#"]

document:
  id: /atom:feed/atom:entry/atom:id
  time:
    - /atom:feed/atom:entry/atom:updated
    - /atom:feed/atom:entry/atom:published
    - /atom:feed/atom:entry/atom:modified
    - /atom:feed/atom:entry/atom:issued
  title: [/atom:feed/atom:entry/atom:title, /atom:feed/atom:title, //item/title]
  link:
    - /atom:feed/atom:entry/atom:link[@type = 'application/cap+xml']/@href
    - /atom:feed/atom:entry/atom:link[contains(@type, 'xml') and not(contains(@type, 'html') or contains(@type, 'atom'))]/@href
    - /atom:feed/atom:entry/atom:link[not(@rel) or @rel = 'alternate']/@href
    - /atom:feed/atom:entry/atom:link/@href
  # Indexes of alerts repeat some fields of CAP in each entry.
  end: //atom:entry/cap:expires
  area: [//georss:polygon, //georss:box, //georss:point, //atom:entry/cap:polygon, //atom:entry/cap:circle]

display:
  - label: Feed
    path: /atom:feed/atom:title
  - label: Published
    path: [/atom:feed/atom:entry/atom:published, /atom:feed/atom:entry/atom:issued]
    type: time
  - label: Updated
    path:
      - /atom:feed/atom:entry[not(atom:updated = atom:published)]/atom:updated
      - /atom:feed/atom:entry[not(atom:modified = atom:issued)]/atom:modified
    type: time

feed:
  root: /atom:feed
  entry: /atom:feed/atom:entry

search:
  within: /atom:feed/atom:entry
  title: atom:title
  text: atom:title | atom:summary | atom:content | atom:category/@term | .//media:description
  # An entry with a place or with fields of an alert may be a warning. A warning that gets worse gets a new title.
  article: //atom:entry[atom:id][not(.//cap:* or georss:* or */@type = 'application/cap+xml')]
  article_key:
    - //atom:entry/atom:id
    # Feeds add their own tracking to a link.
    - substring-before(concat(translate(//atom:entry/atom:link[not(@rel) or @rel = 'alternate']/@href, '#', '?'), '?'), '?')
    - //atom:entry/atom:title

examples:
  - title: A word in the title
    query: //atom:entry[sx:search(atom:title, 'river')]
    matches: [river-news.xml]
  - title: One author
    query: //atom:entry[atom:author/atom:name = 'Ada Brook']
    matches: [river-news.xml]
  - title: A topic
    query: //atom:entry[atom:category/@term = 'release']
    matches: [release.xml]
