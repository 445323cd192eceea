-- The statements with which a replica applies the rows of a commit to one table, and copies that table.
--
-- $1 has the texts of old rows, and $2 those of new ones. Triggers and rules are off, so foreign keys are checked here.

-- The columns of an index in its order, each put into the pattern.
CREATE FUNCTION steeldb.columns_of(relation oid, numbers int2[], pattern text, separator text) RETURNS text STABLE RETURN (
    SELECT string_agg(format(pattern, attname), separator ORDER BY place)
    FROM unnest(numbers) WITH ORDINALITY n (number, place) JOIN pg_attribute ON (attrelid, attnum) = (relation, number)
);

CREATE FUNCTION steeldb.primary_key(relation oid) RETURNS int2[] STABLE
    RETURN (SELECT conkey FROM pg_constraint WHERE conrelid = relation AND contype = 'p');

-- A partitioned table with its partitions, or any other alone.
CREATE FUNCTION steeldb.scope(relation oid) RETURNS text STABLE
    RETURN (SELECT CASE relkind WHEN 'p' THEN '' ELSE 'ONLY ' END || oid::regclass FROM pg_class WHERE oid = relation);

-- The condition that the row `other` refers to the row `side` by this foreign key.
CREATE FUNCTION steeldb.refers(key pg_constraint, side text, other text) RETURNS text STABLE RETURN (
    SELECT string_agg(format('%s.%I OPERATOR(%s.%s) %s.%I%s', side, parent.attname, oprnamespace::regnamespace, oprname,
        other, child.attname, CASE WHEN child.attcollation <> 0 THEN ' COLLATE ' || nullif(parent.attcollation, 0)::regcollation END), ' AND ')
    FROM unnest(key.confkey, key.conkey, key.conpfeqop) k (parent, child, operator)
    JOIN pg_attribute parent ON (parent.attrelid, parent.attnum) = (key.confrelid, k.parent)
    JOIN pg_attribute child ON (child.attrelid, child.attnum) = (key.conrelid, k.child)
    JOIN pg_operator ON pg_operator.oid = k.operator
);

-- Each of the last three gives a row if a foreign key is violated. A null says that there is no such statement.
CREATE FUNCTION steeldb.plan(name text, OUT deletion text, OUT deletion_of_few text, OUT updating text, OUT insertion text,
    OUT orphans_added text, OUT orphans_added_to_old text, OUT orphans_left text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    relation regclass := name;
    family oid[] := ARRAY(SELECT relation::oid UNION SELECT pg_partition_ancestors(relation)::oid);
    key int2[];
    is_unique bool;
    stored int2[];
    fixed int2[];
    settable int2[];
    found_by text;
    has_null text;
    candidates text;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = relation AND tgfoid = 'steeldb.report_row'::regproc) THEN
        RAISE wrong_object_type;
    END IF;
    SELECT columns, indisunique AND is_whole INTO key, is_unique
    FROM pg_index JOIN pg_class ON oid = indexrelid, LATERAL (SELECT (indkey::int2[])[:indnkeyatts - 1]) k (columns), LATERAL (
        -- A domain over an enum has no operator `=`.
        SELECT array_agg(attnum), bool_and(attnotnull) FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
        WHERE attrelid = relation AND attnum = ANY (columns) AND (typtype, typcategory) <> ('d', 'E')
    ) a (comparable, is_whole)
    WHERE indrelid = relation AND indpred IS NULL AND relam = (SELECT oid FROM pg_am WHERE amname = 'btree') AND columns <@ comparable
    ORDER BY indisprimary DESC, indisunique DESC, is_whole DESC, relname LIMIT 1;
    SELECT array_agg(attnum ORDER BY attnum), array_agg(attnum) FILTER (WHERE attidentity = 'a'),
        array_agg(attnum) FILTER (WHERE attidentity <> 'a')
    INTO stored, fixed, settable
    FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped AND attgenerated = '';
    found_by := concat(steeldb.columns_of(relation, key, 'x.%1$I = (u.old).%1$I AND ', ''), 'ROW(x.*)::text = u.text');

    -- The index does not find a row with a null in its key. That takes a scan.
    has_null := steeldb.columns_of(relation, key, '(u.old).%I IS NOT DISTINCT FROM NULL', ' OR ');
    deletion_of_few := format('DELETE FROM ONLY %1$s WHERE ctid = ANY (ARRAY(SELECT found.ctid FROM (SELECT text, '
        'text::%1$s AS old, count(*) FROM unnest($1) text GROUP BY text) u, '
        'LATERAL (SELECT ctid FROM ONLY %1$s x WHERE %2$s%3$s LIMIT u.count) found))', relation, found_by,
        CASE WHEN NOT is_unique THEN format(' UNION ALL SELECT ctid FROM ONLY %s x WHERE (%s) AND ROW(x.*)::text = u.text',
            relation, has_null) END);
    IF is_unique THEN
        deletion := deletion_of_few;
        deletion_of_few := NULL;
    ELSE
        candidates := format('SELECT ctid, ROW(x.*)::text AS text FROM ONLY %s x', relation);
        IF key IS NULL THEN
            deletion_of_few := NULL;
        ELSE
            candidates := format('SELECT x.* FROM (SELECT DISTINCT %1$s FROM unnest($1::%2$s[]) o) o, LATERAL (%3$s WHERE %4$s OFFSET 0) x '
                'UNION ALL %3$s WHERE (%5$s) AND EXISTS (SELECT FROM (SELECT text::%2$s AS old FROM unnest($1) text) u WHERE %6$s)',
                steeldb.columns_of(relation, ARRAY(SELECT DISTINCT unnest(key)), 'o.%I', ', '), relation, candidates,
                steeldb.columns_of(relation, key, 'x.%1$I = o.%1$I', ' AND '),
                steeldb.columns_of(relation, key, 'x.%I IS NOT DISTINCT FROM NULL', ' OR '), has_null);
        END IF;
        -- Each candidate is read once, and looked up. A join could be planned as a scan for each old row.
        deletion := format('DELETE FROM ONLY %1$s WHERE ctid = ANY (ARRAY(SELECT ctid FROM (SELECT ctid, count, '
            'row_number() OVER (PARTITION BY text) FROM (SELECT ctid, text, (SELECT jsonb_object_agg(text, count) FROM '
            '(SELECT text, count(*) FROM unnest($1) text GROUP BY text) u) ->> text AS count FROM '
            '(%2$s OFFSET 0) x OFFSET 0) x WHERE count IS NOT NULL) x WHERE row_number <= count::int8))', relation, candidates);
    END IF;
    -- An update in place does not disturb transactions that only refer to the row.
    IF is_unique AND settable IS NOT NULL THEN
        updating := format('UPDATE ONLY %1$s t SET %3$s FROM (SELECT (SELECT ctid FROM ONLY %1$s x WHERE %2$s), new FROM '
            '(SELECT text, text::%1$s AS old, next::%1$s AS new FROM unnest($1, $2) u (text, next) OFFSET 0) u OFFSET 0) u '
            'WHERE t.ctid = u.ctid%4$s', relation, found_by, steeldb.columns_of(relation, settable, '%1$I = (u.new).%1$I', ', '),
            steeldb.columns_of(relation, fixed, ' AND t.%1$I = (u.new).%1$I', ''));
    END IF;
    insertion := format('INSERT INTO %1$s %2$s OVERRIDING SYSTEM VALUE SELECT %3$s FROM unnest($2::%1$s[]) n', relation,
        '(' || steeldb.columns_of(relation, stored, '%I', ', ') || ')', steeldb.columns_of(relation, stored, 'n.%I', ', '));

    -- Under a key that is NOT VALID, an old row may stay the orphan that it was.
    SELECT string_agg(format('SELECT FROM unnest($2::%s[]) c WHERE %s', relation, is_orphan), ' UNION ALL ') FILTER (WHERE convalidated),
        string_agg(format('SELECT FROM (SELECT %2$s FROM unnest($2::%1$s[]) EXCEPT SELECT %2$s FROM unnest($1::%1$s[])) c WHERE %3$s',
            relation, steeldb.columns_of(conrelid, conkey, '%I', ', '), is_orphan), ' UNION ALL ') FILTER (WHERE NOT convalidated)
    INTO orphans_added, orphans_added_to_old
    FROM pg_constraint k, format('%s AND NOT EXISTS (SELECT FROM %s p WHERE %s OFFSET 0)',
        steeldb.columns_of(conrelid, conkey, 'c.%I IS NOT NULL', ' AND '), steeldb.scope(confrelid), steeldb.refers(k, 'p', 'c')) is_orphan
    WHERE contype = 'f' AND conparentid = 0 AND conrelid = ANY (family);
    SELECT string_agg(format('SELECT FROM (SELECT * FROM unnest($1::%s[]) o WHERE NOT EXISTS (SELECT FROM %s p WHERE %s '
        'OFFSET 0) OFFSET 0) o WHERE EXISTS (SELECT FROM %s c WHERE %s OFFSET 0)', relation, steeldb.scope(confrelid),
        steeldb.columns_of(confrelid, confkey, 'p.%1$I = o.%1$I', ' AND '), steeldb.scope(conrelid),
        steeldb.refers(k, 'o', 'c')), ' UNION ALL ')
    INTO orphans_left FROM pg_constraint k WHERE contype = 'f' AND conparentid = 0 AND confrelid = ANY (family);
END $$;

-- Each table, and the query for its rows in an order that depends only on their values.
CREATE FUNCTION steeldb.copies() RETURNS TABLE (name text, query text) STABLE BEGIN ATOMIC
    SELECT tgrelid::regclass::text, format('SELECT ROW(t.*)::text FROM ONLY %s t ORDER BY %s', tgrelid::regclass,
        coalesce(steeldb.columns_of(tgrelid, steeldb.primary_key(tgrelid), 't.%I', ', '), '1'))
    FROM pg_trigger WHERE tgfoid = 'steeldb.report_row'::regproc ORDER BY 1;
END;

-- A CHECK can depend on settings or on the names in an enum, so stored rows need not meet it. A copy is loaded without.
CREATE FUNCTION steeldb.enforce_checks(are_enforced bool) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog AS $$
BEGIN
    PERFORM steeldb.refuse_clients();
    UPDATE pg_class SET relchecks = checks * are_enforced::int
    FROM (SELECT conrelid, count(*) FROM pg_constraint WHERE contype = 'c' GROUP BY conrelid) c (relation, checks)
    WHERE oid = relation;
    UPDATE pg_constraint SET contype = CASE WHEN are_enforced THEN 'c' ELSE 'C' END WHERE contypid >= 16384 AND contype IN ('c', 'C');
END $$;
