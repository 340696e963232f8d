//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/runs/otlp/otlptest"
	"github.com/slipway-ci/slipway/shared/service"
)

// recordingServer is the deploy section of a service that serves $PAGE, and lists the queries of /cgi-bin/record in /www/calls.
const recordingServer = `deploy:
  command: |
    mkdir -p /www/cgi-bin && echo "$PAGE" > /www/index.html && touch /www/calls
    printf '#!/bin/sh\necho "$QUERY_STRING" >> /www/calls\nprintf "Status: 200 OK\\r\\n\\r\\n"\n' > /www/cgi-bin/record
    chmod +x /www/cgi-bin/record && exec httpd -f -p "$PORT" -h /www
  port: 8080
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
`

// processApp is one service of a fleet that several subtests share.
type processApp struct {
	*testing.T
	fleet     *fleet
	name, dir string
}

func newProcessApp(t *testing.T, shared *fleet, name string) processApp {
	f := *shared
	f.t = t
	return processApp{t, &f, name, t.TempDir()}
}

// expect runs a command, and checks its exit code and output.
func (a processApp) expect(code int, command string, texts ...string) result {
	a.Helper()
	return a.check(a.fleet.in(a.dir, strings.Fields(command)...), code, texts...)
}

func (a processApp) check(r result, code int, texts ...string) result {
	a.Helper()
	for _, text := range append(texts, "") {
		if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			a.Fatalf("want exit code %d and %q: %v", code, text, r)
		}
	}
	return r
}

func (a processApp) write(name, text string) {
	a.Helper()
	file := filepath.Join(a.dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		a.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		a.Fatal(err)
	}
}

func (a processApp) deploy(code int, text string, shows ...string) {
	a.Helper()
	a.write(".slipway/service.yaml", "service: "+a.name+"\n"+text)
	a.expect(code, "deploy beta --wait --image "+busybox, shows...)
}

// script runs a one-off shell script.
func (a processApp) script(input, script string) result {
	cmd := a.fleet.command("service", "run", "beta", "--", "sh", "-c", script)
	cmd.Dir, cmd.Stdin = a.dir, strings.NewReader(input)
	return a.fleet.finish(cmd)
}

type jobRunJSON struct {
	Number                   int
	State, Release, Instance string
	Done                     bool
	ExitCode                 *int      `json:"exit_code"`
	ScheduledAt              time.Time `json:"scheduled_at"`
	MissedTicks              int       `json:"missed_ticks"`
	SkippedTicks             int       `json:"skipped_ticks"`
}

func (a processApp) history(job string) []jobRunJSON {
	a.Helper()
	var list struct{ Runs []jobRunJSON }
	if r := a.fleet.in(a.dir, "job", "history", "beta", job, "-o", "json"); r.code == 0 { // it fails during an election
		r.decode(a, &list)
	}
	return list.Runs
}

func (a processApp) awaitRun(job string, number int, state string) {
	a.Helper()
	changed := a.fleet.changes("ProcessService/ListJobRuns", map[string]any{"environment": "beta", "service": a.name, "job": job})
	poll(a, fmt.Sprintf("run %d of %s is %s", number, job, state), func() bool {
		return changed() && slices.ContainsFunc(a.history(job), func(r jobRunJSON) bool { return r.Number == number && r.State == state })
	})
}

// awaitReplicas waits until the service has exactly these instances, each given as PROCESS:RELEASE.
func (a processApp) awaitReplicas(want ...string) {
	a.Helper()
	changed := a.fleet.changes("HostingService/GetService", map[string]any{"environment": "beta", "service": a.name})
	poll(a, fmt.Sprint("the instances are ", want), func() bool {
		if !changed() {
			return false
		}
		var s struct {
			Instances []struct{ Process, Release, State, Role string }
		}
		a.expect(0, "service show beta -o json").decode(a, &s)
		var got []string
		for _, in := range s.Instances {
			if in.Role != "job" && in.Role != "kept" {
				got = append(got, strings.TrimSuffix(in.Process+":"+in.Release+":"+in.State, ":healthy"))
			}
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	})
}

// TestE2EProcesses runs processes, jobs and one-off commands on three coordinators and one host.
//
//test:long
func TestE2EProcesses(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	p := &platform{c: newCouncil(t)}
	collector := otlptest.New(t)
	p.agentSettings = "otlp: { endpoint: '" + collector.URL + "', headers: { X-Api-Key: key } }\n"
	p.c.more = "notify: { allow_networks: [127.0.0.1] }\n" + p.agentSettings
	for i := range 3 {
		p.c.add(fmt.Sprint("z", i), 3)
	}
	var urls []string
	for _, s := range p.c.seats {
		s.ready()
		urls = append(urls, s.URL)
	}
	p.c.agreed(p.c.seats, 3, 3)
	f := p.c.fleet(p.c.seats[0])
	var info struct{ Cluster string }
	f.must("whoami", "-o", "json").decode(t, &info)
	f.cluster, f.other = info.Cluster, &p.c.store
	p.joinHost(t, f)
	f.URL = strings.Join(urls, ",")
	f.must("env", "create", "beta", "--tier", "development")
	f.pipe("p@ss/word", "secret", "set", "db-password")
	f.pipe("signing key", "secret", "set", "webhook-signing-key")

	clock := newProcessApp(t, f, "clock")
	clock.deploy(0, recordingServer+`jobs:
  tick: { schedule: "@every 5s", command: 'wget -qO- "http://clock/cgi-bin/record?$SLIPWAY_JOB_TICK"' }
`)
	t.Run("with one leader", func(t *testing.T) {
		for name, test := range map[string]func(processApp){"rollout": testProcessRollout, "jobs": testJobs, "one-off": testOneOff} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(newProcessApp(t, f, name))
			})
		}
	})
	t.Run("leader kills", func(t *testing.T) {
		clock.T = t
		testTicksThroughLeaderKills(clock, p.c)
	})
	t.Run("OpenTelemetry", func(t *testing.T) {
		clock.T = t
		testExport(clock, collector)
	})
}

// testExport checks what the earlier tests have exported, and that the last leader exports too.
func testExport(a processApp, collector *otlptest.Receiver) {
	file := filepath.Join(a.dir, "traced.yaml")
	if err := os.WriteFile(file, []byte("name: traced\ntimeout: 5m\nsteps: [{ image: '"+busybox+"', checkout: false, run: 'exit 3' }]"), 0o600); err != nil {
		a.Fatal(err)
	}
	a.expect(1, "run --wait -f "+file)
	poll(a, "the run's attempt and a promotion are exported", func() bool {
		spans := collector.Spans()
		root := slices.IndexFunc(spans, func(s otlptest.Span) bool { return s.Name == "traced" })
		attempt := func(s otlptest.Span) bool {
			return s.Trace == spans[root].Trace && s.Attributes["process.exit.code"] == "3" && s.Failed
		}
		promotion := func(s otlptest.Span) bool { return s.Name == "promote clock to beta" }
		return root >= 0 && slices.ContainsFunc(spans, attempt) && slices.ContainsFunc(spans, promotion)
	})
	count := func(name, process, body string) (n int) {
		for _, l := range collector.Logs() {
			if l.Attributes["service.name"] == name && l.Attributes["slipway.process"] == process && l.Body == body {
				n++
			}
		}
		return n
	}
	poll(a, "the lines of a short job and of a replaced process are exported", func() bool {
		return count("jobs", "broken", "cannot log in with ***") > 0 && count("rollout", "worker", "worker has two") > 0
	})
	if n := count("jobs", "broken", "cannot log in with ***"); n != 1 {
		a.Errorf("the job's line was exported %d times", n)
	}
	if all := fmt.Sprint(collector.Logs(), collector.Spans()); strings.Contains(all, "p@ss") || collector.Header("X-Api-Key") != "key" {
		a.Errorf("with the key %q, the collector received %s", collector.Header("X-Api-Key"), all)
	}
}

func testProcessRollout(a processApp) {
	version := func(page, work string) string {
		return recordingServer + "  env: { PAGE: " + page + " }\nprocesses:\n  worker:\n    command: '" + work + "'\n" +
			"    health: { command: [test, -e, /tmp/ready], interval: 200ms, healthy_after: 0 }\n    stop: { signal: SIGKILL }\n" +
			"jobs:\n  slow: { command: 'until test -e /tmp/end; do sleep 0.2; done; echo \"ended with $PAGE\"' }\n"
	}
	const works = `echo "$SLIPWAY_PROCESS has $PAGE"; touch /tmp/ready; exec sleep 3600`
	a.deploy(0, version("one", works))
	a.expect(0, "job start beta slow")
	a.awaitRun("slow", 1, "running")
	a.expect(0, "service scale beta 2 --process worker --wait", "scaled process worker")

	a.deploy(0, version("two", works))
	a.awaitReplicas(":r2", "worker:r2", "worker:r2")
	a.expect(0, "service exec beta --process worker -- env", "SLIPWAY_PROCESS=worker", "PAGE=two")
	a.expect(0, "service scale beta default --process worker")
	a.deploy(1, version("three", "echo no queue; exit 3"), "process worker", "no queue")
	a.awaitReplicas(":r2", "worker:r2")
	a.expect(0, "rollback beta --wait")
	a.awaitReplicas(":r1", "worker:r1")
	a.expect(0, "service show beta --config", "worker 1 of 1 healthy", "processes.worker.command", "jobs.slow.timeout")

	// The job has run through all of that.
	a.expect(0, "service exec beta --process slow -- touch /tmp/end")
	a.expect(0, "job logs beta slow --follow", "ended with one")
	a.awaitRun("slow", 1, "succeeded")
}

func testJobs(a processApp) {
	var mu sync.Mutex
	var received string
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		received += string(body) + "\n"
	}))
	defer receiver.Close()
	a.deploy(0, `deploy: { replicas: 0, secrets: [db-password] }
notify: { webhook: "`+receiver.URL+`" }
jobs:
  broken: 'echo "cannot log in with $DB_PASSWORD"; exit 7'
  hangs: { args: [sleep, "3600"], timeout: 1s }
  endless: [sleep, "3600"]
  silent: "true"
`)
	a.expect(1, "job start beta broken --wait", "failed: exited with code 7", "cannot log in with ***")
	a.expect(0, "job logs beta broken 1", "cannot log in with ***")
	if runs := a.history("broken"); len(runs) != 1 || runs[0].ExitCode == nil || *runs[0].ExitCode != 7 {
		a.Errorf("history: %+v", runs)
	}
	a.expect(1, "job start beta hangs --wait", "timed out: did not finish within 1s")
	a.expect(0, "job start beta silent --wait", "succeeded")
	a.expect(0, "job start beta endless")
	a.awaitRun("endless", 1, "running")
	if r := a.fleet.in(a.dir, "job", "start", "beta", "endless"); r.code == 0 || !strings.Contains(r.stderr, "has not finished") {
		a.Errorf("a second run: %v", r)
	}
	a.expect(0, "job cancel beta endless")
	a.awaitRun("endless", 1, "canceled")
	a.awaitReplicas()
	a.expect(0, "job logs beta silent")
	a.expect(0, "job ls beta", "manual", "canceled by")
	notified := func(event, job string) bool {
		return regexp.MustCompile(`"type":"` + event + `".*"subject":"` + job + `"`).MatchString(received)
	}
	poll(a, "both failures and the cancellation are notified", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return notified("job.failed", "broken") && notified("job.failed", "hangs") && notified("job.canceled", "endless")
	})
	if strings.Contains(received, "p@ss") || notified("job.failed", "endless") {
		a.Errorf("notifications: %s", received)
	}
}

func testOneOff(a processApp) {
	const file = `deploy:
  replicas: 0
  user: "1000:1000"
  workdir: /etc/app
  env: { DB_URL: "postgres://app:${{ urlencode(secrets.db-password) }}@db/app" }
  files: { /etc/app/app.toml: conf/app.toml, /run/secrets/db: { secret: db-password } }
peers: [{ name: clock, as: time }]
`
	a.deploy(2, file, "there is no regular file conf/app.toml")
	a.write("conf/app.toml", "answer = 42\n")
	a.deploy(0, file)
	const script = `id -u; cat app.toml - /run/secrets/db; echo; echo "$DB_URL"; wget -qO/dev/null http://time/ && echo peer >&2; exit 5`
	r := a.check(a.script("from stdin\n", script), 5)
	if want := "1000\nanswer = 42\nfrom stdin\np@ss/word\npostgres://app:p%40ss%2Fword@db/app\n"; r.stdout != want || r.stderr != "peer\n" {
		a.Errorf("want the output %q: %v", want, r)
	}
	a.expect(0, "audit ls", "service.run")

	cmd := a.fleet.command("service", "run", "beta", "--", "sh", "-c", "echo private data; exec sleep 3600")
	cmd.Dir = a.dir
	session := a.fleet.attach(cmd)
	session.says("private data")
	r = a.fleet.in(a.dir, "service", "logs", "beta")
	if strings.Contains(r.stdout+r.stderr, "private") || strings.Contains(r.stderr, "warning") {
		a.Errorf("the logs of a one-off command: %v", r)
	}
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		a.Fatal(err)
	}
	a.awaitRun(service.OneOff, 2, "canceled")
	a.awaitReplicas()
}

// testTicksThroughLeaderKills compares the history with the calls that the job's containers made.
func testTicksThroughLeaderKills(a processApp, c *council) {
	const interval = 5 * time.Second
	latest := func() (number int) {
		poll(a, "the history is readable", func() bool {
			if runs := a.history("tick"); len(runs) > 0 {
				number = runs[0].Number
			}
			return number > 0
		})
		return number
	}
	// One leader dies just after it has created a run, and the next just before a tick.
	for _, before := range []time.Duration{0, 100 * time.Millisecond} {
		_, leader := c.agreed(c.seats, 3, 3)
		if last := latest(); before == 0 {
			poll(a, "a run is created", func() bool { return latest() > last })
		} else {
			<-time.After(time.Until(time.Now().Add(before).Truncate(interval).Add(interval - before)))
		}
		leader.end(syscall.SIGKILL)
		c.agreed(without(c.seats, leader), 3, 2)
		leader.start()
		leader.ready()
	}
	last := latest() + 1
	a.awaitRun("tick", last, "succeeded")
	runs := slices.DeleteFunc(a.history("tick"), func(r jobRunJSON) bool { return r.Number > last })
	slices.Reverse(runs)
	calls := a.expect(0, "service exec beta -- cat /www/calls").stdout
	for i, run := range runs {
		if n := strings.Count(calls, run.ScheduledAt.UTC().Format(time.RFC3339)); n != 1 || run.State != "succeeded" {
			a.Errorf("run %+v made %d calls:\n%s", run, n, calls)
		}
		// On a slow machine a run or an election can outlast a tick, which the history must then account for.
		if i > 0 && run.ScheduledAt.Sub(runs[i-1].ScheduledAt) != time.Duration(1+runs[i-1].SkippedTicks+run.MissedTicks)*interval {
			a.Errorf("a tick is lost or repeated between %+v and %+v", runs[i-1], run)
		}
	}
	if lines := strings.Fields(calls); len(slices.Compact(slices.Sorted(slices.Values(lines)))) != len(lines) {
		a.Errorf("a tick ran twice:\n%s", calls)
	}
	a.Logf("%d runs: %+v", len(runs), runs)
}
