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
INSERT INTO lockset.granted VALUES (-1898583527715828679, 4000000000000007, 3681187528752215985, '', 'shared 89383694f067cdef25de79ae1ddcbf8c', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '2027-01-10 04:51:50.005851+00');
INSERT INTO lockset.granted VALUES (2957126255185262075, 4000000000000007, -4463654036948952177, '', 'alone 84320b79b688397d504ba29c53c66b09', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
the nightly run', '2027-01-10 04:51:50.025483+00');
INSERT INTO lockset.granted VALUES (8776972063716206495, 1799556709943514, 1799556709929125, 'backup/nightly', 'fb9bfa6681db419df01bbf0284ef883c', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '2027-01-10 04:51:49.943514+00');
INSERT INTO lockset.granted VALUES (-507335130871696451, 0, 8776972063716206495, '', 'alone fb9bfa6681db419df01bbf0284ef883c', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '1970-01-01 00:00:00+00');
INSERT INTO lockset.granted VALUES (-3608656859473730171, 0, 3769427055700847408, '', 'alone 7b2358259083fc725582e94beaee2a42', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '1970-01-01 00:00:00+00');
INSERT INTO lockset.granted VALUES (3681187528752215985, 1799556710005768, NULL, 'read', '89383694f067cdef25de79ae1ddcbf8c', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '2027-01-10 04:51:50.005768+00');
INSERT INTO lockset.granted VALUES (-4463654036948952177, 1799556710025303, NULL, 'held', '84320b79b688397d504ba29c53c66b09', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
the nightly run', '2027-01-10 04:51:50.025303+00');
INSERT INTO lockset.granted VALUES (3769427055700847408, 4000000000000007, 1799556709992880, 'billing/nightly', '7b2358259083fc725582e94beaee2a42', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '2027-01-10 04:51:49.996698+00');
INSERT INTO lockset.granted VALUES (8623687979657245440, 0, -53237193837068064, '', 'alone 6c2bb7a10833867c1b8f279b362af0d3', 'stored-c8e94d961cb42cd3 (pid 25258) on example in lockset[space=10376736471844979808,start=3421963]
', '1970-01-01 00:00:00+00');
INSERT INTO lockset.reserved VALUES (8776972063716206495, 1799556710000100);
INSERT INTO lockset.reserved VALUES (3769427055700847408, 1799556710000100);
INSERT INTO lockset.reserved VALUES (3681187528752215985, 1799556711864000);
INSERT INTO lockset.reserved VALUES (-4463654036948952177, 1799556711864000);
INSERT INTO lockset.reserved VALUES (-53237193837068064, 4000000000000007);
INSERT INTO lockset.slots VALUES ('backup/nightly', 7);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0a09a50dfed2a5ccb7d67ee2d99db1aab', 7);
INSERT INTO lockset.slots VALUES ('backup/nightly', 1798243200);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd080c13f84558e905dc0bdc5414a1fbf83', 1798243200);
INSERT INTO lockset.slots VALUES ('backup/nightly', 4611686018427387905);
INSERT INTO lockset.slots VALUES ('79ce1196ed54e79f23c4ae276a41fb6dd0c2d435580a6cf1a1e50e1d6bb966c7fc', 4611686018427387905);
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
