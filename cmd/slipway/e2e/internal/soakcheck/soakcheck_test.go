package soakcheck

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func at(seconds int) time.Time { return time.Unix(int64(seconds), 0) }

// correct returns a history without violations: a and d are released, b is superseded
// during a forge outage, and c does not build.
func correct() *Record {
	statuses := func(build string) map[string][]string {
		return map[string][]string{Build: {"pending", "pending", build}, Lint: {"success"}}
	}
	r := &Record{
		Faults: []Fault{{From: at(25), To: at(45), DelaysEvents: true}, {From: at(70), To: at(80), BreaksRequests: true}},
		Pushes: []Push{
			{Main, "a", at(0), false, statuses("success")},
			{Main, "b", at(30), false, nil},
			{Main, "c", at(60), true, statuses("failure")},
			{Main, "d", at(90), false, statuses("success")},
		},
		Runs:     []Run{{"c-build", Build, "c", "failed", []Attempt{{"lost", false}, {"retry", true}}}, {"c-lint", Lint, "c", "passed", nil}},
		Serving:  map[string]string{"beta": "d", "prod": "d"},
		Failures: []Request{{From: at(69), To: at(71)}},
		// A step repeats its report until it is acknowledged.
		Executions: []Execution{{"retry", "1"}, {"retry", "1"}},
	}
	for _, commit := range []string{"a", "d"} {
		for _, workflow := range []string{Build, Lint, Verify} {
			r.Runs = append(r.Runs, Run{commit + "-" + workflow, workflow, commit, "passed", nil})
		}
		r.Releases = append(r.Releases, Release{"r" + commit, commit + "-build"})
		r.Deployments = append(r.Deployments, Deployment{"beta", commit, "succeeded", true}, Deployment{"prod", commit, "succeeded", false})
	}
	return r
}

func (r *Record) checkAll() string {
	return strings.Join(slices.Concat(r.CheckRuns(), r.CheckExecutions(), r.CheckReleases(), r.CheckDeployments(), r.CheckRequests()), "\n")
}

func TestEachViolationIsFound(t *testing.T) {
	if got := correct().checkAll(); got != "" {
		t.Fatalf("a correct history has violations:\n%s", got)
	}
	for name, c := range map[string]struct {
		change func(*Record)
		want   string
	}{
		"push lost without a fault":         {func(r *Record) { r.Faults[0].DelaysEvents = false }, "commit b of main"},
		"last push lost":                    {func(r *Record) { r.Pushes = r.Pushes[:2] }, "commit b of main"},
		"one workflow lost":                 {func(r *Record) { r.Runs = slices.Delete(r.Runs, 1, 2) }, "one passed run of lint"},
		"run doubled":                       {func(r *Record) { r.Runs = append(r.Runs, r.Runs[1]) }, "one passed run of lint"},
		"wrong result":                      {func(r *Record) { r.Runs[0].State = "passed" }, "one failed run of build"},
		"run without a push":                {func(r *Record) { r.Runs = append(r.Runs, Run{ID: "x", Commit: "z"}) }, "belongs to no push"},
		"status stays pending":              {func(r *Record) { r.Pushes[0].Statuses[Lint] = []string{"pending"} }, "final status"},
		"status reopens":                    {func(r *Record) { r.Pushes[0].Statuses[Lint] = []string{"success", "pending", "success"} }, "final status"},
		"status without a run":              {func(r *Record) { r.Pushes[1].Statuses = r.Pushes[0].Statuses }, "has no run"},
		"code ran twice":                    {func(r *Record) { r.Executions[1].Nonce = "2" }, "started 2 times"},
		"code never ran":                    {func(r *Record) { r.Executions = nil }, "started 0 times"},
		"code without an attempt":           {func(r *Record) { r.Executions[1].Attempt = "x" }, "which no run has"},
		"release lost":                      {func(r *Record) { r.Releases = r.Releases[1:] }, "want 1"},
		"release doubled":                   {func(r *Record) { r.Releases = append(r.Releases, Release{"r9", "a-build"}) }, "want 1"},
		"release of a failed build":         {func(r *Record) { r.Releases = append(r.Releases, Release{"r9", "c-build"}) }, "want 0"},
		"deployment doubled":                {func(r *Record) { r.Deployments = append(r.Deployments, r.Deployments[3]) }, "prod deployed commit d twice"},
		"deployments reordered":             {func(r *Record) { slices.Reverse(r.Deployments) }, "out of order"},
		"deployment failed":                 {func(r *Record) { r.Deployments[1].Phase = "failed" }, "to prod is failed"},
		"prod without beta":                 {func(r *Record) { r.Deployments = r.Deployments[1:] }, "one passed verification"},
		"verification doubled":              {func(r *Record) { r.Runs = append(r.Runs, r.Runs[4]) }, "one passed verification"},
		"last deployment lost":              {func(r *Record) { r.Deployments = r.Deployments[:3] }, "does not end at the last release"},
		"prod serves an old commit":         {func(r *Record) { r.Serving["prod"] = "a" }, "prod serves commit a"},
		"request fails in a harmless fault": {func(r *Record) { r.Failures[0] = Request{at(30), at(31), "502"} }, "failed: 502"},
		"request fails after recovery":      {func(r *Record) { r.Failures[0] = Request{at(81), at(82), "502"} }, "failed: 502"},
	} {
		r := correct()
		c.change(r)
		if got := r.checkAll(); !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q in:\n%s", name, c.want, got)
		}
	}
}

func TestLevels(t *testing.T) {
	for name, c := range map[string]struct {
		values []int64
		want   string
	}{
		"warm-up":  {[]int64{0, 20, 40, 50, 50, 50, 52, 50, 51}, ""},
		"one peak": {[]int64{50, 50, 50, 50, 50, 50, 50, 500, 50}, ""},
		"leak":     {[]int64{50, 54, 58, 62, 66, 70, 74, 78, 82}, "agent: goroutines grew from 62 to 74"},
		"no data":  {[]int64{50, 50, 50, 50, 50, 50}, "agent: too few samples of goroutines; run for longer"},
	} {
		var samples []Sample
		for i, value := range c.values {
			sample := Sample{At: time.Duration(i) * time.Minute, Value: value}
			samples = append(samples, sample, sample, sample) // enough for a trend
		}
		if _, got := CheckLevels(map[Series][]Sample{{"agent", "", Goroutines}: samples}, 9*time.Minute); strings.Join(got, "\n") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRaftBuffers(t *testing.T) {
	const profile = `heap profile: 9: 999999 [9: 999999] @ heap/16384
2: 524288 [5: 1310720] @ 0x1 0x2
#	0x1	bufio.NewReaderSize+0x1	bufio.go:57
#	0x2	github.com/hashicorp/raft.(*NetworkTransport).handleConn+0x2	net_transport.go:609

1: 4096 [1: 4096] @ 0x1 0x3
#	0x1	bufio.NewReaderSize+0x1	bufio.go:57
#	0x3	net/http.(*conn).serve+0x3	server.go:1

1: 100 [1: 100] @ 0x4
#	0x4	github.com/hashicorp/raft.(*NetworkTransport).handleCommand+0x4	net_transport.go:650
`
	if got := RaftBuffers(profile); got != 524288 {
		t.Errorf("got %d bytes, want those of the first record", got)
	}
}
