-- What version 0.1.2 has added to `schema.sql`. The version of the tables stays the same, so that
-- earlier versions can share the database. The triggers also run in their transactions.

-- No lock whose row was deleted has had a greater fence.
ALTER TABLE lockset_schema ADD COLUMN forgotten INTEGER NOT NULL DEFAULT 0;
-- The next sweep begins after this name.
ALTER TABLE lockset_schema ADD COLUMN swept TEXT NOT NULL DEFAULT '';
-- No lock is forgotten before this time, because an earlier version may still be running.
ALTER TABLE lockset_schema ADD COLUMN keeps_until INTEGER;
-- The latest `boot` in which a process with a shifted clock opened the database.
ALTER TABLE lockset_schema ADD COLUMN shifted TEXT;

-- The time of the latest grant.
ALTER TABLE lockset_lock ADD COLUMN used INTEGER NOT NULL DEFAULT 0;

-- NULL if an earlier version has granted the lease.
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

-- Earlier versions start a lock without a row at the `base` that they read when they opened the
-- database. Locks with greater fences may have been forgotten since.
CREATE TRIGGER lockset_fence_rises AFTER INSERT ON lockset_lock
WHEN NEW.fence <= (SELECT forgotten FROM lockset_schema)
BEGIN
    SELECT RAISE(ROLLBACK, 'a later version of lockset has removed unused locks since this program opened the database, so this fence could be too low; restart or upgrade this program');
END;

-- Each grant by an earlier version keeps all locks for ten more minutes.
CREATE TRIGGER lockset_earlier_grant AFTER INSERT ON lockset_lease WHEN NEW.edition IS NULL
BEGIN
    SELECT RAISE(ROLLBACK, 'a program in a time namespace has used this database since the machine started, and this version of lockset cannot allow for that; upgrade this program')
    FROM lockset_schema WHERE shifted = boot;
    UPDATE lockset_schema SET keeps_until = NEW.since + 600000000000;
END;
