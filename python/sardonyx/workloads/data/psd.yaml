about: Entries of a protein sequence database, with the bushy queries of XPush; not recursive, 7 levels
source: Gupta and Suciu, "Stream processing of XPath queries with predicates", SIGMOD 2003, section 7
dtds: [psd.dtd]
documents:
  doc_depth: 7
  max_repeats: 4
  value_skew: 0.6
  implied: 0.6
  repeats:
    {ProteinEntry: [1, 1], reference: [1, 4], author: [2, 9], keyword: [2, 10], feature: [2, 6], superfamily: [1, 2],
     contents: [0, 1]}
records: [ProteinEntry]
queries:
  bushy-1.15: {depth: 7, wildcard: 0.1, descendant: 0.1, predicates: 1.15, branches: 1, conjunction: 1,
               even_values: true}
  bushy-10.45: {depth: 7, wildcard: 0.1, descendant: 0.1, predicates: 10.45, branches: 1, conjunction: 1,
                even_values: true}
values:
  ProteinDatabase/@id: [PIR-PSD]
  ProteinDatabase/@release: ["70.03"]
  ProteinDatabase/@date: [09-Nov-2001]
  ProteinEntry/@id: &entry {format: "{}{}{}", parts: [[A, B, C, D, E, F, H, I, J, K, L, N, O, P, Q, R, S, T], [10, 999],
                                                      [A, B, C, H, M, R, S, U]]}
  header/uid: *entry
  accession: &accession {format: "{}{:05d}", parts: [[A, S, I, JC, T, B, PC], [1, 30000]]}
  refinfo/@refid: *accession
  accinfo/@label: &label {format: "{}{}", parts: [[A, B, E, M, R, S], [A, E, L, S, V]]}
  feature/@label: *label
  created_date: &date {format: "{:02d}-{}-{}", parts: [[1, 28], [Jan, Feb, Mar, Apr, May, Jun, Jul, Aug, Sep, Oct, Nov,
                                                                 Dec], [1980, 2001]]}
  seq-rev_date: *date
  txt-rev_date: *date
  name: {format: "{} {} {}", parts: [[cytochrome, hemoglobin, insulin, ferredoxin, histone, keratin, actin, myosin,
                                   ubiquitin, trypsin, collagen, elastase, kinesin, tubulin, calmodulin, albumin],
                                  [alpha chain, beta chain, precursor, "[validated]", c, H4, isoform 1, isoform 2],
                                  [1, 400]]}
  organism/source: &species [human, mouse, rat, bovine, chicken, pig, rabbit, horse, sheep, dog, fruit fly, yeast,
                             Escherichia coli, Bacillus subtilis, maize, rice, spinach, tobacco, zebra fish, goat]
  common: *species
  formal: [Homo sapiens, Mus musculus, Rattus norvegicus, Bos primigenius taurus, Gallus gallus, Sus scrofa domestica,
           Oryctolagus cuniculus, Equus caballus, Ovis orientalis aries, Canis lupus familiaris, Drosophila melanogaster,
           Saccharomyces cerevisiae, Escherichia coli, Bacillus subtilis, Zea mays, Oryza sativa, Spinacia oleracea,
           Nicotiana tabacum, Danio rerio, Capra aegagrus hircus]
  author: {format: "{}, {}.{}.", parts: [[Adams, Baker, Chen, Dayhoff, Evans, Fischer, Green, Huang, Ito, Jones, Kim,
                                          Lee, Matsubara, Nakamura, Olsen, Park, Quinn, Rao, Smith, Tanaka, Ueda, Vogel,
                                          Wang, Xu, Young, Zhang], [A, C, E, G, H, J, K, L, M, R, S, T],
                                         [B, D, F, L, M, P, W]]}
  citation: [J. Biol. Chem., Proc. Natl. Acad. Sci. U.S.A., Nature, Biochemistry, Eur. J. Biochem., FEBS Lett.,
             J. Biochem., Nucleic Acids Res., Science, Cell, J. Mol. Biol., Gene, EMBO J., J. Bacteriol.]
  volume: {format: "{}", parts: [[1, 400]]}
  year: {format: "{}", parts: [[1960, 2001]]}
  pages: {format: "{}-{}", parts: [[1, 4999], [5000, 9999]]}
  reference/title: &title
    words: [amino, acid, sequence, of, the, gene, structure, complete, primary, cloning, expression, in, protein, human,
            heart, liver, from, nucleotide, and, characterization, analysis, evolution, region, cDNA]
    count: [5, 12]
  title: *title
  status: [experimental, predicted, preliminary, tentative, translated from GB/EMBL/DDBJ]
  mol-type: [protein, DNA, mRNA, nucleic acid]
  exp-source: {format: "strain {}{}", parts: [[BALB/c, K-12, S288C, "168", C57BL], ["", "-1", "-2"]]}
  seq-spec: {format: "{}-{}", parts: [[1, 99], [100, 999]]}
  db: [MUID, GB, NID, PIDN, PID, EMBL, DDBJ]
  xref/uid: {format: "{}", parts: [[60000000, 60199999]]}
  contents: [annotation, composition, peptide map, "X-ray crystallography, 2.0 angstroms"]
  note: *title
  introns: {format: "{}/{}", parts: [[1, 400], [1, 3]]}
  superfamily: {format: "{} {}", parts: [[cytochrome c, globin, insulin, histone, actin, trypsin, kinase, keratin],
                                         [homology, family, type]]}
  keyword: [acetylated amino end, ATP, calcium binding, chromoprotein, disulfide bond, DNA binding, electron transfer,
            glycoprotein, heme, hormone, hydrolase, iron, lipoprotein, membrane protein, metalloprotein, mitochondrion,
            nucleus, oxidoreductase, oxygen carrier, phosphoprotein, polymorphism, respiratory chain, thiol protease,
            transferase, transmembrane protein, zinc]
  feature-type: [product, domain, modified-site, binding-site, active-site, disulfide-bonds, region, cleavage-site]
  description: {format: "{} ({})", parts: [[heme, heme iron, phosphate, zinc, calcium, acetylated amino end, substrate,
                                            carbohydrate, signal sequence], [Cys, His, Gly, Ser, Met, Asn, Thr, Lys]]}
  length: {format: "{}", parts: [[40, 1200]]}
  summary/type: [complete, fragment, fragments]
  sequence:
    words: [MGDVEKGKKIFI, MKCSQCHTVEKG, GKHKTGPNLHGL, FGRKTGQAPGYS, YTAANKNKGIIW, GEDTLMEYLENP, KKYIPGTKMIFV]
    count: [3, 12]
