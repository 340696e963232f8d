//go:build e2e

package zones

// contentsScript prints all that a server holds, in a form that does not depend on its version. It shares
// nothing with the agent's inventory. It reads a closed database through a copy.
const contentsScript = `
q <<'END'
SELECT 'role', rolname, rolcanlogin, rolconnlimit, rolpassword FROM pg_authid WHERE oid >= 16384;
SELECT 'member', member::regrole, roleid::regrole FROM pg_auth_members WHERE member >= 16384;
SELECT 'database', datname, datdba::regrole, datallowconn, datconnlimit, datistemplate FROM pg_database;
SELECT 'default', datname, setconfig FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase;
SELECT 'tablespace', spcname FROM pg_tablespace;
SELECT 'prepared', gid FROM pg_prepared_xacts;
END
q -c "SELECT datallowconn, datname FROM pg_database WHERE datname <> 'template0'" | while IFS='|' read -r open name; do
	readable=$name
	if [ $open = f ]; then
		readable=peek
		echo 'CREATE DATABASE peek TEMPLATE :"name"' | q -v "name=$name"
	fi
	q -d "$readable" -v "name=$name" <<'END'
SELECT format('SELECT %L, %L, %L, count(*), md5(string_agg(r::text, chr(10) ORDER BY r::text)) FROM %3$s r',
	CASE relpersistence WHEN 'u' THEN 'unlogged' ELSE 'table' END, :'name', oid::regclass)
FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'm', 'v') \gexec
SELECT 'index', :'name', pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid::regclass::text !~ '^pg_';
SELECT 'extension', :'name', extname FROM pg_extension;
SELECT 'policy', :'name', polname FROM pg_policy;
SELECT 'large object', :'name', oid, md5(lo_get(oid)) FROM pg_largeobject_metadata;
END
	[ $open = t ] || q -c 'DROP DATABASE peek'
done`

// repairSQL is the remedy for all that a dump or an upgrade may refuse.
const repairSQL = `
SELECT format('COMMIT PREPARED %L', gid) FROM pg_prepared_xacts \gexec
SELECT format('ALTER DATABASE %I ALLOW_CONNECTIONS true', datname) FROM pg_database WHERE datname <> 'template0' \gexec
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name !~ '^slipway';`

// dropTablespacesSQL is the remedy for a base backup.
const dropTablespacesSQL = `
SELECT format('ALTER TABLE ALL IN TABLESPACE %I SET TABLESPACE pg_default', spcname), format('DROP TABLESPACE %I', spcname)
FROM pg_tablespace WHERE oid >= 16384 \gexec`

// adminActions are psql scripts. Each @ becomes a new number.
var adminActions = map[string]string{
	"rows": `CREATE TABLE IF NOT EXISTS notes (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, body text);
		INSERT INTO notes (body) SELECT E'\\.\n-- file x: ' || random() FROM generate_series(1, 500);`,
	"role": `CREATE ROLE "team @"; CREATE ROLE user_@ LOGIN PASSWORD 'pw@' CONNECTION LIMIT 5 IN ROLE "team @";`,
	"database": `CREATE DATABASE "Shop's é @";
		\connect "Shop's é @"
		CREATE TABLE orders AS SELECT random();
		ALTER DATABASE "Shop's é @" SET default_transaction_read_only = on;`,
	"closed database": `CREATE DATABASE archive_@;
		\connect archive_@
		CREATE TABLE invoices AS SELECT random();
		\connect postgres
		ALTER DATABASE archive_@ ALLOW_CONNECTIONS false;`,
	"dropped database": `SELECT format('DROP DATABASE %I (FORCE)', datname) FROM pg_database WHERE datname ~ '^Shop' LIMIT 1 \gexec`,
	"template": `\connect template1
		CREATE TABLE seed_@ AS SELECT random();`,
	"extension": `CREATE EXTENSION IF NOT EXISTS hstore;
		CREATE TABLE tags_@ AS SELECT 'a=>@'::hstore AS tags; CREATE INDEX ON tags_@ USING gin (tags);`,
	"large object": `SELECT lo_from_bytea(0, repeat(random()::text, 999)::bytea);`,
	"partitions": `CREATE TABLE events_@ (n int, twice int GENERATED ALWAYS AS (n * 2) STORED) PARTITION BY RANGE (n);
		CREATE TABLE rest_@ PARTITION OF events_@ DEFAULT; INSERT INTO events_@ VALUES (@);
		CREATE MATERIALIZED VIEW total_@ AS SELECT sum(n) FROM events_@;
		ALTER TABLE events_@ ENABLE ROW LEVEL SECURITY; CREATE POLICY positive ON events_@ USING (n > 0);`,
	"unlogged table":   `CREATE UNLOGGED TABLE scratch_@ AS SELECT random();`,
	"replication slot": `SELECT pg_create_physical_replication_slot('standby_@');`,
	"passwords":        `\! sed -i '/replication/!s/trust$/scram-sha-256/' $PGDATA/pg_hba.conf; kill -HUP $(head -n 1 $PGDATA/postmaster.pid)`,
}

// tablespaceSQL uses the image's VOLUME, which is a mount of its own inside the database's volume.
const tablespaceSQL = `\! mkdir -p /var/lib/postgresql/data/space_@ && chown postgres /var/lib/postgresql/data/space_@
	CREATE TABLESPACE space_@ LOCATION '/var/lib/postgresql/data/space_@';
	CREATE TABLE spaced_@ TABLESPACE space_@ AS SELECT random();`

// breakages keep the server from starting. They are lines for its configuration files.
var breakages = []struct{ file, line string }{
	{"postgresql.auto.conf", "shared_preload_libraries = missing"},
	{"postgresql.auto.conf", "port = 5433"},
	{"postgresql.conf", "no such setting"},
	{"pg_hba.conf", "host all all"},
}
