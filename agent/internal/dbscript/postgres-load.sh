# Loads a dump from standard input into a new data directory. With SLIPWAY_STRICT, its configuration must work.

# The superuser already exists. Older dumps have only the settings of ALTER SYSTEM.
while IFS= read -r line && [ "$line" != 'CREATE ROLE postgres;' ]; do printf '%s\n' "$line"; done >/tmp/head.sql
if [ "$line" != 'CREATE ROLE postgres;' ]; then
	echo 'the dump does not have the role postgres' >&2
	exit 1
fi
mkdir -p /tmp/saved/conf.d /tmp/default
sed 's/^-- setting: /-- file postgresql.auto.conf: /' /tmp/head.sql |
	awk '/^-- file / { end = index($0, ": "); print substr($0, end + 2) >("/tmp/saved/" substr($0, 9, end - 9)) }'

start "$@"
stop
owner=$(stat -c %u:%g "$PGDATA/PG_VERSION")
cp -p "$PGDATA"/*.conf /tmp/default
chmod -R go= /tmp/saved
chown -R "$owner" /tmp/saved /tmp/default

# The configuration comes first, because an extension may need its library preloaded.
cp -pR /tmp/saved/* "$PGDATA"
set -- "$@" -c hba_file=/tmp/default/pg_hba.conf
for file in postgresql.auto.conf postgresql.conf ''; do
	if try_start "$@"; then break; fi
	if [ -n "$SLIPWAY_STRICT" ]; then
		echo 'remove the setting that the new server refuses, as with ALTER SYSTEM RESET, and deploy again' >>/tmp/server.log
		fail_with_log
	fi
	[ -n "$file" ] || fail_with_log
	echo "warning: the server does not start with the backup's settings ($(first_error)), so $file is saved as $file.rejected"
	mv "$PGDATA/$file" "$PGDATA/$file.rejected"
	cp -p "/tmp/default/$file" "$PGDATA"
done

# The dump's empty search path breaks indexes on functions that call others without a schema.
{
	sed -e '/^-- file /d' -e '/^DROP ROLE IF EXISTS postgres;$/d' /tmp/head.sql
	LC_ALL=C sed -e '/^COPY .* FROM stdin;$/,/^\\\.$/b' \
		-e "s/^SELECT pg_catalog.set_config('search_path', '', false);\$/SET search_path = public;/" || : >/tmp/incomplete
} | sql >/dev/null
[ ! -e /tmp/incomplete ]
if [ -z "$SLIPWAY_TRIAL" ]; then
	vacuumdb --all --analyze-only --quiet >&2 || echo 'warning: ANALYZE failed, so queries may be slow until autovacuum has run'
fi
finish
