//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/id"
	"github.com/slipway-ci/slipway/shared/needs"
)

// servicesRepo returns a linked repository of services with a 10-second test each.
func servicesRepo(f *fleet, count int) *repo {
	files := map[string]string{}
	var names []string
	for i := range count {
		names = append(names, fmt.Sprint("s", i))
		for j := range 50 {
			files[fmt.Sprintf("services/s%d/%d.go", i, j)] = id.New()
		}
	}
	files[".slipway/test.yaml"] = fmt.Sprintf(`
timeout: 10m
steps:
  - id: test
    matrix: { service: [%s] }
    image: %s
    sources: ["services/${{ matrix.service }}"]
    skip_if_passed: true
    run: sleep 10
`, strings.Join(names, ", "), busybox)
	code := f.newRepo(files)
	f.must("repo", "link", code.dir)
	return code
}

// BenchmarkReuse times `slipway run --wait` on a new commit of 20 services: the first, one that changes no
// service, and one that changes one. The baseline of the last is a repository with only that service.
func BenchmarkReuse(b *testing.B) {
	needs.Image(b, busybox)
	f := startFleet(b)
	large, small := servicesRepo(f, 20), servicesRepo(f, 1)
	timed := func(code *repo, changed string) float64 {
		code.commit(map[string]string{changed: id.New()})
		start := time.Now()
		f.must("run", "test", "--repo", code.dir, "--ref", "main", "--wait", "--quiet")
		return time.Since(start).Seconds()
	}
	first := timed(large, "README")
	var unchanged, one, alone []float64
	for b.Loop() {
		unchanged = append(unchanged, timed(large, "README"))
		one = append(one, timed(large, "services/s0/0.go"))
		alone = append(alone, timed(small, "services/s0/0.go"))
	}
	median := func(seconds []float64) float64 { return slices.Sorted(slices.Values(seconds))[len(seconds)/2] }
	b.ReportMetric(first, "s/first")
	b.ReportMetric(median(unchanged), "s/unchanged")
	b.ReportMetric(median(unchanged)/first, "unchanged/first")
	b.ReportMetric(median(one), "s/one")
	b.ReportMetric(median(alone), "s/alone")
	b.ReportMetric(median(one)/median(alone), "one/alone")
}
