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
INSERT INTO lockset.granted VALUES (8776972063716206495, 1799187866325204, 1799187866320144, 'backup/nightly', '372bf22cf5518f986edba37750c7298b', 'stored-460a36e583ff9f65 (pid 18440) on example in lockset[space=2952633337357275290,start=2827234]
', '2027-01-05 22:24:26.325204+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1799187866344127, NULL, 'read', '95f859c4572d037c89fe5917885ea4d4', 'stored-460a36e583ff9f65 (pid 18440) on example in lockset[space=2952633337357275290,start=2827234]
', '2027-01-05 22:24:26.344127+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1799187866349696, NULL, 'held', 'a91ccd8988c0374b5cadbc1f2c897a70', 'stored-460a36e583ff9f65 (pid 18440) on example in lockset[space=2952633337357275290,start=2827234]
the nightly run', '2027-01-05 22:24:26.349696+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1799187866339836, 'billing/nightly', 'bd1974c6c8aa0dbd03aed614d536dbc7', 'stored-460a36e583ff9f65 (pid 18440) on example in lockset[space=2952633337357275290,start=2827234]
', '2027-01-05 22:24:26.341063+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1799187867000100);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1799187867000100);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1799187867864000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1799187867864000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0c6bb1789be47ed3acc1bea2a3a46f7cd', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd06d67c41009dc7d15ae764abbc4fa5374', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd05f28c82051ec39fb6db37a2c3f2e259b', 4611686018427387905);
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
