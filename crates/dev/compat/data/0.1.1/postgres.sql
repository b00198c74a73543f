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
INSERT INTO lockset.granted VALUES (8776972063716206495, 1798273344776324, 1798273344757841, 'backup/nightly', '937158912532208b7b3cafdad5e50f78', 'stored (pid 10732) on example
', '2026-12-26 08:22:24.776324+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1798273344855690, NULL, 'read', '857c573ada310491e6712efb1b801453', 'stored (pid 10732) on example
', '2026-12-26 08:22:24.85569+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1798273344864872, NULL, 'held', '80f0b34a6b09d0288e6556c9d4d3544f', 'stored (pid 10732) on example
the nightly run', '2026-12-26 08:22:24.864872+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1798273344848226, 'billing/nightly', 'f05cc06d377eab0e40d1f90352c11a82', 'stored (pid 10732) on example
', '2026-12-26 08:22:24.852163+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1798273345000000);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1798273345000000);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1798273345000000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1798273345000000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO public.account VALUES (7, 105, 34);
ALTER TABLE ONLY lockset.granted
    ADD CONSTRAINT granted_pkey PRIMARY KEY (key);
ALTER TABLE ONLY lockset.reserved
    ADD CONSTRAINT reserved_pkey PRIMARY KEY (key);
ALTER TABLE ONLY lockset.slots
    ADD CONSTRAINT slots_pkey PRIMARY KEY (name, slot);
ALTER TABLE ONLY public.account
    ADD CONSTRAINT account_pkey PRIMARY KEY (id);
