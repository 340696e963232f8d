package api

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// apiWithHistory returns an API with n runs of one tenant, of which the oldest four fifths are
// archived. Subjects have six words of 5,000, some far more common than others. Only the oldest
// run mentions refunds, and "alpha" and "omega" are each in half of the runs but never together.
func apiWithHistory(b *testing.B, n int) *API {
	l := newLog(state.New())
	do := func(op state.Op) {
		if _, err := l.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			b.Fatal(err)
		}
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "ci", Steps: []ci.Step{{ID: "build"}}})
	if err != nil {
		b.Fatal(err)
	}
	do(&state.RaiseLevel{Level: 4})
	do(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	random := rand.New(rand.NewPCG(1, 2))
	zipf := rand.NewZipf(random, 1.1, 2, 5000)
	word := func() string {
		return strings.Map(func(r rune) rune { return 'g' + r%20 }, commitOf(int(zipf.Uint64()))[:7])
	}
	for i := range n {
		if l.Store.View().Workflow(hash) == nil {
			do(&parts[0])
		}
		subject := strings.Join([]string{[]string{"alpha", "omega"}[i%2], word(), word(), word(), word(), word(), word()}, " ")
		if i == 0 {
			subject = "Round refunds to cents"
		}
		r := ci.Run{
			ID: ci.RunID(id.New()), Tenant: "shop", WorkflowHash: hash,
			Source: ci.Source{Repo: "https://git.test/acme/shop", Branch: fmt.Sprint("topic/", word()), SHA: commitOf(i)},
			Change: &ci.Change{Subject: subject, Author: word() + " " + word(), Verified: true},
		}
		do(&state.CreateRun{Run: r, Numbered: true})
		do(&state.EndStep{Run: r.ID, Step: "build", Generation: 1, State: ci.StepFailed})
		do(&state.SetRun{Run: r.ID, State: ci.RunFailed})
		if i < n*4/5 {
			do(&state.ArchiveRuns{Runs: []state.ArchivedRun{{ID: r.ID, Index: l.Store.View().Run(r.ID).Index}}})
		}
	}
	caller := func(context.Context) Caller { return Caller{Role: ci.RoleViewer, Tenant: "shop"} }
	return New(Config{Cluster: singleMember(), Info: Info{Node: "n1"}, Store: l.Store, Proposer: l, Caller: caller})
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkSearch reports the median time of a Search call over loopback HTTP at 500 and at 50,000 runs.
// The goal is a ratio of at most 2. "first" is the call that builds the index.
func BenchmarkSearch(b *testing.B) {
	var clients [2]slipwayv1connect.SearchServiceClient
	var large *API
	for i, n := range []int{500, 50_000} {
		large = apiWithHistory(b, n)
		mux := http.NewServeMux()
		mux.Handle(slipwayv1connect.NewSearchServiceHandler(searchService{large}))
		server := httptest.NewServer(mux)
		b.Cleanup(server.Close)
		clients[i] = slipwayv1connect.NewSearchServiceClient(server.Client(), server.URL)
	}
	search := func(b *testing.B, size int, query string, want int) time.Duration {
		start := time.Now()
		if res, err := clients[size].Search(b.Context(), &pb.SearchRequest{Query: query}); err != nil || len(res.GetRuns()) != want {
			b.Fatal(res, err)
		}
		return time.Since(start)
	}
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			large.search.Close()
			search(b, 1, "refunds", 1)
		}
		with := liveHeap()
		large.search.Close()
		b.ReportMetric((with-liveHeap())/50_000, "index-B/run")
	})
	for _, c := range []struct {
		name, query string
		want        int
	}{
		{"archived-message", "round refunds", 1},
		{"archived-hash", commitOf(1)[:7], 1},
		{"archived-name", "ci#2", 1},
		{"common-word", "alpha", defaultSearchLimit},
		{"branch", "topic", defaultSearchLimit},
		{"no-match", "zebra", 0},
		{"disjoint-words", "alpha omega", 0},
	} {
		b.Run(c.name, func(b *testing.B) {
			search(b, 0, c.query, c.want)
			search(b, 1, c.query, c.want)
			var took [2][]time.Duration
			for b.Loop() {
				for size := range took { // alternating, so that load on the machine affects both alike
					took[size] = append(took[size], search(b, size, c.query, c.want))
				}
			}
			b.ReportMetric(0, "ns/op")
			median := func(size int) float64 {
				slices.Sort(took[size])
				return took[size][len(took[size])/2].Seconds() * 1e6
			}
			b.ReportMetric(median(0), "µs/500-runs")
			b.ReportMetric(median(1), "µs/50000-runs")
			b.ReportMetric(median(1)/median(0), "ratio")
		})
	}
}
