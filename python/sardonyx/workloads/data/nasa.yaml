about: Descriptions of astronomical data sets, with the bushy queries of XPush; recursive, 8 levels
source: Gupta and Suciu, "Stream processing of XPath queries with predicates", SIGMOD 2003, section 7
dtds: [nasa.dtd]
documents:
  doc_depth: 8
  max_repeats: 3
  value_skew: 0.5
  implied: 0.7
  repeats: {altname: [1, 3], author: [1, 5], initial: [1, 2], keyword: [1, 6], field: [2, 8]}
queries:
  bushy-1.15: {depth: 8, wildcard: 0.1, descendant: 0.1, predicates: 1.15, branches: 1, conjunction: 1,
               even_values: true}
  bushy-10.45: {depth: 8, wildcard: 0.1, descendant: 0.1, predicates: 10.45, branches: 1, conjunction: 1,
               even_values: true}
values:
  dataset/@subject: [astronomy, astrometry, photometry, spectroscopy]
  altname: {format: "{}/{}", parts: [[I, II, III, IV, V, VI, VII], [1, 300]]}
  altname/@type: [ADC, CDS, brief]
  title: &title
    words: [Proper, Motions, of, Stars, in, the, Zone, Catalogue, Positions, Southern, Northern, Photometry, Radial,
            Velocities, Galaxies, Bright, Durchmusterung, Spectral, Survey, Clusters]
    count: [4, 9]
  para:
    words: [this, catalog, lists, the, positions, of, stars, observed, from, and, magnitudes, were, measured, with,
            errors, given, in, seconds, per, year, epoch, plates]
    count: [6, 30]
  lastName: [Spencer, Jackson, Abt, Biggs, Corbally, Eggen, Garrison, Houk, Jaschek, Kukarkin, Luyten, Morgan, Nassau,
             Oja, Perry, Roman, Sandage, Stephenson, Warren, Zwicky]
  initial: [A, B, C, D, E, F, G, H, J, K, L, M, N, P, R, S, T, W]
  journal/name: [Astron. J., Astrophys. J., Astron. Astrophys., Mon. Not. R. Astron. Soc., Astron. Nachr.,
                 Publ. Astron. Soc. Pac.]
  other/name: ["His Majesty's Stationery Office, London", Harvard College Observatory, Yale University Observatory,
               Lowell Observatory]
  field/name: {format: "{}{}", parts: [[RA, DE, mag, pm, e_pm, Sp, B-V, U-B, RV, n], ["", h, m, s, d, "2000"]]}
  publisher: ["???", Springer, Government Printing Office, University Press]
  city: ["???", London, Washington, Cambridge, New Haven, Paris, Heidelberg]
  volume: {format: "{}", parts: [[1, 250]]}
  pageno: {format: "{}", parts: [[1, 1500]]}
  year: {format: "{}", parts: [[1890, 1999]]}
  month: {format: "{}", parts: [[1, 12]]}
  day: {format: "{}", parts: [[1, 28]]}
  keywords/@parentListURL: ["http://example.org/keywords.html"]
  keyword: [Positional data, Proper motions, Photometry, Radial velocities, Spectroscopy, Parallaxes, Double stars,
            Variable stars, Galaxies, Nebulae, Clusters, Radio sources, Infrared, X-rays, Magnitudes]
  keyword/@xlink:href: {format: "{}.html", parts: [[Positional_data, Proper_motions, Photometry, Spectroscopy, Stars]]}
  units: [mag, arcsec, deg, km/s, s, yr, "arcsec/yr"]
  identifier: {format: "{}_{}.xml", parts: [[I, II, III, IV, V, VI, VII], [1, 300]]}
