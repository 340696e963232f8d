package service

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// DatabaseType is a resource type that runs as a container.
type DatabaseType string

// The database types.
const (
	Postgres DatabaseType = "postgres"
	Redis    DatabaseType = "redis"
)

// DatabaseVolume is the name of a database's only volume.
const DatabaseVolume = "data"

// DatabaseWarning starts a line of Status.Warnings that keeps the owner of a database from using it properly.
const DatabaseWarning = "database: "

// companionSeparator cannot occur in a name that CheckName accepts.
const companionSeparator = "--"

// Database is a postgres or redis resource. It runs as a companion: a service of its own, named
// OWNER--RESOURCE, that only its owner can call.
type Database struct {
	Name      string
	Type      DatabaseType
	Image     string
	Resources ci.Resources
}

// Companion returns the key of the service that runs one of k's databases.
func (k Key) Companion(resource string) Key {
	k.Service += companionSeparator + resource
	return k
}

// Owner returns the key of a companion's owner. Any other key is its own owner.
func (k Key) Owner() Key {
	k.Service, _, _ = strings.Cut(k.Service, companionSeparator)
	return k
}

// Resource returns the name of the resource that a companion runs, or "" for any other key.
func (k Key) Resource() string {
	_, resource, _ := strings.Cut(k.Service, companionSeparator)
	return resource
}

// Database returns a database by name, or nil.
func (c *Config) Database(name string) *Database {
	if i := slices.IndexFunc(c.Databases, func(d Database) bool { return d.Name == name }); i >= 0 {
		return &c.Databases[i]
	}
	return nil
}

// DefaultImage returns the image of a resource that names none. Existing data
// directories depend on its major version, so it must not change.
func (t DatabaseType) DefaultImage() string {
	if t == Redis {
		return "redis:7"
	}
	return "postgres:17"
}

// Port returns the port on which the database listens.
func (t DatabaseType) Port() int {
	if t == Redis {
		return 6379
	}
	return 5432
}

// Variable returns the name of one of the database's variables, such as DB_URL.
func (d *Database) Variable(suffix string) string {
	return strings.ToUpper(strings.ReplaceAll(d.Name, "-", "_")) + "_" + suffix
}

// Env returns the variables of the owner's instances that are not secret.
func (d *Database) Env() map[string]string {
	env := map[string]string{d.Variable("HOST"): d.Name, d.Variable("PORT"): strconv.Itoa(d.Type.Port())}
	if d.Type == Postgres {
		env[d.Variable("USER")], env[d.Variable("NAME")] = "postgres", "postgres"
	}
	return env
}

// URL returns the address at which the owner's instances reach the database. The password must need no escaping.
func (d *Database) URL(password string) string {
	address := d.Name + ":" + strconv.Itoa(d.Type.Port())
	if d.Type == Redis {
		return "redis://:" + password + "@" + address + "/0"
	}
	// Without sslmode, some drivers insist on TLS. Proxies encrypt the traffic between hosts.
	return "postgresql://postgres:" + password + "@" + address + "/postgres?sslmode=disable"
}

// PasswordSecret and URLSecret name a database's values in Config.Secrets and ci.Credentials. No stored secret has such a name.
func PasswordSecret(resource string) string { return "password of resource " + resource }

// URLSecret is described at PasswordSecret.
func URLSecret(resource string) string { return "URL of resource " + resource }

// DatabasePasswordPurpose is the purpose with which a companion's password is sealed.
func DatabasePasswordPurpose(k Key) string { return "password of " + k.String() }

// startRedis keeps the official image's entrypoint, which sets the owner of /data and drops privileges.
const startRedis = `set -- redis-server --requirepass "$REDISCLI_AUTH" --protected-mode no --dir /data --appendonly yes \
	--repl-diskless-sync-delay 0
if command -v docker-entrypoint.sh >/dev/null; then exec docker-entrypoint.sh "$@"; fi
exec "$@"`

// Config returns the configuration of the database's companion.
func (d *Database) Config() Config {
	c := Config{
		Runs: d.Type, Replicas: 1, Spread: SpreadZone, Resources: d.Resources, Port: d.Type.Port(), Protocol: ProtocolTCP,
		// The deadline leaves time for crash recovery, which a restart would begin again.
		Health: Health{Interval: 2 * time.Second, Timeout: 10 * time.Second, Deadline: 10 * time.Minute},
		Update: Update{StopFirst: true, MaxParallel: 1},
		// Pooled connections never end by themselves, so a longer drain would only add downtime.
		Stop: Stop{Drain: time.Second, Grace: time.Minute},
	}
	if d.Type == Redis {
		c.Command = []string{"/bin/sh", "-c", startRedis}
		c.Secrets = map[string]string{"REDISCLI_AUTH": PasswordSecret(d.Name)}
		c.Volumes = []Mount{{Name: DatabaseVolume, Path: "/data"}}
		c.Health.Command = []string{"/bin/sh", "-c", `[ "$(redis-cli ping)" = PONG ]`} // it exits with 0 while the data is loading
		return c
	}
	// The official images declare /var/lib/postgresql/data as a VOLUME up to version 17, and its parent from 18.
	c.Volumes = []Mount{{Name: DatabaseVolume, Path: "/var/lib/postgresql"}}
	c.Env = map[string]string{"PGDATA": "/var/lib/postgresql/pgdata", "PGUSER": "postgres"}
	c.Secrets = map[string]string{"POSTGRES_PASSWORD": PasswordSecret(d.Name)}
	// The temporary server that initializes the data directory does not listen on TCP.
	c.Health.Command = []string{"pg_isready", "--host", "127.0.0.1"}
	c.Stop.Signal, c.Shm = "SIGINT", 256<<20
	return c
}

// dumpPostgres starts with the settings of ALTER SYSTEM, as comments, because pg_dumpall leaves them out.
const dumpPostgres = `sed -n 's/^[^#]/-- setting: &/p' "$PGDATA/postgresql.auto.conf"
exec pg_dumpall --lock-wait-timeout=5min`

// restorePostgres gets the image's entrypoint and command as arguments.
//   - The initialization scripts of an image such as PostGIS would create what the dump creates again.
//   - The settings come first, because an extension may need its library preloaded.
//   - The dump creates the superuser, which already exists, and gives it the password of the source.
//   - The dump's empty search path breaks indexes on functions that call others without a schema.
//   - A database's own defaults, such as being read-only, must not apply to the restore.
const restorePostgres = `rm -f /docker-entrypoint-initdb.d/* 2>/dev/null || true
start() {
	"$@" </dev/null >/tmp/server.log 2>&1 &
	server=$!
	until pg_isready --quiet --host 127.0.0.1; do
		kill -0 $server 2>/dev/null || { tail -n 10 /tmp/server.log >&2; exit 1; }
		sleep 0.2
	done
}
stop() { kill -INT "$(head -n 1 "$PGDATA/postmaster.pid")"; wait $server; }
load() {
	PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0' \
		psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --dbname postgres >/dev/null
}
while IFS= read -r line && [ "$line" != 'CREATE ROLE postgres;' ]; do printf '%s\n' "$line"; done >/tmp/head.sql
sed -n 's/^-- setting: //p' /tmp/head.sql >/tmp/settings.conf
start "$@"
if [ -s /tmp/settings.conf ]; then
	stop
	cat /tmp/settings.conf >>"$PGDATA/postgresql.auto.conf"
	start "$@"
fi
{
	cat /tmp/head.sql
	LC_ALL=C sed -e '/^COPY .* FROM stdin;$/,/^\\\.$/b' \
		-e "s/^SELECT pg_catalog.set_config('search_path', '', false);\$/SET search_path = public;/" || : >/tmp/incomplete
} | load
[ ! -e /tmp/incomplete ]
printf "ALTER ROLE postgres PASSWORD '%s';\nANALYZE;\n" "$POSTGRES_PASSWORD" | load
stop`

// dumpRedis goes through a file, because redis-cli cannot remove the replication trailer from a pipe.
const dumpRedis = `file=$(mktemp)
trap 'rm -f "$file"' EXIT
redis-cli --rdb "$file" >&2
cat "$file"`

// restoreRedis stores the snapshot as an append-only file, of which it is a valid start. Redis would ignore a dump.rdb.
const restoreRedis = `cat >/data/appendonly.aof
chown "$(stat -c %u:%g /data)" /data/appendonly.aof
redis-check-rdb /data/appendonly.aof >&2`

// Method returns how the database is dumped and restored. It covers all of a server's databases.
// An agent with ci.CapDataCare uses its own scripts for these formats.
func (t DatabaseType) Method() BackupMethod {
	shell := func(script string) []string { return []string{"/bin/sh", "-ec", script, "sh"} }
	if t == Redis {
		return BackupMethod{Format: string(t), Dump: shell(dumpRedis), Restore: shell(restoreRedis)}
	}
	return BackupMethod{Format: string(t), Dump: shell(dumpPostgres), Restore: shell(restorePostgres), AppendImageCommand: true}
}
