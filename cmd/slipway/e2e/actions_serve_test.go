//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const (
	servedOrg  = "acme"
	servedRepo = servedOrg + "/app"
)

// giteaRunnerImage differs between tests, because concurrent builds of one tag fail.
func giteaRunnerImage(t testing.TB) string { return "slipway-test/gitea-runner:" + t.Name() }

func giteaRunnerProgram(t testing.TB) string {
	return needs.Cached(t, "gitea-runner-v1.0.8/runner", ".ci/install/gitea-runner")
}

// buildImageWith adds one program to an image.
func buildImageWith(t testing.TB, tag, base, path string, program []byte, lines string) {
	t.Helper()
	dir := t.TempDir()
	err := os.WriteFile(filepath.Join(dir, "program"), program, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("docker", "build", "-q", "-t", tag, "-f", "-", dir)
	cmd.Stdin = strings.NewReader(fmt.Sprintf("FROM %s\nCOPY program %s\n%s", base, path, lines))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("cannot build %s: %v\n%s", tag, err, out)
	}
}

// servedGitea is a real Gitea whose organization's jobs a fleet can serve with Gitea's real runner.
type servedGitea struct {
	*giteatest.Server
	t    testing.TB
	f    *fleet
	work *forgetest.Clone
}

func startServedGitea(t testing.TB, f *fleet, images ...string) *servedGitea {
	t.Helper()
	program, err := os.ReadFile(giteaRunnerProgram(t))
	if err != nil {
		t.Fatal(err)
	}
	buildImageWith(t, giteaRunnerImage(t), busybox, "/usr/local/bin/gitea-runner", program, "ENV PATH=/usr/local/bin:/bin")
	f.publishImages(append(images, busybox, giteaRunnerImage(t))...)
	g := &servedGitea{Server: giteatest.Start(t, giteatest.Options{ActionsAt: needs.HostAddress(t)}), t: t, f: f}
	g.CreateOrg(t, servedOrg, "app")
	g.work = forgetest.NewClone(t, g.GitURL(servedRepo, forgetest.Writer))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(g.f.do("actions", "serve", "ls"), g.f.do("runs", "ls"), g.Jobs(t, servedRepo, "pending"), g.Jobs(t, servedRepo, "skipped"))
			for _, j := range g.Jobs(t, servedRepo, "failure") {
				t.Log(g.JobLog(t, servedRepo, j.ID))
			}
		}
	})
	return g
}

// grant gives Slipway's account and token what an organization's runners need.
func (g *servedGitea) grant() {
	g.AddOwner(g.t, servedOrg, forgetest.BotLogin)
	cfg := g.Config()
	cfg.Token = g.RunnerToken(g.t, forgetest.BotLogin)
	g.f.addForge(cfg)
}

func (g *servedGitea) addArgs(flags ...string) []string {
	return append([]string{"actions", "serve", "add", g.URL + "/" + servedOrg, "--label", "slipway", "--image", busybox, "--runner-image", giteaRunnerImage(g.t)}, flags...)
}

func (g *servedGitea) push(jobs string) {
	g.work.Commit("Change", map[string]string{
		".gitea/workflows/ci.yaml": "on: push\ndefaults: { run: { shell: 'sh -e {0}' } }\njobs:" + jobs, "time": time.Now().String(),
	})
	g.work.Push("HEAD:refs/heads/main")
}

// awaitJobs waits until so many jobs have ended in total.
func (g *servedGitea) awaitJobs(count int, timeout time.Duration) (jobs []giteatest.Job) {
	g.t.Helper()
	testkit.Within(g.t, timeout, fmt.Sprint(count, " jobs have ended"), func() bool {
		retry.Pause(g.t.Context(), 300*time.Millisecond) // Gitea's list is expensive
		jobs = g.Jobs(g.t, servedRepo, "completed")
		return len(jobs) >= count
	})
	return jobs
}

type runnerRun struct {
	ID, State, Reason, Trust string
	Job                      struct{ Repository, Name, URL string } `json:"forge_job"`
}

// endedRunners waits until no run is active, and returns all runs.
func (f *fleet) endedRunners() []runnerRun {
	f.t.Helper()
	var list struct{ Runs []runnerRun }
	f.eventually("all runners have ended", func() bool {
		f.must("runs", "ls", "--limit", "500", "-o", "json").decode(f.t, &list)
		return !slices.ContainsFunc(list.Runs, func(r runnerRun) bool { return slices.Contains([]string{"queued", "running", "canceling"}, r.State) })
	})
	return list.Runs
}

func (f *fleet) eventuallyShows(text string, args ...string) {
	f.t.Helper()
	var last result
	testkit.Within(f.t, patience, fmt.Sprintf("%v shows %q", args, text), func() bool {
		last = f.do(args...)
		return strings.Contains(last.stdout+last.stderr, text)
	}, func() any { return last })
}

const giteaJobs = `
  first:
    runs-on: slipway
    container: ` + dockerClients + `
    steps:
      - run: |
          printf 'FROM ` + busybox + `\nRUN echo built >/mark\n' | docker build -t left-behind -
          test "$(docker run --rm left-behind cat /mark)" = built
          echo mounted >file && test "$(docker run --rm -v "$PWD:/src" ` + busybox + ` cat /src/file)" = mounted
          docker volume create left-behind
          echo left >/opt/hostedtoolcache/left-behind
          docker buildx create --name own && docker buildx inspect own | grep -F registry.slipway.internal:5000
      - run: |
          env
          docker inspect $(docker ps -q)
          docker run --rm -v /:/engine -v /home/runner:/machine ` + busybox + ` sh -c 'find /machine /engine/tmp /engine/run -type f -size -100k | xargs cat' || true
  later:
    needs: first
    runs-on: slipway
    container: ` + dockerClients + `
    steps:
      - run: '! docker images | grep left-behind && ! docker volume ls | grep left-behind && test ! -e /opt/hostedtoolcache/left-behind'
  services:
    runs-on: slipway
    services:
      web: { image: ` + busybox + `, cmd: [sh, -c, "mkdir /www && echo served >/www/index.html && httpd -f -h /www"] }
    steps:
      - run: for i in $(seq 100); do wget -qO- http://web/ >page && break; sleep 0.1; done; grep served page
      - uses: docker://` + busybox + `
        with: { args: cp page from-action }
      - run: grep served from-action
  user:
    runs-on: slipway
    container: { image: ` + busybox + `, options: --user 1000 }
    steps:
      - run: test "$(id -u)" = 1000
`

// TestE2EGiteaRunners follows the guide with a real Gitea and its real runner.
//
//test:long
func TestE2EGiteaRunners(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, dockerClients)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() })
	g := startServedGitea(t, f, dockerClients)
	f.addForge(g.Config())
	f.eventuallyShows("lacks the scope write:organization", g.addArgs()...)
	g.grant()

	f.must("tenant", "create", "shop")
	var admin struct{ Secret string }
	f.must("token", "create", "--user", "admin", "--tenant", "shop", "--role", "admin", "-o", "json").decode(t, &admin)
	asAdmin := *f
	asAdmin.token = admin.Secret
	asAdmin.eventuallyShows("prove that you may add runners", g.addArgs()...)
	outsider := asAdmin.command(g.addArgs("--token-file", "-")...)
	outsider.Stdin = strings.NewReader(g.RunnerToken(t, forgetest.Writer))
	if res := f.finish(outsider); !strings.Contains(res.stderr, "your token may not manage the runners") {
		t.Fatalf("a user who does not own the organization: %s", res)
	}
	asAdmin.pipe(g.RunnerToken(t, forgetest.Owner), g.addArgs("--token-file", "-")...)

	g.push(giteaJobs + "  other: { runs-on: [slipway, gpu], steps: [{ run: 'true' }] }\n")
	f.eventuallyShows(`runs-on asks for "slipway, gpu"`, "actions", "serve", "ls")
	jobs, token := g.awaitJobs(4, 5*time.Minute), g.RegistrationToken(t, servedOrg)
	runs := f.endedRunners()
	for _, j := range jobs {
		log := g.JobLog(t, servedRepo, j.ID)
		if j.Conclusion != "success" || strings.Contains(log, token) || strings.Contains(log, `"ephemeral"`) {
			t.Errorf("job %s must pass without seeing a credential, and is %s:\n%s", j.Name, j.Conclusion, log)
		}
		i := slices.IndexFunc(runs, func(r runnerRun) bool { return r.Job.URL == j.URL })
		if i < 0 || runs[i].State != "passed" || runs[i].Trust != "untrusted" || runs[i].Job.Repository != servedRepo {
			t.Errorf("no passed, untrusted run links to job %s: %+v", j.Name, runs)
		}
	}
	if len(runs) != 4 {
		t.Errorf("4 jobs had %d runners: %+v", len(runs), runs)
	}
	f.eventuallyShows(servedRepo, "usage", "--tenant", "shop", "--by", "workflow")
	f.eventuallyShows("it is a runner", "runs", "retry", runs[0].ID)
	f.eventuallyShows("has no shell", "step", "shell", runs[0].ID+"/runner")

	asAdmin.must("actions", "serve", "rm", g.URL+"/"+servedOrg, "--label", "slipway")
	f.eventuallyShows("actions.unserve", "audit", "ls", "--tenant", "shop")
	if hooks, runners := g.RemoveOrgHooks(t, servedOrg), g.Runners(t, servedOrg); hooks+runners > 0 {
		t.Errorf("Gitea still has %d webhooks and %d runners", hooks, runners)
	}
}

// TestE2EStoppedGiteaJobs covers two faults of Gitea's runner: it reports a job that it interrupts as passed, and it
// continues a job that Gitea has canceled.
//
//test:long
func TestE2EStoppedGiteaJobs(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() })
	g := startServedGitea(t, f)
	g.grant()
	f.must(g.addArgs()...)
	started := make(chan struct{}, 2)
	listener, err := net.Listen("tcp", needs.HostAddress(t)+":0")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { started <- struct{}{} })}}
	server.Start()
	defer server.Close()
	pushEndlessJob := func() {
		g.push(fmt.Sprintf("\n  test: { runs-on: slipway, steps: [{ run: 'wget -qO- %s; sleep 3600' }] }\n", server.URL))
		f.eventually("the job has started", func() bool { return len(started) > 0 })
		<-started
	}

	pushEndlessJob()
	pushEndlessJob() // a push cancels the branch's earlier run
	var list struct{ Runs []runnerRun }
	f.eventually("the canceled job's runner has been stopped", func() bool {
		f.must("runs", "ls", "-o", "json").decode(t, &list)
		return list.Runs[len(list.Runs)-1].State == "canceled"
	})
	f.must("runs", "cancel", list.Runs[0].ID, "--yes")
	for _, j := range g.awaitJobs(2, 3*time.Minute) {
		if j.Conclusion == "success" {
			t.Errorf("a stopped job has passed:\n%s", g.JobLog(t, servedRepo, j.ID))
		}
	}
}

// TestE2EGiteaRunnersSurviveFaults queues jobs on a pool of size zero without webhooks, and kills the leader and a host.
//
//test:suite e2e chaos
//test:long
func TestE2EGiteaRunnersSurviveFaults(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	count := 8
	if testkit.Full() {
		count = 50
	}
	c := newCouncil(t)
	c.raftMultiplier = 5
	c.seatEnv = func(*seat) []string { return []string{"SLIPWAY_AGENTS_LOST_AFTER=20s"} }
	hosts := filepath.Join(c.fleetDir(), "local-hosts")
	for _, zone := range []string{"a", "b", "c"} {
		c.installSharedDriver(filepath.Dir(hosts), len(c.seats))
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	_, leader := c.agreed(c.seats, 3, 3)
	f := c.fleet(without(c.seats, leader)[0])
	f.must("pool", "create", "burst", "--shared")
	t.Cleanup(func() { f.do("pool", "unscale", "burst", "--timeout", "60s") })
	f.must("pool", "scale", "burst", "--command", "shared", "--max", "2", "--slots", "2", "--queue", "burst", "--idle", "3s")
	g := startServedGitea(t, f)
	g.grant()
	f.must(g.addArgs("--queue", "burst")...)
	g.RemoveOrgHooks(t, servedOrg)

	var numbers []string
	for i := range count {
		numbers = append(numbers, strconv.Itoa(i))
	}
	g.push("\n  job: { runs-on: slipway, strategy: { fail-fast: false, matrix: { n: [" + strings.Join(numbers, ", ") + "] } }, steps: [{ run: sleep 3 }] }\n")
	f.eventuallyShows("the runner waits for a host", "actions", "serve", "ls")
	g.awaitJobs(1, 3*time.Minute)
	leader.end(syscall.SIGKILL)
	g.awaitJobs(count/3, 10*time.Minute)
	f.eventually("a job is running", func() bool { return len(g.Jobs(t, servedRepo, "in_progress")) > 0 })
	f.destroyHost(hosts)

	jobs := g.awaitJobs(count, 20*time.Minute)
	failed, runners := 0, map[int64]bool{}
	for _, j := range jobs {
		if j.Attempt != 1 || runners[j.RunnerID] {
			t.Errorf("job %s has %d attempts, or shares runner %d", j.Name, j.Attempt, j.RunnerID)
		}
		runners[j.RunnerID] = true
		if j.Conclusion != "success" {
			failed++
		}
	}
	if failed > 2 {
		t.Errorf("%d jobs have failed, but the lost host had only two slots", failed)
	}
	runs := f.endedRunners()
	t.Logf("%d jobs, of which %d were on the lost host, had %d runners", count, failed, len(runs))
	f.eventually("no registration remains", func() bool { return g.Runners(t, servedOrg) == 0 })
	f.eventually("no host remains", func() bool {
		left, _ := os.ReadDir(hosts)
		return len(left) == 0
	})
}

// fleetDir returns a directory whose path is short enough for the sockets of agents.
func (c *council) fleetDir() string {
	dir, err := os.MkdirTemp("/tmp", "swp")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// installSharedDriver gives a coordinator the driver "shared", whose hosts are in one directory for all coordinators.
func (c *council) installSharedDriver(dir string, seat int) {
	example, err := filepath.Abs("../../../deploy/scalers/local")
	driver := filepath.Join(c.home, fmt.Sprint("c", seat), "scalers", "shared")
	if err == nil {
		err = os.MkdirAll(filepath.Dir(driver), 0o700)
	}
	if err == nil {
		err = os.WriteFile(driver, fmt.Appendf(nil, "#!/bin/sh\nexport SLIPWAY_NOTICE_EC2=off\ncd %s && exec %s \"$@\"\n", dir, example), 0o755)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// destroyHost ends the agent of one host of the example driver and all its containers, as the loss of a machine does.
func (f *fleet) destroyHost(hosts string) {
	const script = `host=$(ls -d "$1"/* | head -1)
kill -9 "$(cat "$host/pid")"
for container in $(docker ps -q); do
	! docker inspect "$container" | grep -qF "$host/" || docker rm -f "$container"
done`
	out, err := exec.Command("sh", "-ec", script, "sh", hosts).CombinedOutput()
	if err != nil {
		f.t.Fatalf("cannot destroy a host: %v\n%s", err, out)
	}
}

// standInRunner starts like GitHub's run.sh, and takes a job from the stand-in.
const standInRunner = `#!/bin/sh -e
config=$ACTIONS_RUNNER_INPUT_JITCONFIG
unset ACTIONS_RUNNER_INPUT_JITCONFIG
until job=$(wget -qO- --post-data "$config" %[1]stake) && [ -n "$job" ]; do sleep 0.2; done
cd /home/runner/work
code=0
sh -exc "$job" || code=$?
wget -qO- --post-data "$config" %[1]sfinish
exit $code
`

// githubJob uses Docker as GitHub's runner does for a container job and a service.
const githubJob = `test "$(id -u)" = 1001
! env | grep SLIPWAY_ || exit 1
mkdir -p app/app && echo checked-out >app/app/file
test "$(docker run --rm -v /home/runner/work:/__w -v /home/runner/externals:/__e:ro ` + busybox + ` cat /__w/app/app/file /__e/node | xargs)" = "checked-out node"
docker run -d -p 8080:80 -v "$PWD/app/app:/www" ` + busybox + ` httpd -f -h /www
for i in $(seq 100); do wget -qO- http://localhost:8080/file >page && break; sleep 0.1; done; grep checked-out page
docker run --rm -v /var/run/docker.sock:/var/run/docker.sock ` + busybox + ` test -S /var/run/docker.sock
docker buildx create --name own && docker buildx inspect own | grep -F registry.slipway.internal:5000`

// TestE2EGitHubRunners serves an organization of the stand-in as an App, with just-in-time configurations.
func TestE2EGitHubRunners(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, dockerClients)
	server := githubtest.StartAt(t, githubtest.App, needs.HostAddress(t))
	repo := server.CreateRepo(t, "app")
	const image = "slipway-test/github-runner:served"
	buildImageWith(t, image, dockerClients, "/home/runner/run.sh", fmt.Appendf(nil, standInRunner, server.URL+githubtest.RunnerPath),
		"RUN mkdir /home/runner/externals && echo node >/home/runner/externals/node && chown -R 1001 /home/runner && "+
			"echo runner:x:1001:1001::/home/runner:/bin/sh >>/etc/passwd\nUSER runner")
	f := startFleet(t)
	t.Cleanup(func() { f.stop() })
	f.publishImages(busybox, image)
	f.addForge(server.Config())
	add := []string{"actions", "serve", "add", server.URL + "/" + forgetest.Owner, "--label", "slipway", "--image", image}
	f.eventuallyShows("lacks write access to the organization's Self-hosted runners, read access to Actions", add...)
	server.GrantRunners()
	f.must(add...)

	server.QueueJob(repo, "false", "ubuntu-latest")
	id := server.QueueJob(repo, githubJob, "Slipway")
	f.eventually("the job has ended", func() bool { return server.Jobs(repo)[1].Status == "completed" })
	runs := f.endedRunners()
	if len(runs) != 1 || runs[0].State != "passed" {
		t.Fatalf("want one passed runner: %+v\n%s", runs, f.allLogs(f.show(runs[0].ID)))
	}
	f.eventuallyShows(fmt.Sprintf("/job/%d", id), "runs", "show", runs[0].ID)
	if left, other := server.Runners(), server.Jobs(repo)[0]; len(left) > 0 || other.Status != "queued" {
		t.Errorf("the runners %v remain, and the job for another label is %s", left, other.Status)
	}
}
