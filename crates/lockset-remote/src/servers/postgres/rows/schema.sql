-- The tables and functions of leases in rows. Processes of several versions share them, so a
-- function needs a new name if its arguments or the meaning of its result change. Other changes
-- replace all functions together (see setup.rs), and a store has to work with each revision.

-- One row for each name of each request that holds or waits.
CREATE TABLE IF NOT EXISTS lockset.leases (
    request text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    name_count int NOT NULL,
    -- 0 for a holder. A waiter has the same place in the queues of all its names. -2 for a
    -- waiter that was skipped: its row stays, so that a store that polls finds the call. (After -1,
    -- the first revision of `lease_attempt` would give the next waiter the place 0.)
    place bigint NOT NULL,
    fence bigint,
    weight int NOT NULL,
    capacity int NOT NULL,
    -- How long the request has to claim a lock that is handed over to it.
    claim interval NOT NULL,
    holder text NOT NULL,
    note text,
    since timestamptz NOT NULL,
    expires timestamptz NOT NULL,
    -- The store that made the request, and the channel on which it may listen.
    client text COLLATE "C" NOT NULL,
    -- Whether the waiter has been told that it is first in the queue.
    is_first boolean NOT NULL,
    -- Whether the request has a reason to attempt again.
    is_called boolean NOT NULL,
    PRIMARY KEY (request, name)
) WITH (fillfactor = 70);
CREATE INDEX IF NOT EXISTS {stem}lease_queues ON lockset.leases (name, place);
CREATE INDEX IF NOT EXISTS {stem}lease_calls ON lockset.leases (client) WHERE is_called;

-- The latest grant among the names whose hashes end in the same ten bits. The negative buckets
-- record the latest promotion: see promotion.rs.
CREATE TABLE IF NOT EXISTS lockset.lease_fences (
    bucket int PRIMARY KEY,
    name text COLLATE "C" NOT NULL,
    fence bigint NOT NULL
) WITH (fillfactor = 50);

-- The requests whose attempts may still be on their way. Those with a lower serial number are void.
CREATE TABLE IF NOT EXISTS lockset.lease_voids (
    request text COLLATE "C" PRIMARY KEY,
    below bigint NOT NULL,
    expires timestamptz NOT NULL
);

-- Each name belongs to one of 64 stripes, and so do all names of its bucket. A transaction changes
-- the rows of a name only while it has the advisory lock of that stripe.
CREATE OR REPLACE FUNCTION lockset.lease_stripes(names text[]) RETURNS int[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT hashtext(n) & 63 FROM unnest(names) AS n ORDER BY 1);
END $$;

-- Locks the stripes in their order, removes expired leases, and returns the time of the exchange.
--
-- If a lease has expired unclaimed, its store seems dead. So all its waiters for that name are
-- skipped. They are also called, so that they queue again if the store lives.
CREATE OR REPLACE FUNCTION lockset.lease_enter(names text[]) RETURNS timestamptz
LANGUAGE plpgsql AS $$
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

CREATE OR REPLACE FUNCTION lockset.lease_has_room(names text[], wanted int, most int)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM lockset.leases WHERE name = ANY (names) AND place = 0
        GROUP BY name HAVING sum(weight) + wanted > most
    );
END $$;

CREATE OR REPLACE FUNCTION lockset.lease_next_fence(names text[], moment timestamptz)
RETURNS bigint LANGUAGE plpgsql AS $$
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

-- Grants a waiter its names. The waiter may have died, so the lease is brief until its next attempt.
CREATE OR REPLACE FUNCTION lockset.lease_hand_over(
    waiter lockset.leases, names text[], moment timestamptz
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    next_fence bigint := lockset.lease_next_fence(names, moment);
BEGIN
    UPDATE lockset.leases SET place = 0, fence = next_fence, since = moment,
        expires = moment + claim, is_called = true
    WHERE request = waiter.request;
    PERFORM pg_notify(waiter.client, waiter.request);
END $$;

-- Grants each name to its first waiters while it has room. Stops at the request `caller`.
--
-- A waiter for several names is only called, because its other stripes may not be locked. A waiter
-- that has become first is called, too. It then learns when the lease ahead of it can expire.
--
-- A waiter for several names has the time `claim` to answer a call. Otherwise its store's waiters
-- are skipped, as in `lease_enter`.
CREATE OR REPLACE FUNCTION lockset.lease_serve(names text[], moment timestamptz, caller text)
RETURNS void LANGUAGE plpgsql AS $$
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

CREATE OR REPLACE FUNCTION lockset.lease_void(id text, serial bigint, moment timestamptz)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO lockset.lease_voids AS v VALUES (id, serial, moment + interval '10 minutes')
    ON CONFLICT (request) DO UPDATE SET below = greatest(v.below, serial), expires = excluded.expires;
END $$;

-- Grants the names if it is the request's turn. Otherwise queues the request for the time `stay`,
-- unless that is zero. A repeated attempt keeps its place, or renews its lease.
--
-- Returns the fence of a grant. Without one, `held` is the milliseconds until a lease ahead of the
-- request can expire, or NULL if the request will be called before that matters.
CREATE OR REPLACE FUNCTION lockset.lease_attempt(
    id text, names text[], wanted int, most int, ttl interval, stay interval, to_claim interval,
    who text, why text, channel text, serial bigint, voids_earlier boolean,
    OUT granted bigint, OUT held bigint
) LANGUAGE plpgsql AS $$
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

-- Renews several leases, and returns the ids of those that still hold their names. The first four
-- arrays have one element for each lease, and `names` has the names of them all.
CREATE OR REPLACE FUNCTION lockset.lease_renew(
    ids text[], first_names text[], name_counts int[], ttls interval[], names text[]
) RETURNS SETOF text LANGUAGE plpgsql AS $$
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

-- Removes the request, and returns whether it held its names. `serial` is NULL unless an attempt
-- may still be on its way.
CREATE OR REPLACE FUNCTION lockset.lease_release(id text, names text[], serial bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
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

-- Serves the waiters behind a request, in each queue in which that request is first. Returns whether
-- it has granted anything.
CREATE OR REPLACE FUNCTION lockset.lease_let_pass(id text, names text[])
RETURNS boolean LANGUAGE plpgsql AS $$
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

-- Removes what crashed processes have left among the 200 rows after the id `start`. Ids are random,
-- so these rows are a fair sample. This never waits for a lock.
--
-- A row with an unanswered call stays for ten more seconds. By then, the other waiters have noticed
-- it, and a skipped waiter that lives has repeated its attempt.
CREATE OR REPLACE FUNCTION lockset.lease_sweep(start text) RETURNS void
LANGUAGE plpgsql AS $$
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
