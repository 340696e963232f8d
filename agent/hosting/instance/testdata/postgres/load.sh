# A trial restore of a server with included files, a tablespace outside the volume, and an event trigger that refuses DDL.
mkdir -p $PGDATA/tuning/more /space
echo 'work_mem = 7MB' >$PGDATA/tuning/more/memory.conf
: >$PGDATA/empty.conf
printf '%s\n' "include_dir 'tuning/more'" "include 'empty.conf'" >>$PGDATA/postgresql.conf
chown -R postgres $PGDATA /space
q <<'END'
CREATE TABLESPACE space LOCATION '/space';
CREATE TABLE customers TABLESPACE space AS SELECT 'Ada' AS name;
CREATE SCHEMA util;
ALTER DATABASE postgres SET search_path = util, public;
\connect postgres
CREATE FUNCTION tidy(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower($1)';
CREATE FUNCTION search_key(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT tidy($1)';
SELECT 'CREATE INDEX ON customers (search_key(name))' WHERE current_setting('server_version_num')::int < 170000 \gexec
CREATE MATERIALIZED VIEW names AS TABLE customers;
CREATE FUNCTION frozen() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no DDL'; END $$;
CREATE EVENT TRIGGER frozen ON ddl_command_start EXECUTE FUNCTION frozen();
END
run "$DUMP" >/backup.sql
fresh
rm -r /space
export SLIPWAY_TRIAL=1
run "$LOAD" </backup.sql >/said
says 'the tablespace in /space was outside the volume'
rm -r /space
up
is "$(q -c "SELECT name, current_setting('work_mem') FROM customers")" 'Ada|7MB'
