# Writes a tar archive of the data directory, with its manifest and the WAL that makes it consistent.
PGPASSWORD=$POSTGRES_PASSWORD exec pg_basebackup --host 127.0.0.1 --pgdata - --format tar --wal-method fetch --checkpoint fast
