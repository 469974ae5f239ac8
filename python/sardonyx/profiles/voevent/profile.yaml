title: Astronomical events (VOEvent)
about: Observatories and satellites announce bursts, flares and supernovae in VOEvent packets.

# Only the outermost element has a namespace; all others have none.
namespaces:
  voe: ["http://www.ivoa.net/xml/VOEvent/v2.0", "http://www.ivoa.net/xml/VOEvent/v1.1"]

document:
  id: /voe:VOEvent/@ivorn
  time: [/voe:VOEvent/Who/Date, //ISOTime]
  title: [/voe:VOEvent/Why/Inference/Name, /voe:VOEvent/What/Description, /voe:VOEvent/Description, /voe:VOEvent/@ivorn]

display:
  - label: Role
    path: /voe:VOEvent/@role
  - label: Author
    path: [/voe:VOEvent/Who/Author/shortName, /voe:VOEvent/Who/AuthorIVORN]
  - label: Observed
    path: /voe:VOEvent/WhereWhen//ISOTime
    type: time
  - label: Right ascension
    path: //AstroCoords[contains(@coord_system_id, 'FK5') or contains(@coord_system_id, 'ICRS')]/Position2D/Value2/C1
    unit: //Position2D/@unit
  - label: Declination
    path: //AstroCoords[contains(@coord_system_id, 'FK5') or contains(@coord_system_id, 'ICRS')]/Position2D/Value2/C2
    unit: //Position2D/@unit
  - label: Error radius
    path: //Position2D/Error2Radius
    unit: //Position2D/@unit

examples:
  - title: Observations only, no tests
    query: /voe:VOEvent[@role = 'observation']
    matches: [burst.xml, nova.xml]
  - title: Bursts of high significance
    query: //Param[@name = 'Burst_Signif' and @value > 20]
    matches: [burst.xml]
  - title: Everything from one telescope
    query: /voe:VOEvent[starts-with(@ivorn, 'ivo://wideeye.example/')]
    matches: [nova.xml]
  - title: Positions known to better than a tenth of a degree
    query: //Position2D/Error2Radius[. < 0.1]
    matches: [nova.xml]
