# Runs the server on an existing data directory until standard input ends.
[ -s "$PGDATA/PG_VERSION" ]
start "$@" "$trust"
echo ready
cat >/dev/null
stop
