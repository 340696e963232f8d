//go:build e2e && bench

package e2e

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forge/github/githubtest"
)

// serviceBuild stands for a workflow that builds an image. A change outside .slipway/ creates no release.
const serviceBuild = `on:
  push: { branches: [main], paths: [".slipway/**"] }
  pull_request:
steps:
  - id: image
    image: ` + busybox + `
    run: echo "ref=` + busybox + `" >> "$SLIPWAY_REPORT_DIR/outputs"
    outputs: [ref]
`

const releasedByBuild = `release: { workflow: build, image: "${{ steps.image.outputs.ref }}" }
verify: smoke
pipeline: [beta, prod]
`

// pipelineTimes are the durations of one merge's way to production.
type pipelineTimes struct {
	total, build, rollouts, verifications time.Duration
}

func (d pipelineTimes) ratio() float64 {
	return d.total.Seconds() / (d.build + d.rollouts + d.verifications).Seconds()
}

// TestE2EPipelineOverhead compares the time from a merge to its verification in production with
// the sum of its build, rollouts and verifications. All gates are open. The build and the
// verification do almost no work, so they hide no overhead. The first round is not counted.
//
//test:suite scale
func TestE2EPipelineOverhead(t *testing.T) {
	const rounds, goal = 9, 1.2
	server := githubtest.Start(t, githubtest.App)
	p := newProject(t, startPageFleet(t), server, server.Config())
	p.f.must("env", "create", "beta")
	p.f.must("env", "create", "prod", "--tier", "production")
	p.f.pipe("policy: production\napplies: { tier: production }\npromote: { from: [beta], provenance: { ref: default-branch } }", "policy", "apply", "-f", "-")
	p.push("main", map[string]string{"README.md": "# web\n"})
	var took []pipelineTimes
	for round := range rounds + 1 {
		if d := timePipeline(p, fmt.Sprint("change", round)); round > 0 {
			took = append(took, d)
		}
	}
	slices.SortFunc(took, func(a, b pipelineTimes) int { return cmp.Compare(a.ratio(), b.ratio()) })
	median, ms := took[rounds/2], time.Millisecond
	t.Logf("merge to production: %s; build %s, rollouts %s, verifications %s; ratio %.2f (goal <= %g, met: %t); range %.2f to %.2f; n=%d",
		median.total.Round(ms), median.build.Round(ms), median.rollouts.Round(ms), median.verifications.Round(ms),
		median.ratio(), goal, median.ratio() <= goal, took[0].ratio(), took[rounds-1].ratio(), rounds)
}

// timePipeline merges a change into main. The total starts before the push of the merge commit.
func timePipeline(p *project, page string) (d pipelineTimes) {
	p.work.Git("checkout", "--quiet", "-b", page)
	p.work.Commit("Change the page", map[string]string{
		".slipway/build.yaml":   serviceBuild,
		".slipway/service.yaml": "service: web\n" + pageServer + "  env: { PAGE: " + page + " }\n" + releasedByBuild,
		".slipway/smoke.yaml":   `steps: [{ id: probe, runs_in: environment, image: "` + busybox + `", run: "wget -qO- http://web | grep -x ` + page + `" }]`,
	})
	p.work.Git("checkout", "--quiet", "main")
	p.work.Git("merge", "--quiet", "--no-ff", "--no-edit", page)
	commit, began := p.work.Git("rev-parse", "HEAD"), time.Now()
	p.work.Push("main")

	beta, prod := p.awaitPromotion("beta", commit, "succeeded"), p.awaitPromotion("prod", commit, "succeeded")
	type interval struct {
		StartedAt  time.Time `json:"started_at"`
		FinishedAt time.Time `json:"finished_at"`
	}
	length := func(i interval) time.Duration {
		if i.StartedAt.Before(began) || i.FinishedAt.Before(i.StartedAt) || i.FinishedAt.After(prod.FinishedAt) {
			p.t.Fatalf("%+v is not between the merge at %s and the end at %s", i, began, prod.FinishedAt)
		}
		return i.FinishedAt.Sub(i.StartedAt)
	}
	run := func(id string) time.Duration {
		var i interval
		p.f.must("runs", "show", id, "-o", "json").decode(p.t, &i)
		return length(i)
	}
	d.total, d.build = prod.FinishedAt.Sub(began), run(prod.BuildRun)
	for environment, promotion := range map[string]promotionJSON{"beta": beta, "prod": prod} {
		var got struct{ Deployment interval }
		if err := p.f.api().call("HostingService/GetDeployment", map[string]any{"environment": environment, "service": "web", "number": promotion.Deployment}, &got); err != nil {
			p.t.Fatal(err)
		}
		d.rollouts += length(got.Deployment)
		d.verifications += run(promotion.VerifyRun)
	}
	return d
}
