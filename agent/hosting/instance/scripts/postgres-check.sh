# Runs in the database's container. $1 is its address: the server trusts connections over loopback.
# If $2 is "reset", a different password is replaced.
export PGDATABASE=postgres PGCONNECT_TIMEOUT=5
export PGOPTIONS='-c default_transaction_read_only=off -c synchronous_commit=local -c log_statement=none'
sql() { LC_ALL=C psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"; }

address=$1
login() { refusal=$(PGPASSWORD=$1 sql --host "$address" -c '' 2>&1); }

# The user's rules may ask for the previous password, which is unknown here. A rule for the container's own socket precedes them briefly.
rules=$PGDATA/pg_hba.conf
mark='# while Slipway sets the password'
edit_rules() {
	cp -p "$rules" "$rules.new" && sed "$@" "$rules" >"$rules.new" && mv "$rules.new" "$rules" &&
		kill -HUP "$(head -n 1 "$PGDATA/postmaster.pid")"
}

admit() {
	if sql -c ''; then return; fi
	edit_rules -e "1{h;s/.*/local postgres postgres trust $mark/;G;}" || return
	for _ in $(seq 20); do
		sleep 0.2
		if sql -c ''; then return; fi
	done
	return 1
}

# A rule that asks for SCRAM refuses a password that the server has stored as MD5.
set_password() {
	for encryption in DEFAULT "'scram-sha-256'"; do
		printf "SET password_encryption = %s; ALTER ROLE postgres PASSWORD '%s' VALID UNTIL 'infinity';\n" "$encryption" "$POSTGRES_PASSWORD" | sql
		if login "$POSTGRES_PASSWORD"; then return; fi
	done
}

# A login proves nothing if it also works without a password.
if [ "$2" = reset ] && { ! login "$POSTGRES_PASSWORD" || login ''; }; then
	{ admit && set_password; } >/dev/null 2>&1 || true
fi
if grep -qs "$mark" "$rules"; then edit_rules -e "/$mark/d" || true; fi

# The coordinators abandon a rotation if a warning starts with these words.
if ! login "$POSTGRES_PASSWORD"; then
	case $2:$refusal in
	reset:*)
		echo "warning: the service cannot log in: $(printf '%s\n' "${refusal##*FATAL:  }" | head -n 1); check pg_hba.conf and the role postgres"
		;;
	*'password authentication failed'*)
		echo "warning: the service cannot log in, because the password of the role postgres was changed; run \`slipway service rotate-password\`"
		;;
	esac
fi

# Without this, the statement of a client that was stopped, such as a migration, continues and keeps its locks.
# Versions before 14 lack the setting. It comes first in the file, so any value of the user's overrides it.
settings=$PGDATA/postgresql.conf
check=client_connection_check_interval
if [ -f "$settings" ] && ! grep -q "^$check" "$settings" &&
	[ "$(PGPASSWORD=$POSTGRES_PASSWORD sql -c "SELECT source FROM pg_settings WHERE name = '$check'" 2>/dev/null)" = default ]; then
	{
		cp -p "$settings" "$settings.new" && { echo "$check = 2s" && cat "$settings"; } >"$settings.new" &&
			mv "$settings.new" "$settings" && kill -HUP "$(head -n 1 "$PGDATA/postmaster.pid")"
	} 2>/dev/null || true
fi

for link in "$PGDATA"/pg_tblspc/*; do
	[ -L "$link" ] || continue
	case $(readlink "$link") in
	"${PGDATA%/*}"/*) ;;
	*) echo "warning: the tablespace in $(readlink "$link") is outside the volume, so a restart loses it; move its contents to pg_default" ;;
	esac
done

# Versions before 15 do not record this.
PGPASSWORD=$POSTGRES_PASSWORD sql 2>/dev/null <<'END' || true
SELECT 'warning: the sort order has changed, so indexes may be corrupt; run REINDEX DATABASE and ALTER DATABASE ... REFRESH COLLATION VERSION in: '
	|| string_agg(quote_ident(datname), ', ')
FROM pg_database
WHERE datallowconn AND datcollversion IS NOT NULL AND datcollversion IS DISTINCT FROM pg_database_collation_actual_version(oid);
END
