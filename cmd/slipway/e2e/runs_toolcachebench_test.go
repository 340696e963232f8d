//go:build e2e

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

var (
	toolPackages = flag.Int("toolcache.packages", 160, "packages of the project in BenchmarkToolCache")
	toolRounds   = flag.Int("toolcache.rounds", 4, "builds of each kind in BenchmarkToolCache")
	toolOthers   = flag.Int("toolcache.others", 10, "other builds in the cache for the second half of BenchmarkToolCache")
)

type toolBench struct {
	*fleet
	code           *repo
	cold           string // a GOCACHE
	bucket         string // the endpoint with a delay
	hosts, changes int
}

// BenchmarkToolCache builds and tests a Go project after a change to one package, with 20 ms added to each request to the bucket.
func BenchmarkToolCache(b *testing.B) {
	f := &toolBench{fleet: startFleet(b, noDocker())}
	f.bucket = delayed(b, f.S3Endpoint, 20*time.Millisecond)
	f.code = f.newRepo(generatedProject(*toolPackages))
	var uncached time.Duration
	f.cold, uncached = coldBuild(b, f.code)
	b.ReportMetric(uncached.Seconds(), "s/no-cache")
	warm := f.newHost()
	f.fill(warm, "s", 0)
	b.ReportMetric(f.download().Seconds(), "s/download")
	const directory = "cache: { path: .cache, key: go, remote: %t }"
	const inDirectory = "export GOCACHE=$PWD/.cache; "
	f.step(warm, "s", fmt.Sprintf(directory, true), "go telemetry off; cp -a "+f.cold+"/. .cache")
	times := map[string][]float64{}
	measure := func(kind string, h *host, keys, prefix string) {
		f.changes++
		f.code.write(changedPackage(f.changes))
		res, took := f.step(h, "s", keys, prefix+buildAndTest)
		times[kind] = append(times[kind], took.Seconds())
		fmt.Printf("%-22s %5.1f s  %4.0f hits (%.0f MiB), %3.0f misses, %4.1f MiB down, %3.1f up; peak memory: agent %s, gateway %s\n", kind, took.Seconds(),
			res.Hits, res.HitBytes/(1<<20), res.Misses, res.DownloadedBytes/(1<<20), res.UploadedBytes/(1<<20), peakResident(h.proc.PID()), peakResident(h.gateway()))
		if h != warm {
			f.destroy(h)
		}
	}
	for range *toolRounds {
		measure("new-remote-directory", f.newHost(), fmt.Sprintf(directory, true), inDirectory)
		measure("local-directory", warm, fmt.Sprintf(directory, false), inDirectory)
		measure("warm", warm, "tool_cache: go", "")
		measure("new", f.newHost(), "tool_cache: go", "")
	}
	for other := range *toolOthers {
		f.fill(warm, fmt.Sprint("other", other), other+1)
	}
	for range *toolRounds {
		measure("local-among-others", warm, fmt.Sprintf(directory, false), inDirectory)
		measure("warm-among-others", warm, "tool_cache: go", "")
		measure("new-among-others", f.newHost(), "tool_cache: go", "")
	}
	medians := map[string]float64{}
	for kind, all := range times {
		slices.Sort(all)
		medians[kind] = (all[len(all)/2] + all[(len(all)-1)/2]) / 2
		b.ReportMetric(medians[kind], "s/"+kind)
	}
	b.ReportMetric(medians["new"]/medians["warm"], "new/warm")
	b.ReportMetric(medians["new-among-others"]/medians["warm-among-others"], "new/warm-among-others")
	b.ReportMetric(medians["warm"]/medians["local-directory"], "warm/local")
	b.ReportMetric(medians["warm-among-others"]/medians["local-among-others"], "warm/local-among-others")
	b.ReportMetric(0, "ns/op")
	f.destroy(warm)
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

func (f *toolBench) newHost() *host {
	f.hosts++
	name := fmt.Sprint("h", f.hosts)
	kit := f.kit(f.path(name))
	kit.Store.Endpoint = f.bucket
	err := kit.Save(filepath.Join(f.path(name), "kit.json"))
	if err != nil {
		f.t.Fatal(err)
	}
	return f.host(name, f.path(name), true)
}

func (f *toolBench) destroy(h *host) { h.end(syscall.SIGTERM) }

// step returns the time from the creation of a run until it has finished.
func (f *toolBench) step(h *host, name, keys, script string) (toolResult, time.Duration) {
	syscall.Sync()
	run := f.startIn(f.code, fmt.Sprintf("steps: [{ id: %s, executor: process, timeout: 9m, tags: { host: %s }, run: %q, %s }]", name, h.name, script, keys))
	res := f.toolResult(run)
	if strings.Contains(res.log, "warning") {
		f.t.Error(res.log)
	}
	var r struct {
		CreatedAt  time.Time `json:"created_at"`
		FinishedAt time.Time `json:"finished_at"`
	}
	f.must("runs", "show", run, "-o", "json").decode(f.t, &r)
	return res, r.FinishedAt.Sub(r.CreatedAt)
}

// fill has a step store the entries of the cold build, without compiling them again.
func (f *toolBench) fill(h *host, step string, variant int) {
	pipe := f.path(step + ".pipe")
	err := syscall.Mkfifo(pipe, 0o600)
	if err != nil {
		f.t.Fatal(err)
	}
	var g errgroup.Group
	g.Go(func() error {
		w, err := os.OpenFile(pipe, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(replay(w, f.cold, variant), w.Close())
	})
	f.step(h, step, "tool_cache: go", "eval $GOCACHEPROG >/dev/null <"+pipe)
	err = g.Wait()
	if err != nil {
		f.t.Fatal(err)
	}
}

// download reads all of the tenant's caches, eight objects at a time, and discards them.
func (f *toolBench) download() time.Duration {
	cfg := *f.embedded()
	cfg.Endpoint = f.bucket
	bucket, err := objectstore.Open(f.t.Context(), cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	defer bucket.Close()
	begun := time.Now()
	objects, err := bucket.List(f.t.Context(), logpath.Caches(logpath.Scheme+f.Bucket+"/"+f.cluster, "default"), "")
	var g errgroup.Group
	g.SetLimit(8)
	for _, o := range objects {
		g.Go(func() error {
			body, err := bucket.Get(f.t.Context(), o.Key, 0, -1)
			if err != nil {
				return err
			}
			defer body.Close()
			_, err = io.Copy(io.Discard, body)
			return err
		})
	}
	err = errors.Join(err, g.Wait())
	if err != nil || len(objects) == 0 {
		f.t.Fatalf("%d objects: %v", len(objects), err)
	}
	return time.Since(begun)
}
