# Writes the server's configuration files as SQL comments, then all roles and databases, and then its inventory as comments.
# SLIPWAY_UPGRADE is "rehearsal" for the schema of a running server, and "final" for a server that takes no writes.

connect || fail "$(cat /tmp/refusal)"

# pg_dumpall leaves these out silently, or writes what does not load.
refuse "SELECT quote_ident(datname) FROM pg_database WHERE NOT datallowconn AND datconnlimit <> -2 AND datname <> 'template0'" \
	'a dump cannot read a database that allows no connections:' 'run ALTER DATABASE ... ALLOW_CONNECTIONS true CONNECTION LIMIT 0'
refuse "SELECT datname FROM pg_database WHERE datallowconn AND datname = 'template0'" \
	'a dump cannot hold changes to' 'copy them to another database, and run ALTER DATABASE template0 ALLOW_CONNECTIONS false'
refuse "SELECT quote_ident(spcname) FROM pg_tablespace WHERE pg_tablespace_location(oid) ~ '^[^/]'" \
	'a dump cannot hold an in-place tablespace:' 'move its contents to pg_default, and drop it'
in_each_database >/tmp/hidden <<'END'
SELECT format('%s.%I in %I', relnamespace::regnamespace, relname, current_database()) FROM pg_class
WHERE oid >= 16384 AND relkind = 'r' AND relnamespace::regnamespace::text IN ('pg_catalog', 'information_schema')
	AND relname !~ '^sql_' AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e');
END
[ ! -s /tmp/hidden ] || fail "a dump cannot hold a table in a system schema: $(summary /tmp/hidden); move it with ALTER TABLE ... SET SCHEMA"

# These hold no committed data, so they do not stop a backup. Its restore names them.
omitted="SELECT 'prepared transaction ' || to_json(gid) FROM pg_prepared_xacts
	UNION ALL SELECT 'replication slot ' || slot_name FROM pg_replication_slots WHERE NOT temporary AND slot_name !~ '^slipway_[0-9a-f]{16}$'
	UNION ALL SELECT 'the position of subscription ' || to_json(subname) FROM pg_subscription"
if [ -n "$SLIPWAY_UPGRADE" ]; then
	refuse "$omitted" 'the conversion would lose' 'commit or drop each of them, and deploy again'
fi
sql -c "$omitted" >/tmp/omitted
inventory >/tmp/before

cd "$PGDATA"
find . -type d \( -path ./base -o -path ./global -o -path './pg_*' \) -prune -o \
	\( -name '*.conf' -o -name '*.crt' -o -name '*.crl' -o -name '*.key' -o -name '*.pem' \) -print >/tmp/files
while IFS= read -r file; do
	[ -f "$file" ] || continue
	name=${file#./} awk 'BEGIN { prefix = "-- file " ENVIRON["name"] ": " }
		{ sub(/\r$/, ""); print prefix $0 }
		END { if (NR == 0) print prefix }' "$file"
done </tmp/files

# Without --clean, pg_dumpall leaves out the properties of the databases postgres and template1.
set -- --clean --if-exists --lock-wait-timeout=5min
if [ "$SLIPWAY_UPGRADE" = rehearsal ]; then set -- "$@" --schema-only; fi
pg_dumpall "$@"

# What was created or dropped meanwhile may be missing from the dump.
inventory >/tmp/after
awk 'NR == FNR { before[$0]; next } $0 in before' /tmp/before /tmp/after >/tmp/expected
if [ "$SLIPWAY_UPGRADE" = final ]; then contents >>/tmp/expected; fi
sed 's/^/-- slipway-inventory: /' /tmp/expected
sed 's/^/-- slipway-omitted: /' /tmp/omitted
