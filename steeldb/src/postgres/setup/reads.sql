-- The tables that nobody may have written between a transaction's snapshot and its commit.
--
-- A transaction reads its snapshot. If it then removes a table, it removes the present rows, and if it has locked one,
-- it takes its snapshot for the present. Its own locks show what it has read, by whichever view, trigger or function.

CREATE FUNCTION steeldb.own_locks(modes text[]) RETURNS SETOF oid SECURITY DEFINER BEGIN ATOMIC
    SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND relation >= 16384 AND mode = ANY (modes);
END;

-- Which tables of a hierarchy are locked depends on each replica's caches, so one stands for all. A rollback to a
-- savepoint gives up locks, so every table counts after one.
CREATE FUNCTION steeldb.tables_read() RETURNS oid[] RETURN ARRAY(
    WITH RECURSIVE read (oid) AS (
        SELECT steeldb.own_locks('{AccessShareLock, RowShareLock, RowExclusiveLock}')
        UNION SELECT oid FROM pg_class WHERE oid >= 16384 AND current_setting('steeldb.has_rolled_back')::bool
        UNION SELECT relative FROM read JOIN (
            SELECT inhrelid, inhparent FROM pg_inherits UNION ALL SELECT inhparent, inhrelid FROM pg_inherits
        ) family (oid, relative) USING (oid)
    ) TABLE read
);

-- Other commits know a table by its name in the snapshot, written as `steeldb.report_row` does.
CREATE FUNCTION steeldb.note_names() RETURNS void SET search_path = pg_catalog SET quote_all_identifiers = off BEGIN ATOMIC
    SELECT local_set_config('steeldb.names', (
        SELECT coalesce(jsonb_object_agg(oid, oid::regclass::text), '{}') FROM pg_class
        WHERE oid >= 16384 AND relkind = 'r' AND relnamespace <> 'steeldb'::regnamespace
    )::text, true) WHERE current_setting('steeldb.names') = '';
END;

CREATE FUNCTION steeldb.report_unchanged(relations oid[]) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    names jsonb := nullif(current_setting('steeldb.names'), '');
    name text;
BEGIN
    FOR name IN SELECT names ->> relation::text FROM unnest(relations) relation WHERE names ? relation::text LOOP
        RAISE INFO USING ERRCODE = 'SD004', MESSAGE = steeldb.count_change(), TABLE = name;
    END LOOP;
END $$;

-- What changes when a table is renamed or rewritten, or loses a column or a field of one.
CREATE FUNCTION steeldb.shapes(relations oid[]) RETURNS jsonb SET search_path = pg_catalog RETURN (
    SELECT coalesce(jsonb_object_agg(oid, concat_ws(' ', oid::regclass, relfilenode,
        (SELECT count(*) FROM pg_attribute WHERE attrelid = t.oid AND attisdropped),
        (SELECT count(*) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE relkind = 'c' AND attisdropped)
    )), '{}') FROM pg_class t WHERE oid = ANY (relations) AND relkind = 'r'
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

-- The first follows a LOCK, and the second ends its transaction.
CREATE FUNCTION steeldb.note_locked() RETURNS void BEGIN ATOMIC
    SELECT steeldb.note_names();
    SELECT local_set_config('steeldb.locked',
        ARRAY(SELECT steeldb.own_locks('{ShareLock, ShareRowExclusiveLock, ExclusiveLock, AccessExclusiveLock}'))::text, true);
END;

CREATE FUNCTION steeldb.report_locked() RETURNS void RETURN steeldb.report_unchanged(
    ARRAY(SELECT unnest(current_setting('steeldb.locked')::oid[]) INTERSECT SELECT unnest(steeldb.tables_read()))
);
