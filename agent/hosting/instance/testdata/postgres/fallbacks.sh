# Only the files that keep the server from starting are set aside.
q -c "ALTER SYSTEM SET work_mem = '7MB'" -c 'ALTER ROLE postgres NOLOGIN'
down
echo 'port = 5433' >>$PGDATA/postgresql.conf
echo 'host all all' >>$PGDATA/pg_hba.conf
run "$OPEN" >/said
says 'postgresql.conf is saved as'
says 'pg_hba.conf is saved as'
says 'could not log in'
up
is "$(q -c 'SHOW work_mem')" 7MB
run "$BASE" >/dev/null
