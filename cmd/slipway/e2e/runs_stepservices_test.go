//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

const (
	stepPostgres = "slipway-test/postgres:latest"
	stepRedis    = "slipway-test/redis:latest"
)

func withStepImages(workflow string) string {
	return strings.NewReplacer("$POSTGRES", stepPostgres, "$REDIS", stepRedis, "$BUSYBOX", busybox).Replace(workflow)
}

// A matrix runs on two agents against databases of its own, with an input from one of the agents.
func TestE2EStepServicesMatrix(t *testing.T) {
	t.Parallel()
	needs.Image(t, stepPostgres)
	needs.Image(t, stepRedis)
	f := startFleet(t, noDocker())
	f.dockerHost("h1")
	f.dockerHost("h2")
	password := newCanary()
	f.feed(password, "secret", "set", "db-password")
	r := f.wait(f.submit(withStepImages(`
params: { greeting: { default: hello } }
defaults: { image: "$POSTGRES", pull: never, timeout: 5m, retry: [] }
steps:
  - id: schema
    tags: { host: h1 }
    run: mkdir sql; echo 'create table hosts (name text)' > sql/schema.sql
    artifacts: [sql/schema.sql]
  - id: test
    matrix: { host: [h1, h2] }
    tags: { host: "${{ matrix.host }}" }
    inputs: [schema]
    workdir: sql
    secrets: { PGPASSWORD: db-password }
    env: { PGHOST: db, PGUSER: postgres }
    services:
      - id: db
        image: $POSTGRES
        pull: never
        secrets: { POSTGRES_PASSWORD: db-password }
        ready: { cmd: pg_isready -h 127.0.0.1, timeout: 3m }
      - { id: cache, image: "$REDIS", pull: never, ready: { tcp: 6379 }, if: "!run.fork" }
      - { id: unused, image: "absent:1", pull: never, secrets: [ABSENT], if: run.fork }
      - id: queue
        image: $REDIS
        pull: never
        env: { GREETING: "${{ params.greeting }}" }
        entrypoint: [sh, -c]
        command: ["echo $GREETING ${{ matrix.host }}; seq 600; sleep 1; exec redis-server --protected-mode no"]
        ready: { cmd: [redis-cli, ping] }
    run: |
      psql -qf schema.sql -c "insert into hosts values ('$MATRIX_HOST')"
      ! PGPASSWORD=wrong psql -c 'select 1' || exit 1
      psql -c "select \"$PGPASSWORD\"" || true # the server logs the statement
      redis() { printf '%s\r\nquit\r\n' "$2" | nc "$1" 6379 | sed -n 1p | tr -d '\r'; }
      s3=$( (wget -S -O- "$AWS_ENDPOINT_URL_S3" 2>&1 || true) | grep -m 1 -o 'HTTP/1.1 4' || true)
      echo "result $(psql -Atc 'table hosts') $(redis cache 'incrby n 5') $(redis queue 'incr n') $s3"
`)).ID)
	if r.State != "passed" {
		t.Fatalf("the run %s\n%s", r.State, f.allLogs(r))
	}
	for _, host := range []string{"h1", "h2"} {
		step := r.ID + "/test-" + host
		if log := f.rawLog(step); !strings.HasSuffix(log, "result "+host+" :5 :1 HTTP/1.1 4\n") {
			t.Errorf("%s printed:\n%s", step, log)
		}
		if log := f.must("logs", step, "--service", "db").stdout; !strings.Contains(log, `select "***"`) || strings.Contains(log, "Redis") {
			t.Errorf("the log of db:\n%s", log)
		}
	}
	step := r.ID + "/test-h2"
	if log := f.must("logs", step, "--service", "queue", "--raw").stdout; strings.Count(log, "\n") != 500 || !strings.Contains(log, "\n600\n") {
		t.Errorf("the log of queue is not its last 500 lines:\n%s", log)
	}
	if log := f.must("logs", step, "--tail", "5").stdout; !strings.Contains(log, "result h2") || !strings.Contains(log, "--service cache") || strings.Contains(log, "Redis") {
		t.Errorf("the end of the step's log:\n%s", log)
	}
	if res := f.do("logs", step, "--service", "mail"); res.code != 5 || !strings.Contains(res.stderr, "db, cache, unused, queue") {
		t.Errorf("an unknown service: %s", res)
	}
	f.nowhere(password)
}

// Services survive a killed agent, are isolated from other attempts, and are removed on cancel.
func TestE2EStepServicesLifetime(t *testing.T) {
	t.Parallel()
	needs.Image(t, stepRedis)
	f := startFleet(t, noDocker())
	h := f.dockerHost("h1")
	token := newCanary()
	f.feed(token, "secret", "set", "TOKEN")
	running := f.submit(withStepImages(`
params: { greeting: { default: hello } }
steps:
  - id: test
    image: $REDIS
    pull: never
    timeout: 5m
    retry: []
    resources: { memory: 128Mi }
    services:
      cache:
        image: $REDIS
        pull: never
        secrets: [TOKEN]
        env: { GREETING: "${{ params.greeting }}" }
        command: [sh, -c, "echo $GREETING $TOKEN; exec redis-server --protected-mode no"]
        ready: { tcp: 6379 }
    run: |
      redis-cli -h cache set key kept
      echo waiting
      redis-cli -h cache blpop go 0
      echo "value $(redis-cli -h cache get key)"
      sleep 300
`))
	unready := f.submit(withStepImages(`
steps:
  - id: test
    image: $BUSYBOX
    pull: never
    timeout: 5m
    services: { slow: { image: "$BUSYBOX", pull: never, command: sleep 600, ready: { tcp: 1, timeout: 10m } } }
`))
	service := func(id string) []string { return f.containers("label=io.slipway.step-service="+id, "status=running") }
	f.awaitLog(running.ID+"/test", "waiting")
	f.eventually("the slow service runs", func() bool { return len(service("slow")) == 1 })
	cache, slow := service("cache")[0], service("slow")[0]
	follower := startProcess(t, f.command("logs", running.ID+"/test", "--service", "cache", "--follow"), f.path("follower.log"))
	t.Cleanup(follower.Kill)
	f.eventually("the service's log is live", func() bool { return strings.Contains(string(follower.Stdout()), "Ready to accept") })

	step := f.containers("label=io.slipway.run="+running.ID, "volume=/.slipway-files/script")[0]
	if got := strings.Fields(docker(t, "inspect", "-f", "{{.HostConfig.Memory}}", step, cache)); fmt.Sprint(got) != fmt.Sprint([]int{128 << 20, 512 << 20}) {
		t.Errorf("the memory limits of step and service are %v", got)
	}
	address := strings.TrimSpace(docker(t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", cache))
	probe := "nc -w 1 " + address + " 6379 -e true && echo reached || echo blocked"
	if own, other := docker(t, "exec", step, "sh", "-c", probe), docker(t, "exec", slow, "sh", "-c", probe); !strings.Contains(own, "reached") || !strings.Contains(other, "blocked") {
		t.Errorf("a connection to the service: %q from its step, %q from another attempt", own, other)
	}

	h.end(syscall.SIGKILL)
	h.start(true)
	docker(t, "exec", cache, "redis-cli", "rpush", "go", "now")
	f.awaitLog(running.ID+"/test", "value kept")
	f.eventually("the service of the step that had not started is recreated", func() bool {
		now := service("slow")
		return len(now) == 1 && now[0] != slow
	})
	for _, r := range []*runJSON{running, unready} {
		f.must("runs", "cancel", r.ID)
		if r = f.wait(r.ID); r.State != "canceled" || r.tries() != "test=1" {
			t.Errorf("the run is %s after %s\n%s", r.State, r.tries(), f.allLogs(r))
		}
	}
	log := f.must("logs", running.ID+"/test", "--service", "cache", "--follow").stdout
	if !strings.HasPrefix(log, "hello ***\n") {
		t.Errorf("the log of cache:\n%s", log)
	}
	if code, err := follower.Wait(patience); err != nil || code != 0 || string(follower.Stdout()) != log {
		t.Errorf("through an agent restart, the follower ends with %d, %v and prints:\n%s", code, err, follower.Stdout())
	}
	f.nowhere(token)
}

func TestE2EStepServicesFail(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	r := f.wait(f.submit(withStepImages(`
x-service: &service { id: db, image: "$BUSYBOX", pull: never }
defaults: { image: "$BUSYBOX", pull: never, timeout: 2m }
steps:
  - id: exits
    services: [{ <<: *service, command: [sh, -c, "echo no password; exit 3"], ready: { tcp: 1 } }]
  - id: loopback
    needs: []
    services: [{ <<: *service, command: httpd -f -p 127.0.0.1:80, ready: { tcp: 80, timeout: 3s } }]
  - id: missing
    needs: []
    services: [{ <<: *service, command: no-such-program }]
  - id: crashes
    needs: []
    services: [{ <<: *service, command: [sh, -c, "nc -l -p 80; exit 4"], ready: { cmd: "netstat -ltn | grep :80" } }]
    run: |
      nc db 80 < /dev/null
      address=$(awk '/0x2/ {print $1}' /proc/net/arp)
      while ping -c 1 -W 1 $address; do sleep 0.2; done
`)).ID)
	r.ends(t, 1, "exits=failed(service_unready) loopback=failed(service_unready) missing=failed(service_unready) crashes=passed")
	for id, want := range map[string]string{
		"exits":    "[db] no password\ncannot start: service db exited with code 3 before it was ready",
		"loopback": "service db was not ready within 3s",
		"missing":  "no-such-program",
		"crashes":  "warning: service db exited with code 4",
	} {
		s := r.step(t, id)
		if log := f.must("logs", r.ID+"/"+id).stdout; !strings.Contains(log, want) || len(s.Attempts) != 1 {
			t.Errorf("step %s: %s after %d attempts\n%s", id, s.Reason, len(s.Attempts), log)
		}
	}

	// A restricted tenant cannot name a cached image by its ID, for a service either.
	f.offerImages(busybox)
	f.must("tenant", "create", "guest", "--restricted")
	image := strings.TrimPrefix(strings.TrimSpace(docker(t, "image", "inspect", "-f", "{{.Id}}", busybox)), "sha256:")[:12]
	r = f.wait(f.submit(withStepImages(`steps: [{ id: test, image: "$BUSYBOX", timeout: 2m, retry: [], services: { db: { image: "`+image+`", pull: never } } }]`),
		"--tenant", "guest").ID)
	if s := r.step(t, "test"); s.Reason != "image_pull" || !strings.Contains(s.Message, "service db: cannot find image") {
		t.Errorf("the restricted tenant's step: %+v", s)
	}
	f.nothingLeft()
}
