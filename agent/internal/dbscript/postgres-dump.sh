# Writes the server's configuration files as SQL comments, and then all roles and databases.
# Without --clean, pg_dumpall leaves out the properties of the databases postgres and template1.
cd "$PGDATA"
for file in *.conf conf.d/*.conf *.crt *.key *.pem; do
	if [ -f "$file" ]; then
		awk '{ sub(/\r$/, ""); print "-- file " FILENAME ": " $0 }' "$file"
	fi
done
PGPASSWORD=$POSTGRES_PASSWORD exec pg_dumpall --host 127.0.0.1 --clean --if-exists --lock-wait-timeout=5min
