package state

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// promotionOps follows hostingOps. coordinator/delivery/pipeline tests what the ops do.
func promotionOps() []Op {
	key := service.Key{Environment: "beta", Service: "web"}
	file := service.File{Service: key.Service, Pipeline: []string{"beta"}}
	decision := promotion.Decision{
		Verdict:  policy.Verdict{Conditions: []policy.Condition{{Gate: policy.GateApprovals, Why: "0 of 1 approvals", Source: policy.SourceServiceFile}}},
		Revision: "rev", Changes: promotion.Changes{From: "r1", Commits: []promotion.Commit{{SHA: "c", Author: "a", Subject: "s"}}},
		Verify: &promotion.Verify{Verify: service.Verify{Workflow: "smoke"}, Repo: "repo"}, AutoRollback: true, ReviewWithin: time.Hour,
	}
	return []Op{
		&CreateRelease{Release: service.Release{ID: "web1", Tenant: "shop", Image: "web:1", Trust: ci.TrustProtected, File: file, Artifacts: []ci.Input{{Step: "s"}}}},
		&RecordBuild{Run: "01run", Tenant: "shop", Rules: &promotion.Rules{File: file, Repo: "repo", DefaultBranch: true}, Release: "web1"},
		&RequestPromotion{Request: promotion.Request{ID: "p-1", Key: key, Via: promotion.ViaPipeline, Release: "web1", Automatic: true}, Decision: decision},
		&AdvancePromotion{ID: "p-1", From: promotion.Waiting, Version: 1, Command: "c", To: promotion.Waiting, Decision: &decision},
		&DecidePromotion{ID: "p-1", User: "ada", Revision: "rev", Note: "n"},
		&CancelPromotion{ID: "p-1", Note: "n"},
		&RequestPromotion{Request: promotion.Request{ID: "p-2", Key: key, Via: promotion.ViaPromote, Release: "web1", Requester: "bo", BreakGlass: true, Note: "n"}},
		&AdvancePromotion{ID: "p-2", From: promotion.Queued, Version: 1, To: promotion.Deploying, Decision: &promotion.Decision{}, Inputs: "995a660a71653321"},
		&ReviewPromotion{ID: "p-2", User: "ada", Note: "n"},
		&BlockRelease{Release: "web1", Reason: "r"},
		&AdmitJob{Step: promotion.StepRef{Run: "01run", Step: "a", Generation: 1}},
		&FailDeployStep{Step: promotion.StepRef{Run: "01run", Step: "a", Generation: 1}, Reason: ci.ReasonDeployment, Message: "m"},
	}
}
