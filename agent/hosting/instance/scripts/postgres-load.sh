# Loads a dump from standard input into a new data directory, and compares the result with the dump's inventory.

# The files, roles and tablespaces precede the first database.
while IFS= read -r line; do
	printf '%s\n' "$line"
	case $line in '\connect '*) break ;; esac
done >/tmp/head.sql
grep -qx 'CREATE ROLE postgres;' /tmp/head.sql || fail 'the dump does not have the role postgres'

start "$@"
stop
cp "$PGDATA"/*.conf /tmp/default

# The configuration comes first, because an extension may need its library preloaded. Older dumps have only that of ALTER SYSTEM.
LC_ALL=C sed -n -e '/^CREATE ROLE /q' -e 's/^-- setting: /postgresql.auto.conf: /p' -e 's/^-- file //p' /tmp/head.sql >/tmp/files
(
	umask 077
	cd "$PGDATA"
	LC_ALL=C sed -n -e 's/: .*//' -e 's|/[^/]*$||p' /tmp/files | uniq | while IFS= read -r directory; do mkdir -p "./$directory"; done
	awk '{ end = index($0, ": "); print substr($0, end + 2) >("./" substr($0, 1, end - 1)) }' /tmp/files
)
own "$PGDATA"
sed -n "s/^CREATE TABLESPACE .* LOCATION '\(.*\)';\$/\1/p" /tmp/head.sql |
	while IFS= read -r directory; do create_tablespace_directory "$directory"; done
start_restored "$@" "$trust"

# From version 16, a role's grantor needs its ADMIN option. Like pg_upgrade, drop the grantors of an older server, which writes no INHERIT.
grantors=
if [ "$(cat "$PGDATA/PG_VERSION")" -ge 16 ]; then
	grantors='/ INHERIT [A-Z]/!s/^\(GRANT .*\) GRANTED BY .*;$/\1;/'
fi

# The superuser already exists. The dump's empty search path breaks indexes on functions that call others without a schema.
# A database's name must not be converted from that database's encoding. Event triggers must not see the dump's last statements.
search_path="concat_ws(',', 'pg_catalog', nullif(reset_val, ''), 'public'), false) FROM pg_settings WHERE name = 'search_path'"
: >/tmp/trailer
{
	LC_ALL=C sed -e '1,/^CREATE ROLE /{/^-- file /d;}' -e '/^DROP ROLE IF EXISTS postgres;$/d' -e '/^CREATE ROLE postgres;$/d' -e "$grantors" /tmp/head.sql
	LC_ALL=C sed -e '/^COPY .* FROM stdin;$/,/^\\\.$/b' -e '/^-- slipway-/w /tmp/trailer' \
		-e "s/^-- Name: .*; Type: DATABASE; Schema: -; Owner: .*/SET client_encoding = 'SQL_ASCII';/" \
		-e "s/^\(SELECT pg_catalog.set_config('search_path', \)'', false);\$/\1$search_path;/" || : >/tmp/incomplete
} | (
	PGOPTIONS="$PGOPTIONS -c session_replication_role=replica"
	sql >/dev/null
)
[ ! -e /tmp/incomplete ]

inventory >/tmp/found
if [ "$SLIPWAY_UPGRADE" = final ]; then contents >>/tmp/found; fi
sed -n 's/^-- slipway-inventory: //p' /tmp/trailer | awk 'NR == FNR { found[$0]; next } !($0 in found)' /tmp/found - >/tmp/missing
if [ -s /tmp/missing ]; then
	problem="the copy lacks $(summary /tmp/missing)"
	[ -z "$SLIPWAY_UPGRADE" ] || fail "$problem; a dump leaves out what was added to a system schema or to an extension, so move that elsewhere"
	[ -z "$SLIPWAY_TRIAL" ] || fail "$problem"
	warn "$problem" # the rest may be all that is left
fi

if [ -z "$SLIPWAY_TRIAL" ] && [ "$SLIPWAY_UPGRADE" != rehearsal ]; then
	sed -n 's/^-- slipway-omitted: //p' /tmp/trailer >/tmp/omitted
	if [ -s /tmp/omitted ]; then warn "a dump cannot hold $(summary /tmp/omitted)"; fi
	vacuumdb --all --analyze-only --quiet >&2 || warn 'ANALYZE failed, so queries may be slow until autovacuum has run'
fi
finish "$@"
