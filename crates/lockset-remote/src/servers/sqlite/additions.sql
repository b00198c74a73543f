-- Completes the tables of `schema.sql`. A database of Lockset 0.1.0 or 0.1.1 lacks all this, and
-- gets it when it is opened. The version of the tables stays the same.

-- No lock whose row was deleted has had a greater fence.
ALTER TABLE lockset_schema ADD COLUMN forgotten INTEGER NOT NULL DEFAULT 0;
-- The next sweep begins after this name.
ALTER TABLE lockset_schema ADD COLUMN swept TEXT NOT NULL DEFAULT '';
-- Only the statements of Lockset 0.1.6 use these two columns, and fail without them.
ALTER TABLE lockset_schema ADD COLUMN keeps_until INTEGER;
ALTER TABLE lockset_schema ADD COLUMN shifted TEXT;

-- The time of the latest grant.
ALTER TABLE lockset_lock ADD COLUMN used INTEGER NOT NULL DEFAULT 0;

-- Each grant sets this to 1. Lockset 0.1.6 and the triggers that it creates take a lease with NULL
-- for that of a process which cannot allow for time namespaces or forgotten locks.
ALTER TABLE lockset_lease ADD COLUMN edition INTEGER;

-- In the row of a request's least name: the name that last kept the request waiting. Only a hint.
ALTER TABLE lockset_waiter ADD COLUMN blocker TEXT;

DROP INDEX IF EXISTS lockset_lease_bell;
CREATE INDEX lockset_lease_bell ON lockset_lease (bell, since) WHERE bell IS NOT NULL;

-- The total weight of a lock's readers or permits, so that a request need not read all its leases.
-- A lock gets its row with its second holder. 1073741824 is the weight of an exclusive lease.
CREATE TABLE lockset_share (
    name TEXT PRIMARY KEY,
    taken INTEGER NOT NULL,
    -- None of the leases expires before this time.
    soonest INTEGER NOT NULL
) WITHOUT ROWID;
INSERT INTO lockset_share
SELECT name, sum(weight), min(ends) FROM lockset_lease WHERE weight < 1073741824 GROUP BY name;

CREATE TRIGGER lockset_share_taken AFTER INSERT ON lockset_lease
WHEN NEW.weight < 1073741824
    AND EXISTS (SELECT 1 FROM lockset_lease WHERE name = NEW.name AND request <> NEW.request)
BEGIN
    UPDATE lockset_share SET taken = taken + NEW.weight, soonest = min(soonest, NEW.ends)
    WHERE name = NEW.name;
    INSERT INTO lockset_share
    SELECT NEW.name, (SELECT sum(weight) FROM lockset_lease WHERE name = NEW.name),
        (SELECT min(ends) FROM lockset_lease WHERE name = NEW.name)
    WHERE NOT EXISTS (SELECT 1 FROM lockset_share WHERE name = NEW.name);
END;

CREATE TRIGGER lockset_share_freed AFTER DELETE ON lockset_lease WHEN OLD.weight < 1073741824
BEGIN
    UPDATE lockset_share SET taken = taken - OLD.weight WHERE name = OLD.name;
    DELETE FROM lockset_share WHERE name = OLD.name AND taken <= 0;
END;

-- Makes a process fail instead of granting a fence that a forgotten lock may have had. That guards
-- the stored fences against a process of Lockset 0.1.0 or 0.1.1, which does not read `forgotten`.
CREATE TRIGGER lockset_fence_rises AFTER INSERT ON lockset_lock
WHEN NEW.fence <= (SELECT forgotten FROM lockset_schema)
BEGIN
    SELECT RAISE(ROLLBACK, 'a later version of lockset has removed unused locks since this program opened the database, so this fence could be too low; restart or upgrade this program');
END;
