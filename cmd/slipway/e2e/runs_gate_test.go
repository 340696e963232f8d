//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// barriers is a server at which steps and containers wait: GET /NAME says that
// somebody is there, and answers once the test lets it.
type barriers struct {
	url  string
	mu   sync.Mutex
	here map[string]bool
	open map[string]chan struct{}
}

func newBarriers(t *testing.T) *barriers {
	b := &barriers{here: map[string]bool{}, open: map[string]chan struct{}{}}
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, "/")
		gate := b.gate(name)
		b.mu.Lock()
		b.here[name] = true
		b.mu.Unlock()
		select {
		case <-gate:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(srv.Close)
	b.url = srv.URL + "/"
	return b
}

func (b *barriers) gate(name string) chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[name] == nil {
		b.open[name] = make(chan struct{})
	}
	return b.open[name]
}

func (b *barriers) lift(name string) { close(b.gate(name)) }

func (b *barriers) reached(name string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.here[name]
}

// rounds is how often a test repeats what may go wrong only now and then.
func rounds(few int) int {
	if testkit.Full() {
		return 20
	}
	return few
}

// inFlight is a run whose steps stand in the middle of something that goes
// through the gateway. Names of barriers begin with the round.
func inFlight(t *testing.T, b *barriers, round string) string {
	return "timeout: 5m\ndefaults: { retry: [] }\nsteps:\n" +
		inside(t, "process", "put", "slow", b.url+round+"put") +
		inside(t, "process", "api", "away", b.url+round+"api", b.url+round+"said") +
		fmt.Sprintf(`
  - id: build
    needs: []
    checkout: false
    image: %[1]q
    pull: never
    docker: host
    run: |
      printf 'FROM %[2]s\nRUN echo "begun %[4]s" && wget -qO- %[3]s%[4]sbuild && echo "went on"\n' > Dockerfile
      docker build --network host -t slipway-e2e/built:%[5]d .
      c=$(docker create %[2]s true)
      docker inspect --format 'label {{index .Config.Labels "io.slipway.attempt"}}' $c
      docker rm $c >/dev/null
      docker image rm slipway-e2e/built:%[5]d >/dev/null
  - id: kit
    needs: []
    checkout: false
    executor: process
    docker: host
    run: |
      printf 'FROM %[2]s\nRUN echo "begun %[4]s" && wget -qO- %[3]s%[4]skit && echo "went on"\n' > Dockerfile
      DOCKER_BUILDKIT=1 %[6]s build --progress plain --network host -t slipway-e2e/kit:%[5]d . 2>&1
      docker image rm slipway-e2e/kit:%[5]d >/dev/null
  - id: attach
    needs: []
    checkout: false
    image: %[1]q
    pull: never
    docker: host
    run: |
      echo "through the pipe" | docker run --rm -i --network host %[2]s sh -c 'echo begun; wget -qO- %[3]s%[4]sattach; echo "went on"; cat; exit 7' || echo "exit code $?"
`, toolsImage, busybox, b.url, round, os.Getpid(), needs.Program(t, "/usr/bin/docker")) // newer clients ask for a plugin
}

// TestE2EGatewayOutlivesKills kills the whole fleet while steps build, run and put
// through its gateway, and each second time another release goes on: all of them pass,
// at their first attempt.
//
//test:suite e2e chaos
//test:once
func TestE2EGatewayOutlivesKills(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needTools(t)
	b := newBarriers(t)
	f := startFleet(t)
	other, err := oldBinary()
	if err != nil {
		t.Fatal(err)
	}
	n := rounds(2)
	for i := range n {
		round, upgrade := fmt.Sprintf("%d-", i), i%2 == 1
		r := f.submit(inFlight(t, b, round))
		for _, name := range []string{"put", "api", "build", "kit", "attach"} {
			f.eventually("step "+name+" is in the middle of it", func() bool {
				if s := f.show(r.ID); s.Final {
					t.Fatalf("the run ended before: %+v\n%s", s, f.allLogs(s))
				}
				return b.reached(round + name)
			})
		}
		gate := f.gates()
		f.kill()
		b.lift(round + "api")
		f.eventually("the step API answers without an agent", func() bool { return b.reached(round + "said") })
		for _, name := range []string{"put", "said", "build", "kit", "attach"} {
			b.lift(round + name)
		}
		if upgrade {
			f.bin, other = other, f.bin
		}
		took := f.readyIn()
		r = f.wait(r.ID)
		f.checkInFlight(t, r, round)
		f.eventually("one gateway is left, that of this release", func() bool {
			got := f.gates()
			return len(gate) == 1 && len(got) == 1 && (got[0] != gate[0]) == upgrade
		})
		t.Logf("round %d of %d, upgraded %t: ready %s after the kill", i+1, n, upgrade, took)
	}
	f.nothingLeft()
	gates := f.gates()
	t.Logf("the gateway, idle: %s", rssOf(t, gates[0]))
	f.stop()
	f.eventually("no gateway after Ctrl-C", func() bool { return len(f.gates()) == 0 })
	if left := f.gateHomes(); len(left) > 0 {
		t.Errorf("the gateway's folder remains: %q", left)
	}
}

func (f *fleet) checkInFlight(t *testing.T, r *runJSON, round string) {
	t.Helper()
	r.ends(t, 0, "put=passed api=passed build=passed kit=passed attach=passed")
	if t.Failed() {
		t.Fatal(f.allLogs(r))
	}
	if r.tries() != "put=1 api=1 build=1 kit=1 attach=1" {
		t.Errorf("attempts %s", r.tries())
	}
	want := append(bytes.Repeat([]byte("a"), 3<<20), bytes.Repeat([]byte("b"), 3<<20)...)
	if got, ok := f.object(logPath(t, r.step(t, "put").last(t)).Key("slow")); !ok || !bytes.Equal(got, want) {
		t.Errorf("the object that was put has %d bytes, want %d", len(got), len(want))
	}
	for step, say := range map[string][]string{
		"put":    {"put: 200"},
		"api":    {"/v1/step: 200\n/v1/outputs: 200\n"},
		"kit":    {" begun " + round + "\n", " went on\n"},
		"build":  {"begun " + round + "\n", "went on\n", "label " + r.step(t, "build").last(t).ID + "\n"},
		"attach": {"begun\nwent on\nthrough the pipe\nexit code 7\n"},
	} {
		log := f.rawLog(r.ID + "/" + step)
		for _, text := range say {
			if !strings.Contains(log, text) {
				t.Errorf("log of %s\n%swant %q in it", step, log, text)
			}
		}
	}
}

// rssOf is the memory of a process, as the kernel counts it.
func rssOf(t *testing.T, pid int) string {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for line := range strings.Lines(string(raw)) {
		if strings.HasPrefix(line, "VmRSS") || strings.HasPrefix(line, "RssAnon") {
			found = append(found, strings.Join(strings.Fields(line), " "))
		}
	}
	return strings.Join(found, ", ")
}

// TestE2EGatewayKilled kills the gateway alone: another one serves the steps that
// run, at the same addresses.
func TestE2EGatewayKilled(t *testing.T) {
	t.Parallel()
	needTools(t)
	b := newBarriers(t)
	f := startFleet(t)
	r := f.submit("timeout: 5m\ndefaults: { retry: [] }\nsteps:\n" +
		inside(t, "process", "api", "away", b.url+"api", b.url+"said") + `
  - id: s3
    needs: []
    checkout: false
    executor: process
    run: |
      echo "mine" > note
      while [ ! -e ` + f.path("go") + ` ]; do sleep 0.05; done
      host=${AWS_ENDPOINT_URL_S3#http://}
      s3cmd -c /dev/null --host="$host" --host-bucket="$host" --no-ssl --region="$AWS_REGION" put note "$LOG_PATH/note"
  - id: docker
    needs: []
    checkout: false
    image: "` + toolsImage + `"
    pull: never
    docker: host
    run: |
      docker version --format 'engine {{.Server.Os}}'
      while [ ! -e "$SLIPWAY_REPORT_DIR/go" ]; do sleep 0.05; done
      docker version --format 'engine again {{.Server.Os}}'
`)
	f.awaitStep(r.ID, "s3", "running")
	f.awaitLog(r.ID+"/docker", "engine linux")
	r = f.show(r.ID)
	f.eventually("the step has the API", func() bool { return b.reached("api") })
	old := f.gates()
	if len(old) != 1 {
		t.Fatalf("gateways %v, want one", old)
	}
	begin := time.Now()
	if err := syscall.Kill(old[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	f.eventually("another gateway", func() bool {
		now := f.gates()
		return len(now) == 1 && now[0] != old[0]
	})
	socket := filepath.Join(socketFolder(r.step(t, "api").last(t).ID), "api.sock")
	f.eventually("the step API is open again", func() bool {
		c, err := net.Dial("unix", socket)
		return err == nil && c.Close() == nil
	})
	t.Logf("another gateway serves after %s", time.Since(begin).Round(time.Millisecond))
	b.lift("api")
	b.lift("said")
	f.lift(f.path("go"))
	f.lift(filepath.Join(f.DataDir, "agent", "attempts", r.step(t, "docker").last(t).ID, "report", "go"))
	r = f.wait(r.ID)
	r.ends(t, 0, "api=passed s3=passed docker=passed")
	if t.Failed() {
		t.Fatal(f.allLogs(r))
	}
	f.nothingLeft()
	f.terminate()
	f.eventually("no gateway after SIGTERM without steps", func() bool { return len(f.gates()) == 0 })
}

// TestE2EGatewayOfNobody: a gateway whose fleet's folder is deleted ends.
func TestE2EGatewayOfNobody(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.passes(head + "steps:\n- { id: a, run: exit 0 }\n") // so the gateway has come up
	f.kill()
	if len(f.gates()) != 1 {
		t.Fatalf("gateways %v after kill -9, want one", f.gates())
	}
	if err := os.RemoveAll(f.path("data")); err != nil {
		t.Fatal(err)
	}
	f.eventually("the gateway has ended", func() bool { return len(f.gates()) == 0 })
	if left := f.gateHomes(); len(left) > 0 {
		t.Errorf("its folder remains: %q", left)
	}
}
