-- The database of release 23865a62. Its verdicts depend on all of this, so it must not change.

GRANT CREATE ON SCHEMA public TO client;

DO $$
DECLARE
    name regprocedure;
BEGIN
    FOR name IN
        SELECT oid FROM pg_proc
        WHERE provolatile = 'v'
            OR proname ~ '^(txid_|pg_current_|pg_stat_|pg_backend_|inet_(client|server)_|pg_.*_time$|mxid_age$)'
            OR proname IN ('now', 'transaction_timestamp', 'statement_timestamp')
            OR (proname = 'age' AND pronargs = 1)
    LOOP
        EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', name);
    END LOOP;
END $$;

CREATE SCHEMA steeldb;
GRANT USAGE ON SCHEMA steeldb TO client;

CREATE FUNCTION steeldb.now() RETURNS timestamptz STABLE
    RETURN to_timestamp(current_setting('steeldb.now_ms')::float8 / 1000);
CREATE FUNCTION steeldb.transaction_timestamp() RETURNS timestamptz STABLE RETURN steeldb.now();
CREATE FUNCTION steeldb.statement_timestamp() RETURNS timestamptz STABLE RETURN steeldb.now();
CREATE FUNCTION steeldb.clock_timestamp() RETURNS timestamptz STABLE RETURN steeldb.now();
CREATE FUNCTION steeldb.current_date() RETURNS date STABLE RETURN steeldb.now()::date;
CREATE FUNCTION steeldb.current_timestamp(digits int = 3) RETURNS timestamptz STABLE
    RETURN date_bin(interval '1 second' / 10 ^ least(digits, 3), steeldb.now(), timestamptz 'epoch');
CREATE FUNCTION steeldb.current_time(digits int = 3) RETURNS timetz STABLE
    RETURN steeldb.current_timestamp(digits)::timetz;
CREATE FUNCTION steeldb.localtimestamp(digits int = 3) RETURNS timestamp STABLE
    RETURN steeldb.current_timestamp(digits)::timestamp;
CREATE FUNCTION steeldb.localtime(digits int = 3) RETURNS time STABLE
    RETURN steeldb.current_timestamp(digits)::time;

-- A database is rebuilt by running its schema changes on empty tables and then loading the rows.
-- This refuses what would not come back that way.
CREATE FUNCTION steeldb.check_schema() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
    refusal text := CASE
        WHEN tg_tag !~ '^(CREATE|ALTER|DROP) (TABLE|INDEX|VIEW)$'
            THEN tg_tag || ' is not supported; use CREATE TABLE and INSERT'
        WHEN EXISTS (SELECT FROM pg_sequence)
            THEN 'sequences differ between replicas; keep a counter in a table, or let the application choose keys'
        WHEN EXISTS (SELECT FROM pg_class WHERE relrowsecurity)
            THEN 'row security is not supported; all clients have one role'
        WHEN EXISTS (SELECT FROM pg_constraint WHERE NOT convalidated)
            THEN 'NOT VALID is not supported; add the constraint without it'
        WHEN EXISTS (
            SELECT FROM pg_depend JOIN pg_proc ON pg_proc.oid = refobjid
            WHERE classid = 'pg_constraint'::regclass AND refclassid = 'pg_proc'::regclass
                AND pronamespace = 'steeldb'::regnamespace
        ) THEN 'a constraint cannot read the clock; compare with a column'
    END;
BEGIN
    IF refusal IS NOT NULL THEN
        RAISE feature_not_supported USING MESSAGE = refusal;
    END IF;
END $$;

CREATE EVENT TRIGGER check_schema ON ddl_command_end EXECUTE FUNCTION steeldb.check_schema();
