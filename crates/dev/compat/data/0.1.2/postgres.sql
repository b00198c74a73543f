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
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE UNLOGGED TABLE lockset.granted (
    key bigint NOT NULL,
    fence bigint NOT NULL,
    before bigint,
    name text NOT NULL,
    request text NOT NULL,
    who text NOT NULL,
    granted timestamp with time zone NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE lockset.reserved (
    key bigint NOT NULL,
    below bigint NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE lockset.slots (
    name text NOT NULL,
    slot bigint NOT NULL
);
CREATE TABLE public.account (
    id bigint NOT NULL,
    cents bigint NOT NULL,
    fence bigint DEFAULT 0 NOT NULL
);
INSERT INTO lockset.granted VALUES (8776972063716206495, 1798480877511414, 1798480877501793, 'backup/nightly', '8807c83953d327d61a8f89e93b8ac69d', 'stored-fec0e34cac5256f0 (pid 15921) on example in lockset[space=15764010607578770721,start=813601]
', '2026-12-28 18:01:17.511414+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1798480877542706, NULL, 'read', 'a39570006b2ae237f4f5c83daeba375e', 'stored-fec0e34cac5256f0 (pid 15921) on example in lockset[space=15764010607578770721,start=813601]
', '2026-12-28 18:01:17.542706+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1798480877547756, NULL, 'held', '3d0910d29dfab5cfad1f457808f0fefe', 'stored-fec0e34cac5256f0 (pid 15921) on example in lockset[space=15764010607578770721,start=813601]
the nightly run', '2026-12-28 18:01:17.547756+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1798480877537274, 'billing/nightly', 'd08c1a81cacd8493ffe37ff4759513ff', 'stored-fec0e34cac5256f0 (pid 15921) on example in lockset[space=15764010607578770721,start=813601]
', '2026-12-28 18:01:17.538715+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1798480878000100);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1798480878000100);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1798480878864000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1798480878864000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0ada97873f2e53f207bd939a735d2a714', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0e861737fed7b1abe828898b75c858b9e', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0652c27e4336785297983c6317f16c614', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6db0{"slot":7,"said":"done"}', 0);
INSERT INTO public.account VALUES (7, 105, 34);
ALTER TABLE ONLY lockset.granted
    ADD CONSTRAINT granted_pkey PRIMARY KEY (key);
ALTER TABLE ONLY lockset.reserved
    ADD CONSTRAINT reserved_pkey PRIMARY KEY (key);
ALTER TABLE ONLY lockset.slots
    ADD CONSTRAINT slots_pkey PRIMARY KEY (name, slot);
ALTER TABLE ONLY public.account
    ADD CONSTRAINT account_pkey PRIMARY KEY (id);
