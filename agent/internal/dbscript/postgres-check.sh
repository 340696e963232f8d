# Runs in the database's container. $1 is its address: the server trusts connections over loopback.
# If $2 is "reset", a different password is replaced.
export PGDATABASE=postgres PGCONNECT_TIMEOUT=5
export PGOPTIONS='-c default_transaction_read_only=off -c synchronous_commit=local -c log_statement=none'
sql() { LC_ALL=C psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"; }

if PGPASSWORD=$POSTGRES_PASSWORD sql --host "$1" -c '' 2>&1 | grep -q 'password authentication failed'; then
	if [ "$2" != reset ] || ! printf "ALTER ROLE postgres PASSWORD '%s' VALID UNTIL 'infinity';\n" "$POSTGRES_PASSWORD" | sql; then
		echo "warning: the service cannot log in, because the password of the role postgres was changed; run \`slipway service rotate-password\`"
	fi
fi

# Versions before 15 do not record this.
PGPASSWORD=$POSTGRES_PASSWORD sql 2>/dev/null <<'END' || true
SELECT 'warning: the sort order has changed, so indexes may be corrupt; run REINDEX DATABASE and ALTER DATABASE ... REFRESH COLLATION VERSION in: '
	|| string_agg(quote_ident(datname), ', ')
FROM pg_database
WHERE datallowconn AND datcollversion IS NOT NULL AND datcollversion IS DISTINCT FROM pg_database_collation_actual_version(oid);
END
