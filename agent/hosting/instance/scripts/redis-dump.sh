# Writes a snapshot, the saved settings and a line with their size. Redis ignores what follows a snapshot.
# It goes through a file, because redis-cli cannot remove the replication trailer from a pipe.
redis-cli --rdb /tmp/dump.rdb >&2
: >/tmp/settings
if [ -f /data/redis.conf ]; then
	sed -e '/^requirepass /d' -e '/^user default /d' /data/redis.conf >/tmp/settings
fi
cat /tmp/dump.rdb /tmp/settings
printf 'slipway-settings %14d\n' "$(wc -c </tmp/settings)"
