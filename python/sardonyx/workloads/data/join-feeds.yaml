about: Items of many channels in the order of their time, and joins of pairs of them
source: Hong et al., "Massively multi-query join processing in publish/subscribe systems", SIGMOD 2007, section 6
language: xscl
documents: {channels: 418, channel_skew: 1, repeats: 0.01, seconds: 30}
queries:
  joins: {value_joins: 4, zipf: 0.8, same_name: 0.5}
  windows: {value_joins: 4, zipf: 0.8, same_name: 0.5, followed_by: 0.5, window: 604800}
values:
  title: &words
    words: [council, approves, new, budget, storm, closes, harbour, team, wins, final, prices, rise, after, strike, talks,
            begin, climate, plan, museum, opens, phone, review, market, falls, election, results, expected, officials,
            report, week, year, company, government, first, two, plans, million, people, city, school, road, bridge, river,
            island, train, flight, hotel, garden, kitchen, recipe, summer, winter, letter, reader, answer, question,
            history, science, space, energy, water, forest, animal, doctor, patient, study, children, music, film, theatre,
            book, author, prize, exhibition, photograph, software, release, update, error, screen, network]
    count: [4, 9]
  description: {<<: *words, count: [8, 20]}
