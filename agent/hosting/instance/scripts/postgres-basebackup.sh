# Writes a tar archive of the data directory, with its manifest and the WAL that makes it consistent.

# pg_hba.conf may allow only replication over loopback. pg_basebackup then refuses tablespaces in its own words.
if connect; then
	refuse "SELECT quote_ident(spcname) FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''" \
		'a base backup cannot hold the tablespace' 'move its contents to pg_default and drop it, or use `backup: hourly`'
fi
exec pg_basebackup --no-password --pgdata - --format tar --wal-method fetch --checkpoint fast
