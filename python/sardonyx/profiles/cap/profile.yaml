title: Public alerts (CAP)
about: Weather services, civil protection and cities warn of storms, floods and fires with the Common Alerting Protocol.

namespaces:
  cap: ["urn:oasis:names:tc:emergency:cap:1.1", "urn:oasis:names:tc:emergency:cap:1.2"]

document:
  root: /cap:alert
  id: /cap:alert/cap:identifier
  sender: /cap:alert/cap:sender
  time: /cap:alert/cap:sent
  title: [/cap:alert/cap:info/cap:headline, /cap:alert/cap:info/cap:event, /cap:alert/cap:note]
  link: /cap:alert/cap:info/cap:web
  summary: [/cap:alert/cap:info/cap:description, /cap:alert/cap:info/cap:instruction, /cap:alert/cap:info/cap:area/cap:areaDesc]
  instruction: /cap:alert/cap:info/cap:instruction
  language: /cap:alert/cap:info/cap:language
  end: /cap:alert/cap:info/cap:expires
  area: [/cap:alert/cap:info/cap:area/cap:polygon, /cap:alert/cap:info/cap:area/cap:circle]
  area_block: /cap:alert/cap:info/cap:area
  geocode: /cap:alert/cap:info/cap:area/cap:geocode/cap:value
  geocode_name: /cap:alert/cap:info/cap:area/cap:geocode/cap:valueName
  part: /cap:alert/cap:info
  # Ack and Error have references too, but are replies to the sender.
  references: /cap:alert[normalize-space(cap:msgType) = 'Update' or normalize-space(cap:msgType) = 'Cancel']/cap:references
  cancellation: /cap:alert/cap:msgType[normalize-space() = 'Cancel']
  status: /cap:alert/cap:status

display:
  - label: Severity
    path: /cap:alert/cap:info/cap:severity[. != 'Unknown']
  - label: Issued by
    path: /cap:alert/cap:info/cap:senderName

search:
  within: /cap:alert/cap:info
  title: cap:headline | cap:event
  text: cap:headline | cap:event | cap:description | cap:instruction | cap:area/cap:areaDesc

default_language: en-US

# Content other than alerts becomes a document too, so that it is reported rather than lost.
envelopes:
  - root: EDXLDistribution
    namespace: urn:oasis:names:tc:emergency:EDXL:DE:*
    documents: &contents >-
      //env:embeddedXMLContent/* | //env:EmbeddedXMLContent/*
      | //env:nonXMLContent | //env:otherContent | //env:OtherContent
  - root: edxlDistribution  # as the schema of 2.0 spells it
    namespace: urn:oasis:names:tc:emergency:EDXL:DE:*
    documents: *contents
  - root: feed
    namespace: http://www.w3.org/2005/Atom
    documents: >-
      /*/env:entry/env:content//*[local-name() = 'alert'] | /*/env:entry[not(env:content//*[local-name() = 'alert'])]
  - root: entry
    namespace: http://www.w3.org/2005/Atom
    documents: /*/env:content//*[local-name() = 'alert']

examples:
  - title: Severe and extreme public alerts
    query: //cap:info[cap:severity = 'Severe' or cap:severity = 'Extreme']
    matches: [flood.xml, storm.xml, wildfire-1.1.xml]
  - title: Act now
    query: //cap:info[cap:urgency = 'Immediate' and (cap:certainty = 'Observed' or cap:certainty = 'Likely')]
    matches: [storm.xml, wildfire-1.1.xml]
  - title: Floods, whatever the language
    query: //cap:info[contains(cap:event, 'lood') or contains(cap:event, 'ochwasser')]
    matches: [flood.xml]
  - title: Real public alerts only, no tests or exercises
    query: /cap:alert[cap:status = 'Actual']
    matches: [flood.xml, storm.xml, storm-cancelled.xml, wildfire-1.1.xml]
  - title: What was cancelled
    query: /cap:alert[cap:msgType = 'Cancel']
    matches: [storm-cancelled.xml]
  - title: One warning service
    query: /cap:alert[cap:sender = 'alerts@weather.morven.example']
    matches: [monthly-test.xml, storm.xml, storm-cancelled.xml]
