package instance

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// postgresPrelude starts a server. A case gets each script in a variable, and `run` gives it a clean /tmp like that of a new container.
const postgresPrelude = `
export PGDATA=/var/lib/postgresql/old PGUSER=postgres POSTGRES_PASSWORD=secret PGPASSWORD=secret
q() { psql -XqAtw -v ON_ERROR_STOP=1 "$@"; }
up() { start-postgres -c fsync=off >/server.log 2>&1 & until pg_isready -qh 127.0.0.1; do kill -0 $!; sleep 0.1; done; }
down() { if [ -e $PGDATA/postmaster.pid ]; then kill -INT $(head -n 1 $PGDATA/postmaster.pid); fi; while [ -e $PGDATA/postmaster.pid ]; do sleep 0.1; done; }
fresh() { down; PGDATA=/var/lib/postgresql/new; rm -rf $PGDATA; }
run() { rm -rf /tmp/*; sh -ec "$1" sh start-postgres -c fsync=off; }
says() { grep -q -- "$1" /said || { echo "want \"$1\" in: $(cat /said)"; exit 1; }; }
refuses() { if run "$1" >/dev/null 2>/said; then echo "it has succeeded, want \"$2\""; exit 1; fi; says "$2"; }
is() { [ "$1" = "$2" ] || { echo "got \"$1\", want \"$2\""; exit 1; }; }
up
`

// TestPostgresScripts runs each file of testdata/postgres in a container.
func TestPostgresScripts(t *testing.T) {
	testkit.Integration(t)
	cases, err := filepath.Glob("testdata/postgres/*.sh")
	if err != nil || len(cases) == 0 {
		t.Fatal("no cases:", err)
	}
	scripts := map[string]dbScript{
		"DUMP": postgresDumpScript, "LOAD": postgresLoadScript, "BASE": postgresBaseBackupScript, "RECOVER": postgresRecoverScript, "OPEN": postgresOpenScript, "CHECK": postgresCheckScript,
	}
	for _, name := range []string{"postgres", "postgres18"} {
		for _, file := range cases {
			t.Run(name+"/"+filepath.Base(file), func(t *testing.T) {
				t.Parallel()
				image := "slipway-test/" + name + ":latest"
				needs.Image(t, image)
				text, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				args := []string{"run", "--rm", "--network=none", "--pull=never"}
				for variable, script := range scripts {
					args = append(args, "--env", variable+"="+string(script))
				}
				out, err := exec.CommandContext(t.Context(), "docker", append(args, image, "sh", "-ec", postgresPrelude+string(text))...).CombinedOutput()
				if err != nil {
					t.Errorf("%v\n%s", err, out)
				}
			})
		}
	}
}
