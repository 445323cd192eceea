-- Sequences.
--
-- The agreed state of a sequence is a row of `steeldb.sequences`, and changes only with a commit. PostgreSQL's own
-- sequence is a counter of this replica. At the master it keeps concurrent transactions apart, and gives each draw a
-- hint. The others get the master's hints. A hint is taken only if it is a valid value, so a lying master can leave
-- gaps and no more. Two transactions that have drawn one value conflict.

CREATE TABLE steeldb.sequences (
    sequence oid PRIMARY KEY,
    -- A restart gives the sequence a new file.
    file oid NOT NULL,
    value int8 NOT NULL,
    is_called bool NOT NULL
);

-- How many values a hint may leave out.
CREATE FUNCTION steeldb.gap_max() RETURNS int IMMUTABLE RETURN 1048576;

-- The state in this transaction. After `is_set`, the values follow from it alone.
CREATE FUNCTION steeldb.sequence_state(relation regclass, OUT value int8, OUT is_called bool, OUT is_set bool)
LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    own text[] := current_setting('steeldb.state' || relation::oid, true);
BEGIN
    IF own IS NOT NULL THEN
        value := own[1]; is_called := own[2]; is_set := own[3];
        RETURN;
    END IF;
    SELECT s.value, s.is_called, false INTO value, is_called, is_set FROM steeldb.sequences s WHERE sequence = relation;
    IF NOT FOUND THEN
        -- That of a new serial column has no row yet.
        PERFORM steeldb.refuse_within_schema_change();
        RAISE wrong_object_type USING MESSAGE = format('"%s" is not a sequence', relation);
    END IF;
END $$;

CREATE FUNCTION steeldb.report_sequence(relation regclass, value int8, is_called bool, is_set bool, hint text)
RETURNS int8 LANGUAGE plpgsql SET search_path = pg_catalog SET quote_all_identifiers = off AS $$
DECLARE
    state text := format('{%s,%s,%s}', value, is_called, is_set);
BEGIN
    PERFORM steeldb.refuse_within_schema_change(), local_set_config('steeldb.state' || relation::oid, state, true);
    RAISE INFO USING ERRCODE = 'SD002', MESSAGE = steeldb.count_change(), TABLE = relation::text, DETAIL = state, HINT = hint;
    RETURN value;
END $$;

-- `counted` is what this replica's own counter has just given.
CREATE FUNCTION steeldb.draw(relation regclass, counted int8) RETURNS int8
LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    state record := steeldb.sequence_state(relation);
    hints refcursor := current_setting('steeldb.hints');
    hint int8 := counted;
    rules pg_sequence;
    value numeric;
BEGIN
    SELECT * INTO rules FROM pg_sequence WHERE seqrelid = relation;
    -- Draws are certified by the name of their sequence. So one that this transaction has altered must be as it was.
    IF current_setting('steeldb.names') <> '{}' THEN
        PERFORM FROM steeldb.sequences s JOIN pg_class c ON c.oid = sequence
        WHERE sequence = relation AND steeldb.is_own(c.xmin, steeldb.own_transaction()) FOR SHARE OF s;
    END IF;
    IF hints::text = 'none' THEN
        hint := NULL;
    ELSIF hints::text <> '' THEN
        FETCH hints INTO hint;
    END IF;
    value := state.value::numeric + CASE WHEN state.is_called THEN rules.seqincrement ELSE 0 END;
    IF value NOT BETWEEN rules.seqmin AND rules.seqmax THEN
        IF NOT rules.seqcycle THEN
            RAISE sequence_generator_limit_exceeded USING MESSAGE = format('nextval: reached the end of sequence "%s"', relation);
        END IF;
        value := CASE WHEN rules.seqincrement > 0 THEN rules.seqmin ELSE rules.seqmax END;
        state.is_set := true;
    ELSIF NOT state.is_set AND hint BETWEEN rules.seqmin AND rules.seqmax AND (hint - value) % rules.seqincrement = 0
        AND (hint - value) / rules.seqincrement BETWEEN 0 AND steeldb.gap_max()
    THEN
        value := hint;
    END IF;
    PERFORM local_set_config('steeldb.counted' || relation::oid, counted::text, true),
        local_set_config('steeldb.lastval', value::text, true);
    RETURN steeldb.report_sequence(relation, value::int8, true, state.is_set, value::text);
END $$;

CREATE FUNCTION pg_catalog.nextval(regclass) RETURNS int8 STRICT RETURN steeldb.draw($1, local_nextval($1));

CREATE FUNCTION pg_catalog.setval(relation regclass, value int8, is_called bool) RETURNS int8 STRICT
LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    PERFORM steeldb.sequence_state(relation);
    IF current_setting('transaction_read_only')::bool THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'cannot execute setval() in a read-only transaction';
    ELSIF (SELECT value NOT BETWEEN seqmin AND seqmax FROM pg_sequence WHERE seqrelid = relation) THEN
        RAISE numeric_value_out_of_range
            USING MESSAGE = format('setval: value %s is out of bounds for sequence "%s"', value, relation);
    END IF;
    RETURN steeldb.report_sequence(relation, value, is_called, true, '');
END $$;
CREATE FUNCTION pg_catalog.setval(regclass, int8) RETURNS int8 STRICT RETURN setval($1, $2, true);

CREATE FUNCTION steeldb.defined(value text, what text) RETURNS int8 LANGUAGE plpgsql AS $$
BEGIN
    IF value IS NULL THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = what || ' is not yet defined in this session';
    END IF;
    RETURN value;
END $$;

-- What the counter has given to an identity column, and `steeldb.draw` has not seen yet.
CREATE FUNCTION steeldb.pending(relation regclass) RETURNS int8 LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    RETURN nullif(local_currval(relation), current_setting('steeldb.counted' || relation::oid, true)::int8);
EXCEPTION WHEN object_not_in_prerequisite_state THEN
    RETURN NULL;
END $$;

CREATE FUNCTION pg_catalog.currval(regclass) RETURNS int8 STRICT SET search_path = pg_catalog BEGIN ATOMIC
    SELECT steeldb.refuse('currval cannot give the value of an identity column before its row is written',
        'Use RETURNING, a trigger, or a serial column.')
    FROM pg_depend WHERE (classid, objid, deptype) = ('pg_class'::regclass, $1, 'i')
        AND steeldb.pending($1)::text <> coalesce(current_setting('steeldb.doubtful' || $1::oid, true), '');
    SELECT steeldb.defined(
        coalesce(
            (SELECT own[1] FROM CAST(current_setting('steeldb.state' || $1::oid, true) AS text[]) own WHERE own[2]::bool),
            current_setting('steeldb.currvals')::jsonb ->> $1::text
        ),
        format('currval of sequence "%s"', $1)
    );
END;
-- `steeldb.pending` locks its sequence, so it is asked only of those that `steeldb.draw_identity` has met.
CREATE FUNCTION pg_catalog.lastval() RETURNS int8 BEGIN ATOMIC
    SELECT steeldb.refuse('lastval cannot give the value of an identity column before its row is written',
        'Use RETURNING, a trigger, or a serial column.')
    FROM pg_sequence, current_setting('steeldb.doubtful' || seqrelid, true) doubtful
    WHERE CASE WHEN doubtful IS NULL THEN false
        WHEN steeldb.pending(seqrelid)::text <> doubtful THEN steeldb.pending(seqrelid) = local_lastval() END;
    SELECT steeldb.defined(current_setting('steeldb.lastval', true), 'lastval');
END;

-- A query reads this in place of a sequence.
CREATE FUNCTION steeldb.sequence_row(regclass) RETURNS TABLE (last_value int8, log_cnt int8, is_called bool) BEGIN ATOMIC
    SELECT value, 0::int8, is_called FROM steeldb.sequence_state($1);
END;
CREATE FUNCTION pg_catalog.pg_sequence_last_value(regclass) RETURNS int8 STRICT
    RETURN (SELECT value FROM steeldb.sequence_state($1) WHERE is_called);
DO $$
BEGIN
    EXECUTE 'CREATE OR REPLACE VIEW pg_catalog.pg_sequences AS ' || current_setting('steeldb.pg_sequences');
END $$;

-- An identity column takes its value from the counter without calling a function. This finds such a value, and draws.
-- A value that was counted before a statement is doubtful: it belongs to a row of an outer statement, or a caught
-- exception has undone its draw.
CREATE FUNCTION steeldb.draw_identity() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    name name;
    relation regclass;
    counted int8;
    value int8;
    was int8;
BEGIN
    FOR name, relation IN
        SELECT attname, objid
        FROM (SELECT tg_relid UNION SELECT pg_partition_ancestors(tg_relid)::oid) owner (oid)
        JOIN pg_attribute ON attrelid = owner.oid AND attidentity <> ''
        JOIN pg_depend ON (refclassid, refobjid, refobjsubid) = ('pg_class'::regclass, attrelid, attnum)
        WHERE classid = 'pg_class'::regclass AND deptype = 'i' ORDER BY attname
    LOOP
        counted := steeldb.pending(relation);
        IF tg_level = 'STATEMENT' THEN
            PERFORM local_set_config('steeldb.doubtful' || relation::oid, coalesce(counted::text, 'none'), true);
            CONTINUE;
        END IF;
        CONTINUE WHEN counted IS NULL;
        EXECUTE format('SELECT ($1).%1$I, ($2).%1$I', name) INTO value, was USING new, old;
        CONTINUE WHEN value IS DISTINCT FROM counted;
        IF counted::text = current_setting('steeldb.doubtful' || relation::oid, true) THEN
            CONTINUE WHEN was = counted;
            PERFORM steeldb.refuse('it is unclear whether this row has drawn its identity value', 'Commit the setval first.')
            FROM steeldb.sequence_state(relation) WHERE is_set;
        END IF;
        value := steeldb.draw(relation, counted);
        IF value <> counted THEN
            -- A plan that is kept would read the row by the columns that its table had at first, and can crash.
            EXECUTE 'SELECT * FROM jsonb_populate_record($1, $2)' INTO new USING new, jsonb_build_object(name, value);
        END IF;
    END LOOP;
    RETURN new;
END $$;

-- Commits what a transaction has drawn or set, and brings the counter along if it is behind, or useless for hints.
CREATE FUNCTION steeldb.advance(name text, reached int8, was_called bool, was_set bool) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    rules pg_sequence;
    state steeldb.sequences;
BEGIN
    SELECT * INTO STRICT rules FROM pg_sequence WHERE seqrelid = name::regclass AND reached BETWEEN seqmin AND seqmax;
    UPDATE steeldb.sequences SET value = reached, is_called = was_called
    WHERE sequence = rules.seqrelid AND (was_set OR (reached::numeric - value) * rules.seqincrement >= 0)
    RETURNING * INTO state;
    IF FOUND AND (was_set OR NOT coalesce(
        (local_pg_sequence_last_value(rules.seqrelid) - reached::numeric) / rules.seqincrement
            BETWEEN 0 AND steeldb.gap_max() / 2, false))
    THEN
        PERFORM local_setval(rules.seqrelid, reached, was_called);
    END IF;
END $$;

-- Sets all counters to the agreed states, so that a change of a sequence ends alike at all replicas.
CREATE FUNCTION steeldb.align_counters() RETURNS void BEGIN ATOMIC
    SELECT count(local_setval(sequence, value, is_called)) FROM steeldb.sequences
    WHERE NOT is_called OR local_pg_sequence_last_value(sequence) IS DISTINCT FROM value;
END;

-- The same before a client's ALTER, for the sequences that its transaction has set. A counter outlasts a rollback unless
-- it has a new file, which any ALTER SEQUENCE gives it.
CREATE FUNCTION steeldb.align_set_counters() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$
DECLARE
    own record;
BEGIN
    FOR own IN
        SELECT seqrelid::regclass AS relation, seqcache, state.* FROM pg_sequence, steeldb.sequence_state(seqrelid) state
        WHERE current_setting('steeldb.state' || seqrelid, true) IS NOT NULL AND is_set ORDER BY seqrelid
    LOOP
        EXECUTE format('ALTER SEQUENCE %s CACHE %s', own.relation, own.seqcache);
        PERFORM local_setval(own.relation, own.value, own.is_called);
        PERFORM local_set_config('steeldb.counted' || own.relation::oid, own.value::text, true) WHERE own.is_called;
    END LOOP;
END $$;
