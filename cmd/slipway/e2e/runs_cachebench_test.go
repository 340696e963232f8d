//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

var (
	cacheBenchFiles  = flag.Int("caches.files", 30_000, "files in the cache of BenchmarkCaches")
	cacheBenchMiB    = flag.Int("caches.mib", 400, "total size of those files in MiB")
	cacheBenchRounds = flag.Int("caches.rounds", 3, "interleaved rounds of BenchmarkCaches")
	cacheBenchRuns   = flag.Int("caches.runs", 100, "runs that each change 1% of the files before BenchmarkCaches measures the disk")
	cacheBenchBase   = flag.String("caches.base", "", "absolute path of another slipway binary that BenchmarkCaches compares with")
)

// benchCache is a snapshot by default, so that a base binary without that mode accepts it.
const benchCache = "{ path: node_modules, key: packages }"

// cacheBench has a tree like node_modules, and a fleet for each binary.
type cacheBench struct {
	b       *testing.B
	tree    string
	list    string // a file with the paths in the tree
	changes int
	times   map[string][]float64
}

// cacheFleet is a fleet whose host "warm" has the tree in a cache.
type cacheFleet struct {
	*fleet
	prefix string // of its metrics
	warm   *host
}

// BenchmarkCaches measures the time, disk space and memory that a snapshot cache costs, beside the plain tools.
func BenchmarkCaches(b *testing.B) {
	needs.Program(b, "zstd")
	if min(*cacheBenchMiB, *cacheBenchRounds) < 1 || *cacheBenchFiles < 100 {
		b.Fatal("the benchmark needs at least 100 files, 1 MiB and one round")
	}
	c := &cacheBench{b: b, tree: b.TempDir(), list: filepath.Join(b.TempDir(), "files"), times: map[string][]float64{}}
	c.writeTree(*cacheBenchFiles, *cacheBenchMiB<<20)
	current := c.start("")
	fleets := []*cacheFleet{current}
	if *cacheBenchBase != "" {
		fleets = append(fleets, c.start("base-", func(f *fleet) { f.bin = *cacheBenchBase }))
	}

	var coldPeak float64
	for round := range *cacheBenchRounds {
		c.timeSteps(fleets)
		c.plain("cp", func(dir string) { c.shell(nil, `cp -a "$1/." "$2"`, c.tree, dir) })
		coldPeak = max(coldPeak, c.timeDependent(current, fmt.Sprint("cold", round)))
		c.plain("plain-transfer", func(dir string) { c.plainTransfer(current.store(), dir) })
	}
	for range *cacheBenchRuns {
		c.timeStep(current, "series", benchCache, c.nextChange())
	}

	c.reportTimes()
	c.metric("disk/copy", c.diskUse(filepath.Join(current.warm.dir, "cache"))/c.diskUse(c.tree))
	c.metric("MiB/cold-agent", coldPeak)
	for _, f := range fleets {
		c.metric("MiB/"+f.prefix+"warm-agent", c.peakMiB(f.warm))
	}
	b.ReportMetric(0, "ns/op")
}

// writeTree creates nested packages of 40 files. Most files are small, no two are equal, and they compress like source code.
func (c *cacheBench) writeTree(files, bytes int) {
	random := rand.New(rand.NewPCG(1, 1))
	weights := make([]float64, files)
	var total float64
	for i := range weights {
		weights[i] = random.ExpFloat64() * random.ExpFloat64()
		total += weights[i]
	}
	words := strings.Fields("const return function require exports value options callback length prototype undefined result index typeof this error")
	dirs := []string{".", "lib", "lib/internal", "dist/esm", "node_modules/helper/lib"}
	var list, text []byte
	for i, weight := range weights {
		name := filepath.Join(fmt.Sprint("package-", i/40), dirs[i%len(dirs)], fmt.Sprintf("module-%d.js", i%40))
		list = fmt.Appendln(list, name)
		text = fmt.Appendln(text[:0], "//", name)
		for len(text) < int(weight/total*float64(bytes)) {
			bits := random.Uint64()
			text = fmt.Appendf(text, "    %s = %s.%s(%s, %d);\n", words[bits&15], words[bits>>4&15], words[bits>>8&15], words[bits>>12&15], bits>>54)
		}
		c.check(os.MkdirAll(filepath.Join(c.tree, filepath.Dir(name)), 0o755))
		c.check(os.WriteFile(filepath.Join(c.tree, name), text, 0o644))
	}
	c.check(os.WriteFile(c.list, list, 0o644))
}

func (c *cacheBench) start(prefix string, options ...option) *cacheFleet {
	f := &cacheFleet{fleet: startFleet(c.b, append(options, noDocker())...), prefix: prefix}
	f.warm = f.addHost("warm")
	c.timeStep(f, "fill", benchCache, fmt.Sprintf("cp -a '%s/.' node_modules/", c.tree))
	c.timeStep(f, "after-fill", benchCache, "true")
	return f
}

func (f *cacheFleet) addHost(name string) *host {
	f.kit(f.path(name))
	return f.host(name, f.path(name), true)
}

// timeSteps alternates between the fleets. A step without caches is short, so it needs more samples.
func (c *cacheBench) timeSteps(fleets []*cacheFleet) {
	for _, kind := range []struct {
		name, cache, script string
		samples             int
	}{
		{"no-cache", "[]", "true", 10},
		{"unchanged", benchCache, "test -f node_modules/package-0/module-0.js", 2},
		{"changed", benchCache, c.nextChange(), 2},
	} {
		for range kind.samples {
			slices.Reverse(fleets)
			for _, f := range fleets {
				syscall.Sync()
				c.timeStep(f, kind.name, kind.cache, kind.script)
			}
		}
	}
}

// nextChange returns a script that appends the run's ID to another 1% of the files.
func (c *cacheBench) nextChange() string {
	c.changes++
	return fmt.Sprintf(`awk 'NR %% 100 == %d' '%s' | while read -r f; do echo "// $SLIPWAY_RUN_ID" >>"node_modules/$f"; done`, c.changes%100, c.list)
}

// timeStep records the time from a run's creation until it is final, without that of its script.
func (c *cacheBench) timeStep(f *cacheFleet, kind, cache, script string) {
	r := c.run(f, timedStep("step", "warm", cache, script))
	total := time.Since(*r.CreatedAt)
	began, ended := c.scriptTimes(f, r, "step")
	c.record(f.prefix+kind, total-ended.Sub(began))
}

// timeDependent records the time between a script's end and the start of its dependent's on a new host.
// It returns the peak memory of that host's agent.
func (c *cacheBench) timeDependent(f *cacheFleet, name string) float64 {
	cold := f.addHost(name)
	syscall.Sync()
	r := c.run(f, timedStep("step", "warm", benchCache, c.nextChange())+
		timedStep("dependent", name, benchCache, `echo "files: $(find node_modules/ -type f | wc -l)."`))
	if !strings.Contains(f.currentLog(r.ID, "dependent"), fmt.Sprintf("files: %d.", *cacheBenchFiles)) {
		c.b.Errorf("the dependent did not get the files, so its time is invalid:\n%s", f.allLogs(r))
	}
	_, ended := c.scriptTimes(f, r, "step")
	began, _ := c.scriptTimes(f, r, "dependent")
	c.record("dependent", began.Sub(ended))
	peak := c.peakMiB(cold)
	cold.end(syscall.SIGTERM)
	return peak
}

func timedStep(id, host, cache, script string) string {
	timed := "began=$(date +%s%N)\n" + script + "\necho script times: $began $(date +%s%N)"
	return fmt.Sprintf("  - { id: %s, executor: process, tags: { host: %s }, cache: %s, run: %q }\n", id, host, cache, timed)
}

// run returns as soon as a run is final. It polls less often as the run gets longer, to leave the CPU to the agents.
func (c *cacheBench) run(f *cacheFleet, steps string) *runJSON {
	r := f.submit("name: bench\ntimeout: 30m\nsteps:\n" + steps)
	for !r.Final {
		<-time.After(time.Millisecond + time.Since(*r.CreatedAt)/100)
		r = f.show(r.ID)
	}
	if r.State != "passed" {
		c.b.Fatalf("the run has %s:\n%s", r.State, f.allLogs(r))
	}
	return r
}

func (c *cacheBench) scriptTimes(f *cacheFleet, r *runJSON, step string) (began, ended time.Time) {
	_, times, _ := strings.Cut(f.currentLog(r.ID, step), "script times: ")
	var first, last int64
	_, err := fmt.Sscan(times, &first, &last)
	c.check(err)
	return time.Unix(0, first), time.Unix(0, last)
}

// plain times a function that fills a directory. That stays, because ext4 is slow to reuse recently freed inodes.
func (c *cacheBench) plain(kind string, fill func(dir string)) {
	dir := c.b.TempDir()
	syscall.Sync()
	began := time.Now()
	fill(dir)
	c.record(kind, time.Since(began))
}

// plainTransfer packs the tree, uploads the archive, and unpacks it during its download.
func (c *cacheBench) plainTransfer(bucket objectstore.Bucket, dir string) {
	const key = "plain.tar.zst"
	c.shell(nil, `tar -c -C "$1" . | zstd -q -o "$2"`, c.tree, filepath.Join(dir, key))
	archive, err := os.Open(filepath.Join(dir, key))
	c.check(err)
	defer archive.Close()
	info, err := archive.Stat()
	c.check(err)
	_, err = bucket.Put(c.b.Context(), key, archive, info.Size(), objectstore.PutOptions{})
	c.check(err)
	body, err := bucket.Get(c.b.Context(), key, 0, -1)
	c.check(err)
	defer body.Close()
	c.shell(body, `zstd -d | tar -x -C "$1"`, dir)
	c.b.ReportMetric(float64(info.Size())/(1<<20), "MiB/archive")
}

func (c *cacheBench) record(kind string, d time.Duration) {
	c.times[kind] = append(c.times[kind], d.Seconds())
}

// reportTimes reports the medians, and the ratios that have goals.
func (c *cacheBench) reportTimes() {
	medians := map[string]float64{}
	for _, kind := range slices.Sorted(maps.Keys(c.times)) {
		all := slices.Sorted(slices.Values(c.times[kind]))
		medians[kind] = (all[len(all)/2] + all[(len(all)-1)/2]) / 2
		fmt.Printf("%-20s %8.3f s  (%.3f to %.3f, %d samples)\n", kind, medians[kind], all[0], all[len(all)-1], len(all))
	}
	for _, kind := range []string{"unchanged", "changed"} {
		c.metric(kind+"/cp", (medians[kind]-medians["no-cache"])/medians["cp"])
	}
	c.metric("dependent/plain", medians["dependent"]/medians["plain-transfer"])
	if *cacheBenchBase != "" {
		c.metric("no-cache/base", medians["no-cache"]/medians["base-no-cache"])
	}
}

// metric also prints the value, because a failed benchmark reports none.
func (c *cacheBench) metric(unit string, value float64) {
	fmt.Printf("%-20s %8.3f\n", unit, value)
	c.b.ReportMetric(value, unit)
}

// diskUse counts hard links once, but reflinks as full copies. It ignores files that an agent deletes meanwhile.
func (c *cacheBench) diskUse(dir string) (kib float64) {
	_, err := fmt.Sscan(c.shell(nil, `du -sk "$1" 2>/dev/null || true`, dir), &kib)
	c.check(err)
	return kib
}

func (c *cacheBench) peakMiB(h *host) (mib float64) {
	_, err := fmt.Sscan(peakResident(h.proc.PID()), &mib)
	c.check(err)
	return mib
}

func (c *cacheBench) shell(stdin io.Reader, script string, args ...string) string {
	c.b.Helper()
	cmd := exec.Command("bash", append([]string{"-eo", "pipefail", "-c", script, "bench"}, args...)...)
	cmd.Stdin = stdin
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.b.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (c *cacheBench) check(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}
