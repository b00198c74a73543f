-- The tables as Lockset 0.1.1 stores them. `additions.sql` completes them.

-- A power cut may lose the latest fences of locks, and even whole rows of locks. None of the lost
-- fences is above `base`.
CREATE TABLE lockset_schema (
    version INTEGER NOT NULL,
    boot TEXT NOT NULL,
    base INTEGER NOT NULL DEFAULT 0
);
INSERT INTO lockset_schema VALUES (3, '', 0);

CREATE TABLE lockset_lock (
    name TEXT PRIMARY KEY,
    fence INTEGER NOT NULL,
    -- Fences up to `ceiling`, and up to a thousand above `base`, are reserved. They are granted
    -- without a sync, because after a power cut, fences continue above all reserved ones. A higher
    -- fence is synced before it is granted, together with a higher ceiling.
    ceiling INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;

CREATE TABLE lockset_lease (
    name TEXT NOT NULL,
    request TEXT NOT NULL,
    weight INTEGER NOT NULL,
    fence INTEGER NOT NULL,
    since INTEGER NOT NULL,
    ends INTEGER NOT NULL,
    holder TEXT NOT NULL,
    note TEXT,
    bell TEXT,
    -- The following columns are NULL in a lease that Lockset 0.1.0 has stored.
    --
    -- The latest grant or renewal was made at `ends - ttl`.
    ttl INTEGER,
    -- The address at which the holder's process listens. When the process ends, so does the lease.
    -- NULL if the lease is in a ticket.
    process TEXT,
    PRIMARY KEY (name, request)
) WITHOUT ROWID;

-- Leases that were granted to waiters which may not know of them yet. `bell` is the address at
-- which the waiter's process listens.
CREATE INDEX lockset_lease_bell ON lockset_lease (bell) WHERE bell IS NOT NULL;

CREATE TABLE lockset_waiter (
    name TEXT NOT NULL,
    place INTEGER NOT NULL,
    request TEXT NOT NULL,
    weight INTEGER NOT NULL,
    most INTEGER NOT NULL,
    ttl INTEGER NOT NULL,
    floor INTEGER,
    since INTEGER NOT NULL,
    ends INTEGER NOT NULL,
    holder TEXT NOT NULL,
    note TEXT,
    bell TEXT NOT NULL,
    PRIMARY KEY (name, place)
) WITHOUT ROWID;

CREATE INDEX lockset_waiter_request ON lockset_waiter (request);
