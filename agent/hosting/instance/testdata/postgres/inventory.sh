# A dump refuses what it cannot hold.
q -c 'CREATE DATABASE archive ALLOW_CONNECTIONS false'
refuses "$DUMP" 'allows no connections: archive'
q -c 'ALTER DATABASE archive ALLOW_CONNECTIONS true' -c 'CREATE TABLE information_schema.hidden AS SELECT 1'
refuses "$DUMP" 'information_schema.hidden in postgres'
q -c 'ALTER TABLE information_schema.hidden SET SCHEMA public' -c "SELECT pg_create_physical_replication_slot('standby')"
run "$DUMP" >/backup.sql
export SLIPWAY_UPGRADE=final
refuses "$DUMP" 'would lose replication slot standby'

# The comparison finds a loss that no check has foreseen.
q -c "SELECT pg_drop_replication_slot('standby')" -c 'CREATE EXTENSION hstore' -c 'ALTER EXTENSION hstore ADD TABLE hidden'
run "$DUMP" >/upgrade.sql
fresh
refuses "$LOAD" 'the copy lacks rows of "public.hidden" in "postgres"' </upgrade.sql
unset SLIPWAY_UPGRADE

fresh
run "$LOAD" </backup.sql >/said
says 'a dump cannot hold replication slot standby'
fresh
echo '-- slipway-inventory: database "lost"' >>/backup.sql
export SLIPWAY_TRIAL=1
refuses "$LOAD" 'the copy lacks database "lost"' </backup.sql
