package api

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestDiagnosisOfAnArchivedRun(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.failedRun()
	diagnose := func() *pb.Run {
		res, err := b.runs.GetRun(t.Context(), &pb.GetRunRequest{Run: run, Excerpts: true, CriticalPath: true})
		if err != nil {
			t.Fatal(err)
		}
		return res.GetRun()
	}
	before := diagnose()
	b.archive(0)
	after := diagnose()
	complete := after.GetFailure().GetStep() == "test" && after.GetSteps()[1].GetExcerpt() != nil && after.GetCriticalPath() != nil
	if !complete || after.String() != before.String() {
		t.Errorf("it is shown as\n%v\nand was\n%v", after, before)
	}
	req := &pb.SearchLogRequest{Run: run, Step: "build", Excerpt: true}
	res, err := logService{b.api}.SearchLog(callerContext(t, "ada", ""), req)
	if err != nil || res.GetExcerpt().GetLine() != 5 {
		t.Errorf("the excerpt: %v, %v", res, err)
	}
	_, err = logService{b.api}.SearchLog(callerContext(t, "eve", "other"), req)
	if ci.KindOf(err) != ci.NotFound {
		t.Errorf("another tenant gets %v", err)
	}
}

func TestChildIsQuotedOnlyToItsReaders(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	child := b.failedRun()
	parent := &ci.Run{Tenant: "other", Steps: []*ci.StepRun{{ID: "unit", State: ci.StepFailed, Child: ci.RunID(child)}}}
	excerptFor := func(tenant ci.TenantID) *pb.LogExcerpt {
		m := &pb.Run{Steps: []*pb.Step{{}}}
		b.api.addExcerpts(callerContext(t, "ada", tenant), parent, m)
		return m.GetSteps()[0].GetExcerpt()
	}
	e := excerptFor("")
	if e.GetRun() != child || e.GetStep() != "test" {
		t.Errorf("a reader of both runs gets %v", e)
	}
	e = excerptFor("other")
	if e != nil {
		t.Errorf("a reader of only the parent gets %v", e)
	}
}
