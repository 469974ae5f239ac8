# By case: what a stream holds in the end, and the origins that lead to that. See `outcomes` in cases.py.

no profile:
  "6a69684cb190dcb0957a8a7a83e6569d": [post, line, posted archive, replay, correction in the console]
  "6a69684cb190dcb0957a8a7a83e6569d@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "": [prefilter]
  "issued-ids-0-N@": [record]

no profile, twice:
  "6a69684cb190dcb0957a8a7a83e6569d": [post, line, posted archive, replay, correction in the console]
  "6a69684cb190dcb0957a8a7a83e6569d@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "": [prefilter]
  "issued-ids-0-N@ issued-ids-0-N@": [record]

no profile, changed:
  "6a69684cb190dcb0957a8a7a83e6569d 6b3e2d3f0a3bdf14101ad381c3211b37": [post, line, posted archive, replay, correction in the console]
  "6a69684cb190dcb0957a8a7a83e6569d@ 6b3e2d3f0a3bdf14101ad381c3211b37@": [post as a form with a time]
  "given given!document_differs": [put, put archive]
  "given@ given!document_differs": [line with id]
  "file.xml file.xml#cbb00ba401c5e148": [file]
  "file.zip!/member.xml file.zip!/member.xml#cbb00ba401c5e148": [archive in folder]
  "dump.xml#0 dump.xml#0#cbb00ba401c5e148": [record in folder]
  "URL!/member.xml URL!/member.xml#cbb00ba401c5e148": [archive at url]
  "URL URL#cbb00ba401c5e148": [url]
  "": [prefilter]
  "issued-ids-0-N@ issued-ids-0-N@": [record]
  "given@ given#cbb00ba401c5e148@": [record with key]

no profile, envelope:
  "97e8f152dff6f4903e1af4358ba537a9": [post, line, posted archive, replay, correction in the console]
  "97e8f152dff6f4903e1af4358ba537a9@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "": [prefilter]
  "issued-ids-0-N@": [record]

other format:
  "6a69684cb190dcb0957a8a7a83e6569d": [post, line, posted archive, replay, correction in the console]
  "6a69684cb190dcb0957a8a7a83e6569d@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "URL/linked": [link]
  "": [inline, prefilter]
  "issued-ids-0-N@": [record]

stated id:
  "a": [post, line, posted archive, replay, correction in the console, prefilter]
  "a@": [post as a form with a time, file, archive in folder, record in folder, archive at url, url, link, inline, record]
  "given": [put, put archive]
  "given@": [line with id, record with key]

stated id, twice:
  "a": [post, line, posted archive, replay, correction in the console, prefilter]
  "a@": [post as a form with a time, file, archive in folder, record in folder, archive at url, url, link, inline, record]
  "given": [put, put archive]
  "given@": [line with id, record with key]

stated id, reused:
  "a a!document_differs": [post, line, posted archive]
  "a@ a!document_differs": [post as a form with a time]
  "given given!document_differs": [put, put archive]
  "given@ given!document_differs": [line with id]
  "a a!limit a!document_differs": [replay]
  "a a!limit": [correction in the console]
  "a@ a#aebe9ea9b6b1a0bd@": [file, archive in folder, record in folder, archive at url, url, link, inline, record]
  "a": [prefilter]
  "given@ given#aebe9ea9b6b1a0bd@": [record with key]

stated id, other sender:
  "1 1~c974f2ba50bd079c": [post, line, posted archive, replay, file, archive in folder, record in folder, archive at url, url, link]
  "1@ 1~c974f2ba50bd079c@": [post as a form with a time, record]
  "given given!document_differs": [put, put archive]
  "given@ given!document_differs": [line with id]
  "1 1!limit": [correction in the console]
  "": [inline]
  "1": [prefilter]
  "given@ given#1f0e3bf6fcc59189@": [record with key]

stated id, given too:
  "1 1~c974f2ba50bd079c": [post, line, posted archive, replay, file, archive in folder, record in folder, archive at url, url, link]
  "1@ 1~c974f2ba50bd079c@": [post as a form with a time, record, record with key]
  "1 1!document_differs": [put, put archive]
  "1@ 1!document_differs": [line with id]
  "1 1!limit": [correction in the console]
  "": [inline]
  "1": [prefilter]

stated id, profile added:
  "03655093d60d46da4dd993ee4c0ceb13": [post, line, posted archive]
  "03655093d60d46da4dd993ee4c0ceb13@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "a": [replay, correction in the console, prefilter]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "issued-ids-0-N@ a@": [record]

stated id of 990 bytes:
  "x*990 x*990!document_differs": [post, line, posted archive]
  "x*990@ x*990!document_differs": [post as a form with a time]
  "given given!document_differs": [put, put archive]
  "given@ given!document_differs": [line with id]
  "x*990 x*990!limit x*990!document_differs": [replay]
  "x*990 x*990!limit": [correction in the console]
  "bc9539373e939d9e@ bc9539373e939d9e#31e94afc370211b6@": [file, archive in folder, record in folder, archive at url, url, link, inline, record]
  "x*990": [prefilter]
  "given@ given#31e94afc370211b6@": [record with key]

stated id of 1200 bytes:
  "": [post, post as a form with a time, line, posted archive, replay, correction in the console]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "7e064e2a06be7fe9@": [file, archive in folder, record in folder, archive at url, url, link, inline, record]
  "x*1200": [prefilter]

given id of 990 bytes:
  "a a!document_differs": [post, line, posted archive]
  "a@ a!document_differs": [post as a form with a time]
  "x*990 x*990!document_differs": [put, put archive]
  "x*990@ x*990!document_differs": [line with id]
  "a a!limit a!document_differs": [replay]
  "a a!limit": [correction in the console]
  "a@ a#aebe9ea9b6b1a0bd@": [file, archive in folder, record in folder, archive at url, url, link, inline, record]
  "a": [prefilter]
  "x*990@ bc9539373e939d9e#aebe9ea9b6b1a0bd@": [record with key]

given id of 1000 bytes, envelope:
  "a b": [post, line, posted archive]
  "a@ b@": [post as a form with a time, file, archive in folder, record in folder, archive at url, url, link, record]
  "x*1000": [put, put archive]
  "x*1000@": [line with id, record with key]
  "3b1de8defc9924340f44b0bb17a39c9a": [replay, correction in the console]
  "excerpt@ a@ b@": [inline]
  "a": [prefilter]

envelope:
  "a b": [post, line, posted archive]
  "a@ b@": [post as a form with a time, file, archive in folder, record in folder, archive at url, url, link, record]
  "3b1de8defc9924340f44b0bb17a39c9a": [replay, correction in the console]
  "excerpt@ a@ b@": [inline]
  "a": [prefilter]
  "given given#1": [put, put archive]
  "given@ given#1@": [line with id, record with key]

envelope, unwrap false:
  "3b1de8defc9924340f44b0bb17a39c9a": [post, line, posted archive, replay, correction in the console]
  "3b1de8defc9924340f44b0bb17a39c9a@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "URL/linked": [link]
  "": [inline]
  "a": [prefilter]
  "issued-ids-0-N@": [record]

envelope, unwrapped later:
  "97e8f152dff6f4903e1af4358ba537a9": [post, line, posted archive, replay, correction in the console]
  "97e8f152dff6f4903e1af4358ba537a9@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml a@": [archive at url]
  "URL": [url]
  "URL/linked": [link]
  "excerpt@ a@": [inline]
  "a": [prefilter]
  "issued-ids-0-N@ a@": [record]

envelope, changed:
  "a b a!document_differs": [post, line, posted archive]
  "a@ b@ a!document_differs": [post as a form with a time]
  "3b1de8defc9924340f44b0bb17a39c9a d3492f9677227f976d81bc7760ea5e81": [replay, correction in the console]
  "a@ b@ a#aebe9ea9b6b1a0bd@": [file, archive in folder, record in folder, archive at url, url, link, record]
  "excerpt@ a@ b@ a#aebe9ea9b6b1a0bd@": [inline]
  "a": [prefilter]
  "given given#1 given!document_differs": [put, put archive]
  "given@ given#1@ given!document_differs": [line with id]
  "given@ given#1@ given#aebe9ea9b6b1a0bd@": [record with key]

envelope, no stated id:
  "c7b1916168e313468e7f4899d91c966c#07acb07d8479dd0b b": [post, line, posted archive]
  "c7b1916168e313468e7f4899d91c966c#07acb07d8479dd0b@ b@": [post as a form with a time]
  "c7b1916168e313468e7f4899d91c966c": [replay, correction in the console]
  "file.xml#07acb07d8479dd0b@ b@": [file]
  "file.zip!/member.xml#07acb07d8479dd0b@ b@": [archive in folder]
  "dump.xml#0#07acb07d8479dd0b@ b@": [record in folder]
  "URL!/member.xml#07acb07d8479dd0b@ b@": [archive at url]
  "URL#07acb07d8479dd0b@ b@": [url]
  "URL/linked#07acb07d8479dd0b@ b@": [link]
  "excerpt@ URL#07acb07d8479dd0b@ b@": [inline]
  "b": [prefilter]
  "issued-ids-0-N#07acb07d8479dd0b@ b@": [record]
  "given given#1": [put, put archive]
  "given@ given#1@": [line with id, record with key]

envelope, id of 1200 bytes:
  "": [post, post as a form with a time, line, posted archive]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "ce0524207ff1b672eee2741d6b37912f": [replay, correction in the console]
  "7e064e2a06be7fe9@": [file, archive in folder, record in folder, archive at url, url, link, record]
  "excerpt@ 7e064e2a06be7fe9@": [inline]
  "x*1200": [prefilter]

envelope, other format:
  "4f3e6ae51e33d26235de77aa79cae7f4": [post, line, posted archive, replay, correction in the console]
  "4f3e6ae51e33d26235de77aa79cae7f4@": [post as a form with a time]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "file.xml": [file]
  "file.zip!/member.xml": [archive in folder]
  "dump.xml#0": [record in folder]
  "URL!/member.xml": [archive at url]
  "URL": [url]
  "URL/linked": [link]
  "excerpt@": [inline]
  "": [prefilter]
  "issued-ids-0-N@": [record]

atom envelope:
  "a b": [post, line, posted archive]
  "a@ b@": [post as a form with a time, file, archive in folder, record in folder, link, inline, record]
  "4e81bf8daa8ae803956f82d41bef3db8": [replay, correction in the console]
  "b@ a@": [archive at url, url]
  "a": [prefilter]
  "given given#1": [put, put archive]
  "given@ given#1@": [line with id, record with key]

peppol envelope:
  "8b8a638bfad7e5ecc34fd1037165b498": [replay, correction in the console]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "1": [file, archive in folder, record in folder, archive at url, url, link, post, line, posted archive, prefilter]
  "": [inline]
  "1@": [post as a form with a time, record]

header:
  "S-7": [post, line, posted archive, file, archive in folder, archive at url, url, link, prefilter]
  "S-7@": [post as a form with a time, record]
  "given": [put, put archive]
  "given@": [line with id, record with key]
  "3c065fb8523db22979fddbfccc0adff2!limit 3c065fb8523db22979fddbfccc0adff2!not_well_formed": [replay]
  "3c065fb8523db22979fddbfccc0adff2!limit": [correction in the console]
  "dump.xml#0": [record in folder]
  "": [inline]

malformed:
  "41d07c79f8713dc08d38f54087eea72a!not_well_formed": [post, post as a form with a time, line, posted archive]
  "given!not_well_formed": [put, line with id, put archive, record with key]
  "41d07c79f8713dc08d38f54087eea72a!limit 41d07c79f8713dc08d38f54087eea72a!not_well_formed": [replay]
  "41d07c79f8713dc08d38f54087eea72a!limit": [correction in the console]
  "file.xml!not_well_formed": [file]
  "file.zip!/member.xml!not_well_formed": [archive in folder]
  "dump.xml#0!not_well_formed": [record in folder]  # 0.2.0 also lost the end of the dump, as dump.xml#1
  "URL!/member.xml!not_well_formed": [archive at url]
  "": [url, link, prefilter]
  "a@": [inline]
  "issued-ids-0-N!not_well_formed": [record]

malformed envelope:
  "61a0639b98e02c9ae772b4a785441f66!not_well_formed": [post, post as a form with a time, line, posted archive]
  "given!not_well_formed": [put, line with id, put archive, record with key]
  "61a0639b98e02c9ae772b4a785441f66!limit 61a0639b98e02c9ae772b4a785441f66!not_well_formed": [replay]
  "61a0639b98e02c9ae772b4a785441f66!limit": [correction in the console]
  "file.xml!not_well_formed": [file]
  "file.zip!/member.xml!not_well_formed": [archive in folder]
  "dump.xml#0!not_well_formed": [record in folder]  # 0.2.0 also lost the end of the dump, as dump.xml#1
  "URL!/member.xml!not_well_formed": [archive at url]
  "": [url, link, prefilter]
  "excerpt@ a@": [inline]
  "issued-ids-0-N!not_well_formed": [record]

too large:
  "5c2063b426dbd5cfda215772a5a3c5c5!limit": [post, post as a form with a time, line]
  "": [put, posted archive, put archive, archive at url, url, link, inline]
  "given!limit": [line with id, record with key]
  "a!limit a!limit": [replay]
  "a!limit": [correction in the console]
  "file.xml!limit": [file]
  "file.zip!/member.xml!limit": [archive in folder]
  "dump.xml#0!limit": [record in folder]
  "a": [prefilter]
  "issued-ids-0-N!limit": [record]

returns to earlier content:
  "a@ a#aebe9ea9b6b1a0bd@ a#7e0a7b0b877275f6@": [file, url, archive in folder]
  "a@ a#aebe9ea9b6b1a0bd@": [record]
  "given@ given#aebe9ea9b6b1a0bd@": [record with key]

entries:
  "1#78b1579e 2#af9ffe66@": [url]

entries, no profile:
  "1#78b1579e 2#af9ffe66@": [url]

entries, other profile:
  "1#1a5457f4": [url]

entry without id:
  "A#d2faf737": [url]

entry, id of 990 bytes:
  "bc9539373e939d9e#01bdd429": [url]

entry, changed:
  "1#78b1579e 1#9c4e55ec": [url]

entry, feed changed:
  "1#78b1579e": [url]
