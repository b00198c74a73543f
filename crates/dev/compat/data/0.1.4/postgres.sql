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
INSERT INTO lockset.granted VALUES (8776972063716206495, 1798870804229416, 1798870804207471, 'backup/nightly', '452f3474e4137da7aa20599d906859f2', 'stored-92251e2863e5074f (pid 16645) on example in lockset[space=10988540167363105564,start=3182364]
', '2027-01-02 06:20:04.229416+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1798870804282273, NULL, 'read', '822a3bdc47a7037ccc1adc9683a10407', 'stored-92251e2863e5074f (pid 16645) on example in lockset[space=10988540167363105564,start=3182364]
', '2027-01-02 06:20:04.282273+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1798870804299423, NULL, 'held', '5b69cb254611359253a22c67f8354eae', 'stored-92251e2863e5074f (pid 16645) on example in lockset[space=10988540167363105564,start=3182364]
the nightly run', '2027-01-02 06:20:04.299423+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1798870804277443, 'billing/nightly', 'cf4a2472385afae1187e9256496d8c55', 'stored-92251e2863e5074f (pid 16645) on example in lockset[space=10988540167363105564,start=3182364]
', '2027-01-02 06:20:04.279008+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1798870805000100);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1798870805000100);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1798870805864000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1798870805864000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd02b3bf6875a28ffa7cb3c2aaa1b672142', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0304a3817b5b84b85277f3f5670e34a6c', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0271d411b4da425ff17dc739cd542c14e', 4611686018427387905);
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
