# Functions for a client of the server on loopback. The options override the defaults of a database or role.

export PGHOST=127.0.0.1 PGPASSWORD="$POSTGRES_PASSWORD" PGDATABASE=postgres
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0 -c lock_timeout=0 -c temp_file_limit=-1
	-c client_min_messages=error -c session_preload_libraries= -c local_preload_libraries= -c role=none'

fail() {
	printf '%s\n' "$1" >&2
	exit 1
}

warn() { printf 'warning: %s\n' "$1"; }

sql() { psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --set VERBOSITY=terse "$@"; }

# connect selects a database that accepts connections. A user may have dropped or closed either.
connect() {
	for PGDATABASE in postgres template1; do
		if sql -c '' 2>/tmp/refusal; then return; fi
	done
	return 1
}

# in_each_database runs the statements on standard input. As a URL, any name is one word.
in_each_database() {
	statements=$(cat)
	urls=$(sql -c "SELECT 'postgresql:///' || regexp_replace(encode(namesend(datname), 'hex'), '..', '%' || chr(92) || '&', 'g')
		FROM pg_database WHERE datallowconn AND datconnlimit <> -2")
	for url in $urls; do
		printf 'SET search_path = pg_catalog;\n%s\n' "$statements" | sql --dbname "$url"
	done
}

# summary joins the first lines of a file.
summary() {
	awk 'NR <= 3 { printf "%s%s", separator, substr($0, 1, 160); separator = ", " } END { if (NR > 3) printf " and %d more", NR - 3 }' "$1"
}

# refuse fails if the query $1 returns rows. They follow the text $2, and $3 is the remedy.
refuse() {
	sql -c "$1" >/tmp/refused
	[ ! -s /tmp/refused ] || fail "$2 $(summary /tmp/refused); $3"
}

