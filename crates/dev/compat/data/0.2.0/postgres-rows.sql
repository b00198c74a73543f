SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA lockset;
CREATE FUNCTION lockset.lease_attempt(id text, names text[], wanted integer, most integer, ttl interval, stay interval, to_claim interval, who text, why text, channel text, serial bigint, voids_earlier boolean, OUT granted bigint, OUT held bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    moment timestamptz := lockset.lease_enter(names);
    own_rows int;
    own_place bigint;
    has_turn boolean;
BEGIN
    IF EXISTS (SELECT FROM lockset.lease_voids WHERE request = id AND below > serial) THEN
        held := 0;
        RETURN;
    END IF;
    IF voids_earlier THEN
        PERFORM lockset.lease_void(id, serial, moment);
    END IF;
    SELECT count(*), min(place), max(fence) INTO own_rows, own_place, granted
    FROM lockset.leases WHERE request = id;
    IF own_rows NOT IN (0, cardinality(names)) OR own_place < 0 THEN
        -- The request was skipped, or it has expired and some of its rows are gone.
        DELETE FROM lockset.leases WHERE request = id;
        own_place := NULL;
        granted := NULL;
    ELSIF own_place = 0 THEN
        UPDATE lockset.leases SET expires = moment + ttl, is_called = false WHERE request = id;
        RETURN;
    END IF;
    PERFORM lockset.lease_serve(names, moment, id);
    has_turn := NOT EXISTS (
        SELECT FROM lockset.leases
        WHERE name = ANY (names) AND place BETWEEN 1 AND coalesce(own_place - 1, 9223372036854775807)
    );
    IF has_turn AND lockset.lease_has_room(names, wanted, most) THEN
        granted := lockset.lease_next_fence(names, moment);
        INSERT INTO lockset.leases
        SELECT id, n, cardinality(names), 0, granted, wanted, most, to_claim, who, why, moment,
            moment + ttl, channel, false, false
        FROM unnest(names) AS n
        ON CONFLICT (request, name) DO UPDATE SET place = 0, fence = granted, since = moment,
            expires = moment + ttl, is_called = false;
        IF own_place IS NOT NULL THEN
            PERFORM lockset.lease_serve(names, moment, id);
        END IF;
        RETURN;
    END IF;
    IF stay = interval '0' THEN
        IF own_place IS NOT NULL THEN
            DELETE FROM lockset.leases WHERE request = id;
            PERFORM lockset.lease_serve(names, moment, id);
        END IF;
    ELSIF own_place IS NOT NULL THEN
        UPDATE lockset.leases SET expires = moment + stay, is_called = false WHERE request = id;
    ELSE
        SELECT 1 + greatest(max((SELECT max(place) FROM lockset.leases WHERE name = n)), 0)
        INTO own_place FROM unnest(names) AS n;
        INSERT INTO lockset.leases
        SELECT id, n, cardinality(names), own_place, NULL, wanted, most, to_claim, who, why, moment,
            moment + stay, channel, has_turn, false
        FROM unnest(names) AS n;
    END IF;
    IF has_turn OR stay = interval '0' THEN
        SELECT ceil(extract(epoch FROM min(expires) - moment) * 1000) INTO held
        FROM lockset.leases WHERE name = ANY (names) AND place = 0;
    END IF;
    -- No holder relies on this transaction, so it need not wait for the disk.
    IF NOT voids_earlier THEN
        PERFORM set_config('synchronous_commit', 'off', true);
    END IF;
END $$;
CREATE FUNCTION lockset.lease_enter(names text[]) RETURNS timestamp with time zone
    LANGUAGE plpgsql
    AS $$
DECLARE
    -- Includes revision 2.
    -- Includes revision 3.
    stripe int;
    moment timestamptz;
    lapse record;
    skipped record;
BEGIN
    FOREACH stripe IN ARRAY lockset.lease_stripes(names) LOOP
        PERFORM pg_advisory_xact_lock(hashtext('lockset.leases'), stripe);
    END LOOP;
    -- A grant or a renewal that a crash or a failover undoes would let a second holder in.
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    moment := clock_timestamp();
    PERFORM FROM lockset.leases WHERE name = ANY (names) AND place = 0 AND expires <= moment;
    IF NOT FOUND THEN
        RETURN moment;
    END IF;
    FOR lapse IN
        SELECT name, array_agg(DISTINCT client) FILTER (WHERE is_called) AS clients
        FROM lockset.leases WHERE name = ANY (names) AND place = 0 AND expires <= moment
        GROUP BY name HAVING bool_or(is_called)
    LOOP
        FOR skipped IN
            UPDATE lockset.leases
            SET place = -2, fence = NULL, since = moment, expires = 'epoch', is_called = true
            WHERE name = lapse.name AND client = ANY (lapse.clients)
                AND (place > 0 OR place = 0 AND is_called AND expires <= moment)
            RETURNING client, request
        LOOP
            PERFORM pg_notify(skipped.client, skipped.request);
        END LOOP;
    END LOOP;
    DELETE FROM lockset.leases WHERE name = ANY (names) AND place = 0 AND expires <= moment;
    RETURN moment;
END $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE lockset.leases (
    request text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    name_count integer NOT NULL,
    place bigint NOT NULL,
    fence bigint,
    weight integer NOT NULL,
    capacity integer NOT NULL,
    claim interval NOT NULL,
    holder text NOT NULL,
    note text,
    since timestamp with time zone NOT NULL,
    expires timestamp with time zone NOT NULL,
    client text NOT NULL COLLATE pg_catalog."C",
    is_first boolean NOT NULL,
    is_called boolean NOT NULL
)
WITH (fillfactor='70');
CREATE FUNCTION lockset.lease_hand_over(waiter lockset.leases, names text[], moment timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    next_fence bigint := lockset.lease_next_fence(names, moment);
BEGIN
    UPDATE lockset.leases SET place = 0, fence = next_fence, since = moment,
        expires = moment + claim, is_called = true
    WHERE request = waiter.request;
    PERFORM pg_notify(waiter.client, waiter.request);
END $$;
CREATE FUNCTION lockset.lease_has_room(names text[], wanted integer, most integer) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM lockset.leases WHERE name = ANY (names) AND place = 0
        GROUP BY name HAVING sum(weight) + wanted > most
    );
END $$;
CREATE FUNCTION lockset.lease_let_pass(id text, names text[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
    -- The queues in which the request is first. Only these are read, because every waiter calls
    -- this function again and again.
    led text[] := ARRAY(SELECT n FROM unnest(names) AS n WHERE id = (
        SELECT request FROM lockset.leases WHERE name = n AND place > 0 ORDER BY place LIMIT 1
    ));
    -- The names of the other waiters, as far as they are known before the stripes are locked.
    involved text[] := ARRAY(
        SELECT DISTINCT name FROM lockset.leases WHERE request = ANY (ARRAY(
            SELECT DISTINCT request FROM lockset.leases
            WHERE name = ANY (led) AND place > 0 AND request <> id
        ))
    );
    locked int[] := lockset.lease_stripes(involved);
    moment timestamptz;
    awaited text;
    waiter lockset.leases;
    theirs text[];
    blocked text[] := '{}';
    served text[] := '{}';
BEGIN
    moment := lockset.lease_enter(involved);
    FOR awaited IN SELECT n FROM unnest(involved) AS n WHERE id = (
        SELECT request FROM lockset.leases WHERE name = n AND place > 0 ORDER BY place LIMIT 1
    ) LOOP
        FOR waiter IN
            SELECT * FROM lockset.leases WHERE name = awaited AND place > 0 ORDER BY place OFFSET 1
        LOOP
            CONTINUE WHEN waiter.expires <= moment OR waiter.request = ANY (blocked);
            theirs := ARRAY(
                SELECT name FROM lockset.leases WHERE request = waiter.request AND place >= 0
            );
            IF cardinality(theirs) = waiter.name_count AND lockset.lease_stripes(theirs) <@ locked
                AND lockset.lease_has_room(theirs, waiter.weight, waiter.capacity)
            THEN
                PERFORM lockset.lease_hand_over(waiter, theirs, moment);
                served := served || theirs;
            ELSE
                EXIT WHEN waiter.name_count = 1;
                blocked := blocked || waiter.request;
            END IF;
        END LOOP;
    END LOOP;
    PERFORM lockset.lease_serve(served, moment, id);
    RETURN cardinality(served) > 0;
END $$;
CREATE FUNCTION lockset.lease_next_fence(names text[], moment timestamp with time zone) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
    next_fence bigint;
BEGIN
    SELECT greatest((extract(epoch FROM moment) * 1000000)::bigint, max(fence) + 1) INTO next_fence
    FROM lockset.lease_fences
    WHERE bucket = ANY (ARRAY(SELECT hashtext(n) & 1023 FROM unnest(names) AS n));
    INSERT INTO lockset.lease_fences
    SELECT DISTINCT ON (1) hashtext(n) & 1023, n, next_fence FROM unnest(names) AS n
    ON CONFLICT (bucket) DO UPDATE SET name = excluded.name, fence = excluded.fence;
    RETURN next_fence;
END $$;
CREATE FUNCTION lockset.lease_release(id text, names text[], serial bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
    moment timestamptz := lockset.lease_enter(names);
    freed int;
BEGIN
    IF serial IS NOT NULL THEN
        PERFORM lockset.lease_void(id, serial, moment);
    END IF;
    WITH removed AS (DELETE FROM lockset.leases WHERE request = id RETURNING fence)
    SELECT count(fence) INTO freed FROM removed;
    PERFORM lockset.lease_serve(names, moment, id);
    RETURN freed = cardinality(names);
END $$;
CREATE FUNCTION lockset.lease_renew(ids text[], first_names text[], name_counts integer[], ttls interval[], names text[]) RETURNS SETOF text
    LANGUAGE plpgsql
    AS $$
DECLARE
    moment timestamptz := lockset.lease_enter(names);
    due record;
BEGIN
    FOR due IN SELECT * FROM unnest(ids, first_names, name_counts, ttls) AS d (id, first, n, ttl) LOOP
        IF (
            SELECT count(fence) = due.n AND bool_or(name = due.first)
            FROM lockset.leases WHERE request = due.id
        ) THEN
            UPDATE lockset.leases SET expires = moment + due.ttl, is_called = false
            WHERE request = due.id;
            RETURN NEXT due.id;
        END IF;
    END LOOP;
END $$;
CREATE FUNCTION lockset.lease_serve(names text[], moment timestamp with time zone, caller text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    awaited text;
    taken bigint;
    head lockset.leases;
    has_room boolean;
    skipped record;
BEGIN
    FOR awaited IN SELECT DISTINCT name FROM unnest(names) AS n, LATERAL (
        SELECT name FROM lockset.leases WHERE name = n AND place > 0 AND request <> caller LIMIT 1
    ) AS queue LOOP
        SELECT coalesce(sum(weight), 0) INTO taken
        FROM lockset.leases WHERE name = awaited AND place = 0;
        LOOP
            SELECT * INTO head
            FROM lockset.leases WHERE name = awaited AND place > 0 ORDER BY place LIMIT 1;
            EXIT WHEN NOT FOUND OR head.request = caller;
            has_room := taken + head.weight <= head.capacity;
            IF head.expires <= moment AND head.is_called AND head.name_count > 1 THEN
                FOR skipped IN
                    UPDATE lockset.leases
                    SET place = -2, fence = NULL, since = moment, expires = 'epoch',
                        is_called = true
                    WHERE name = awaited AND place > 0 AND client = head.client
                        AND request <> caller
                    RETURNING client, request
                LOOP
                    PERFORM pg_notify(skipped.client, skipped.request);
                END LOOP;
            ELSIF head.expires <= moment THEN
                DELETE FROM lockset.leases WHERE name = awaited AND place = head.place;
            ELSIF has_room AND head.name_count = 1 THEN
                PERFORM lockset.lease_hand_over(head, ARRAY[awaited], moment);
                taken := taken + head.weight;
            ELSE
                IF has_room OR NOT head.is_first THEN
                    UPDATE lockset.leases SET is_first = true, is_called = true, expires = CASE
                        WHEN name_count > 1 AND NOT is_called THEN moment + claim ELSE expires
                    END
                    WHERE name = awaited AND place = head.place;
                    PERFORM pg_notify(head.client, head.request);
                END IF;
                EXIT;
            END IF;
        END LOOP;
    END LOOP;
END $$;
CREATE FUNCTION lockset.lease_stripes(names text[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT hashtext(n) & 63 FROM unnest(names) AS n ORDER BY 1);
END $$;
CREATE FUNCTION lockset.lease_sweep(start text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    moment timestamptz := clock_timestamp();
    expired record;
BEGIN
    FOR expired IN SELECT ctid, name FROM (
        (SELECT ctid, * FROM lockset.leases WHERE request > start ORDER BY request LIMIT 200)
        UNION ALL
        (SELECT ctid, * FROM lockset.leases WHERE request < start ORDER BY request LIMIT 200)
        LIMIT 200
    ) AS sample WHERE expires <= moment
        AND (NOT is_called OR greatest(since, expires) <= moment - interval '10 seconds')
    LOOP
        IF pg_try_advisory_xact_lock(hashtext('lockset.leases'), hashtext(expired.name) & 63) THEN
            DELETE FROM lockset.leases WHERE ctid = expired.ctid AND expires <= moment;
        END IF;
    END LOOP;
    DELETE FROM lockset.lease_voids WHERE request = ANY (ARRAY(
        SELECT request FROM lockset.lease_voids WHERE expires <= moment
        LIMIT 200 FOR UPDATE SKIP LOCKED
    ));
END $$;
CREATE FUNCTION lockset.lease_void(id text, serial bigint, moment timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO lockset.lease_voids AS v VALUES (id, serial, moment + interval '10 minutes')
    ON CONFLICT (request) DO UPDATE SET below = greatest(v.below, serial), expires = excluded.expires;
END $$;
CREATE TABLE lockset.lease_fences (
    bucket integer NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    fence bigint NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE lockset.lease_voids (
    request text NOT NULL COLLATE pg_catalog."C",
    below bigint NOT NULL,
    expires timestamp with time zone NOT NULL
);
CREATE TABLE lockset.slots (
    name text NOT NULL,
    slot bigint NOT NULL
);
INSERT INTO lockset.lease_fences VALUES (529, 'backup/nightly', 1799556710903904);
INSERT INTO lockset.lease_fences VALUES (727, 'read', 1799556711019450);
INSERT INTO lockset.lease_fences VALUES (192, 'gateway', 1799556711026521);
INSERT INTO lockset.lease_fences VALUES (494, 'held', 1799556711031796);
INSERT INTO lockset.lease_fences VALUES (832, 'billing/nightly', 4000000000000007);
INSERT INTO lockset.leases VALUES ('eae2bfb2617d8b4edd586790895a8f2e', 'read', 1, 0, 1799556711019450, 1, 1073741824, '00:00:05', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]', NULL, '2027-01-10 04:51:51.01945+00', '2096-01-01 00:00:00+00', 'lockset_c8b34a199d4b96f3ad90f101ecadacc6', false, false);
INSERT INTO lockset.leases VALUES ('cfeab15816dad42804a76e0ba84bd256', 'gateway', 1, 0, 1799556711026521, 2, 3, '00:00:05', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963,permits=3]', NULL, '2027-01-10 04:51:51.026521+00', '2096-01-01 00:00:00+00', 'lockset_c8b34a199d4b96f3ad90f101ecadacc6', false, false);
INSERT INTO lockset.leases VALUES ('ff93a7a7f5cc872e4f7903934aaac12c', 'held', 1, 0, 1799556711031796, 1073741824, 1073741824, '00:00:05', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]', 'the nightly run', '2027-01-10 04:51:51.031796+00', '2096-01-01 00:00:00+00', 'lockset_c8b34a199d4b96f3ad90f101ecadacc6', false, false);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd042d535f5572176e3cfca5c74b63010a3', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0254ccdb3f90c698cdbc9c80304d37a49', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0e6b36444ccf45255fc3fa82b668e711f', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6db0{"slot":7,"said":"done"}', 0);
ALTER TABLE ONLY lockset.lease_fences
    ADD CONSTRAINT lease_fences_pkey PRIMARY KEY (bucket);
ALTER TABLE ONLY lockset.lease_voids
    ADD CONSTRAINT lease_voids_pkey PRIMARY KEY (request);
ALTER TABLE ONLY lockset.leases
    ADD CONSTRAINT leases_pkey PRIMARY KEY (request, name);
ALTER TABLE ONLY lockset.slots
    ADD CONSTRAINT slots_pkey PRIMARY KEY (name, slot);
CREATE INDEX lease_calls ON lockset.leases USING btree (client) WHERE is_called;
CREATE INDEX lease_queues ON lockset.leases USING btree (name, place);
