# slipway up builds and serves a service with a volume and a database.
source "$(dirname "$0")/lib.sh"

web_project "$unique"
mkdir cgi-bin
cat >cgi-bin/note <<'END'
#!/bin/sh
[ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" >/data/note
printf 'Content-Type: text/plain\r\n\r\n'
cat /data/note
END
# PostgreSQL answers this request for TLS with N.
cat >cgi-bin/database <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
{ printf '\0\0\0\10\4\322\26\57'; sleep 3; } | nc "$DB_HOST" "$DB_PORT"
END
chmod +x cgi-bin/*
echo 'COPY cgi-bin /www/cgi-bin' >>Dockerfile
cat >.slipway/service.yaml <<'END'
service: store
deploy:
  port: 8080
  volumes: ["notes:/data"]
  stop: { grace: 1s }
resources:
  db: { type: postgres, image: "slipway-test/postgres:latest", memory: 256Mi }
END
slipway up dev
echo "$unique" >/root/store-content
page store "cgi-bin/note?$unique"
sql "create table if not exists orders (id text); insert into orders values ('$unique')"
store_works
