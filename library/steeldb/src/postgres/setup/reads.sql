-- The tables that nobody may have written between a transaction's snapshot and its commit.
--
-- A transaction reads its snapshot. If it then removes a table, it removes the present rows, and if it locks or renames
-- one, it takes its snapshot for the present. Its own locks show what it has read, by whichever view, trigger or function.
-- They can show more, depending on this replica's cached plans, so replicas do not compare what is reported here.

CREATE FUNCTION steeldb.own_locks(modes text[]) RETURNS SETOF oid SECURITY DEFINER BEGIN ATOMIC
    SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND relation >= 16384 AND mode = ANY (modes);
END;

-- A rollback to a savepoint gives up locks, so every table counts after one.
CREATE FUNCTION steeldb.tables_read() RETURNS oid[] RETURN ARRAY(
    SELECT steeldb.own_locks('{AccessShareLock, RowShareLock, RowExclusiveLock}')
    UNION SELECT oid FROM pg_class WHERE oid >= 16384 AND current_setting('steeldb.has_rolled_back')::bool
);

-- How rows are reached: by the name of their table as `steeldb.report_row` writes it, by its parents, by columns, and
-- by triggers that pass them on.
CREATE FUNCTION steeldb.names() RETURNS jsonb SET search_path = pg_catalog SET quote_all_identifiers = off RETURN (
    SELECT coalesce(jsonb_object_agg(oid || part, name), '{}') FROM pg_class t, LATERAL (
        SELECT '', oid::regclass::text
        UNION ALL SELECT ' parents', ARRAY(SELECT inhparent FROM pg_inherits WHERE inhrelid = t.oid ORDER BY 1)::text
        UNION ALL SELECT ' triggers', ARRAY(SELECT oid FROM pg_trigger WHERE tgrelid = t.oid AND NOT tgisinternal ORDER BY 1)::text
        UNION ALL SELECT ' ' || attnum, attname FROM pg_attribute WHERE attrelid = t.oid AND attnum > 0 AND NOT attisdropped
    ) names (part, name) WHERE oid >= 16384 AND relkind = 'r' AND relnamespace <> 'steeldb'::regnamespace
);

-- The keys that both have, with other values.
CREATE FUNCTION steeldb.changed_keys(before jsonb, after jsonb) RETURNS SETOF text BEGIN ATOMIC
    SELECT key FROM jsonb_each(before) WHERE value <> after -> key;
END;

-- Other commits know a table by its name in the snapshot.
CREATE FUNCTION steeldb.note_names() RETURNS void BEGIN ATOMIC
    SELECT local_set_config('steeldb.names', steeldb.names()::text, true) WHERE current_setting('steeldb.names') = '{}';
END;

CREATE FUNCTION steeldb.report_unchanged(relations oid[]) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    names jsonb := CASE WHEN relations <> '{}' THEN current_setting('steeldb.names') END;
    name text;
BEGIN
    FOR name IN SELECT names ->> relation::text FROM unnest(relations) relation WHERE names ? relation::text LOOP
        RAISE INFO USING ERRCODE = 'SD004', MESSAGE = steeldb.count_change(), TABLE = name;
    END LOOP;
END $$;

-- What changes when a table is rewritten, or loses a column.
CREATE FUNCTION steeldb.shapes(relations oid[]) RETURNS jsonb RETURN (
    SELECT coalesce(jsonb_object_agg(oid, ARRAY[
        relfilenode::int8, (SELECT count(*) FROM pg_attribute WHERE attrelid = t.oid AND attisdropped)
    ]), '{}') FROM pg_class t WHERE oid = ANY (relations) AND relkind = 'r'
);

-- These two surround a change of the schema.
CREATE FUNCTION steeldb.note_read() RETURNS void BEGIN ATOMIC
    SELECT steeldb.note_names();
    SELECT local_set_config('steeldb.read', steeldb.shapes(steeldb.tables_read())::text, true);
END;

CREATE FUNCTION steeldb.report_removed() RETURNS void BEGIN ATOMIC
    WITH before AS (SELECT * FROM jsonb_each_text(current_setting('steeldb.read')::jsonb))
    SELECT steeldb.report_unchanged(ARRAY(
        SELECT key::oid FROM (TABLE before EXCEPT SELECT * FROM jsonb_each_text(steeldb.shapes(ARRAY(SELECT key::oid FROM before)))) gone
    ));
END;

-- Follows a LOCK.
CREATE FUNCTION steeldb.note_locked() RETURNS void BEGIN ATOMIC
    SELECT steeldb.note_names();
    SELECT local_set_config('steeldb.locked',
        ARRAY(SELECT steeldb.own_locks('{ShareLock, ShareRowExclusiveLock, ExclusiveLock, AccessExclusiveLock}'))::text, true);
END;

-- Ends a transaction that has locked a table or changed the schema.
CREATE FUNCTION steeldb.report_locked_and_renamed() RETURNS void RETURN steeldb.report_unchanged(ARRAY(
    SELECT unnest(steeldb.tables_read()) INTERSECT (
        SELECT unnest(current_setting('steeldb.locked')::oid[])
        UNION SELECT split_part(key, ' ', 1)::oid FROM steeldb.changed_keys(current_setting('steeldb.names')::jsonb, steeldb.names()) key
    )
));
