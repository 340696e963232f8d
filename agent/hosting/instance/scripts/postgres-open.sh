# Completes the restore of a data directory that was copied as files.
[ -s "$PGDATA/PG_VERSION" ] || fail 'the backup has no data directory'
own "$PGDATA"
start_restored "$@" "$trust"
finish "$@"
