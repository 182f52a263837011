-- Tells the main server about one shard (docs/operate/postgresql.md). Run it there as a superuser:
--   psql --set name=sfmedir_1 --set host=db-1.example --set port=5432 --file shard.sql
-- SHARD_PASSWORD in the environment is the password of the role sfmedir on that shard.
\set ON_ERROR_STOP on
\getenv password SHARD_PASSWORD
\connect sfmedir
CREATE EXTENSION IF NOT EXISTS postgres_fdw;
CREATE EXTENSION IF NOT EXISTS dblink;

CREATE SERVER :name FOREIGN DATA WRAPPER postgres_fdw OPTIONS (
  host :'host', port :'port', dbname 'sfmedir', sslmode 'verify-full', connect_timeout '5',
  extensions 'vector', use_remote_estimate 'true', async_capable 'true', batch_size '64',
  fetch_size '1024', parallel_commit 'true',
  options '-c ivfflat.probes=12 -c ivfflat.iterative_scan=relaxed_order -c jit=off
    -c random_page_cost=1.1 -c maintenance_work_mem=2GB');
CREATE USER MAPPING FOR sfmedir SERVER :name OPTIONS (user 'sfmedir', password :'password');
GRANT USAGE ON FOREIGN SERVER :name TO sfmedir;
