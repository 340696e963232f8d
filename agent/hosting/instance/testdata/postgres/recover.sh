# The WAL needs a higher setting than its base has, and has no copy of the settings, as in an earlier release.
q -c "SELECT pg_create_physical_replication_slot('keep', true)" -c 'CREATE DATABASE shop' -c 'CREATE TABLE orders (id int)'
run "$BASE" >/base.tar
q -c 'ALTER SYSTEM SET max_prepared_transactions = 5'
down
up
q -c 'INSERT INTO orders VALUES (1)' -c BEGIN -c 'INSERT INTO orders VALUES (2)' -c "PREPARE TRANSACTION 'second'"
before_drop=$(q -c "SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US')")
q -c 'DROP DATABASE shop' -c "COMMIT PREPARED 'second'"
in_record=$(q -c "SELECT '0/0'::pg_lsn + floor((pg_logical_emit_message(true, 'x', repeat('x', 50000)) - '0/0') / 8192 - 2) * 8192")
segment=$(q -c 'SELECT pg_walfile_name(pg_switch_wal() - 1)')
after_switch=$(q -c 'SELECT pg_current_wal_flush_lsn()')
unpack() {
	fresh
	mkdir $PGDATA
	tar -C $PGDATA -xf /base.tar
	cp /var/lib/postgresql/old/pg_wal/0*[0-9A-F] $PGDATA/pg_wal
	chown -R postgres:postgres $PGDATA
}

unpack
export SLIPWAY_END=$after_switch SLIPWAY_TARGET="$before_drop"
run "$RECOVER" >/said
says 'max_prepared_transactions is raised'
up
is "$(q -d shop -c 'SELECT gid FROM pg_prepared_xacts') $(q -c 'TABLE orders')" 'second 1'

# An upload can end inside a record.
unpack
export SLIPWAY_END=$in_record SLIPWAY_TARGET=
run "$RECOVER"
up
is "$(q -c 'SELECT sum(id) FROM orders')" 3

unpack
echo damage | dd of=$PGDATA/pg_wal/$segment bs=1 seek=300 conv=notrunc 2>/dev/null
refuses "$RECOVER" 'the WAL is damaged'
