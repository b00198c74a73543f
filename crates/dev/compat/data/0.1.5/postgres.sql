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
INSERT INTO lockset.granted VALUES (8776972063716206495, 1799043455759791, 1799043455753822, 'backup/nightly', '33e6cfa45d7727894507b04f338e1285', 'stored-a3ae03c778af2362 (pid 7789) on example in lockset[space=16519276096921449351,start=1911081]
', '2027-01-04 06:17:35.759791+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1799043455780387, NULL, 'read', 'a4be1deb4cacd57e53c7fc4e5b257c1c', 'stored-a3ae03c778af2362 (pid 7789) on example in lockset[space=16519276096921449351,start=1911081]
', '2027-01-04 06:17:35.780387+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1799043455784554, NULL, 'held', 'bb58f6e77206033eaddce7e543aafef5', 'stored-a3ae03c778af2362 (pid 7789) on example in lockset[space=16519276096921449351,start=1911081]
the nightly run', '2027-01-04 06:17:35.784554+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1799043455775640, 'billing/nightly', '4fd84725a0542999724d79b325982a24', 'stored-a3ae03c778af2362 (pid 7789) on example in lockset[space=16519276096921449351,start=1911081]
', '2027-01-04 06:17:35.777146+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1799043456000100);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1799043456000100);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1799043456864000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1799043456864000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd036cb0c95733f8bb46b4986202a05d6be', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd087116a42fd27f5eb7c58a3c96ae8498d', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0399681634d4fb7d25b7ff6008325e2f1', 4611686018427387905);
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
