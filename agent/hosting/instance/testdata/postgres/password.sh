# The new password is set although the rules ask for the old one, and MD5 would not satisfy them.
q -c 'ALTER SYSTEM SET password_encryption = md5'
down
sed -i 's/trust$/scram-sha-256/' $PGDATA/pg_hba.conf
rules=$(cat $PGDATA/pg_hba.conf)
up
export POSTGRES_PASSWORD=new PGPASSWORD=new
sh -ec "$CHECK" sh 127.0.0.1 report >/said
says 'the service cannot log in'
is "$(sh -ec "$CHECK" sh 127.0.0.1 reset)" ''
is "$(q -h 127.0.0.1 -c 'SELECT 1')" 1
is "$(cat $PGDATA/pg_hba.conf)" "$rules"

q -c 'ALTER ROLE postgres NOLOGIN'
sh -ec "$CHECK" sh 127.0.0.1 reset >/said
says 'the service cannot log in: role "postgres" is not permitted'
is "$(cat $PGDATA/pg_hba.conf)" "$rules"
