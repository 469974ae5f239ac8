-- Sardonyx inside PostgreSQL: a document that is inserted is matched, and its notifications are stored, in the same
-- transaction. `sardonyx relational install` runs this file, and may run it again. It checks first that no name here
-- belongs to an object of the user's; the file itself does not.
--
--   document -> matching_subscriptions() -> notification, pg_notify
--
-- All documents of one INSERT or COPY are matched together, which is several times faster than one by one.
--
-- The tables `subscription`, `document`, `notification` and `dead_letter` are those of the store. `condition`,
-- `range_filter` and `condition_filter` hold what subscriptions ask for; `sardonyx relational register` fills them.

-- Where nodes of documents lie, as /order/{namespace}item/@sku. Two transactions that meet a new one at the same time
-- both add it: a unique text would let one of them wait for the other, and fail in REPEATABLE READ.
CREATE TABLE IF NOT EXISTS tag_path (
    tag_path integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    text text COLLATE "C" NOT NULL,
    last_name text COLLATE "C" GENERATED ALWAYS AS (substring(text FROM '[^/@}]*$')) STORED
);
-- Hash indexes, since an entry of a B-tree has at most 2,704 bytes. They replace the B-trees of an older installation.
DO $$ DECLARE
    outdated regclass;
BEGIN
    FOR outdated IN
        SELECT c.oid FROM pg_index AS i JOIN pg_class AS c ON c.oid = i.indexrelid JOIN pg_am AS a ON a.oid = c.relam
        WHERE i.indrelid = 'tag_path'::regclass AND c.relname IN ('tag_path_text', 'tag_path_last_name')
            AND a.amname = 'btree'
    LOOP
        EXECUTE format('DROP INDEX %s', outdated);
    END LOOP;
END $$;
CREATE INDEX IF NOT EXISTS tag_path_text ON tag_path USING hash (text);
CREATE INDEX IF NOT EXISTS tag_path_last_name ON tag_path USING hash (last_name);

-- The linear paths of subscriptions as regular expressions over tag paths. These are slow, so only those tag paths are
-- compared that have the same last name ('' is any) and are LIKE `names`, all names in their order.
CREATE TABLE IF NOT EXISTS path_pattern (
    path integer PRIMARY KEY,
    last_name text COLLATE "C" NOT NULL,
    names text COLLATE "C" NOT NULL,
    pattern text NOT NULL,
    selects_text boolean NOT NULL
);
CREATE INDEX IF NOT EXISTS path_pattern_last_name ON path_pattern (last_name);
CREATE INDEX IF NOT EXISTS path_pattern_selects_text ON path_pattern (path) WHERE selects_text;

-- Which linear paths select the nodes of which tag path. Found once for each new one of either.
CREATE TABLE IF NOT EXISTS path_match (
    tag_path integer NOT NULL,
    path integer NOT NULL,
    use text COLLATE "C" NOT NULL,
    PRIMARY KEY (tag_path, use, path)
);

-- How PostgreSQL decides a subscription whose conditions are not enough; null where it cannot.
CREATE TABLE IF NOT EXISTS verification (
    number integer PRIMARY KEY,
    xpath text
);

-- Documents that were inserted while the tables of matching had `applied_version`, and the store a later one. They wait
-- for the subscriptions that changed in between, of which none had a number above `last_subscription`.
CREATE TABLE IF NOT EXISTS sardonyx_unmatched (
    documents bigint[] NOT NULL,
    applied_version bigint NOT NULL,
    store_version bigint NOT NULL,
    last_subscription bigint NOT NULL
);

-- One row that only a change of subscriptions updates. The service also updates the row of `store` for other reasons.
CREATE TABLE IF NOT EXISTS sardonyx_last_change (version bigint PRIMARY KEY);
INSERT INTO sardonyx_last_change SELECT version FROM store WHERE NOT EXISTS (SELECT FROM sardonyx_last_change);

-- The transaction that made a notification is part of a listener's position.
-- ALTER TABLE would wait for all readers even if the column is there.
DO $$ BEGIN
    IF NOT EXISTS (
        SELECT 1 FROM pg_attribute WHERE attrelid = 'notification'::regclass AND attname = 'transaction'
    ) THEN
        ALTER TABLE notification ADD COLUMN transaction xid8 NOT NULL DEFAULT pg_current_xact_id();
    END IF;
END $$;
CREATE INDEX IF NOT EXISTS notification_transaction ON notification (transaction, number);
-- In a database that was restored on another server, those of the old one may be in the future.
UPDATE notification SET transaction = DEFAULT WHERE transaction >= pg_snapshot_xmax(pg_current_snapshot());

-- Texts here have no backslashes, except for E'...': a session may read them in the way of old versions.

-- The bytes of a document as XML, whatever encoding they declare.
CREATE OR REPLACE FUNCTION document_content(payload bytea) RETURNS xml LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    start text;
    encoding text;
    source text;
    content xml;
    entity text[];
    literal_parts text;
BEGIN
    IF substring(payload FROM 1 FOR 3) = decode('efbbbf', 'hex') THEN
        payload := substring(payload FROM 4);
    END IF;
    start := encode(substring(payload FROM 1 FOR 200), 'escape');
    IF start ~ '^[[:space:]]*[[{]' THEN
        RAISE invalid_xml_document USING MESSAGE = 'JSON found, but in-database matching reads only XML: '
            || 'publish JSON through the service or a Store, with the setting limits.json_documents';
    END IF;
    encoding := substring(
        start FROM '^<[?]xml[^>]*[[:space:]]encoding[[:space:]]*=[[:space:]]*["'']([A-Za-z0-9._-]+)["'']'
    );
    -- Names of XML that PostgreSQL does not know.
    encoding := CASE lower(encoding)
        WHEN 'us-ascii' THEN 'UTF8' WHEN 'ascii' THEN 'UTF8' WHEN 'gb2312' THEN 'GBK' WHEN 'ibm866' THEN 'WIN866'
        WHEN 'ks_c_5601-1987' THEN 'UHC' ELSE regexp_replace(encoding, '^cp(?=125[0-8]$)', 'windows-', 'i')
    END;
    source := convert_from(payload, coalesce(encoding, 'UTF8'));
    content := xmlparse(DOCUMENT source);
    -- To xpath() the text of an entity is no text node. So an entity is written out if that means the same everywhere.
    IF strpos(source, '<!ENTITY') > 0 THEN
        literal_parts := ARRAY(SELECT (regexp_matches(source, '<![[]CDATA[[].*?]]>', 'g'))[1])::text;
        FOR entity IN
            SELECT regexp_matches(
                regexp_replace(source, '<!--.*?-->', '', 'g'),
                '<!ENTITY[[:space:]]+([^%[:space:]]+)[[:space:]]+(?:"([^"]*)"|''([^'']*)'')', 'g'
            )
        LOOP
            entity := ARRAY['&' || entity[1] || ';', coalesce(entity[2], entity[3])];
            CONTINUE WHEN strpos(literal_parts, entity[1]) > 0 OR entity[1] ~ '^&(amp|lt|gt|quot|apos);'
                OR entity[2] ~ '[<%]|&(?!#|amp;|lt;|gt;|quot;|apos;)|&#0*(9|10|13|38|60);|&#x0*([9aAdD]|26|3[cC]);';
            source := replace(source, entity[1], replace(replace(replace(
                entity[2], '"', '&quot;'), '''', '&apos;'), '>', '&gt;'));
        END LOOP;
        content := xmlparse(DOCUMENT source);
    END IF;
    IF strpos(source, '<![CDATA[') = 0 OR source ~ '<!ENTITY[^"''>]*("[^"]*|''[^'']*)<![[]CDATA' THEN
        RETURN content;
    END IF;
    -- To libxml2 a CDATA section is a text node of its own, whereas XPath joins it with the text around it. So the
    -- sections are written as escaped text, unless something that only looks like the start of one is in the way.
    IF strpos(source, '<!--') > 0 OR strpos(substr(source, 2), '<?') > 0 THEN
        IF xpath_exists('(//comment() | //processing-instruction())[contains(., "<![CDATA[")]', content) THEN
            RETURN content;
        END IF;
    END IF;
    RETURN xmlparse(DOCUMENT (
        SELECT string_agg(CASE
            WHEN p.place = p.pieces THEN p.piece
            WHEN p.opening = 0 THEN p.piece || ']]>'
            ELSE left(p.piece, p.opening - 1) || replace(replace(replace(replace(
                substr(p.piece, p.opening + 9), '&', '&amp;'), '<', '&lt;'), '>', '&gt;'), ']', '&#93;')
        END, '' ORDER BY p.place)
        FROM (
            SELECT k.piece, k.place, strpos(k.piece, '<![CDATA[') AS opening, count(*) OVER () AS pieces
            FROM unnest(string_to_array(source, ']]>')) WITH ORDINALITY AS k (piece, place)
        ) AS p
    ));
END
$$;

-- number() as the core reads it; null for what is no number. A plain cast would take 'NaN', and fail for '' and '1e999'.
CREATE OR REPLACE FUNCTION xpath_number(value text) RETURNS double precision LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    parts text[];
    digits text;
    -- The number is 0.digits times ten to this power.
    power numeric;
    magnitude numeric;
BEGIN
    IF value !~ E'^[ \t\r\n]*[-+]?([0-9]+([.][0-9]*)?|[.][0-9]+)([eE][-+]?[0-9]+)?[ \t\r\n]*$' THEN
        RETURN NULL;
    ELSIF length(value) < 200 AND value !~ '[eE][-+]?[0-9]{3}' THEN
        RETURN btrim(value, E' \t\r\n')::double precision + 0.0;
    END IF;
    parts := regexp_match(btrim(value, E' \t\r\n'), '^([-+]?)([0-9]*)[.]?([0-9]*)[eE]?([-+]?)0*([0-9]*)$');
    digits := ltrim(parts[2] || parts[3], '0');
    power := length(digits) - length(parts[3]) + (parts[4] || '0' || left(parts[5], 12))::numeric;
    IF digits = '' OR power < -330 THEN
        RETURN 0.0;
    END IF;
    -- Of the digits beyond those that a double can depend on, it only counts whether any is not zero.
    digits := left(digits, 800) || (substr(digits, 801) ~ '[1-9]')::integer;
    magnitude := ('0.' || digits || 'e' || least(power, 310))::numeric;
    IF magnitude * 2::numeric ^ 1075 <= 1 THEN
        RETURN 0.0;
    ELSIF magnitude >= 2::numeric ^ 1024 - 2::numeric ^ 970 THEN
        RETURN (parts[1] || 'Infinity')::double precision;
    END IF;
    RETURN (parts[1] || magnitude)::double precision;
END
$$;

-- How `condition.value` writes a number: by its bits.
CREATE OR REPLACE FUNCTION number_key(value double precision) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT '#' || ('x' || encode(float8send(value), 'hex'))::bit(64)::bigint
$$;

-- The numbers of tag paths, in their order; those that no document had before are compared with all linear paths.
CREATE OR REPLACE FUNCTION tag_path_numbers(texts text[]) RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
    numbers integer[];
BEGIN
    FOR attempt IN 1..2 LOOP
        SELECT array_agg(t.tag_path ORDER BY given.place) INTO numbers
        FROM unnest(texts) WITH ORDINALITY AS given (text, place)
        CROSS JOIN LATERAL (SELECT * FROM tag_path AS k WHERE k.text = given.text COLLATE "C" LIMIT 1) AS t;
        EXIT WHEN cardinality(numbers) = cardinality(texts);
        IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            -- It fails, to be tried again, if this transaction cannot see the latest linear paths.
            PERFORM FROM matching_state FOR SHARE;
        END IF;
        -- Whoever registers subscriptions takes the same lock, and then sees these tag paths.
        PERFORM pg_advisory_xact_lock_shared(:paths_lock);
        WITH added AS (
            INSERT INTO tag_path (text) SELECT DISTINCT given.text FROM unnest(texts) AS given (text)
            WHERE NOT EXISTS (SELECT FROM tag_path AS k WHERE k.text = given.text COLLATE "C")
            RETURNING tag_path, text, last_name
        )
        INSERT INTO path_match (tag_path, path, use)
        SELECT a.tag_path, l.path, l.use
        FROM (
            SELECT coalesce(k.last_name, '') AS last_name, array_agg(k.tag_path) AS tag_paths,
                array_agg(k.text) AS texts
            FROM added AS k GROUP BY GROUPING SETS ((k.last_name), ())
        ) AS e
        CROSS JOIN LATERAL (SELECT * FROM path_pattern AS k WHERE k.last_name = e.last_name OFFSET 0) AS p
        -- Pattern by pattern, so that each is compiled once and not for every tag path.
        CROSS JOIN LATERAL (
            SELECT * FROM unnest(e.tag_paths, e.texts) AS k (tag_path, text)
            WHERE k.text LIKE p.names AND k.text ~ p.pattern OFFSET 0
        ) AS a
        JOIN linear_path AS l ON l.path = p.path;
    END LOOP;
    RETURN numbers;
END
$$;

-- The subscriptions with a delay, as they are now and, with negative numbers, as they were.
CREATE OR REPLACE VIEW delayed_subscription AS
SELECT number, subscription_id, version, 9223372036854775807 AS until_version, endpoint, delay_seconds
FROM subscription WHERE delay_seconds IS NOT NULL
UNION ALL
SELECT -number, subscription_id, version, until_version, endpoint, delay_seconds FROM former_subscription;

-- The nodes of a document: where they lie, and their string-values. Of one that cannot be read it has a row with the
-- kind of the fault and, as value, what is wrong.
CREATE OR REPLACE FUNCTION document_nodes(payload bytea, selected text)
RETURNS TABLE (tag_path text, value text, kind text) LANGUAGE plpgsql AS $$
DECLARE
    node record;
    element_paths text[] := '{}';
    step text;
    content xml;
    markup text;
BEGIN
    content := document_content(payload);
    IF position('<!DOCTYPE'::bytea IN payload) > 0 THEN
        markup := regexp_replace(content::text, '<![[]CDATA[[].*?]]>', '', 'g');
        markup := regexp_replace(markup, '<!--.*?-->', '', 'g');
        markup := regexp_replace(markup, '<[?].*?[?]>', '', 'g');
        -- libxml2 hides the entities that `document_content` has not written out.
        RETURN QUERY
        SELECT NULL::text, format(
            CASE WHEN u.name IN (
                SELECT regexp_matches(markup, '<!ENTITY[[:space:]]+([^%[:space:]]+)[[:space:]]+["'']', 'g')
            ) THEN 'in-database matching cannot expand the entity ''%s'': expand it first, or use Store.publish'
            ELSE 'the text of the entity ''%s'' is not in the document' END, u.name[1]
        ), 'unread_entity'
        FROM regexp_matches(
            regexp_replace(markup, '<!ENTITY([^"''>]|"[^"]*"|''[^'']*'')*>', '', 'g'),
            '&([^#;&<>="''[:space:]]+);', 'g'
        ) AS u (name)
        WHERE u.name[1] NOT IN ('amp', 'lt', 'gt', 'quot', 'apos')
        LIMIT 1;
        IF FOUND THEN
            RETURN;
        END IF;
        -- Of the default attributes of a DTD, it adds only those that declare namespaces.
        RETURN QUERY
        SELECT NULL::text, format(
            'in-database matching cannot add the DTD''s default for the attribute ''%s'' of ''%s'': '
            'write the attribute into the document, or use Store.publish', a.name[1], l.list[1]
        ), 'unsupported'
        FROM regexp_matches(
            markup, '<!ATTLIST[[:space:]]+([^[:space:]"''>]+)([[:space:]](?:[^"''>]|"[^"]*"|''[^'']*'')*)>', 'g'
        ) AS l (list)
        CROSS JOIN LATERAL regexp_matches(
            l.list[2], '([^[:space:]"'']+)[[:space:]]+(?:[A-Z]+|(?:NOTATION[[:space:]]+)?[(][^)]*[)])'
            '[[:space:]]+(?:#FIXED[[:space:]]+)?(?:"[^"]*"|''[^'']*'')', 'g'
        ) AS a (name)
        WHERE a.name[1] !~ '^xmlns(:|$)'
            AND xpath_exists(format('//*[name() = "%s"][not(@*[name() = "%s"])]', l.list[1], a.name[1]), content)
        LIMIT 1;
        IF FOUND THEN
            RETURN;
        END IF;
    END IF;
    FOR node IN
        SELECT * FROM XMLTABLE(selected PASSING content COLUMNS
            depth integer PATH 'count(ancestor::*)', is_element boolean PATH 'boolean(self::*)',
            uri text PATH 'namespace-uri(.)', name text PATH 'local-name(.)', value text PATH 'string(.)')
    LOOP
        step := CASE WHEN node.uri <> '' THEN '{' || node.uri || '}' || node.name ELSE node.name END;
        IF node.is_element THEN
            tag_path := coalesce(element_paths[node.depth], '') || '/' || step;
            element_paths[node.depth + 1] := tag_path;
        ELSIF node.name <> '' THEN
            tag_path := element_paths[node.depth] || '/@' || step;
        ELSE
            tag_path := element_paths[node.depth] || '/text()';
        END IF;
        value := coalesce(node.value, '');
        RETURN NEXT;
    END LOOP;
EXCEPTION
    -- Whoever inserts a document does not have to know about XML: what cannot be read is told.
    WHEN invalid_xml_document OR invalid_xml_content THEN
        RETURN QUERY VALUES (NULL, SQLERRM, 'not_well_formed');
    WHEN character_not_in_repertoire OR untranslatable_character OR invalid_parameter_value OR undefined_object THEN
        RETURN QUERY VALUES (NULL, SQLERRM, 'encoding');
END
$$;

-- A document for xpath(). libxml2 compares an element with a text by a hash of the first two characters, which is
-- wrong if markup comes before the second. Nobody compares with texts that start with indentation.
CREATE OR REPLACE FUNCTION sardonyx_verifiable(document_id text, payload bytea, filters bigint[])
RETURNS xml LANGUAGE plpgsql AS $$
DECLARE
    content xml := document_content(payload);
BEGIN
    IF xpath_exists(
        '//*[* or comment() or processing-instruction()][not(. = string(.))][normalize-space(substring(., 1, 1))]',
        content
    ) THEN
        RAISE WARNING 'sardonyx: an element of document % has markup before its second character, so filters may miss it',
            quote_literal(document_id)
            USING HINT = 'Compare string(a) in place of the element a, or use Store.publish.';
    END IF;
    -- libxml2 may round a fraction of over 15 digits to the other side of a bound. Every filter that reads text as a
    -- number has a guard that replaces the plus sign (rewrite/libxml2/numbers.rs).
    IF content::text ~ '[>"'']\s*[-+]?(?=[0-9]*[.][0-9]*([eE][-+]?[0-9]+)?\s*[<"''])[0-9.]{17}' THEN
        IF EXISTS (SELECT FROM verification AS k WHERE k.number = ANY (filters) AND k.xpath LIKE '%''+'', ''0%') THEN
            RAISE WARNING 'sardonyx: document % has a fraction of over 15 digits, which filters may round wrongly',
                quote_literal(document_id) USING HINT = 'Write at most 15 digits, or use Store.publish.';
        END IF;
    -- It reads 1.1e2 as a little more than 110. Only the comparison of nodes with a constant makes up for that.
    ELSIF content::text ~ '[>"'']\s*[-+]?([0-9]*[.][0-9]+[eE][-+]?|[0-9]+[eE]-)[0-9]+\s*[<"'']' THEN
        IF EXISTS (SELECT FROM verification AS k WHERE k.number = ANY (filters) AND k.xpath LIKE '%''+'', ''00''%') THEN
            RAISE WARNING 'sardonyx: document % has a fraction with an exponent, which filters may round wrongly',
                quote_literal(document_id) USING HINT = 'Compare the node itself with a constant, or use Store.publish.';
        END IF;
    END IF;
    RETURN content;
END
$$;

-- What xpath() says of a boolean expression: 'true', 'false', or the error that it raises.
CREATE OR REPLACE FUNCTION xpath_answer(expression text, content xml) RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
    detail text;
BEGIN
    RETURN (xpath(expression, content))[1];
EXCEPTION WHEN OTHERS THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
    RETURN concat_ws(': ', SQLERRM, nullif(detail, ''));
END
$$;

-- The matches of stored documents: the numbers of subscriptions, those with a delay or all others. Where `kind` is not
-- null, the row is a dead letter: of the document if `number` is null, and else of one subscription. An error of one
-- subscription is such a row if `is_careful`, which takes longer, and else an error of all.
CREATE OR REPLACE FUNCTION find_matches(documents bigint[], is_delayed boolean, is_careful boolean)
RETURNS TABLE (document bigint, number bigint, kind text, message text)
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET jit = off
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
#variable_conflict use_column
DECLARE
    selected text := CASE WHEN EXISTS (SELECT 1 FROM path_pattern WHERE selects_text)
        THEN '//*|//@*|//text()' ELSE '//*|//@*' END;
    owners bigint[];
    tags text[];
    texts text[];
    kinds text[];
    readable bigint[];
    numbers integer[];
    first_kind integer := CASE WHEN is_delayed THEN 2 ELSE 0 END;
BEGIN
    SELECT array_agg(d.number), array_agg(n.tag_path), array_agg(n.value), array_agg(n.kind)
    INTO owners, tags, texts, kinds
    FROM document AS d CROSS JOIN LATERAL document_nodes(d.payload, selected) AS n
    WHERE d.number = ANY (documents);
    IF array_remove(kinds, NULL) <> '{}' THEN
        RETURN QUERY SELECT v.document, NULL::bigint, v.kind, v.text
        FROM unnest(owners, kinds, texts) AS v (document, kind, text) WHERE v.kind IS NOT NULL;
        SELECT array_agg(v.document), array_agg(v.tag), array_agg(v.text) INTO owners, tags, texts
        FROM unnest(owners, kinds, tags, texts) AS v (document, kind, tag, text) WHERE v.kind IS NULL;
    END IF;
    IF owners IS NULL THEN
        RETURN;
    END IF;
    readable := ARRAY(SELECT DISTINCT v.document FROM unnest(owners) AS v (document));
    numbers := tag_path_numbers(tags);

    -- A subquery with OFFSET is a look-up for each row before it: the planner does not turn it into a scan of all rows.
    RETURN QUERY
    WITH node AS MATERIALIZED (
        SELECT * FROM unnest(owners, numbers, texts) AS v (document, tag_path, text)
    ), satisfying AS (
        -- What the documents satisfy of the conditions that there are; 0 is what every document does.
        SELECT v.document, c.condition, c.stream, c.signature FROM node AS v
        CROSS JOIN LATERAL (SELECT * FROM condition AS k WHERE k.value = ('=' || v.text) COLLATE "C" OFFSET 0) AS c
        CROSS JOIN LATERAL (
            SELECT FROM path_match AS p WHERE p.tag_path = v.tag_path AND p.use = '=' AND p.path = c.path OFFSET 0
        ) AS m
        WHERE octet_length(v.text) <= 200
        UNION ALL
        SELECT v.document, c.condition, c.stream, c.signature FROM node AS v
        CROSS JOIN LATERAL (
            SELECT p.path FROM path_match AS p WHERE p.tag_path = v.tag_path AND p.use = '#' OFFSET 0
        ) AS m
        CROSS JOIN LATERAL (
            SELECT * FROM condition AS k
            WHERE k.value = number_key(xpath_number(v.text)) COLLATE "C" AND k.path = m.path OFFSET 0
        ) AS c
        UNION ALL
        SELECT v.document, c.condition, c.stream, c.signature FROM (SELECT DISTINCT document, tag_path FROM node) AS v
        CROSS JOIN LATERAL (
            SELECT p.path FROM path_match AS p WHERE p.tag_path = v.tag_path AND p.use = '' OFFSET 0
        ) AS m
        CROSS JOIN LATERAL (SELECT * FROM condition AS k WHERE k.value = '' AND k.path = m.path OFFSET 0) AS c
        UNION ALL
        SELECT v.document, c.condition, c.stream, c.signature FROM unnest(readable) AS v (document)
        CROSS JOIN LATERAL (SELECT * FROM condition AS k WHERE k.value = '' AND k.path = 0 OFFSET 0) AS c
    ), satisfied AS MATERIALIZED (
        SELECT DISTINCT s.document, s.condition, s.signature FROM satisfying AS s
        WHERE s.stream = '' OR s.stream = (
            SELECT '/' || d.stream FROM document AS d WHERE d.number = s.document AND d.stream <> ''
        )
        UNION ALL
        SELECT v.document, 0, 0 FROM unnest(readable) AS v (document)
    ), slot AS MATERIALIZED (
        SELECT v.document, m.path, min(n.value) AS least, max(n.value) AS greatest FROM node AS v
        CROSS JOIN LATERAL (
            SELECT p.path FROM path_match AS p WHERE p.tag_path = v.tag_path AND p.use = '<' OFFSET 0
        ) AS m
        CROSS JOIN LATERAL (SELECT xpath_number(v.text) AS value OFFSET 0) AS n
        WHERE n.value IS NOT NULL
        GROUP BY v.document, m.path
        UNION ALL
        SELECT v.document, 0, 0.0, 0.0 FROM unnest(readable) AS v (document)
    ), own AS MATERIALIZED (
        -- One row for each document: joins by document would compare all of them with all.
        SELECT f.document, array_agg(f.condition ORDER BY f.condition) FILTER (WHERE f.path IS NULL) AS conditions,
            array_agg(f.condition) FILTER (WHERE f.signature > 0) AS first_conditions,
            array_agg(f.signature) FILTER (WHERE f.signature > 0) AS signatures,
            array_agg(f.path) FILTER (WHERE f.path IS NOT NULL) AS paths,
            array_agg(f.least) FILTER (WHERE f.path IS NOT NULL) AS least,
            array_agg(f.greatest) FILTER (WHERE f.path IS NOT NULL) AS greatest
        FROM (
            SELECT s.document, s.condition, s.signature, NULL::integer AS path, NULL::double precision AS least,
                NULL::double precision AS greatest
            FROM satisfied AS s
            UNION ALL
            SELECT s.document, NULL, NULL, s.path, s.least, s.greatest FROM slot AS s
        ) AS f
        GROUP BY f.document
    ), bounded AS MATERIALIZED (
        -- Where a document has no number on a path, the bounds are null, and nothing compares with them.
        SELECT o.document, s.condition, o.least[p.at_1] AS l1, o.greatest[p.at_1] AS g1, o.least[p.at_2] AS l2,
            o.greatest[p.at_2] AS g2, o.least[p.at_3] AS l3, o.greatest[p.at_3] AS g3, o.least[p.at_4] AS l4,
            o.greatest[p.at_4] AS g4
        FROM own AS o CROSS JOIN LATERAL unnest(o.first_conditions, o.signatures) AS s (condition, signature)
        CROSS JOIN LATERAL (
            SELECT array_position(o.paths, k.path_1) AS at_1, array_position(o.paths, k.path_2) AS at_2,
                array_position(o.paths, k.path_3) AS at_3, array_position(o.paths, k.path_4) AS at_4
            FROM signature AS k WHERE k.signature = s.signature OFFSET 0
        ) AS p
    ), candidate AS MATERIALIZED (
        SELECT b.document, f.number, v.verify FROM bounded AS b CROSS JOIN (VALUES (0), (1)) AS v (verify)
        CROSS JOIN LATERAL (
            SELECT * FROM range_filter AS r WHERE r.verify = v.verify + first_kind AND r.condition = b.condition
                AND r.least_1 <= b.g1 AND r.most_1 >= b.l1 AND r.least_2 <= b.g2 AND r.most_2 >= b.l2
                AND r.least_3 <= b.g3 AND r.most_3 >= b.l3 AND r.least_4 <= b.g4 AND r.most_4 >= b.l4 OFFSET 0
        ) AS f
        UNION ALL
        SELECT o.document, f.number, v.verify FROM own AS o CROSS JOIN LATERAL unnest(o.conditions) AS s (condition)
        CROSS JOIN (VALUES (0), (1)) AS v (verify)
        CROSS JOIN LATERAL (
            SELECT * FROM condition_filter AS c
            WHERE c.verify = v.verify + first_kind AND c.condition_1 = s.condition OFFSET 0
        ) AS f
        WHERE f.condition_2 = ANY (o.conditions) AND f.condition_3 = ANY (o.conditions)
            AND f.condition_4 = ANY (o.conditions) AND f.condition_5 = ANY (o.conditions)
            AND f.condition_6 = ANY (o.conditions) AND f.condition_7 = ANY (o.conditions)
            AND f.condition_8 = ANY (o.conditions)
    ), undecided AS (
        SELECT c.document, array_agg(DISTINCT c.number) AS numbers FROM candidate AS c WHERE c.verify = 1
        GROUP BY c.document
    )
    SELECT c.document, c.number::bigint, NULL, NULL FROM candidate AS c WHERE c.verify = 0
    UNION ALL
    SELECT u.document, n.number::bigint,
        CASE WHEN a.answer IS NULL THEN 'unsupported' WHEN a.answer <> 'true' THEN 'evaluation' END,
        CASE WHEN a.answer IS NULL THEN 'only a process of Sardonyx can decide this one'
            -- How an expression gives up (rewrite/libxml2/numbers.rs).
            WHEN a.answer LIKE '%Unregistered function%'
            THEN 'xpath() cannot read several numbers with a plus sign; only a process of Sardonyx can decide this one'
            WHEN a.answer <> 'true' THEN a.answer END
    FROM undecided AS u
    CROSS JOIN LATERAL (
        SELECT sardonyx_verifiable(k.document_id, k.payload, u.numbers::bigint[]) AS content FROM document AS k
        WHERE k.number = u.document OFFSET 0
    ) AS d
    CROSS JOIN LATERAL unnest(u.numbers) AS n (number)
    CROSS JOIN LATERAL (SELECT k.xpath FROM verification AS k WHERE k.number = n.number OFFSET 0) AS v
    CROSS JOIN LATERAL (
        SELECT CASE WHEN is_careful THEN xpath_answer(v.xpath, d.content)
            ELSE (xpath(v.xpath, d.content))[1]::text END AS answer OFFSET 0
    ) AS a
    WHERE a.answer IS DISTINCT FROM 'false';
END
$$;

-- The same, but a document or a subscription that makes it fail is a dead letter, and stops no others.
CREATE OR REPLACE FUNCTION matching_subscriptions(documents bigint[], is_delayed boolean, is_careful boolean)
RETURNS TABLE (document bigint, number bigint, kind text, message text) LANGUAGE plpgsql AS $$
DECLARE
    one bigint;
BEGIN
    IF NOT is_delayed AND NOT EXISTS (SELECT 1 FROM subscription WHERE area IS NOT NULL)
        AND NOT EXISTS (SELECT 1 FROM subscription WHERE once_per IS NOT NULL) THEN
        RETURN QUERY SELECT * FROM find_matches(documents, is_delayed, is_careful);
        RETURN;
    END IF;
    RETURN QUERY
    SELECT m.document, m.number, coalesce(m.kind, a.kind), coalesce(m.message, a.message)
    FROM find_matches(documents, is_delayed, is_careful) AS m
    LEFT JOIN LATERAL (
        SELECT 'unsupported' AS kind, CASE WHEN k.area IS NULL THEN 'only the service applies once_per'
            ELSE 'only the service can compare areas' END || '; publish the document there' AS message
        FROM (
            SELECT s.area, s.once_per FROM subscription AS s WHERE m.number > 0 AND s.number = m.number
            UNION ALL
            SELECT f.area, f.once_per FROM former_subscription AS f WHERE m.number < 0 AND f.number = -m.number
        ) AS k
        WHERE k.area IS NOT NULL OR k.once_per IS NOT NULL OFFSET 0
    ) AS a ON true;
EXCEPTION
    -- No document is to blame for these: a conflict, a lock that did not come in time, a full disk, missing rights.
    WHEN transaction_rollback OR invalid_transaction_state OR object_not_in_prerequisite_state OR operator_intervention
        OR insufficient_resources OR system_error OR syntax_error_or_access_rule_violation THEN
        RAISE;
    WHEN OTHERS THEN
        IF NOT is_careful THEN
            RETURN QUERY SELECT * FROM matching_subscriptions(documents, is_delayed, true);
        ELSIF cardinality(documents) = 1 THEN
            RETURN QUERY VALUES (documents[1], NULL::bigint, 'evaluation', SQLERRM);
        ELSE
            FOREACH one IN ARRAY documents LOOP
                RETURN QUERY SELECT * FROM matching_subscriptions(ARRAY[one], is_delayed, false);
            END LOOP;
        END IF;
END
$$;

-- The subscriptions, as they are now, that a stored document satisfies. It makes no notifications.
CREATE OR REPLACE FUNCTION notifications_of(document bigint) RETURNS TABLE (subscription_id text) LANGUAGE plpgsql AS $$
DECLARE
    matched text[];
    undecided text[];
BEGIN
    SELECT array_agg(s.subscription_id) FILTER (WHERE m.kind IS NULL),
        array_agg(s.subscription_id) FILTER (WHERE m.kind IS NOT NULL)
    INTO matched, undecided
    FROM (VALUES (false), (true)) AS v (is_delayed)
    CROSS JOIN LATERAL matching_subscriptions(ARRAY[notifications_of.document], v.is_delayed, false) AS m
    JOIN subscription AS s ON s.number = m.number;
    IF undecided IS NOT NULL THEN
        RAISE WARNING 'sardonyx: subscriptions that are undecided for document number %, and left out: %, such as %',
            document, cardinality(undecided), quote_literal(undecided[1]);
    END IF;
    RETURN QUERY SELECT unnest(matched);
END
$$;

CREATE OR REPLACE FUNCTION sardonyx_note_change() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    UPDATE sardonyx_last_change SET version = NEW.version;
    RETURN NULL;
END
$$;

-- It runs with the rights of whoever installed it, so that others need only those to insert documents.
CREATE OR REPLACE FUNCTION publish_document() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET plan_cache_mode = force_generic_plan SET jit = off
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
DECLARE
    part bigint[];
    told bigint;
    -- A transaction that has sent a NOTIFY cannot be prepared.
    notifies boolean := coalesce(nullif(current_setting('sardonyx.notify', true), ''), 'on');
    queued bigint;
    earliest bigint;
    -- The version of the tables of matching; null unless they lack a new or changed subscription.
    applied bigint;
    last_subscription bigint;
    doubtful record;
    letters bigint := 0;
    first_letter text;
BEGIN
    IF TG_OP = 'UPDATE' THEN
        RAISE feature_not_supported USING MESSAGE = format(
            'sardonyx: the payload of document %L cannot be changed, because only an INSERT is matched', OLD.document_id
        ), HINT = 'Insert it under a new document_id, or delete the document and insert it again.';
    END IF;
    -- A process of Sardonyx that publishes has matched its documents already.
    IF current_setting('sardonyx.is_publishing', true) = 'yes'
        AND coalesce(current_setting('sardonyx.publishing_schema', true), '') IN ('', TG_TABLE_SCHEMA) THEN
        RETURN NULL;
    END IF;
    -- Notifications that the service has queued come first. At a stricter isolation level, taking them could fail.
    IF current_setting('transaction_isolation') = 'read committed' THEN
        FOR queued IN SELECT number FROM notification_batch ORDER BY number LOOP
            WITH taken AS (DELETE FROM notification_batch WHERE number = queued RETURNING *)
            INSERT INTO notification (document, document_id, subscription_id, endpoint)
            SELECT t.document, d.document_id, i.id, (SELECT endpoint FROM subscription WHERE subscription_id = i.id)
            FROM taken AS t JOIN document AS d ON d.number = t.document,
                json_array_elements_text(t.subscription_ids::json) WITH ORDINALITY AS i (id, place)
            ORDER BY i.place;
        END LOOP;
    ELSE
        BEGIN
            -- It fails, to be tried again, if this transaction cannot see a change of subscriptions that has committed.
            PERFORM FROM sardonyx_last_change FOR SHARE SKIP LOCKED;
            RAISE SQLSTATE 'SX000';  -- It releases the lock, which would block such changes.
        EXCEPTION WHEN SQLSTATE 'SX000' THEN
            NULL;
        END;
    END IF;
    SELECT s.version, CASE WHEN (SELECT max(k.version) FROM subscription AS k) > m.version THEN m.version END,
        (SELECT max(k.number) FROM subscription AS k)
    INTO earliest, applied, last_subscription FROM store AS s, matching_state AS m;
    FOR doubtful IN
        SELECT i.document_id, i.payload FROM inserted AS i
        WHERE encode(substring(i.payload FROM 1 FOR 200), 'escape')
            ~* '^<[?]xml[^>]*[[:space:]]encoding[[:space:]]*=[[:space:]]*["''](?!utf-?8|us-ascii|ascii)'
    LOOP
        BEGIN
            IF length(doubtful.payload, 'UTF8') < octet_length(doubtful.payload) THEN
                RAISE WARNING 'sardonyx: document % looks like UTF-8, but is read in the encoding that it declares',
                    quote_literal(doubtful.document_id)
                    USING HINT = 'Convert an xml value with format(''%s'', value), which drops the declaration.';
            END IF;
        EXCEPTION WHEN character_not_in_repertoire THEN
            NULL;  -- It is not UTF-8.
        END;
    END LOOP;
    FOR part IN
        -- At most a thousand documents and some megabytes at a time.
        SELECT array_agg(i.number ORDER BY i.number) FROM (
            SELECT number, sum(octet_length(payload) + 4000) OVER (ORDER BY number) / 4000000 AS part FROM inserted
        ) AS i GROUP BY i.part ORDER BY i.part
    LOOP
        WITH found AS MATERIALIZED (
            SELECT * FROM matching_subscriptions(part, false, false) AS m
            WHERE applied IS NULL OR NOT EXISTS (
                SELECT FROM subscription AS k WHERE k.number = m.number AND k.version > applied OFFSET 0
            )
        ), letter AS (
            INSERT INTO dead_letter (document, document_id, stream, subscription_id, kind, message)
            SELECT f.document, d.document_id, d.stream, s.subscription_id, f.kind, f.message
            FROM found AS f
            CROSS JOIN LATERAL (
                SELECT k.document_id, k.stream FROM document AS k WHERE k.number = f.document OFFSET 0
            ) AS d
            LEFT JOIN LATERAL (SELECT * FROM subscription AS k WHERE k.number = f.number OFFSET 0) AS s ON true
            -- A subscription may have been removed a moment ago.
            WHERE f.kind IS NOT NULL AND (f.number IS NULL OR s.number IS NOT NULL)
            ORDER BY f.document, s.subscription_id
            RETURNING document_id, message
        ), notified AS (
            INSERT INTO notification (document, document_id, subscription_id, endpoint)
            SELECT f.document, d.document_id, s.subscription_id, s.endpoint
            FROM found AS f
            CROSS JOIN LATERAL (SELECT k.document_id FROM document AS k WHERE k.number = f.document OFFSET 0) AS d
            CROSS JOIN LATERAL (SELECT * FROM subscription AS k WHERE k.number = f.number OFFSET 0) AS s
            WHERE f.kind IS NULL ORDER BY f.document, s.subscription_id
            RETURNING document
        )
        SELECT count(pg_notify(:channel, n.document::text)::text), letters + (SELECT count(*) FROM letter),
            coalesce(first_letter, (SELECT format('%L: %s', l.document_id, l.message) FROM letter AS l LIMIT 1))
        INTO told, letters, first_letter
        FROM (SELECT DISTINCT document FROM notified) AS n WHERE notifies;
        IF applied IS NOT NULL THEN
            INSERT INTO sardonyx_unmatched VALUES (part, applied, earliest, last_subscription);
        END IF;
    END LOOP;
    IF letters > 0 THEN
        RAISE WARNING 'sardonyx: new dead letters: %; the first is of document %', letters, first_letter
            USING HINT = 'See the table dead_letter.';
    END IF;
    -- Subscriptions with a delay are not matched here: `match_waiting` does it for many documents. Some may have got
    -- their delay since the first statement above, so this is the last one.
    INSERT INTO waiting_document (document, first_version, last_version, due_at)
    SELECT i.number, earliest, s.version, clock_timestamp() + make_interval(secs => d.least_delay)
    FROM store AS s, LATERAL (
        SELECT least(
            (SELECT min(delay_seconds) FROM subscription WHERE delay_seconds IS NOT NULL),
            (SELECT min(delay_seconds) FROM former_subscription WHERE delay_seconds IS NOT NULL)
        ) AS least_delay
    ) AS d, inserted AS i
    -- A trigger of the user's may have removed the document.
    CROSS JOIN LATERAL (SELECT FROM document AS k WHERE k.number = i.number OFFSET 0) AS stored
    WHERE d.least_delay IS NOT NULL;
    RETURN NULL;
END
$$;

-- Makes the notifications of the documents in `sardonyx_unmatched` whose subscriptions have reached the tables of matching.
-- `sardonyx.relational.update` calls it last, with the lock that `sardonyx_unmatched_committed` takes. So it must not wait
-- for a document that another transaction has locked. Such documents stay for the next call, and it returns their count.
CREATE OR REPLACE FUNCTION sardonyx_match_unmatched() RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET jit = off AS $$
DECLARE
    places tid[];
    waiting record;
    skipped bigint[] := '{}';
    told bigint;
    notifies boolean := coalesce(nullif(current_setting('sardonyx.notify', true), ''), 'on');
BEGIN
    -- With nothing to do, it works in a read-only transaction, too.
    IF NOT EXISTS (SELECT FROM sardonyx_unmatched WHERE store_version <= (SELECT version FROM matching_state)) THEN
        RETURN 0;
    END IF;
    places := ARRAY(
        SELECT ctid FROM sardonyx_unmatched WHERE store_version <= (SELECT version FROM matching_state)
        FOR UPDATE SKIP LOCKED
    );
    FOR waiting IN
        -- Documents that wait for the same subscriptions are matched together, in parts as in `publish_document`.
        SELECT array_agg(i.number ORDER BY i.number) AS documents, i.applied_version, i.store_version,
            i.last_subscription, i.is_free
        FROM (
            SELECT d.number, u.applied_version, u.store_version, u.last_subscription, f.number IS NOT NULL AS is_free,
                sum(d.bytes + 4000) OVER (ORDER BY d.number) / 4000000 AS part
            FROM sardonyx_unmatched AS u CROSS JOIN LATERAL unnest(u.documents) AS n (number)
            CROSS JOIN LATERAL (
                SELECT k.number, octet_length(k.payload) AS bytes FROM document AS k WHERE k.number = n.number OFFSET 0
            ) AS d
            LEFT JOIN LATERAL (
                SELECT k.number FROM document AS k WHERE k.number = d.number OFFSET 0 FOR KEY SHARE SKIP LOCKED
            ) AS f ON true
            WHERE u.ctid = ANY (places)
        ) AS i
        GROUP BY i.applied_version, i.store_version, i.last_subscription, i.is_free, i.part ORDER BY min(i.number)
    LOOP
        IF NOT waiting.is_free THEN
            skipped := skipped || waiting.documents;
            CONTINUE;
        END IF;
        WITH found AS MATERIALIZED (
            SELECT m.document, d.document_id, d.stream, s.subscription_id, s.endpoint, m.kind, m.message
            FROM (VALUES (false), (true)) AS v (is_delayed)
            CROSS JOIN LATERAL matching_subscriptions(waiting.documents, v.is_delayed, false) AS m
            CROSS JOIN LATERAL (SELECT * FROM subscription AS k WHERE k.number = m.number OFFSET 0) AS s
            CROSS JOIN LATERAL (
                SELECT k.document_id, k.stream FROM document AS k WHERE k.number = m.document OFFSET 0
            ) AS d
            WHERE s.version > waiting.applied_version AND s.number <= waiting.last_subscription
                -- `match_waiting` has the subscriptions that had a delay when the document came.
                AND NOT EXISTS (
                    SELECT FROM delayed_subscription AS k WHERE k.subscription_id = s.subscription_id
                        AND k.version <= waiting.store_version AND k.until_version > waiting.store_version
                )
                -- A subscription that was changed after the document came may have been matched at once.
                AND NOT EXISTS (
                    SELECT FROM notification AS k
                    WHERE k.document = m.document AND k.subscription_id = s.subscription_id OFFSET 0
                )
        ), letter AS (
            INSERT INTO dead_letter (document, document_id, stream, subscription_id, kind, message)
            SELECT f.document, f.document_id, f.stream, f.subscription_id, f.kind, f.message FROM found AS f
            WHERE f.kind IS NOT NULL AND NOT EXISTS (
                SELECT FROM dead_letter AS k WHERE k.document = f.document AND k.subscription_id = f.subscription_id
            )
            ORDER BY f.document, f.subscription_id
        ), notified AS (
            INSERT INTO notification (document, document_id, subscription_id, endpoint)
            SELECT f.document, f.document_id, f.subscription_id, f.endpoint FROM found AS f
            WHERE f.kind IS NULL ORDER BY f.document, f.subscription_id
            RETURNING document
        )
        SELECT count(pg_notify(:channel, n.document::text)::text) INTO told
        FROM (SELECT DISTINCT document FROM notified) AS n WHERE notifies;
    END LOOP;
    -- An INSERT would call this function again at the commit.
    WITH kept AS (
        SELECT u.ctid AS place, array_agg(n.number) AS documents
        FROM sardonyx_unmatched AS u CROSS JOIN LATERAL unnest(u.documents) AS n (number)
        WHERE u.ctid = ANY (places) AND n.number IN (SELECT unnest(skipped)) GROUP BY u.ctid
    ), shortened AS (
        UPDATE sardonyx_unmatched AS u SET documents = k.documents FROM kept AS k WHERE u.ctid = k.place
    )
    DELETE FROM sardonyx_unmatched WHERE ctid = ANY (ARRAY(SELECT unnest(places) EXCEPT SELECT place FROM kept));
    RETURN cardinality(skipped);
END
$$;

-- An update cannot see the waiting documents of an open transaction. With the lock, either the update commits first and
-- the documents are matched here, or they commit first and the update finds them.
CREATE OR REPLACE FUNCTION sardonyx_unmatched_committed() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(:unmatched_lock);
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        -- It fails, to be tried again, if this transaction cannot see an update that has committed.
        PERFORM FROM matching_state FOR SHARE SKIP LOCKED;
    ELSIF NEW.store_version <= (SELECT version FROM matching_state) THEN
        PERFORM sardonyx_match_unmatched();
    END IF;
    RETURN NULL;
END
$$;

-- Makes the notifications of subscriptions whose delay is over, for all documents since their last time; returns how
-- many. Call it again and again, by cron or pg_cron for example.
CREATE OR REPLACE FUNCTION match_waiting() RETURNS bigint LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET jit = off
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
DECLARE
    part bigint[];
    due double precision[];
    -- A transaction that has sent a NOTIFY cannot be prepared.
    notifies boolean := coalesce(nullif(current_setting('sardonyx.notify', true), ''), 'on');
    total bigint := 0;
BEGIN
    due := ARRAY(SELECT DISTINCT delay_seconds FROM sardonyx_held_notification WHERE due_at <= (SELECT clock_timestamp()));
    IF EXISTS (SELECT 1 FROM waiting_document WHERE due_at <= clock_timestamp()) THEN
        due := due || (SELECT min(delay_seconds) FROM delayed_subscription);
    ELSIF cardinality(due) = 0 THEN
        RETURN 0;
    END IF;
    FOR part IN
        SELECT array_agg(i.document ORDER BY i.document) FROM (
            SELECT w.document, sum(w.bytes + 4000) OVER (ORDER BY w.document) / 4000000 AS part FROM (
                -- After a change of the subscriptions documents wait until the tables of matching know of it.
                -- Those that somebody is about to delete wait, too: he and we would wait for each other.
                SELECT k.document, d.bytes
                FROM waiting_document AS k CROSS JOIN LATERAL (
                    SELECT octet_length(o.payload) AS bytes FROM document AS o WHERE o.number = k.document
                    OFFSET 0 FOR KEY SHARE SKIP LOCKED
                ) AS d
                WHERE k.last_version <= (SELECT version FROM matching_state)
                FOR UPDATE OF k SKIP LOCKED
            ) AS w
        ) AS i GROUP BY i.part ORDER BY i.part
    LOOP
        WITH found AS MATERIALIZED (
            SELECT m.document, m.kind, m.message, s.subscription_id, s.version, s.endpoint, s.delay_seconds
            FROM matching_subscriptions(part, true, false) AS m
            CROSS JOIN LATERAL (SELECT * FROM waiting_document AS k WHERE k.document = m.document OFFSET 0) AS w
            LEFT JOIN LATERAL (SELECT * FROM delayed_subscription AS k WHERE k.number = m.number OFFSET 0) AS s ON true
            -- Those that were in force when the document came.
            WHERE m.number IS NULL OR (s.version <= w.last_version AND s.until_version > w.first_version)
        ), letter AS (
            INSERT INTO dead_letter (document, document_id, stream, subscription_id, kind, message)
            SELECT DISTINCT f.document, d.document_id, d.stream, f.subscription_id, f.kind, f.message
            FROM found AS f CROSS JOIN LATERAL (
                SELECT k.document_id, k.stream FROM document AS k WHERE k.number = f.document OFFSET 0
            ) AS d
            WHERE f.kind IS NOT NULL AND NOT EXISTS (
                SELECT 1 FROM dead_letter AS k
                WHERE k.document = f.document AND k.subscription_id IS NOT DISTINCT FROM f.subscription_id
            )
        )
        INSERT INTO sardonyx_held_notification (document, document_id, subscription_id, endpoint, delay_seconds, due_at)
        SELECT DISTINCT ON (f.document, f.subscription_id) f.document, d.document_id, f.subscription_id, f.endpoint,
            f.delay_seconds, least(d.received_at, now()) + make_interval(secs => f.delay_seconds)
        FROM found AS f CROSS JOIN LATERAL (
            SELECT k.document_id, k.received_at FROM document AS k WHERE k.number = f.document OFFSET 0
        ) AS d
        -- A subscription may have been matched at once, shortly before it got its delay.
        WHERE f.kind IS NULL AND NOT EXISTS (
            SELECT 1 FROM notification AS k WHERE k.document = f.document AND k.subscription_id = f.subscription_id
        )
        ORDER BY f.document, f.subscription_id, f.version;
        DELETE FROM waiting_document WHERE document = ANY (part);
    END LOOP;
    due := due || ARRAY(SELECT DISTINCT delay_seconds FROM sardonyx_held_notification WHERE due_at <= now());
    WITH free AS (
        -- As above, rows that another transaction is about to delete stay.
        SELECT h.ctid AS place FROM sardonyx_held_notification AS h CROSS JOIN LATERAL (
            SELECT FROM document AS o WHERE o.number = h.document OFFSET 0 FOR KEY SHARE SKIP LOCKED
        ) AS d
        WHERE h.subscription_id = ANY (ARRAY(
            SELECT DISTINCT subscription_id FROM sardonyx_held_notification WHERE delay_seconds = ANY (due)
        ))
    ), taken AS (
        DELETE FROM sardonyx_held_notification WHERE ctid = ANY (ARRAY(SELECT place FROM free)) RETURNING *
    ), notified AS (
        INSERT INTO notification (document, document_id, subscription_id, result, notification_id, endpoint)
        SELECT document, document_id, subscription_id, result, notification_id, endpoint
        FROM taken ORDER BY document, subscription_id
        RETURNING document
    )
    SELECT coalesce(sum(
        n.number + CASE WHEN notifies THEN 0 * length(pg_notify(:channel, n.document::text)::text) ELSE 0 END
    ), 0) INTO total FROM (SELECT document, count(*) AS number FROM notified GROUP BY document) AS n;
    -- Somebody may be matching a document right now that will wait for former subscriptions: these stay for a day.
    DELETE FROM former_subscription WHERE changed_at < now() - interval '1 day' AND until_version <= coalesce(
        (SELECT min(first_version) FROM waiting_document), 9223372036854775807
    );
    RETURN total;
END
$$;

-- Names mean the tables and functions beside these, whatever a caller's search_path and temporary tables are. The other
-- functions use only pg_catalog, and a setting would keep them from being inlined.
DO $$ DECLARE
    own text;
BEGIN
    FOREACH own IN ARRAY ARRAY[
        'tag_path_numbers(text[])', 'document_nodes(bytea, text)', 'find_matches(bigint[], boolean, boolean)',
        'matching_subscriptions(bigint[], boolean, boolean)', 'notifications_of(bigint)', 'publish_document()',
        'match_waiting()', 'sardonyx_match_unmatched()', 'sardonyx_unmatched_committed()', 'sardonyx_note_change()'
    ] LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path = %I, pg_temp', own, current_schema());
    END LOOP;
END $$;
-- Otherwise anybody could attach it to a table of his own, and make notifications.
REVOKE EXECUTE ON FUNCTION publish_document(), sardonyx_unmatched_committed(), sardonyx_note_change() FROM PUBLIC;

CREATE OR REPLACE TRIGGER publish_document AFTER INSERT ON document REFERENCING NEW TABLE AS inserted
FOR EACH STATEMENT EXECUTE FUNCTION publish_document();
CREATE OR REPLACE TRIGGER sardonyx_payload_updated AFTER UPDATE OF payload ON document
FOR EACH ROW WHEN (OLD.payload <> NEW.payload) EXECUTE FUNCTION publish_document();
-- Creating it waits for open changes of subscriptions, which may wait for this installation. So it is created only once.
DO $$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'store'::regclass AND tgname = 'sardonyx_note_change') THEN
        CREATE TRIGGER sardonyx_note_change AFTER UPDATE OF version ON store
        FOR EACH ROW EXECUTE FUNCTION sardonyx_note_change();
    END IF;
END $$;
DROP TRIGGER IF EXISTS sardonyx_unmatched_committed ON sardonyx_unmatched;
CREATE CONSTRAINT TRIGGER sardonyx_unmatched_committed AFTER INSERT ON sardonyx_unmatched DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION sardonyx_unmatched_committed();
