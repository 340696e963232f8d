//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

var newHostRounds = flag.Int("newhost.rounds", 3, "interleaved rounds of BenchmarkNewHost")

const requestDelay = 20 * time.Millisecond

// newHostBench has a clone of this repository, behind a forge and beside a bucket that both delay each request.
type newHostBench struct {
	*fleet
	b     *testing.B
	code  *repo
	url   string
	image string // in the cluster's registry
	hosts int
	times map[string][]float64
}

// BenchmarkNewHost times a one-line change on a warm host and on one that has never run anything, beside the plain tools.
func BenchmarkNewHost(b *testing.B) {
	for _, p := range newHostProjects() {
		b.Run(p.name, func(b *testing.B) { startNewHostBench(b).measure(p) })
	}
}

func startNewHostBench(b *testing.B) *newHostBench {
	store := s3devtest.Start(b)
	store.Endpoint = delayed(b, store.Endpoint, requestDelay)
	f := &newHostBench{fleet: startFleet(b, noDocker(), onStore(store), withEnv("AWS_EC2_METADATA_DISABLED=true")), b: b, times: map[string][]float64{}}
	f.code = &repo{f.fleet, f.path("code")}
	f.shell(`git clone -q --no-local --single-branch "$(git rev-parse --show-toplevel)" "$1"`, f.code.dir)
	f.code.git("checkout", "-qB", "main")
	f.code.git("rm", "-rq", ".slipway")
	forge := httptest.NewServer(&cgi.Handler{
		Path: needs.Program(b, "git"), Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + f.code.dir, "GIT_HTTP_EXPORT_ALL=1"},
	})
	b.Cleanup(forge.Close)
	f.url = delayed(b, forge.URL, requestDelay) + "/.git"
	return f
}

func (f *newHostBench) measure(p newHostProject) {
	f.image = f.pushToolchain("toolchain", p.pack)
	workflow := p.workflow(f)
	warm := f.newHost()
	f.change("first", p, workflow, warm)
	for range *newHostRounds {
		f.change("warm", p, workflow, warm)
		f.removeImage() // the hosts share this machine's engine
		fresh := f.newHost()
		f.change("new", p, workflow, fresh)
		f.destroy(fresh)
		f.plain("clone", `git clone -q --depth 1 "$2" "$1"`, f.url)
		f.plainRestore()
		if p.plain != nil {
			p.plain(f)
		}
	}
	f.destroy(warm)
	f.removeImage()

	medians := reportMedians(f.b, f.times)
	f.b.ReportMetric(medians["new"]/medians["warm"], "new/warm")
	if medians["plain-restore"] > 0 {
		f.b.ReportMetric(medians["new-cache"]/medians["plain-restore"], "restore/plain")
	}
	if medians["plain-build"] > 0 {
		f.b.ReportMetric(medians["new"]/medians["plain-build"], "new/plain")
	}
	f.b.ReportMetric(0, "ns/op")
}

func (f *newHostBench) newHost() *host {
	f.hosts++
	name := fmt.Sprint("h", f.hosts)
	f.kitWithoutKeys(name)
	return f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "docker", env: f.env}, true)
}

// destroy removes an agent, which then also stops its private engines.
func (f *newHostBench) destroy(h *host) {
	f.must("agent", "remove", h.name, "--yes", "-m", "measured")
	h.over()
}

// timedRun is the part of a run that the benchmark reads.
type timedRun struct {
	CreatedAt  time.Time `json:"created_at"`
	FinishedAt time.Time `json:"finished_at"`
	Steps      []struct {
		Attempts []struct {
			Preparation []struct {
				Kind    string
				Seconds float64
				Bytes   float64 `json:"downloaded_bytes"`
			}
		}
	}
}

// change commits a line, runs the workflow on a host, and records the times of the run and its preparation.
func (f *newHostBench) change(kind string, p newHostProject, workflow string, h *host) {
	f.shell(`echo "$2" >>"$1"`, filepath.Join(f.code.dir, p.file), fmt.Sprintf(p.line, time.Now().UnixMilli()))
	f.code.commit(nil)
	file := f.path("workflow.yaml")
	err := os.WriteFile(file, []byte(workflow+"    tags: { host: "+h.name+" }\n"), 0o644)
	if err != nil {
		f.b.Fatal(err)
	}
	syscall.Sync()
	var started runJSON
	f.must("run", "-f", file, "--repo", f.url, "--sha", f.code.git("rev-parse", "HEAD"), "-o", "json").decode(f.b, &started)
	log, err := f.command("runs", "watch", started.ID, "--timeout", "30m").CombinedOutput()
	if err != nil {
		f.b.Fatalf("%s%s", log, f.allLogs(f.show(started.ID)))
	}
	// The log ends after the uploads, which must not overlap the next run.
	log, _ = f.command("logs", started.ID, "--follow", "--timestamps").CombinedOutput()
	if testing.Verbose() {
		fmt.Printf("%s", log)
	}
	var r timedRun
	f.must("runs", "show", started.ID, "-o", "json").decode(f.b, &r)
	f.record(kind, r.FinishedAt.Sub(r.CreatedAt).Seconds(), "the agent's peak memory: "+peakResident(h.proc.PID()))
	seconds := map[string]float64{}
	bytes := map[string]float64{}
	for _, part := range r.Steps[0].Attempts[0].Preparation {
		seconds[part.Kind] += part.Seconds
		bytes[part.Kind] += part.Bytes
	}
	for _, part := range slices.Sorted(maps.Keys(seconds)) {
		f.record(kind+"-"+part, seconds[part], fmt.Sprintf("%.1f MiB", bytes[part]/(1<<20)))
	}
}

func (f *newHostBench) record(kind string, seconds float64, detail string) {
	f.times[kind] = append(f.times[kind], seconds)
	fmt.Printf("%-16s %6.1f s  %s\n", kind, seconds, detail)
}

// plain times a script that fills the directory $1. That stays, because ext4 is slow to reuse recently freed inodes.
func (f *newHostBench) plain(kind, script, url string) {
	dir := f.b.TempDir()
	syscall.Sync()
	began := time.Now()
	f.shell(script, dir, url)
	f.record("plain-"+kind, time.Since(began).Seconds(), "")
}

// plainRestore unpacks the project's directory cache, if it has one.
func (f *newHostBench) plainRestore() {
	ctx := f.b.Context()
	bucket, err := objectstore.Open(ctx, *f.other)
	if err != nil {
		f.b.Fatal(err)
	}
	defer bucket.Close()
	objects, err := bucket.List(ctx, f.cluster+"/t/default/cache/", "")
	if err != nil {
		f.b.Fatal(err)
	}
	i := slices.IndexFunc(objects, func(o objectstore.Object) bool { return strings.HasSuffix(o.Key, ".tar.zst") })
	if i < 0 {
		return
	}
	link, err := bucket.URL(ctx, objects[i].Key, time.Hour)
	if err != nil {
		f.b.Fatal(err)
	}
	f.plain("restore", `curl -fsS "$2" | zstd -d | tar -x -C "$1"`, link)
}

func (f *newHostBench) shell(script string, args ...string) {
	f.b.Helper()
	out, err := exec.Command("bash", append([]string{"-eo", "pipefail", "-c", script, "bench"}, args...)...).CombinedOutput()
	if err != nil {
		f.b.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func delayed(t testing.TB, endpoint string, delay time.Duration) string {
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			<-time.After(delay)
			r.SetURL(target)
			r.Out.Host = r.In.Host // it is signed
		},
	})
	t.Cleanup(server.Close)
	return server.URL
}

func peakResident(pid int) string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	var kib int
	_, _ = fmt.Sscanf(regexp.MustCompile(`VmHWM:.*`).FindString(string(status)), "VmHWM: %d", &kib)
	return fmt.Sprint(kib>>10, " MiB")
}
