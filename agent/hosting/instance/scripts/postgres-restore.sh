# Functions that every restore shares, whether its data comes from a dump, a base backup or a copy of the files.
# SLIPWAY_TRIAL is set in a trial restore. With SLIPWAY_UPGRADE, the settings must work as they are.

# These replace a file with which the server does not start.
mkdir -p /tmp/default
: >/tmp/default/postgresql.auto.conf
echo "listen_addresses = '*'" >/tmp/default/postgresql.conf
printf '%s\n' 'local all all trust' 'host all,replication all 127.0.0.1/32 trust' 'host all all all md5' >/tmp/default/pg_hba.conf

own() { chown -R "$(stat -c %u:%g "$PGDATA/PG_VERSION")" "$@"; }

first_error() { server_log | sed -n 's/.*FATAL: *//p' | head -n 1 | cut -c 1-160; }

create_tablespace_directory() {
	mkdir -p "$1"
	chmod 700 "$1"
	own "$1"
}

# start_on_data starts the server, and provides what its WAL needs beside the data directory.
start_on_data() {
	until try_start "$@" ${prepared:+"--max-prepared-transactions=$prepared"}; do
		directory=$(sed -n 's/.*FATAL: *directory "\(.*\)" does not exist$/\1/p' /tmp/server.log)
		if logged 'maximum number of prepared transactions' && [ "${prepared:-0}" -lt 100000 ]; then
			prepared=$((${prepared:-25} * 4))
		elif [ -n "$directory" ] && [ ! -e "$directory" ]; then
			create_tablespace_directory "$directory" || fail_with_log
		elif logged 'startup process .* exited' || logged 'startup process .* terminated'; then
			fail_with_log # no setting is the cause
		else
			return 1
		fi
	done
}

set_aside() {
	touch "$PGDATA/$1"
	mv "$PGDATA/$1" "$PGDATA/$1.rejected"
	cp "/tmp/default/$1" "$PGDATA/$1"
	own "$PGDATA/$1" "$PGDATA/$1.rejected"
}

# start_restored starts the server, and sets as few configuration files aside as that needs.
start_restored() {
	if start_on_data "$@"; then return; fi
	if [ -n "$SLIPWAY_UPGRADE" ]; then
		fail "$(server_log | tail -n 4)
remove the setting that the new server refuses, as with ALTER SYSTEM RESET, and deploy again"
	fi
	cause=$(first_error)
	for files in pg_hba.conf postgresql.auto.conf postgresql.conf 'postgresql.auto.conf postgresql.conf'; do
		for file in $files; do set_aside "$file"; done
		if start_on_data "$@"; then
			for file in $files; do
				warn "the server does not start with the backup's settings ($cause), so $file is saved as $file.rejected"
			done
			return
		fi
		for file in $files; do mv "$PGDATA/$file.rejected" "$PGDATA/$file"; done
	done
	fail_with_log
}

# unlock lets the role postgres log in again. Single-user mode needs no login, and refuses to run as root.
unlock() {
	stop
	single="$(program postgres) --single ${prepared:+--max-prepared-transactions=$prepared} --default-transaction-read-only=off template0"
	printf '%s\n' 'ALTER ROLE postgres LOGIN SUPERUSER' 'ALTER DATABASE template1 ALLOW_CONNECTIONS true' >/tmp/unlock.sql
	if [ "$(id -u)" = 0 ]; then
		su -p -s /bin/sh -c "$single" "$(stat -c %U "$PGDATA/PG_VERSION")" </tmp/unlock.sql >/dev/null
	else
		$single </tmp/unlock.sql >/dev/null
	fi
	start_restored "$@" "$trust"
	connect || fail "$(cat /tmp/refusal)"
	warn 'the role postgres could not log in, and now can'
}

# check_data checks all tables and indexes. It does not compare an index on an expression with its table:
# amcheck evaluates that without the search path that its functions may need.
check_data() (
	command -v pg_amcheck >/dev/null || return 0
	PGOPTIONS="$PGOPTIONS -c session_replication_role=replica" # an event trigger could refuse the extension
	in_each_database <<'END'
SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts WHERE database = current_database() \gexec
END
	sql <<'END'
SELECT format('ALTER DATABASE %I ALLOW_CONNECTIONS true', datname) FROM pg_database
WHERE NOT datallowconn AND datconnlimit <> -2 AND datname <> 'template0' \gexec
END
	pg_amcheck --all --install-missing >&2
	in_each_database >/dev/null <<'END'
SELECT format('SELECT %s.bt_index_check(%s, true)', extnamespace::regnamespace, indexrelid)
FROM pg_extension, pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam
WHERE extname = 'amcheck' AND amname = 'btree' AND relkind = 'i' AND relpersistence <> 't' AND indisvalid AND indisready
	AND indexprs IS NULL AND indpred IS NULL \gexec
END
)

# keep_tablespaces moves the tablespaces to the volume that would vanish with this container.
keep_tablespaces() {
	volume=${PGDATA%/*}
	for link in "$PGDATA"/pg_tblspc/*; do
		[ -L "$link" ] || continue
		location=$(readlink "$link")
		[ -d "$link" ] || fail "the backup lacks the tablespace in $location, which was outside the volume"
		case $location in "$volume"/*) continue ;; esac
		kept=$(mktemp -d "$volume/tablespace-XXXXXX")
		mv "$location"/PG_* "$kept"
		own "$kept"
		ln -sfn "$kept" "$link"
		sync
		warn "the tablespace in $location was outside the volume, and is now in $kept"
	done
}

# finish takes over the running server. It leaves a data directory that starts with its own configuration files.
finish() {
	connect || unlock "$@"
	printf "ALTER ROLE postgres PASSWORD '%s';\n" "$POSTGRES_PASSWORD" | sql
	sql -c 'SELECT quote_ident(datname) FROM pg_database WHERE datconnlimit = -2' >/tmp/invalid
	if [ -s /tmp/invalid ]; then
		warn "DROP DATABASE had begun for $(summary /tmp/invalid); restore an earlier time to get it back"
	fi
	if [ -n "$SLIPWAY_TRIAL" ]; then check_data; fi
	stop
	keep_tablespaces

	prepared=
	start_restored "$@"
	stop
	if [ -n "$prepared" ]; then
		printf '\nmax_prepared_transactions = %s\n' "$prepared" >>"$PGDATA/postgresql.auto.conf"
		warn "max_prepared_transactions is raised to $prepared for the transactions in pg_prepared_xacts"
	fi
}

