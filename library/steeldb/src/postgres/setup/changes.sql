-- How a replica learns what a transaction changes.
--
-- Each change is a message of the level INFO, which no setting holds back. Its text is its number in the transaction.
-- That count is a setting, so it goes back with a savepoint or a caught exception, and the numbers tell which changes
-- are void.

CREATE FUNCTION steeldb.count_change() RETURNS text
    RETURN local_set_config('steeldb.changes', (current_setting('steeldb.changes')::int8 + 1)::text, true);

CREATE FUNCTION steeldb.report_row() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('steeldb.schema') <> '' THEN
        PERFORM steeldb.refuse_within_schema_change();
    END IF;
    RAISE INFO USING ERRCODE = 'SD001', MESSAGE = steeldb.count_change(), TABLE = tg_relid::regclass::text,
        DETAIL = coalesce(old::text, ''), HINT = coalesce(new::text, '');
    RETURN NULL;
END $$;

-- The rows with which CREATE TABLE AS has filled a table before it had its trigger.
CREATE FUNCTION steeldb.report_rows(relation regclass) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    new text;
BEGIN
    FOR new IN EXECUTE format('SELECT ROW(t.*)::text FROM ONLY %s t', relation) LOOP
        RAISE INFO USING ERRCODE = 'SD001', MESSAGE = steeldb.count_change(), TABLE = relation::text, HINT = new;
    END LOOP;
END $$;

-- A row has one text, whatever the client has set. These are the values of the cluster's own settings.
DO $$
DECLARE
    name text;
BEGIN
    FOREACH name IN ARRAY '{steeldb.report_row, steeldb.report_rows}'::text[] LOOP
        EXECUTE format(
            'ALTER FUNCTION %s SET search_path = pg_catalog SET timezone = UTC SET datestyle = iso, mdy '
            'SET intervalstyle = postgres SET extra_float_digits = 1 SET bytea_output = hex SET lc_monetary = "C" '
            'SET quote_all_identifiers = off', name);
    END LOOP;
END $$;

CREATE FUNCTION steeldb.own_transaction() RETURNS int8 SECURITY DEFINER RETURN local_txid_current();

CREATE FUNCTION steeldb.is_in_progress(transaction int8) RETURNS bool
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog AS $$
BEGIN
    RETURN txid_status(transaction) IS NOT DISTINCT FROM 'in progress';
EXCEPTION WHEN invalid_parameter_value THEN
    -- No transaction has had that number yet.
    RETURN false;
END $$;

-- Has this transaction written a row that it sees? A row shows 32 bits of its writer's number, even when it is frozen.
-- So an old one can seem later than `own`, and at each replica another. The bound only spares most rows the call.
CREATE FUNCTION steeldb.is_own(writer xid, own int8) RETURNS bool RETURN CASE
    WHEN ((writer::text::int8 - own) & 4294967295) < (1 << 28)
    THEN steeldb.is_in_progress(own + ((writer::text::int8 - own) & 4294967295))
    ELSE false
END;

-- A hash of the rows that this transaction has written, for each catalog that has some. The counters also show earlier
-- transactions and what was rolled back, so they only say where to look.
DO $do$ BEGIN EXECUTE format($function$
CREATE FUNCTION steeldb.written_catalogs() RETURNS jsonb LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog SET quote_all_identifiers = off AS $$
DECLARE
    own int8 := txid_current_if_assigned();
    catalog regclass;
    hash int8;
    written jsonb := '{}';
BEGIN
    IF own IS NULL THEN
        RETURN written;
    END IF;
    FOR catalog IN SELECT c FROM unnest(%L::oid[]) c WHERE pg_stat_get_xact_tuples_inserted(c) + pg_stat_get_xact_tuples_updated(c) > 0 LOOP
        EXECUTE 'SELECT sum(hashtid(ctid)) FROM ' || catalog::text || ' WHERE steeldb.is_own(xmin, $1)' INTO hash USING own;
        written := written || jsonb_strip_nulls(jsonb_build_object(catalog::text, hash));
    END LOOP;
    RETURN written;
END $$ $function$, ARRAY(
    SELECT oid FROM pg_class
    WHERE relkind = 'r' AND relnamespace = 'pg_catalog'::regnamespace AND relname NOT IN ('pg_statistic', 'pg_statistic_ext_data')
)); END $do$;

-- No event trigger tells of a change to a database or a role, or of a table that EXPLAIN makes. It would be lost.
CREATE FUNCTION steeldb.refuse_unreported() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF steeldb.written_catalogs() <> pg_catalog.current_setting('steeldb.catalogs')::jsonb THEN
        PERFORM steeldb.refuse('an earlier function, DO or EXPLAIN of this transaction has changed the catalogs',
            'Look there for SELECT INTO, CLUSTER, REINDEX, or a change to the database or a role. CREATE TABLE AS works as a statement.');
    END IF;
END $$;

-- A deferred trigger may defer again, and a commit would run that too.
CREATE FUNCTION steeldb.run_deferred() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    before text;
BEGIN
    LOOP
        before := pg_catalog.current_setting('steeldb.changes');
        SET CONSTRAINTS ALL IMMEDIATE;
        EXIT WHEN before = pg_catalog.current_setting('steeldb.changes');
    END LOOP;
END $$;

-- The count of the changes that stand, and the settings that outlast the transaction.
CREATE FUNCTION steeldb.finish(OUT changes text, OUT session text) BEGIN ATOMIC
    SELECT steeldb.refuse('RESET ALL is not supported within a function', 'Send it as a statement of its own.')
    WHERE current_setting('steeldb.seed') = '';
    SELECT steeldb.refuse_unreported();
    SELECT current_setting('steeldb.changes'), current_setting('steeldb.session');
END;

-- What the replica has committed, by the position of its operation. The effects are for members that lag.
CREATE TABLE steeldb.log (
    position int8 PRIMARY KEY,
    stamp bytea NOT NULL,
    outcome bytea NOT NULL,
    effects bytea,
    -- The bytes of the log up to and with this entry, for pruning.
    bytes int8 NOT NULL
);
ALTER TABLE steeldb.log ALTER effects SET STORAGE EXTERNAL;

-- The log has every entry after this position.
CREATE TABLE steeldb.pruned (position int8 NOT NULL);
INSERT INTO steeldb.pruned VALUES (0);
