package registry

import (
	"testing"
	"testing/synctest"
	"time"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// job starts a GitHub Actions job of tenant shop on a runner with an image.
func (b *bed) job(trust ci.Trust, image string) client {
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{{ID: "s", Actions: &ci.ActionsStep{}}}})
	if err != nil {
		b.t.Fatal(err)
	}
	b.do(&parts[0])
	run := ci.RunID(id.New())
	attempt := ci.AttemptID(id.New())
	b.do(&state.CreateRun{Run: ci.Run{ID: run, Tenant: "shop", WorkflowHash: hash, Trust: trust}})
	b.do(&state.QueueAttempt{Run: run, Step: "s", Attempt: attempt, Placement: &ci.ActionsPlacement{Image: image}})
	b.do(&state.AssignAttempt{Run: run, Step: "s", Attempt: attempt, Agent: "a1"})
	return b.agent("a1", ci.HeaderRegistryAttempt, string(attempt))
}

func TestJobReadsOnlyItsRunnersImage(t *testing.T) {
	const repo = "bank/runner"
	b := newBed(t)
	bank := b.user("admin", "bank")
	platform := bank.push(repo, "v1", "config", "layer")
	index := indexOf(oci.MediaTypeImageManifest, platform)
	bank.put(repo, "", index).want(201)
	other := bank.push(repo, "v2", "private")
	for _, trust := range []ci.Trust{ci.TrustProtected, ci.TrustMember, ci.TrustUntrusted} {
		job := b.job(trust, ci.RegistryHost+"/"+repo+"@"+sum(index))
		job.get(repo, sum(index)).want(200)
		job.get(repo, sum(platform)).want(200)
		job.send("GET", repo+"/blobs/"+sum("layer"), "").want(200, "layer")

		job.get(repo, "v1").want(403)
		job.get(repo, sum(other)).want(403)
		job.send("GET", repo+"/blobs/"+sum("private"), "").want(403)
		job.send("GET", repo+"/tags/list", "").want(403)
		job.send("DELETE", repo+"/manifests/"+sum(index), "").want(403)
		job.put(repo, "", index).want(403)
	}
	b.job(ci.TrustMember, ci.RegistryHost+"/"+repo+":v1").get(repo, sum(platform)).want(403)
	step, _ := b.attempt(ci.TrustMember)
	step.get(repo, sum(index)).want(403)
}

func TestRunnerKeepsItsImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		image := b.member.push(web, "", "config")
		runners := []ci.ActionsRunner{{Labels: []string{"ubuntu-*"}, Image: ci.RegistryHost + "/" + web + "@" + sum(image)}}
		b.do(&state.SetActionsSettings{Settings: state.ActionsSettings{Host: state.DefaultActionsHost, Runners: runners}})
		b.admin.send("DELETE", web+"/manifests/"+sum(image), "").want(409, "an Actions runner")
		time.Sleep(2 * DefaultRetention)
		b.collect(true)
		b.viewer.get(web, sum(image)).want(200)

		b.do(&state.SetActionsSettings{Settings: state.ActionsSettings{Host: state.DefaultActionsHost}})
		b.collect(true)
		b.viewer.get(web, sum(image)).want(404)
	})
}
