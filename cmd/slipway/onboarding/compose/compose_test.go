package compose

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/spec"
)

// convert converts the services of a project named shop, which has a Dockerfile in api.
func convert(t *testing.T, services string, files ...string) (*Result, error) {
	t.Helper()
	source := Source{Root: filepath.Join(t.TempDir(), "shop"), Dir: "."}
	files = append(files, "compose.yaml", "services:"+services, "api/Dockerfile", "FROM a\nWORKDIR /app\nCOPY . .\nEXPOSE 3000")
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(source.Root, files[i])
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(files[i+1]), 0o644))
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Base(files[i]) != ".env" && !strings.Contains(files[i], "override") {
			source.Files = append(source.Files, files[i])
		}
	}
	return Convert(t.Context(), source, false)
}

type conversion struct {
	services string
	files    []string
	want     []string // in the output, on one line; not in it after a !
}

func check(t *testing.T, cases map[string]conversion) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			result, err := convert(t, c.services, c.files...)
			got := fmt.Sprint(err)
			if err == nil {
				got = fmt.Sprint(result.Files, result.Omitted, result.Warnings)
			}
			for _, want := range append(c.want, "!hunter2", "!"+placeholderPrefix) {
				text, absent := strings.CutPrefix(want, "!")
				if strings.Contains(strings.Join(strings.Fields(got), " "), text) == absent {
					t.Errorf("want %q in:\n%s", want, got)
				}
			}
		})
	}
}

func TestDatabases(t *testing.T) {
	const db = "\n  db: { image: 'postgres:16', environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: hunter2 } }"
	check(t, map[string]conversion{
		"URLs": {
			services: db + `
  cache: { image: redis:7 }
  api: { build: api, environment: { DATABASE_URL: "postgres://app:hunter2@db/app", REDIS_URL: "redis://cache" } }`,
			want: []string{"database: type: postgres image: postgres:16 redis: type: redis", "!shop-db", "!_URL"},
		},
		"separate variables": {
			services: db + `
  api: { build: api, environment: { DB_HOST: db, DB_USERNAME: app, DB_DATABASE: app, DB_PASSWORD: hunter2 } }`,
			want: []string{"DB_DATABASE: postgres DB_USERNAME: postgres resources: db:"},
		},
		"a user in the source": {
			services: db + `
  api: { build: api, environment: { DB_HOST: db, DB_PASSWORD: hunter2 } }`,
			want: []string{"name: shop-db as: db", "DB_PASSWORD: shop-postgres-password", "data:/var/lib/postgresql/data"},
		},
		"two clients": {
			services: db + `
  api: &api { build: api, environment: { DATABASE_URL: "postgres://app:hunter2@db/app" } }
  worker: *api`,
			want: []string{"app:${{ urlencode(secrets.shop-postgres-password) }}@db/app", "exactly one client", "!port: 3000"},
		},
		"a database browser": {
			services: db + `
  api: { build: api, environment: { DATABASE_URL: "postgres://app:hunter2@db/app" } }
  admin: { image: adminer, ports: [8080] }`,
			want: []string{"port: 8080 peers: - name: shop-db as: db"},
		},
		"a migration": {
			services: `
  migrate: { build: api, command: ./migrate, environment: { MODE: up } }
  api: { build: api, depends_on: { migrate: { condition: service_completed_successfully } } }`,
			want: []string{"before: args: [env, MODE=up, ./migrate]", "!MODE:", "!shop-migrate"},
		},
	})
}

func TestServices(t *testing.T) {
	check(t, map[string]conversion{
		"a port in a proxy's file": {
			services: `
  api: { build: api }
  proxy: { image: nginx, ports: ["80:80"], volumes: ["./nginx.conf:/etc/nginx/nginx.conf"] }`,
			files: []string{"nginx.conf", "proxy_pass http://api:4000;"},
			want:  []string{"port: 4000 public: false", "name: shop-api as: api", `COPY ["nginx.conf", "/etc/nginx/nginx.conf"]`},
		},
		"an underscore in a host name": {
			services: `
  my_db: { image: mysql:8 }
  api: { build: api, environment: { DB_HOST: my_db, DB_NAME: my_db, DSN: "mysql://my_db:3306/my_db" } }`,
			want: []string{"DB_HOST: my-db DB_NAME: my_db DSN: mysql://my-db:3306/my_db", "as: my-db"},
		},
		"a port on loopback": {
			services: `
  api: { build: api, ports: ["127.0.0.1:80:3000"] }`,
			want: []string{"public: false"},
		},
		"mounts": {
			services: `
  api: { build: api, volumes: ["./api:/app", /app/node_modules, "./uploads:/srv/uploads", "./.env:/app/.env"] }`,
			files: []string{".env", "A=hunter2"},
			want:  []string{"/app/.env: secret: shop-env volumes: - uploads:/srv/uploads shop-api"},
		},
		"an ignored file in a mount": {
			services: "\n  a: { image: a, volumes: ['./conf:/etc/a:ro'] }",
			files:    []string{"conf/a.ini", "", "conf/.env", ""},
			want:     []string{"git ignores, such as conf/.env;"},
		},
		"omitted keys": {
			services: `
  api:
    build: { context: api, network: host }
    ulimits: { nofile: 9 }
  debug: { image: a, profiles: [local] }`,
			want: []string{"compose.yaml:3: services.api.build.network", "compose.yaml:4: services.api.ulimits", "compose.yaml:5: services.debug"},
		},
		"passwords of client programs": {
			services: `
  api: { build: api, command: [sh, -c, "mysql -h x -phunter2a; curl -u admin:hunter2b x; nats --pass hunter2c; mkdir -p data"] }`,
			want: []string{`-p"${SHOP_API_PASSWORD}"`, "mkdir -p data"},
		},
		"passwords": {
			services: `
  api:
    build: api
    env_file: .env
    environment: { DSN: "Server=x;Password=hunter2b;", URL: "amqp://a:${ABSENT_PASSWORD:?}@mq", LEVEL: "${ABSENT_LEVEL}" }`,
			files: []string{".env", "SMTP_PASS=hunter2a\r\nMODE=fast\r\n"},
			want:  []string{"SMTP_PASS: shop-smtp-pass", "MODE: shop-mode", "Password=${{", "secrets.shop-absent-password", "ABSENT_LEVEL is not set"},
		},
	})
}

func TestTasks(t *testing.T) {
	const awaits = "depends_on: { job: { condition: service_completed_successfully } }"
	check(t, map[string]conversion{
		"a shared volume": {
			services: `
  job: { image: a, user: root, command: migrate, volumes: ["./data:/data"] }
  web: { image: a, volumes: ["./data:/data"], ` + awaits + " }",
			want: []string{"before: args: [migrate] user: root", "!volumes: false", "!shop-job"},
		},
		"another image": {
			services: `
  job: { image: b, volumes: ["./data:/data"] }
  web: { image: a, ` + awaits + " }",
			want: []string{"before: args: [] replicas: 0", "x-depends-on: [shop-job]"},
		},
		"another image with a shared volume": {
			services: `
  job: { image: b, volumes: ["./data:/data"] }
  web: { image: a, volumes: ["./data:/data"], ` + awaits + " }",
			want: []string{"a task shares a volume only"},
		},
		"two services wait": {
			services: "\n  job: { image: a, command: x }\n  one: &a { image: a, " + awaits + " }\n  two: *a",
			want:     []string{"x-depends-on: [shop-one]"},
		},
		"a seed":   {services: "\n  seed: { image: a }", want: []string{"replicas: 0", "seems to be a task"}},
		"a worker": {services: "\n  mailer: { image: a }", want: []string{"!replicas", "services.*.restart", "!services.mailer.restart"}},
	})
}

func TestDifferencesAreListed(t *testing.T) {
	const stages = "FROM a AS dev\nFROM a AS source\nCOPY . /src\nFROM a AS final\nCOPY --from=source /src /app"
	check(t, map[string]conversion{
		"an ignored file beside the source": {
			services: "\n  a: { build: api, volumes: ['./api:/app'] }",
			files:    []string{"api/.env", "A=hunter2"},
			want:     []string{"such as api/.env"},
		},
		"a target without the source": {
			services: "\n  a: { build: { context: b, target: dev }, volumes: ['./b:/app'] }",
			files:    []string{"b/Dockerfile", stages, "b/page", ""},
			want:     []string{"/app/page: page"},
		},
		"a target that copies from a stage": {
			services: "\n  a: { build: b, volumes: ['./b:/app'] }",
			files:    []string{"b/Dockerfile", stages, "b/page", ""},
			want:     []string{"is built from these files"},
		},
		"a renamed host": {
			services: "\n  a: { image: a, depends_on: [my_db] }\n  my_db: { image: mysql:8, container_name: sql }",
			want:     []string{"reaches my_db as my-db", "as: sql"},
		},
		"a health check with the own name": {
			services: "\n  db: { image: mysql:8, healthcheck: { test: [CMD, ping, -h, db, -D, db] } }",
			want:     []string{"[ping, -h, 127.0.0.1, -D, db]"},
		},
		"a published port that is called without HTTP": {
			services: "\n  a: { image: a, ports: [7233] }\n  b: { image: b, environment: { ADDRESS: 'a:7233' } }",
			want:     []string{"port: 7233 protocol: tcp", "7233 is not published"},
		},
		"the host localhost": {
			services: "\n  a: { image: a, environment: { ALLOWED_HOSTS: localhost } }",
			want:     []string{"ALLOWED_HOSTS has an address of the local machine"},
		},
		"keys of entries": {
			services: "\n  a: { image: a, networks: { default: { priority: 1 } }, ports: [{ target: 80, mode: host }] }",
			want:     []string{"no setting for priority", "no setting for mode"},
		},
		"a published and a called port": {
			services: "\n  a: { image: nginx, ports: [5678] }\n  b: { image: b, environment: { URL: 'http://a:8081' } }",
			want:     []string{"publishes 5678 and other services call 8081"},
		},
		"a published image beside its source": {
			services: "\n  a: { image: team/notes, volumes: ['./data:/data'] }",
			files:    []string{"package.json", "{}"},
			want:     []string{"FROM team/notes", "data:/data"},
		},
	})
}

func TestRefusals(t *testing.T) {
	check(t, map[string]conversion{
		"a misspelled key":   {services: "\n  a:\n    image: a\n    prots: []", want: []string{"cannot read compose.yaml:4", "prots"}},
		"a tab":              {services: "\n\ta: { image: a }", want: []string{"compose.yaml:2 has a tab"}},
		"a missing env_file": {services: "\n  a: { image: a, env_file: .env }", want: []string{"an example to copy"}},
		"the Docker socket": {
			services: "\n  a: { image: a, volumes: ['/var/run/docker.sock:/s'] }",
			want:     []string{"cannot mount /var/run/docker.sock"},
		},
		"a shared volume": {
			services: "\n  a: &a { image: a, volumes: ['data:/v'] }\n  b: *a\nvolumes: { data: }",
			want:     []string{"cannot share a volume"},
		},
		"a database file": {
			services: "\n  a: { build: api, volumes: ['./api/app.db:/app/app.db'] }",
			files:    []string{"api/app.db", ""},
			want:     []string{"would reset api/app.db"},
		},
		"a build's output": {services: "\n  a: { image: nginx, volumes: ['./dist:/srv'] }", want: []string{"build it in a Dockerfile"}},
		"two ports":        {services: "\n  a: { image: a, ports: [7001, 7002] }", want: []string{"candidates are [7001 7002]"}},
		"an unknown port": {
			services: "\n  a: { image: a }\n  b: { image: b, environment: { QUEUE_HOST: a } }",
			want:     []string{"b calls it, but its port is unknown"},
		},
		"a password in a build": {
			services: "\n  a: { build: { context: api, args: { NPM_TOKEN: hunter2 } } }",
			want:     []string{"pass it in build.secrets"},
		},
	})
}

// TestPasswordsInCommands runs each converted command, which must print what the original would.
func TestPasswordsInCommands(t *testing.T) {
	for name, c := range map[string]struct{ command, want string }{
		"an option":     {`[echo, "it's", --requirepass, "hunter2 &x", ""]`, "it's --requirepass hunter2 &x \n"},
		"a short flag":  {`[echo, -phunter2]`, "-phunter2\n"},
		"single quotes": {`[sh, -c, "echo 'a  hunter2' \"hunter2  b\""]`, "a  hunter2 hunter2  b\n"},
	} {
		t.Run(name, func(t *testing.T) {
			result, err := convert(t, "\n  a: { image: a, environment: { PASSWORD: hunter2 }, entrypoint: "+c.command+" }")
			if err != nil {
				t.Fatal(err)
			}
			text := result.Files[0].Text
			file, _ := spec.ParseService([]byte(text), spec.Options{})
			config := file.Default.Config
			cmd := exec.CommandContext(t.Context(), config.Command[0], config.Command[1:]...)
			for variable, secret := range config.Secrets {
				cmd.Env = append(cmd.Env, variable+"="+result.Secrets[secret])
			}
			out, err := cmd.Output()
			if err != nil || string(out) != c.want || strings.Contains(text, "hunter2") {
				t.Errorf("got %q, %v from:\n%s", out, err, text)
			}
		})
	}
}

func TestLocalFiles(t *testing.T) {
	const built = "\n  a: { build: api }"
	const mounted = "\n  a: { image: a, volumes: ['./.env:/app/.env'] }"
	env := []string{"api/.env", "A=hunter2"}
	check(t, map[string]conversion{
		"copied by the build": {services: built, files: env, want: []string{"add `env_file: api/.env`"}},
		"also an env_file":    {services: "\n  a: { build: api, env_file: api/.env }", files: env, want: []string{"A: shop-a", "!build copies"}},
		"in .dockerignore":    {services: built, files: append(env, "api/.dockerignore", "**/.env*"), want: []string{"shop-a", "!build copies"}},
		"an exception":        {services: built, files: append(env, "api/.dockerignore", "*\n!/.env"), want: []string{"build copies"}},
		"empty and writable":  {services: mounted, files: []string{".env", ""}, want: []string{"cannot convert", "fill it first"}},
		"writable":            {services: mounted, files: []string{".env", "A=hunter2"}, want: []string{"cannot write to it"}},
		"a directory of databases": {
			services: "\n  a: { image: a, volumes: ['./state:/srv/state'] }",
			files:    []string{"state/blank.sqlite", ""},
			want:     []string{"- state:/srv/state", "!COPY"},
		},
		"a database among source files": {
			services: "\n  a: { image: a, volumes: ['./site:/srv/site'] }",
			files:    []string{"site/blank.sqlite", "", "site/index.php", ""},
			want:     []string{`COPY ["site"`},
		},
	})
}

func TestOmissionsNameOnlyKeysThatExist(t *testing.T) {
	const app = "\n  app: { image: a, environment: { MODE: fast }, depends_on: { job: { condition: service_completed_successfully } } }"
	check(t, map[string]conversion{
		"no restart": {services: "\n  a: { image: a }", want: []string{"!services.a.", "services.*.restart: a service restarts"}},
		"restart":    {services: "\n  a: { image: a, restart: on-failure }", want: []string{"services.a.restart", "!services.*.restart"}},
		"no networks": {
			services: "\n  a: { image: a }\n  b: { image: b }",
			want:     []string{"!services.a.", "!services.b.", "not these names: b"},
		},
		"networks": {
			services: "\n  a: { image: a, networks: [back] }\n  b: { image: b, networks: [back] }\nnetworks: { back: {} }",
			want:     []string{"services.a.networks: it reaches only its peers, and not these names: b"},
		},
		"a task without keys": {
			services: app + "\n  job: { image: a, command: [migrate] }",
			want:     []string{"!services.job.", "its task job also gets these variables: MODE", "services.*.restart: a task is not retried"},
		},
		"a task with keys": {
			services: app + "\n  job: { image: b, command: [migrate], restart: on-failure, expose: [80] }",
			want:     []string{"services.job.restart", "services.job.expose", "!services.job.ports"},
		},
		"a database with env_file": {
			services: "\n  a: { image: a, environment: { DB_URL: 'postgres://db/app' } }\n  db: { image: 'postgres:16', env_file: db.env }",
			files:    []string{"db.env", "POSTGRES_DB=app"},
			want:     []string{"services.db.env_file", "!services.db.environment"},
		},
	})
}
