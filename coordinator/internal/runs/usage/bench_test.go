package usage

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/objectstore/s3dev/s3devtest"
)

// fill stores 90 days of two tenants with 60 workflows of ten steps, of which a few run most often. A third of
// the steps run on 30 permanent hosts, a third in three pools that scale, and a third on hosts that something
// else starts, with a new name after every 50 steps.
func fill(b *testing.B, bucket objectstore.Bucket, stepsPerDay int) (newHistory func() *History) {
	f := newFixture(b)
	newHistory = func() *History {
		return New(Config{Bucket: bucket, Prefix: fmt.Sprint(prefix, stepsPerDay, "/"), View: f.Store.View})
	}
	h := newHistory()
	random := rand.New(rand.NewPCG(1, 2))
	popular := rand.NewZipf(random, 1.1, 4, 29)
	around := func(d time.Duration, spread float64) time.Duration {
		return time.Duration(float64(d) * math.Exp(spread*random.NormFloat64()))
	}
	for day := range 90 {
		for _, tenant := range []ci.TenantID{"a", "b"} {
			d := &storedDay{ledger: newLedger(), day: dayOf(time.Now().UTC().AddDate(0, 0, -day))}
			for run := range stepsPerDay / 20 {
				workflow := popular.Uint64()
				for step := range 10 {
					hosts := []string{fmt.Sprint("build-", random.IntN(30)), fmt.Sprint("pool p", random.IntN(3)), fmt.Sprint("spot-", day, tenant, run/15)}
					duration := around(time.Duration(step+1)*30*time.Second, 0.3)
					a := attempt{
						Key: Key{
							Tenant: tenant, Repo: fmt.Sprint("acme/repo-", workflow/3), Workflow: fmt.Sprint("workflow-", workflow),
							Step: fmt.Sprint("step-", step), Agent: hosts[random.IntN(3)],
						},
						Outcome: passed, Started: true, Wait: around(3*time.Second, 1.5), Duration: duration, Slot: duration + 5*time.Second,
						Reserved: 4 << 30, Peak: random.Int64N(4 << 30),
					}
					if step < 2 {
						a.Hits = random.Int64N(100)
						a.Misses = 100 - a.Hits
					}
					d.Attempts[idOf(run, step)] = a
				}
			}
			f.check(h.tenant(tenant).replace(b.Context(), d))
		}
	}
	return newHistory
}

// BenchmarkUsage alternates queries of both sizes against an S3 server on loopback, and reports the medians.
func BenchmarkUsage(b *testing.B) {
	bucket, err := objectstore.Open(b.Context(), s3devtest.Start(b))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(bucket.Close)
	sizes := []int{1000, 10_000}
	open := []func() *History{fill(b, bucket, sizes[0]), fill(b, bucket, sizes[1])}
	for _, by := range groupings {
		b.Run(by, func(b *testing.B) {
			var times [2][2][]float64
			for b.Loop() {
				for i, size := range sizes {
					h := open[i]()
					for cached := range 2 {
						began := time.Now()
						report, err := h.Usage(b.Context(), Query{Visible: everything.Visible, Since: "91d"}, by)
						times[cached][i] = append(times[cached][i], 1000*time.Since(began).Seconds())
						if err != nil || report.Total.Attempts != 90*size {
							b.Fatalf("the query is incomplete: %v", err)
						}
					}
				}
			}
			median := func(ms []float64) float64 { return slices.Sorted(slices.Values(ms))[len(ms)/2] }
			b.ReportMetric(0, "ns/op")
			for cached, name := range []string{"cold", "cached"} {
				b.ReportMetric(median(times[cached][0]), name+"-1k-ms")
				b.ReportMetric(median(times[cached][1]), name+"-10k-ms")
				b.ReportMetric(median(times[cached][1])/median(times[cached][0]), name+"-ratio")
			}
		})
	}
}
