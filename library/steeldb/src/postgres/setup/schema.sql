-- Changes of the schema. They are committed as statements, which every replica runs again.
--
-- `steeldb.schema` is 'statement' while the replica runs one. For CREATE TABLE AS, whose rows are reported, it is
-- 'query', and then 'filling'.

-- Those statements, in their order. A copy of the database begins with them, as no dump of a schema is canonical.
CREATE TABLE steeldb.history (number int8 PRIMARY KEY, statement bytea NOT NULL);

-- Each replica has object identifiers of its own, but gives them out in the same order. Clients see the rank.
CREATE TABLE steeldb.objects (local oid PRIMARY KEY, rank int8 NOT NULL);

CREATE FUNCTION steeldb.newest_object() RETURNS oid STABLE
    RETURN coalesce((SELECT max(local) FROM steeldb.objects), 16383);

CREATE FUNCTION steeldb.rank_new_objects() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    newest oid := steeldb.newest_object();
    unranked oid[] := ARRAY(SELECT oid FROM (
        SELECT oid FROM pg_class UNION ALL SELECT oid FROM pg_type UNION ALL SELECT oid FROM pg_constraint
        UNION ALL SELECT oid FROM pg_attrdef UNION ALL SELECT oid FROM pg_trigger UNION ALL SELECT oid FROM pg_rewrite
        UNION ALL SELECT oid FROM pg_proc UNION ALL SELECT oid FROM pg_namespace UNION ALL SELECT oid FROM pg_enum
        UNION ALL SELECT oid FROM pg_operator UNION ALL SELECT oid FROM pg_cast UNION ALL SELECT oid FROM pg_statistic_ext
        UNION ALL SELECT oid FROM pg_event_trigger
    ) object WHERE oid >= 16384 AND NOT EXISTS (SELECT FROM steeldb.objects WHERE local = oid));
BEGIN
    -- Every large value takes an identifier too. After the counter has wrapped, new objects would pass for old ones.
    IF newest > ANY (unranked) THEN
        RAISE system_error USING MESSAGE = 'a replica has used up its object identifiers, and cannot change the schema; '
            'see "New tables for one replica" in steeldb''s README';
    END IF;
    INSERT INTO steeldb.objects
    SELECT oid, coalesce((SELECT rank FROM steeldb.objects WHERE local = newest), 0) + row_number() OVER (ORDER BY oid)
    FROM unnest(unranked) oid;
END $$;

-- The columns by which the rows of a table are sorted where a statement leaves a choice: its primary key, or else the
-- first few that have the same order at all replicas. The text of a row alone would put 10 before 5.
CREATE FUNCTION steeldb.sort_columns(relation oid) RETURNS text[] STABLE RETURN CASE
    WHEN steeldb.primary_key(relation) IS NULL THEN ARRAY(
        SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND atttypid = ANY (
            '{bool, int2, int4, int8, numeric, float4, float8, date, timestamp, timestamptz, uuid, text, varchar}'::regtype[]
        ) ORDER BY attnum LIMIT 8
    ) ELSE ARRAY(
        SELECT quote_ident(attname) FROM unnest(steeldb.primary_key(relation)) WITH ORDINALITY k (number, place)
        JOIN pg_attribute ON (attrelid, attnum) = (relation, number) ORDER BY place
    ) END;

-- What a replica must know of the schema before it runs a statement.
CREATE FUNCTION steeldb.catalog() RETURNS json STABLE SET search_path = pg_catalog RETURN json_build_object(
    'ranks', ARRAY(
        SELECT ARRAY[local::int8, rank] FROM steeldb.objects
        UNION ALL SELECT ARRAY[oid::int8, 0] FROM pg_database WHERE datname = current_database()
    ),
    'aggregates', ARRAY(SELECT DISTINCT proname FROM pg_proc WHERE prokind = 'a'),
    'records', ARRAY(SELECT oid::int8 FROM pg_type WHERE typsend = 'record_send'::regproc AND (oid >= 16384 OR typtype = 'p')),
    'arrays', ARRAY(SELECT oid::int8 FROM pg_type WHERE typsend = 'array_send'::regproc AND (oid >= 16384 OR typtype = 'p')),
    'oid_columns', ARRAY(
        SELECT attname FROM pg_attribute WHERE attrelid < 16384 AND atttypid = 'oid'::regtype
        EXCEPT SELECT attname FROM pg_attribute WHERE attrelid >= 16384 AND attname <> 'oid'
    ),
    'settings', ARRAY(SELECT lower(name) FROM pg_settings WHERE context = 'user'),
    'sources', ARRAY(SELECT prosrc FROM pg_proc WHERE oid >= 16384 AND prosrc ~* 'set'
        AND pronamespace NOT IN ('pg_catalog'::regnamespace, 'steeldb'::regnamespace)),
    -- By names without a schema. Where the tables of one name differ, that has no columns, and they follow with schemas.
    'tables', (
        WITH relations AS (
            SELECT relname, nspname, relkind IN ('r', 'p') AS is_table, CASE WHEN relkind IN ('r', 'p') THEN
                jsonb_build_object('columns', steeldb.sort_columns(c.oid), 'is_key', steeldb.primary_key(c.oid) IS NOT NULL)
            END AS keys
            FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid >= 16384 AND nspname <> 'steeldb'
        ), shared AS (
            SELECT relname, CASE count(DISTINCT keys) WHEN 1 THEN jsonb_agg(keys) -> 0 END AS keys
            FROM relations GROUP BY relname HAVING bool_and(is_table)
        )
        SELECT coalesce(json_object_agg(name, keys), '{}') FROM (
            SELECT relname::text, coalesce(keys, '{"columns": [], "is_key": false}') FROM shared
            UNION ALL SELECT nspname || '.' || relname, keys FROM relations
            WHERE is_table AND relname NOT IN (SELECT relname FROM shared WHERE keys IS NOT NULL)
        ) t (name, keys)
    ),
    'sequences', ARRAY(SELECT relname FROM pg_class WHERE oid >= 16384 GROUP BY relname HAVING bool_and(relkind = 'S'))
);

-- Only the statement itself is run again, not what its functions and triggers do.
CREATE FUNCTION steeldb.refuse_unannounced(tag text, triggers int) RETURNS void
    RETURN CASE WHEN current_setting('steeldb.schema') IN ('', 'filling') OR pg_trigger_depth() > triggers THEN steeldb.refuse(
        tag || ' is not supported here',
        'Send a change of the schema as a statement of its own, outside functions. Write SELECT INTO as CREATE TABLE AS.'
    ) END;

CREATE FUNCTION steeldb.guard_schema() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    PERFORM steeldb.refuse_unannounced(tg_tag, 0);
    IF current_setting('steeldb.schema') = 'query' THEN
        PERFORM local_set_config('steeldb.schema', 'filling', true);
    ELSIF tg_event = 'table_rewrite' THEN
        PERFORM local_set_config('steeldb.rewritten',
            (current_setting('steeldb.rewritten')::oid[] || pg_event_trigger_table_rewrite_oid())::text, true);
    END IF;
END $$;

CREATE FUNCTION steeldb.guard_truncation() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    PERFORM steeldb.refuse_unannounced('TRUNCATE', 1);
    -- A table that this transaction has rewritten before keeps its file, and so its shape.
    PERFORM steeldb.report_unchanged(ARRAY[tg_relid]) WHERE current_setting('steeldb.read')::jsonb ? tg_relid::text;
    RETURN NULL;
END $$;

-- Each replica would call it again at the commit, on rows in its own order, and a copy on empty tables. Nothing checks
-- the label IMMUTABLE, and one failure there would prevent every later copy.
CREATE FUNCTION steeldb.refuse_calls(names text[]) RETURNS void BEGIN ATOMIC
    SELECT steeldb.refuse(format('a change of the schema cannot call %s', proname),
        'Add a plain column, fill it with UPDATE, and then set the default of that column.')
    FROM pg_proc JOIN pg_language l ON l.oid = prolang WHERE proname = ANY (names)
        AND (pronamespace NOT IN ('pg_catalog'::regnamespace, 'steeldb'::regnamespace) AND lanname <> 'internal'
            OR proname ~ '^(pg_.*_size|current_setting|session_user|currval|lastval|pg_sequence_last_value)$');
END;

-- A statement may name the database, which has another name while it is loaded from a copy. The replica calls this
-- before and after the statement, in its transaction, so nobody else sees it.
CREATE FUNCTION steeldb.swap_database_names() RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
    other name := CASE current_database() WHEN 'steeldb' THEN 'steeldb_new' ELSE 'steeldb' END;
    own name := current_database();
BEGIN
    PERFORM steeldb.refuse_clients();
    UPDATE pg_database SET datname = 'steeldb_swapped' WHERE datname = other;
    UPDATE pg_database SET datname = other WHERE datname = own;
    UPDATE pg_database SET datname = own WHERE datname = 'steeldb_swapped';
END $$;

-- Gives each table its triggers. They are internal, so that tools do not show them and clients cannot disable them.
CREATE FUNCTION steeldb.add_triggers() RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
    relation regclass;
    name name;
    level text;
BEGIN
    FOR relation IN
        SELECT oid FROM pg_class WHERE oid > steeldb.newest_object() AND relkind = 'r'
            AND relnamespace <> 'steeldb'::regnamespace ORDER BY oid
    LOOP
        EXECUTE format('CREATE TRIGGER " steeldb rows" AFTER INSERT OR UPDATE OR DELETE ON %1$s FOR EACH ROW '
            'EXECUTE FUNCTION steeldb.report_row(); CREATE TRIGGER " steeldb truncation" BEFORE TRUNCATE ON %1$s '
            'EXECUTE FUNCTION steeldb.guard_truncation()', relation);
    END LOOP;
    FOR relation, name, level IN
        SELECT DISTINCT t.oid, wanted.name, wanted.level
        FROM pg_attribute, LATERAL (SELECT attrelid UNION SELECT relid FROM pg_partition_tree(attrelid)) t (oid)
        JOIN pg_class c ON c.oid = t.oid, (VALUES (' steeldb counter', 'STATEMENT'), (' steeldb identity', 'ROW')) wanted (name, level)
        WHERE attrelid >= 16384 AND attidentity <> '' AND (relkind = 'r' OR wanted.level = 'STATEMENT')
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = t.oid AND tgname = wanted.name)
        ORDER BY 1, 2
    LOOP
        EXECUTE format('CREATE TRIGGER %I BEFORE INSERT OR UPDATE ON %s FOR EACH %s EXECUTE FUNCTION steeldb.draw_identity()',
            name, relation, level);
    END LOOP;
    UPDATE pg_trigger SET tgisinternal = true WHERE oid > steeldb.newest_object() AND tgname LIKE ' steeldb %';
    -- A deferrable unique or exclusion constraint is checked by a trigger, also when rows are applied.
    FOR relation, name IN
        SELECT tgrelid, tgname FROM pg_trigger
        WHERE oid > steeldb.newest_object() AND tgfoid = 'unique_key_recheck'::regproc ORDER BY oid
    LOOP
        EXECUTE format('ALTER TABLE ONLY %s ENABLE ALWAYS TRIGGER %I', relation, name);
    END LOOP;
END $$;

CREATE FUNCTION steeldb.follow_sequences() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    relation regclass;
    is_new bool;
    counter record;
    -- A client's run leaves the rows alone where it can, since it would conflict with every draw since its snapshot.
    is_commit bool := session_user = 'applier';
BEGIN
    DELETE FROM steeldb.sequences WHERE is_commit AND sequence NOT IN (SELECT seqrelid FROM pg_sequence);
    FOR relation, is_new IN
        SELECT seqrelid, file IS NULL FROM pg_sequence LEFT JOIN steeldb.sequences ON sequence = seqrelid
        WHERE file IS DISTINCT FROM pg_relation_filenode(seqrelid)
    LOOP
        EXECUTE format('SELECT last_value, is_called FROM %s', relation) INTO counter;
        IF NOT counter.is_called THEN
            INSERT INTO steeldb.sequences VALUES (relation, 0, counter.last_value, false)
            ON CONFLICT (sequence) DO UPDATE SET value = excluded.value, is_called = false;
            PERFORM local_set_config('steeldb.state' || relation::oid, '', true),
                local_set_config('steeldb.counted' || relation::oid, '', true);
            DISCARD SEQUENCES;
        ELSIF is_new THEN
            PERFORM steeldb.refuse('an identity column cannot be added to a table with rows',
                'Add a plain column, fill it with UPDATE, and then ALTER it to ADD GENERATED AS IDENTITY.');
        END IF;
        UPDATE steeldb.sequences SET file = pg_relation_filenode(relation)
        WHERE sequence = relation AND (is_commit OR NOT counter.is_called);
    END LOOP;
END $$;

-- Follows every change of the schema, wherever it runs.
CREATE FUNCTION steeldb.settle() RETURNS void BEGIN ATOMIC
    SELECT steeldb.add_triggers();
    SELECT steeldb.follow_sequences();
    SELECT steeldb.rank_new_objects();
    SELECT local_set_config('steeldb.schema', '', true);
END;

-- The fields of each row type that a column or another type holds. Indexes, generated columns and domains would not follow
-- a change of them, and a copy would.
CREATE FUNCTION steeldb.held_fields() RETURNS jsonb RETURN (
    SELECT coalesce(jsonb_object_agg(whole.oid, ARRAY(
        SELECT attnum FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped ORDER BY 1
    )), '{}') FROM pg_type whole WHERE oid >= 16384 AND typtype = 'c' AND EXISTS (
        SELECT FROM pg_depend WHERE refclassid = 'pg_type'::regclass AND refobjid IN (whole.oid, typarray) AND deptype = 'n' AND (
            classid = 'pg_type'::regclass OR classid = 'pg_class'::regclass AND objsubid > 0
                AND (SELECT relkind IN ('r', 'p', 'c') FROM pg_class WHERE oid = objid)
        )
    )
);

-- The type of each generated column. A change converts the stored values, while a copy computes them anew.
CREATE FUNCTION steeldb.generated_types() RETURNS jsonb RETURN (
    SELECT coalesce(jsonb_object_agg(d.adrelid || ' ' || d.adnum, ARRAY[atttypid::int8, atttypmod]), '{}')
    FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE attgenerated <> ''
);

-- Precedes a client's change of the schema.
CREATE FUNCTION steeldb.note_schema() RETURNS void BEGIN ATOMIC
    SELECT steeldb.note_read();
    SELECT local_set_config('steeldb.fields', steeldb.held_fields()::text, true),
        local_set_config('steeldb.generated', steeldb.generated_types()::text, true);
END;

-- Precedes it at the commit. A table with deferred checks cannot be altered, and those that still fail can wait.
CREATE FUNCTION steeldb.check_deferred() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    SET CONSTRAINTS ALL IMMEDIATE;
    SET CONSTRAINTS ALL DEFERRED;
EXCEPTION WHEN unique_violation OR exclusion_violation THEN
END $$;

-- Refuses what would make rows apply differently at a commit, or not come back from a copy.
CREATE FUNCTION steeldb.check_schema() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    newest oid := steeldb.newest_object();
    own int8 := steeldb.own_transaction();
    -- Their text does not give the value back. That of a dropped object is a number of this replica, and XML loses its
    -- declaration and a line break.
    lossy oid[] := ARRAY(
        SELECT oid FROM pg_type
        WHERE typnamespace = 'pg_catalog'::regnamespace AND typname ~ '^_?(xml$|reg(class|type|proc|oper|namespace))'
    );
BEGIN
    IF EXISTS (SELECT FROM pg_type WHERE oid > newest AND typbasetype = ANY (lossy)) OR EXISTS (
        SELECT FROM pg_attribute a JOIN pg_class ON oid = attrelid AND relkind IN ('r', 'p', 'c')
        WHERE attrelid >= 16384 AND steeldb.is_own(a.xmin, own) AND atttypid = ANY (lossy)
    ) THEN
        PERFORM steeldb.refuse('xml, regclass and the like cannot be stored', 'Store it as text, and cast that in queries.');
    ELSIF EXISTS (
        SELECT FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid JOIN pg_class c ON c.oid = attrelid AND relkind IN ('r', 'p')
        WHERE attrelid >= 16384 AND steeldb.is_own(a.xmin, own) AND attstorage = 'p' AND typstorage <> 'p'
    ) THEN
        PERFORM steeldb.refuse('SET STORAGE PLAIN is not supported, since stored rows may not fit a copy', 'Use MAIN.');
    ELSIF EXISTS (
        -- Stored values keep the compression that they have, and a copy would give them the new one.
        SELECT FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid JOIN pg_am ON pg_am.oid = relam AND amname = 'btree'
        WHERE attrelid >= 16384 AND steeldb.is_own(a.xmin, own) AND (attstorage = 'e' OR attcompression <> '')
            AND (SELECT typstorage <> 'e' FROM pg_type WHERE oid = atttypid)
    ) THEN
        PERFORM steeldb.refuse('an indexed column cannot have STORAGE EXTERNAL or a COMPRESSION of its own, since stored '
            'values may not fit the index of a copy', 'Leave that setting out.');
    ELSIF current_setting('default_toast_compression') <> 'pglz' OR (
        current_setting('bytea_output') <> 'hex' OR current_setting('extra_float_digits')::int < 1
    ) AND (EXISTS (SELECT FROM pg_attribute WHERE attgenerated <> '') OR EXISTS (SELECT FROM pg_index WHERE coalesce(indexprs, indpred) IS NOT NULL))
    THEN
        -- A copy computes generated columns and indexes anew, with the defaults.
        PERFORM steeldb.refuse('this change of the schema needs the defaults of bytea_output, extra_float_digits and '
            'default_toast_compression', 'RESET them first.');
    ELSIF EXISTS (SELECT FROM steeldb.changed_keys(current_setting('steeldb.generated')::jsonb, steeldb.generated_types())) THEN
        PERFORM steeldb.refuse('the type of a generated column cannot be changed', 'Drop the column, and add it again.');
    ELSIF EXISTS (SELECT FROM pg_range WHERE rngsubdiff::oid >= 16384 AND steeldb.is_own(xmin, own)) THEN
        -- An index calls it whenever it splits a page, which each replica does at other rows.
        PERFORM steeldb.refuse('the subtype_diff of a range cannot be a function of your own', 'Leave it out.');
    ELSIF EXISTS (SELECT FROM steeldb.changed_keys(current_setting('steeldb.fields')::jsonb, steeldb.held_fields())) THEN
        PERFORM steeldb.refuse('a row type cannot gain or lose a field while a column or another type holds it',
            'Create a new type, and change the column to it with USING.');
    ELSIF EXISTS (
        SELECT FROM pg_inherits i JOIN pg_attribute parent ON parent.attrelid = inhparent AND parent.attnum > 0
        JOIN pg_attribute child ON (child.attrelid, child.attname) = (inhrelid, parent.attname)
        WHERE steeldb.is_own(i.xmin, own) AND child.attgenerated <> parent.attgenerated AND NOT parent.attisdropped
    ) THEN
        PERFORM steeldb.refuse('a column must be generated in both a table and its parent, or in neither', 'Declare them alike.');
    ELSIF EXISTS (SELECT FROM pg_class WHERE relpersistence <> 'p') THEN
        PERFORM steeldb.refuse('unlogged tables and sequences are not supported', 'Leave UNLOGGED out.');
    ELSIF EXISTS (SELECT FROM pg_class WHERE relrowsecurity) THEN
        PERFORM steeldb.refuse('row security is not supported', 'All clients have one role.');
    ELSIF EXISTS (SELECT FROM pg_constraint WHERE NOT convalidated AND contype <> 'f') THEN
        PERFORM steeldb.refuse('NOT VALID is supported only for foreign keys', 'Add the constraint without it.');
    ELSIF EXISTS (SELECT FROM pg_statistic_ext WHERE stxexprs IS NOT NULL) THEN
        -- ANALYZE would evaluate them on a sample, which differs between replicas, and they can fail.
        PERFORM steeldb.refuse('statistics on expressions are not supported', 'Create an index on the expression.');
    ELSIF EXISTS (
        SELECT FROM pg_constraint c, regexp_matches(conbin::text, 'funcid (\d+)', 'g') called
        JOIN pg_proc p ON p.oid = called[1]::oid
        WHERE c.oid > newest AND provolatile <> 'i' AND 'timestamptz'::regtype = ANY (proargtypes::oid[] || prorettype)
    ) THEN
        PERFORM steeldb.refuse('a constraint cannot depend on the clock, or on the time zone of a session',
            'Name the zone with AT TIME ZONE.');
    ELSIF EXISTS (SELECT FROM pg_trigger WHERE tgenabled IN ('A', 'R') AND NOT tgisinternal)
        OR EXISTS (SELECT FROM pg_rewrite WHERE ev_enabled IN ('A', 'R'))
    THEN
        PERFORM steeldb.refuse('ENABLE ALWAYS and ENABLE REPLICA are not supported', 'Use a plain ENABLE.');
    ELSIF EXISTS (
        -- It would draw values that no trigger reports.
        SELECT FROM pg_rewrite JOIN pg_attribute ON attrelid = ev_class WHERE ev_class >= 16384 AND ev_type IN ('2', '3') AND attidentity <> ''
            AND NOT attisdropped
    ) THEN
        PERFORM steeldb.refuse('a table with an identity column cannot have a rule for INSERT or UPDATE', 'Use a trigger, or serial.');
    ELSIF EXISTS (
        SELECT FROM pg_class t JOIN steeldb.objects ON local = oid WHERE relkind = 'r' AND relnamespace <> 'steeldb'::regnamespace
            AND 2 > (SELECT count(*) FROM pg_trigger WHERE tgrelid = t.oid AND tgisinternal AND tgname ~ '^ steeldb (rows|trunc)')
    ) THEN
        PERFORM steeldb.refuse('the triggers of steeldb cannot be changed', 'Leave them as they are.');
    ELSIF EXISTS (
        SELECT FROM pg_partitioned_table, unnest(partclass::oid[], partattrs::int2[]) key (class, number), pg_opclass c
        WHERE partstrat = 'h' AND c.oid = class AND opcname IN ('enum_ops', 'array_ops', 'record_ops', 'range_ops', 'multirange_ops')
            AND NOT EXISTS (SELECT FROM pg_attribute WHERE (attrelid, attnum) = (partrelid, number) AND atttypid < 16384)
    ) THEN
        PERFORM steeldb.refuse('the hash of an enum, and of a type that may hold one, differs between replicas', 'Partition by a list.');
    ELSIF EXISTS (
        -- The row would be routed by the counter of each replica, before it gets the agreed value.
        SELECT FROM pg_partitioned_table JOIN pg_attribute key ON attrelid = partrelid AND attnum = ANY (partattrs::int2[])
        JOIN pg_attribute a ON a.attname = key.attname AND a.attidentity <> ''
        WHERE partstrat = 'h' AND a.attrelid IN (SELECT pg_partition_ancestors(partrelid))
    ) THEN
        PERFORM steeldb.refuse('a table cannot be partitioned by the hash of an identity column', 'Use bigserial.');
    ELSIF EXISTS (
        SELECT FROM pg_depend
        WHERE refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass) AND refobjid >= 16384 AND (
            classid IN ('pg_constraint'::regclass, 'pg_class'::regclass) OR classid = 'pg_attrdef'::regclass AND EXISTS (
                SELECT FROM pg_attrdef JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum)
                WHERE oid = objid AND attgenerated <> ''
            )
        )
    ) THEN
        PERFORM steeldb.refuse(
            'a constraint, index or generated column cannot read the clock, or call a function of your own',
            'Write the expression out, or keep its value in a column.');
    ELSIF EXISTS (
        -- `steeldb.refuse_calls` would not see its function.
        SELECT FROM pg_depend
        WHERE refclassid = 'pg_operator'::regclass AND refobjid >= 16384 AND classid IN ('pg_attrdef'::regclass, 'pg_type'::regclass)
    ) THEN
        PERFORM steeldb.refuse('a default cannot use an operator of your own', 'Call its function.');
    END IF;
END $$;

-- A hash of the values and constants that a change of the schema has computed. Replicas compare it before they commit.
CREATE FUNCTION steeldb.computed(newest oid) RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    relation regclass;
    part numeric;
    total numeric;
    own int8 := steeldb.own_transaction();
BEGIN
    SELECT coalesce(sum(hashtextextended(text, 0)), 0) INTO total FROM (
        SELECT attmissingval::text FROM pg_attribute WHERE attrelid >= 16384 AND atthasmissing AND steeldb.is_own(xmin, own)
        UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE oid > newest
        UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE oid > newest AND contype = 'c'
        UNION ALL SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE relispartition AND steeldb.is_own(xmin, own)
        UNION ALL SELECT pg_get_indexdef(indexrelid) FROM pg_index WHERE indexrelid > newest AND coalesce(indexprs, indpred) IS NOT NULL
        UNION ALL SELECT pg_get_expr(typdefaultbin, 0) FROM pg_type WHERE oid >= 16384 AND typdefaultbin IS NOT NULL AND steeldb.is_own(xmin, own)
        UNION ALL SELECT concat(pg_get_expr(proargdefaults, 0), pg_get_function_sqlbody(oid)) FROM pg_proc
        WHERE oid >= 16384 AND coalesce(proargdefaults, prosqlbody) IS NOT NULL AND steeldb.is_own(xmin, own)
            AND pronamespace <> 'steeldb'::regnamespace
        UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgqual IS NOT NULL AND NOT tgisinternal AND steeldb.is_own(xmin, own)
        UNION ALL SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE ev_class >= 16384 AND steeldb.is_own(xmin, own)
    ) computed (text);
    FOR relation IN SELECT oid FROM pg_class WHERE oid = ANY (current_setting('steeldb.rewritten')::oid[]) LOOP
        BEGIN
            EXECUTE format('SELECT coalesce(sum(hashtextextended(ROW(t.*)::text, 0)), 0) FROM ONLY %s t', relation) INTO part;
            -- This gives up the lock, which would count as a read of the client's.
            RAISE no_data_found;
        EXCEPTION WHEN no_data_found THEN
            total := total + part;
        END;
    END LOOP;
    PERFORM local_set_config('steeldb.rewritten', '{}', true);
    RETURN total;
END $$;

-- Follows a client's change of the schema, and reports it with the settings that its meaning depends on.
CREATE FUNCTION steeldb.report_statement() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    newest oid := steeldb.newest_object();
    filled regclass[] := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE oid > newest AND relkind = 'r');
BEGIN
    SET LOCAL steeldb.schema = 'statement';
    PERFORM steeldb.check_schema();
    PERFORM steeldb.report_removed();
    PERFORM steeldb.settle();
    RAISE INFO USING ERRCODE = 'SD003', MESSAGE = steeldb.count_change(), HINT = steeldb.computed(newest), DETAIL = (
        SELECT pg_catalog.jsonb_object_agg(name, pg_catalog.current_setting(name)) FROM pg_catalog.unnest(
            '{search_path, timezone, timezone_abbreviations, datestyle, intervalstyle, extra_float_digits, bytea_output,
            check_function_bodies, xmloption, xmlbinary, array_nulls, transform_null_equals, default_text_search_config,
            lc_monetary, lc_numeric, lc_time, default_toast_compression, quote_all_identifiers}'::text[]) name
    );
    PERFORM steeldb.report_rows(relation) FROM pg_catalog.unnest(filled) relation;
    -- No replicated statement writes these four.
    PERFORM pg_catalog.local_set_config('steeldb.catalogs',
        (steeldb.written_catalogs() - '{pg_database,pg_authid,pg_db_role_setting,pg_parameter_acl}'::text[])::text, true);
END $$;

GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA steeldb TO client;

SET steeldb.schema = 'statement';
CREATE EVENT TRIGGER steeldb_schema ON ddl_command_start EXECUTE FUNCTION steeldb.guard_schema();
CREATE EVENT TRIGGER steeldb_rewrite ON table_rewrite EXECUTE FUNCTION steeldb.guard_schema();

-- pg_dump leaves out what belongs to a built-in extension.
DO $$
DECLARE
    object text;
BEGIN
    FOR object IN
        SELECT 'FUNCTION ' || oid::regprocedure FROM pg_proc WHERE pronamespace = 'steeldb'::regnamespace
        UNION ALL SELECT 'TABLE ' || oid::regclass FROM pg_class WHERE relnamespace = 'steeldb'::regnamespace AND relkind = 'r'
        UNION ALL SELECT 'EVENT TRIGGER ' || evtname FROM pg_event_trigger
        UNION ALL SELECT 'SCHEMA steeldb'
    LOOP
        EXECUTE 'ALTER EXTENSION plpgsql ADD ' || object;
    END LOOP;
END $$;

SELECT steeldb.rank_new_objects();
