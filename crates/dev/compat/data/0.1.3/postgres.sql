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
INSERT INTO lockset.granted VALUES (8776972063716206495, 1798767106072203, 1798767106060220, 'backup/nightly', '0bf8f3948605d334162fb58ac3d75ab3', 'stored-3fa001f07f92d313 (pid 2622) on example in lockset[space=12057408946902757354,start=7325177]
', '2027-01-01 01:31:46.072203+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1798767106120804, NULL, 'read', 'dc4070ef535a60737ad2d038da1a14ad', 'stored-3fa001f07f92d313 (pid 2622) on example in lockset[space=12057408946902757354,start=7325177]
', '2027-01-01 01:31:46.120804+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1798767106131208, NULL, 'held', '85e536b78b03ca94367ffc49ab7bc36f', 'stored-3fa001f07f92d313 (pid 2622) on example in lockset[space=12057408946902757354,start=7325177]
the nightly run', '2027-01-01 01:31:46.131208+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1798767106115065, 'billing/nightly', 'd9f7cb28522b03c0c31d5e83795acfde', 'stored-3fa001f07f92d313 (pid 2622) on example in lockset[space=12057408946902757354,start=7325177]
', '2027-01-01 01:31:46.116833+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1798767107000100);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1798767107000100);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1798767107864000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1798767107864000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0e424acb46179bc4f4eed67aed4fdd1ed', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0b07f5f669f396363a09cec5ba0a7e956', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0107bb7ee5730c251999ddb58c5752992', 4611686018427387905);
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
