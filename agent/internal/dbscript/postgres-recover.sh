# Recovers a base backup with the WAL in its pg_wal, up to SLIPWAY_TARGET if that is set.
# Recovery that does not stop at the target must reach the position SLIPWAY_END.

verify=$(command -v pg_verifybackup || ls /usr/lib/postgresql/*/bin/pg_verifybackup | tail -n 1)
"$verify" --quiet "$PGDATA" >&2
mv "$PGDATA/backup_manifest" "$PGDATA/recovery.signal" # it has the right owner
: >"$PGDATA/recovery.signal"

# Without hot standby, the server accepts connections only after recovery.
set -- "$@" -c hot_standby=off -c restore_command=false -c recovery_target_timeline=current -c log_min_messages=warning
recover() {
	if [ -z "$SLIPWAY_TARGET" ]; then
		try_start "$@"
		return
	fi
	if try_start "$@" -c "recovery_target_time=$SLIPWAY_TARGET" -c recovery_target_action=promote; then
		SLIPWAY_END=0
		return
	fi
	# PostgreSQL finds the target only by a later commit. The agent has checked that the WAL covers the time.
	grep -q 'recovery ended before configured recovery target' /tmp/server.log && try_start "$@"
}
if ! recover "$@"; then
	if grep -q 'starting .*recovery' /tmp/server.log; then fail_with_log; fi
	echo "warning: the server does not start with the backup's settings ($(first_error)), so postgresql.auto.conf is saved as postgresql.auto.conf.rejected"
	cp -p "$PGDATA/postgresql.auto.conf" "$PGDATA/postgresql.auto.conf.rejected"
	: >"$PGDATA/postgresql.auto.conf"
	recover "$@" || fail_with_log
fi
if [ "$(sql -c "SELECT pg_last_wal_replay_lsn() - '0/0' >= $SLIPWAY_END")" != t ]; then
	echo 'recovery stopped before the end of the WAL; restore an earlier time with --at' >>/tmp/server.log
	fail_with_log
fi
finish
