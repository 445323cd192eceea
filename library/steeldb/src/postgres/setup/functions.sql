-- The role of clients, and the functions that would differ between replicas.
--
-- Each of those is refused, or replaced under its own name. So it is found however a statement spells it, and a dump
-- restores into any PostgreSQL. The original stays as local_NAME.

CREATE ROLE client LOGIN;
GRANT SET ON PARAMETER deadlock_timeout TO client;
-- It applies effects in the client's name. Only its triggers are off: a client's changes would go unreported.
CREATE ROLE applier LOGIN IN ROLE client;
ALTER ROLE applier SET session_replication_role = replica;
ALTER ROLE applier SET role = client;
CREATE SCHEMA steeldb;
GRANT USAGE ON SCHEMA steeldb TO client;

SET allow_system_table_mods = on;
SELECT set_config('steeldb.pg_sequences', pg_get_viewdef('pg_sequences'), false);

DO $$
DECLARE
    name regprocedure;
BEGIN
    FOR name IN
        SELECT oid FROM pg_proc
        WHERE (provolatile = 'v' AND prorettype <> 'trigger'::regtype
                OR proname ~ '^(txid_|pg_current_|pg_stat_|pg_backend_|inet_(client|server)_|pg_.*_time$|mxid_age$)'
                OR proname IN ('now', 'transaction_timestamp', 'statement_timestamp')
                OR (proname = 'age' AND pronargs = 1))
            AND proname !~ '^(pg_sleep|pg_advisory_xact_lock|pg_partition_|pg_(table|indexes|relation|total_relation)_size$)'
            AND proname NOT IN ('nextval', 'currval', 'setval', 'lastval', 'set_config', 'pg_sequence_last_value')
            AND proname <> 'pg_is_in_recovery'
    LOOP
        EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', name);
    END LOOP;
END $$;

-- pg_dump leaves out the rights that a cluster began with.
DELETE FROM pg_init_privs WHERE classoid = 'pg_proc'::regclass;
INSERT INTO pg_init_privs SELECT oid, tableoid, 0, 'i', proacl FROM pg_proc WHERE proacl IS NOT NULL;

UPDATE pg_proc SET proname = 'local_' || proname
WHERE proname IN ('now', 'transaction_timestamp', 'statement_timestamp', 'clock_timestamp', 'gen_random_uuid')
    OR proname IN ('nextval', 'currval', 'setval', 'lastval', 'pg_sequence_last_value', 'set_config')
    OR proname IN ('pg_advisory_xact_lock', 'pg_advisory_xact_lock_shared')
    OR (proname, pronargs) IN (('random', 0), ('current_setting', 2))
    OR (proname = 'age' AND proargtypes[0] <> 'xid'::regtype AND pronargs = 1);

-- The clock. `now` and `random` have two layers. A body in SQL is bound here, whatever a client's search path finds, but
-- a plan would show it. One in PL/pgSQL hides it.

CREATE FUNCTION steeldb.now() RETURNS timestamptz STABLE
    RETURN timestamptz 'epoch' + current_setting('steeldb.now')::int8 * interval '1 microsecond';
CREATE FUNCTION pg_catalog.now() RETURNS timestamptz LANGUAGE plpgsql STABLE AS 'BEGIN RETURN steeldb.now(); END';
CREATE FUNCTION pg_catalog.transaction_timestamp() RETURNS timestamptz STABLE RETURN now();
CREATE FUNCTION pg_catalog.statement_timestamp() RETURNS timestamptz STABLE RETURN now();
CREATE FUNCTION pg_catalog.clock_timestamp() RETURNS timestamptz STABLE RETURN now();
CREATE FUNCTION pg_catalog.age(timestamptz) RETURNS interval STABLE RETURN age(now()::date::timestamptz, $1);
CREATE FUNCTION pg_catalog.age(timestamp) RETURNS interval STABLE RETURN age(now()::date::timestamp, $1);

-- Keywords cannot be replaced, so a query calls these in their place. Its columns keep their names.
CREATE FUNCTION steeldb.current_date() RETURNS date STABLE RETURN now()::date;
CREATE FUNCTION steeldb.current_timestamp(digits int = 6) RETURNS timestamptz STABLE
    RETURN timestamptz(now(), least(digits, 6));
CREATE FUNCTION steeldb.current_time(digits int = 6) RETURNS timetz STABLE
    RETURN steeldb.current_timestamp(digits)::timetz;
CREATE FUNCTION steeldb.localtimestamp(digits int = 6) RETURNS timestamp STABLE
    RETURN steeldb.current_timestamp(digits)::timestamp;
CREATE FUNCTION steeldb.localtime(digits int = 6) RETURNS time STABLE
    RETURN steeldb.current_timestamp(digits)::time;

-- Random numbers.

-- A client's handler must not take this for an error of PostgreSQL's, and go on without the work. WHEN OTHERS does not
-- catch this code. The replica knows it by the schema, and reports it as feature_not_supported.
CREATE FUNCTION steeldb.refuse(message text, hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE assert_failure USING MESSAGE = message, HINT = hint, SCHEMA = 'steeldb';
END $$;

-- A handler could catch a missing right too, and go on without a lock or an audit record. So the refused functions that
-- applications call under one raise the code of `refuse`. The replica reports it as insufficient_privilege.
DO $do$
DECLARE
    original pg_proc;
BEGIN
    FOR original IN
        SELECT * FROM pg_proc
        WHERE proname ~ '^pg_(try_advisory_|advisory_(un)?lock)'
            OR proname IN ('pg_notify', 'setseed', 'txid_current', 'pg_current_xact_id', 'inet_client_addr')
        ORDER BY oid
    LOOP
        UPDATE pg_proc SET proname = 'local_' || proname WHERE oid = original.oid;
        EXECUTE format($function$
            CREATE FUNCTION pg_catalog.%1$s(%2$s) RETURNS %3$s %4$s LANGUAGE plpgsql AS $$
            BEGIN
                RAISE assert_failure USING MESSAGE = 'permission denied for function %1$s', SCHEMA = 'steeldb';
            END $$ $function$,
            original.proname, oidvectortypes(original.proargtypes), original.prorettype::regtype,
            CASE original.provolatile WHEN 's' THEN 'STABLE' END);
    END LOOP;
END $do$;

-- For what only the replica itself may call. It has the role of clients, so rights cannot tell them apart.
CREATE FUNCTION steeldb.refuse_clients() RETURNS void
    RETURN CASE WHEN session_user <> 'applier' THEN steeldb.refuse('this function is steeldb''s own', 'Leave it out.') END;

-- Every replica runs a change of the schema again at its commit, and would meet the rows in an order of its own.
CREATE FUNCTION steeldb.refuse_within_schema_change() RETURNS void
    RETURN CASE WHEN current_setting('steeldb.schema') = 'statement' THEN steeldb.refuse(
        'a change of the schema cannot write rows, or draw values for rows that exist',
        'Add the column without its default, fill it with UPDATE, and then set the default.'
    ) END;

-- The replica starts PostgreSQL's own generator alike in each run. It serves as a counter that no caught exception undoes.
CREATE FUNCTION steeldb.random_hex() RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog AS $$
BEGIN
    PERFORM steeldb.refuse_within_schema_change();
    RETURN encode(sha256(
        convert_to(current_setting('steeldb.seed'), 'UTF8') || float8send(local_random()) || float8send(local_random())
    ), 'hex');
END $$;

CREATE FUNCTION steeldb.random() RETURNS float8
    RETURN ('x' || left(steeldb.random_hex(), 13))::bit(52)::int8 / 2::float8 ^ 52;
CREATE FUNCTION pg_catalog.random() RETURNS float8 LANGUAGE plpgsql AS 'BEGIN RETURN steeldb.random(); END';
CREATE FUNCTION pg_catalog.gen_random_uuid() RETURNS uuid BEGIN ATOMIC
    SELECT concat(left(hex, 12), 4, substr(hex, 14, 3), translate(substr(hex, 17, 1), '01234567cdef', '89ab89ab89ab'),
        substr(hex, 18, 15))::uuid
    FROM steeldb.random_hex() hex;
END;

-- Precedes a DO, or the making of a function, with NOWAIT or SKIP LOCKED. A dump turns this setting off, and must restore.
CREATE FUNCTION steeldb.refuse_skipping(is_do bool) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF is_do OR pg_catalog.current_setting('check_function_bodies')::bool THEN
        PERFORM steeldb.refuse('NOWAIT and SKIP LOCKED differ between replicas', 'Wait for the lock.');
    END IF;
    RAISE WARNING 'this function has NOWAIT or SKIP LOCKED, and can return a row that another transaction has locked'
        USING HINT = 'Change it to wait for the lock.';
END $$;

-- Advisory locks of sessions. In the place of the call a proxy asks for the key and the client's own time limits. The lock is
-- taken by an ordered operation.

CREATE FUNCTION steeldb.advisory_key(key int8) RETURNS text STABLE
    RETURN key::text || ' ' || coalesce(
        (SELECT current_setting(name) FROM pg_settings WHERE name = 'lock_timeout' AND source = 'session'), '0'
    ) || ' ' || current_setting('statement_timeout');
CREATE FUNCTION steeldb.advisory_key(high int4, low int4) RETURNS text STABLE
    RETURN steeldb.advisory_key((high::int8 << 32) | (low::int8 & 4294967295)) || ' pair';
-- A proxy calls this one where it will release the locks. The original is refused, since it would release none.
CREATE FUNCTION steeldb.pg_advisory_unlock_all() RETURNS void LANGUAGE plpgsql AS 'BEGIN END';

-- Advisory locks of transactions are the master's own, so the commit checks that they have held. Each is reported before the
-- wait: if a handler catches a timeout here, the replicas that check still get the lock, and their rows may commit.
DO $do$
DECLARE
    mode text;
    types text;
    arguments text;
BEGIN
    FOR mode, types, arguments IN
        SELECT * FROM unnest(ARRAY['', '_shared']) modes, (VALUES ('int8', '$1'), ('int4, int4', '$1, $2')) keys
    LOOP
        EXECUTE format($function$
            CREATE FUNCTION pg_catalog.pg_advisory_xact_lock%1$s(%2$s) RETURNS void LANGUAGE plpgsql STRICT AS $$
            BEGIN
                RAISE INFO USING ERRCODE = 'SD005', MESSAGE = pg_catalog.concat_ws(' ', %3$s), HINT = '%1$s';
                PERFORM pg_catalog.local_pg_advisory_xact_lock%1$s(%3$s);
            END $$ $function$, mode, types, arguments);
    END LOOP;
END $do$;

-- Settings. No transaction commits on a client's connection, so `steeldb.session` notes those that outlast it, and the
-- proxy sends them with the next one.

CREATE FUNCTION steeldb.keep(name text, is_local bool) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    key text := pg_catalog.lower(name);
    value text := pg_catalog.current_setting(name);
BEGIN
    IF (key, value) = ('default_transaction_isolation', 'serializable') THEN
        PERFORM steeldb.refuse('SERIALIZABLE is not supported', 'Use REPEATABLE READ.');
    ELSIF key ~ '^(steeldb\.|role$|session_|seed$|exit_on_error$|deadlock_timeout$|client_connection_check_interval$)'
        OR key ~ '^(idle_.*|transaction)_timeout$' AND value <> '0'
        OR key = 'client_encoding' AND value NOT IN ('UTF8', 'SQL_ASCII')
        OR key = 'standard_conforming_strings' AND value <> 'on'
    THEN
        PERFORM steeldb.refuse(pg_catalog.format('%s cannot be set to %L', name, value), 'Leave this setting out.');
    ELSIF NOT is_local AND key !~ '^transaction_' THEN
        PERFORM pg_catalog.local_set_config('steeldb.session',
            (pg_catalog.current_setting('steeldb.session')::jsonb || pg_catalog.jsonb_build_object(key, value))::text, true);
    END IF;
    PERFORM pg_catalog.local_set_config('steeldb.watched', pg_catalog.jsonb_set(pg_catalog.current_setting('steeldb.watched')::jsonb,
        ARRAY[key, '1'], pg_catalog.to_jsonb(value))::text, true);
END $$;

CREATE FUNCTION pg_catalog.set_config(name text, value text, is_local bool) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    value := pg_catalog.local_set_config(name, value, true);
    PERFORM steeldb.keep(name, coalesce(is_local, false));
    RETURN value;
END $$;

-- A setting of an earlier transaction leaves an empty value behind, on whichever connection that one had.
CREATE FUNCTION pg_catalog.current_setting(name text, missing_ok bool) RETURNS text STABLE RETURN CASE
    WHEN missing_ok AND strpos(name, '.') > 0 THEN nullif(local_current_setting(name, true), '')
    ELSE local_current_setting(name, missing_ok)
END;

-- These two surround a statement that may run a SET in a function. `steeldb.watched` has the values that are none of its:
-- the one before, and the last that `steeldb.keep` has seen.
CREATE FUNCTION steeldb.watch_settings(names text[]) RETURNS void BEGIN ATOMIC
    SELECT local_set_config('steeldb.watched', jsonb_object_agg(name, ARRAY[coalesce(local_current_setting(name, true), '')])::text, true)
    FROM unnest(names) name;
END;

-- After a call of set_config, the value may be that of an earlier call which a function's SET clause has brought back.
CREATE FUNCTION steeldb.set_by_functions(doubtful text[]) RETURNS TABLE (name text, is_doubtful bool) BEGIN ATOMIC
    SELECT key, key = ANY (doubtful) OR jsonb_array_length(value) > 1 FROM jsonb_each(current_setting('steeldb.watched')::jsonb)
    WHERE NOT value ? coalesce(local_current_setting(key, true), '');
END;

CREATE FUNCTION steeldb.keep_watched(doubtful text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    name text;
    is_doubtful bool;
BEGIN
    FOR name, is_doubtful IN SELECT * FROM steeldb.set_by_functions(doubtful) LOOP
        PERFORM steeldb.keep(name, is_doubtful);
        IF is_doubtful THEN
            RAISE WARNING 'the value that a function has given to % ends with this transaction', name
                USING HINT = 'If it shall last, call set_config instead of SET.';
        END IF;
    END LOOP;
END $$;

-- RESET of one setting, or of all. `startup` has those of the connection's first message.
CREATE FUNCTION steeldb.reset(name text, startup jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    key text;
BEGIN
    FOR key IN
        SELECT name WHERE name IS NOT NULL
        UNION SELECT pg_catalog.jsonb_object_keys(pg_catalog.current_setting('steeldb.session')::jsonb) WHERE name IS NULL
    LOOP
        PERFORM pg_catalog.set_config(key, startup ->> key, false);
        IF NOT startup ? key THEN
            PERFORM pg_catalog.local_set_config('steeldb.session',
                (pg_catalog.current_setting('steeldb.session')::jsonb - key)::text, true);
        END IF;
    END LOOP;
END $$;

-- Sets each of these settings for this transaction. A null resets it.
CREATE FUNCTION steeldb.set_all(settings jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_catalog.local_set_config(key, value, true) FROM pg_catalog.jsonb_each_text(settings);
END $$;
