# Stores a snapshot as an append-only file, of which it is a valid start. Redis would ignore a dump.rdb.
file=/data/appendonly.aof
cat >$file
settings=$(tail -c 32 $file | LC_ALL=C sed -n 's/^slipway-settings  *//p')
if [ -n "$settings" ]; then
	tail -c $((settings + 32)) $file | head -c "$settings" >/data/redis.conf
	dd if=/dev/null of=$file bs=1 seek=$(($(stat -c %s $file) - settings - 32)) 2>/dev/null
fi
chown -R "$(stat -c %u:%g /data)" /data
redis-check-rdb $file >&2
