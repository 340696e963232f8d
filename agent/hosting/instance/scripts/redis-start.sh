# Starts Redis with a configuration file on its volume, for CONFIG REWRITE. $1 is the container's memory limit in bytes, or 0.
conf=/data/redis.conf
touch $conf

# CONFIG REWRITE also saves the password, the image's own modules and the default for maxmemory, which must follow the container.
# That default is an odd number, to tell it from a user's. It leaves half of the memory to snapshots and buffers.
{
	if [ "$1" != 0 ]; then echo "maxmemory $(($1 / 2 | 1))"; fi
	sed -e '/^requirepass /d' -e '/^user default /d' -e '/^maxmemory [0-9]*[13579]$/d' \
		-e '\|^loadmodule "*/usr/local/lib/redis/modules/|d' $conf
} >$conf.new && mv $conf.new $conf # on a full disk, the old file stays
chown -R redis /data 2>/dev/null || true

# The official image's entrypoint drops privileges.
set -- redis-server $conf --requirepass "$REDISCLI_AUTH" --protected-mode no --dir /data --appendonly yes --repl-diskless-sync-delay 0
if command -v docker-entrypoint.sh >/dev/null; then exec docker-entrypoint.sh "$@"; fi
exec "$@"
