# Recovers a base backup with the WAL in its pg_wal, which ends at the position SLIPWAY_END.
# It stops at the time SLIPWAY_TARGET, in UTC, if that is set.

"$(program pg_verifybackup)" --quiet "$PGDATA" >&2

manifest() { sed -n "/\"Start-LSN\"/s/.*\"$1\": \"*\([0-9A-F/]*\).*/\1/p" "$PGDATA/backup_manifest"; }
position() { echo $((0x${1%/*} << 32 | 0x${1#*/})); }
timeline=$(manifest Timeline)
base_start=$(manifest Start-LSN)
base_end=$(manifest End-LSN)

# PostgreSQL takes damaged WAL for its end, so pg_waldump reads it first. That also finds the last transaction before the target.
# With a time as its target, recovery would continue up to the next commit, and DROP DATABASE deletes the files before its commit.
last=0/0
if [ "$(position "$SLIPWAY_END")" -gt "$(position "$base_end")" ]; then
	{
		TZ=UTC LC_ALL=C "$(program pg_waldump)" --rmgr Transaction --path "$PGDATA/pg_wal" --timeline "$timeline" \
			--start "$base_start" --end "$SLIPWAY_END" 2>/tmp/waldump.log || : >/tmp/stopped
	} | awk -v target="${SLIPWAY_TARGET:-never}" '
		BEGIN { last = "0/0" }
		!passed && /^rmgr: .* desc: (COMMIT|ABORT|PREPARE)/ && match($0, /[0-9]+-[0-9]+-[0-9]+ [0-9:]+\.[0-9]+ UTC/) {
			if (substr($0, RSTART, RLENGTH - 4) > target) {
				passed = $0 !~ / desc: PREPARE/
			} else if (match($0, /lsn: [^,]+/)) {
				last = substr($0, RSTART + 5, RLENGTH - 5)
			}
		}
		END { print last }' >/tmp/last
	# Some versions report a record that the end of the upload cuts in two.
	if [ -e /tmp/stopped ] && ! grep -q 'missing contrecord' /tmp/waldump.log; then
		fail "the WAL is damaged, so restore an earlier time with --at: $(tail -n 1 /tmp/waldump.log)"
	fi
	last=$(cat /tmp/last)
fi
target=--recovery-target=immediate
if [ "$(position "$last")" -ge "$(position "$base_end")" ]; then target=--recovery-target-lsn=$last; fi

# The agent has put the configuration files of that time where pg_verifybackup ignores them.
if [ -d "$PGDATA/pg_wal/settings" ]; then
	cp -pR "$PGDATA"/pg_wal/settings/* "$PGDATA"
	rm -r "$PGDATA/pg_wal/settings"
fi
mv "$PGDATA/backup_manifest" "$PGDATA/recovery.signal" # it has the right owner
: >"$PGDATA/recovery.signal"

# Without hot standby, the server accepts connections only after recovery. Other settings that keep it out wait for finish.
start_restored "$@" "$trust" "$target" -c hot_standby=off -c restore_command=false -c recovery_target_timeline=current \
	-c recovery_target_action=promote -c recovery_target_inclusive=on -c recovery_min_apply_delay=0 -c port=5432 -c listen_addresses=127.0.0.1

if [ -z "$SLIPWAY_TRIAL" ] && connect; then
	in_each_database >/tmp/unlogged <<'END'
SELECT format('%s in %I', oid::regclass, current_database()) FROM pg_class WHERE relkind = 'r' AND relpersistence = 'u';
END
	if [ -s /tmp/unlogged ]; then warn "unlogged tables are empty: $(summary /tmp/unlogged)"; fi
fi
finish "$@"
