# Functions for a private server. The script's arguments are the image's entrypoint and command.

# The initialization scripts of an image such as PostGIS would create what a dump creates again.
rm -f /docker-entrypoint-initdb.d/* 2>/dev/null || true

# The container has no network. With this option, neither the user's rules nor an old password keep the script out.
printf '%s\n' 'local all all trust' 'host all all 127.0.0.1/32 trust' >/tmp/trust.conf
chmod 644 /tmp/trust.conf
trust=--hba-file=/tmp/trust.conf

# Background workers such as pg_cron's would change the data, and nothing may wait for another server.
try_start() {
	initialized=$(cat "$PGDATA/PG_VERSION" 2>/dev/null || true)
	rm -f "$PGDATA/postmaster.pid"
	"$@" -c max_worker_processes=0 -c archive_mode=off -c synchronous_standby_names= -c synchronous_commit=off \
		-c logging_collector=off -c log_destination=stderr -c log_statement=none -c log_min_messages=warning -c log_error_verbosity=default \
		-c lc_messages=C </dev/null >/tmp/server.log 2>&1 &
	server=$!
	until pg_isready --quiet; do
		kill -0 $server 2>/dev/null || return 1
		# The server that initializes a data directory does not listen on TCP.
		if [ -n "$initialized" ] && grep -qs '^ready' "$PGDATA/postmaster.pid" && ! pg_isready --quiet --timeout 60; then
			stop
			echo 'FATAL: the server does not listen on port 5432' >/tmp/server.log
			return 1
		fi
		sleep 0.1
	done
}

logged() { grep -q "$1" /tmp/server.log; }

# server_log leaves out the refusals of pg_isready.
server_log() { grep -v -e 'FATAL: *the database system is' -e 'DETAIL: *Hot standby' /tmp/server.log || true; }

fail_with_log() { fail "$(server_log | tail -n 10)"; }

start() { try_start "$@" || fail_with_log; }

stop() {
	kill -INT "$(head -n 1 "$PGDATA/postmaster.pid")"
	wait $server || fail_with_log
}

# program finds a program of the server, which Debian's packages keep out of PATH.
program() { command -v "$1" || ls /usr/lib/postgresql/*/bin/"$1" | tail -n 1; }

