-- Prepares a server for the index of a site, or as one of its shards (docs/operate/postgresql.md).
-- Run it as a superuser. It asks for the password of the role, and can be repeated.
\set ON_ERROR_STOP on
SELECT 'CREATE ROLE sfmedir LOGIN'
WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'sfmedir') \gexec
\password sfmedir
SELECT $$CREATE DATABASE sfmedir OWNER sfmedir ENCODING 'UTF8' TEMPLATE template0$$
WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'sfmedir') \gexec

-- An erasure must be able to remove the old write-ahead log.
ALTER SYSTEM SET wal_recycle = off;
SELECT pg_reload_conf();
GRANT pg_checkpoint TO sfmedir;

\connect sfmedir
CREATE EXTENSION IF NOT EXISTS vector;
GRANT EXECUTE ON FUNCTION pg_switch_wal TO sfmedir;
