# Functions for a private server. The script's arguments are the image's entrypoint and command.

# The initialization scripts of an image such as PostGIS would create what a dump creates again.
rm -f /docker-entrypoint-initdb.d/* 2>/dev/null || true
export PGPASSWORD="$POSTGRES_PASSWORD" PGDATABASE=postgres
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0 -c lock_timeout=0'

# Background workers such as pg_cron's would change the data, and nothing may wait for another server.
try_start() {
	"$@" -c max_worker_processes=0 -c archive_mode=off -c synchronous_standby_names= -c synchronous_commit=off \
		-c logging_collector=off -c log_destination=stderr -c log_statement=none -c lc_messages=C </dev/null >/tmp/server.log 2>&1 &
	server=$!
	until pg_isready --quiet --host 127.0.0.1; do
		kill -0 $server 2>/dev/null || return 1
		sleep 0.1
	done
}

fail_with_log() {
	tail -n 10 /tmp/server.log >&2
	exit 1
}

start() { try_start "$@" || fail_with_log; }

stop() {
	kill -INT "$(head -n 1 "$PGDATA/postmaster.pid")"
	wait $server || fail_with_log
}

sql() { psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --set VERBOSITY=terse "$@"; }

first_error() { sed -n 's/.*FATAL: *//p' /tmp/server.log | head -n 1; }

# finish sets the password, checks all tables and indexes in a trial restore, and stops the server.
finish() {
	printf "ALTER ROLE postgres PASSWORD '%s';\n" "$POSTGRES_PASSWORD" | sql
	if [ -n "$SLIPWAY_TRIAL" ] && command -v pg_amcheck >/dev/null; then
		pg_amcheck --all --install-missing --heapallindexed >&2
	fi
	stop
}

