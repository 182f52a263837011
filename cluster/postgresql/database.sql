-- Prepares a server for the index of a site, or as one of its shards (docs/postgresql.md).
-- Run it as a superuser. It asks for the password of the new role.
\set ON_ERROR_STOP on
CREATE ROLE sfmedir LOGIN;
\password sfmedir
CREATE DATABASE sfmedir OWNER sfmedir ENCODING 'UTF8' TEMPLATE template0;

-- An erasure must be able to remove the old write-ahead log.
ALTER SYSTEM SET wal_recycle = off;
SELECT pg_reload_conf();
GRANT pg_checkpoint TO sfmedir;

\connect sfmedir
CREATE EXTENSION vector;
GRANT EXECUTE ON FUNCTION pg_switch_wal TO sfmedir;
