# A database whose name is not in its own encoding, and a membership as version 15 writes it if another superuser has granted it.
q <<'END'
CREATE ROLE ops SUPERUSER;
CREATE ROLE readers;
CREATE ROLE "rené";
GRANT readers TO "rené";
CREATE DATABASE "thé" OWNER "rené" ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0;
END
q -d thé -c 'CREATE TABLE teas AS SELECT chr(233) AS name'
run "$DUMP" >/dump.sql
LC_ALL=C sed 's/^GRANT readers TO .*/GRANT readers TO "rené" GRANTED BY ops;/' /dump.sql >/backup.sql
fresh
export SLIPWAY_TRIAL=1
run "$LOAD" </backup.sql
up
is "$(q -d thé -c 'SELECT ascii(name), length(name) FROM teas')" '233|1'
is "$(q -c "SELECT pg_has_role(datdba, 'readers', 'member') FROM pg_database WHERE datname = 'thé'")" t
