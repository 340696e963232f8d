package actions

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestExcludedJobs(t *testing.T) {
	t.Parallel()
	const mac = "runs-on: macos-15, steps: [run: x]"
	called := files{"lib.yml": "on: workflow_call\njobs: {inner: {" + anyJob + "}}"}
	for name, c := range map[string]struct {
		scan, last, names string
		byUser            bool
		want              ci.RunState
		ran               int
		evidence          bool
	}{
		"job of a file":       {scan: anyJob, names: "ci.yml:Scan", want: ci.RunPassed, ran: 2},
		"job of any file":     {scan: anyJob, names: "scan", want: ci.RunPassed, ran: 2},
		"job of another file": {scan: anyJob, names: "other.yml:scan", want: ci.RunPassed, ran: 3, evidence: true},
		"whole file":          {scan: anyJob, names: "ci.yml", want: ci.RunCanceled},
		"called job":          {scan: "uses: ./.github/workflows/lib.yml", names: "lib.yml:inner", want: ci.RunPassed, ran: 2},
		"computed matrix":     {scan: anyJob + `, strategy: {matrix: "${{ fromJSON(vars.M) }}"}`, names: "scan", want: ci.RunPassed, ran: 2},
		"not wanted anyway":   {scan: anyJob + ", if: github.ref_type == 'tag'", names: "scan", want: ci.RunPassed, ran: 1, evidence: true},
		"before a deployment": {scan: anyJob, last: "environment: prod,", names: "scan", want: ci.RunFailed, ran: 1},
		"as an approval":      {scan: anyJob + ", environment: prod", names: "scan", want: ci.RunFailed, ran: 1},
		"by a user":           {scan: mac, byUser: true, want: ci.RunPassed, ran: 2},
		"by a user to deploy": {scan: mac, last: "environment: prod,", byUser: true, want: ci.RunFailed, ran: 1},
	} {
		t.Run(name, func(t *testing.T) {
			src := "on: push\njobs: {test: {" + anyJob + "}, scan: {" + c.scan + "}, last: {needs: [test, scan], " + c.last + anyJob + "}}"
			r, err := start(mustParse(t, src, called), nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Actions.LeaveOut = strings.Fields(c.names)
			r.Actions.ExcludeUnsupported = c.byUser
			ran := len(finish(t, r, nil))
			got, _ := ci.Verdict(nil, r.Steps)
			gap := evidence.Of(r).NotRun
			if got != c.want || ran != c.ran || (gap == "") != c.evidence {
				t.Errorf("the run is %s after %d jobs, and lacks %q", got, ran, gap)
			}
		})
	}
}
