title: RSS feeds
about: Newspapers, podcasts, authorities and blogs publish their updates as RSS feeds.

# RSS 0.9x and 2.0 have no namespace, so plain names such as /rss/channel/item find them. RSS 1.0 has one: the prefix
# `rss` finds all versions.
namespaces:
  rss:
    - ""
    - http://purl.org/rss/1.0/
    - http://my.netscape.com/rdf/simple/0.9/
    - http://channel.netscape.com/rdf/simple/0.9/
    - http://purl.org/net/rss1.1#
    - http://backend.userland.com/rss2
    - http://blogs.law.harvard.edu/tech/rss
  rdf: http://www.w3.org/1999/02/22-rdf-syntax-ns#
  dc: http://purl.org/dc/elements/1.1/
  content: http://purl.org/rss/1.0/modules/content/
  media: http://search.yahoo.com/mrss/
  itunes: http://www.itunes.com/dtds/podcast-1.0.dtd
  georss: http://www.georss.org/georss
  atom: http://www.w3.org/2005/Atom
  gdacs: http://www.gdacs.org
  cap: ["urn:oasis:names:tc:emergency:cap:1.1", "urn:oasis:names:tc:emergency:cap:1.2"]

# Filters find Atom 0.3 too. Transformations and joins need one URI to construct <atom:entry>.
filter_namespaces:
  atom: ["http://www.w3.org/2005/Atom", "http://purl.org/atom/ns#"]

document:
  id: >-
    //rss:item/rss:guid | //rss:item[not(rss:guid)]/@rdf:about | //rss:item[not(rss:guid or @rdf:about)]/rss:link
    | //rss:item[not(rss:guid or @rdf:about or rss:link)]/rss:title
  time: [//rss:item/rss:pubDate, "//rss:item/dc:date"]
  title: [//rss:item/rss:title, //rss:item/rss:description, //rss:channel/rss:title, //atom:entry/atom:title]
  # Where the XML itself is, if an item says so; then the page for people.
  link:
    - //rss:item/atom:link[@type = 'application/cap+xml']/@href
    - //rss:item/rss:enclosure[contains(@type, 'xml')]/@url
    - //rss:item/gdacs:cap
    - //rss:item/rss:link
    - "//rss:item/rss:guid[not(@isPermaLink = 'false')]"
    - //rss:item/rss:enclosure/@url
  # Indexes of alerts repeat some fields of CAP in each item.
  end: //rss:item/cap:expires
  area:
    - //georss:polygon
    - //georss:box
    - //georss:point
    - //rss:item/cap:polygon | //atom:entry/cap:polygon
    - //rss:item/cap:circle | //atom:entry/cap:circle

display:
  - label: Feed
    path: //rss:channel/rss:title | /rss:Channel/rss:title
  - label: Published
    path: [//rss:item/rss:pubDate, "//rss:item/dc:date"]
    type: time

feed:
  root: /rss:rss | /rdf:RDF[rss:channel] | /rss:Channel[@rdf:about]
  entry: /rss:rss//rss:item[not(ancestor::rss:item)] | /rdf:RDF/rss:item | /rss:Channel/rss:items/rss:item

# Dates and ids are not searched, or "sun" would find every item of a Sunday.
search:
  within: (/rss:rss | /rdf:RDF | /rss:Channel)//rss:item
  title: rss:title
  text: rss:title | rss:description | content:encoded | rss:category | dc:subject | itunes:summary | .//media:description
  # An item with a place or with fields of an alert may be a warning. A warning that gets worse gets a new title.
  article: >-
    //rss:item[rss:guid or @rdf:about or rss:pubDate]
    [not(.//cap:* or gdacs:* or georss:* or */@type = 'application/cap+xml')]
  article_key:
    - //rss:item/rss:guid | //rss:item[not(rss:guid)]/rss:pubDate | //rss:item[not(rss:guid)]/dc:date
    # Feeds add their own tracking to a link. Without a guid, only the whole link tells two items apart.
    - substring-before(concat(translate(//rss:item/rss:link, '#', '?'), '?'), '?')
    - //rss:item[not(rss:guid)]/rss:link
    - //rss:item/rss:title

examples:
  - title: A word in the title or text
    query: //rss:item[sx:search(*, 'harbour')]
    matches: [harbour.xml]
  - title: A topic
    query: //item[category = 'Traffic']
    matches: [harbour.xml]
  - title: Items with audio
    query: //item[enclosure/@type = 'audio/mpeg']
    matches: [podcast.xml]
  - title: A word in the title, in RSS of any version
    query: //rss:item[sx:search(rss:title, 'tide')]
    matches: [rdf.xml]
