package pipeline

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const hostedFile = "service: api\nrelease: { workflow: build, image: '${{ steps.image.outputs.ref }}' }\n" +
	"deploy: { port: 80, hosts: [shop.example.com], volumes: ['data:/data'] }\npipeline: [prod]\n"

var renamed = service.Key{Environment: "prod", Service: "shop"}

// renameBed runs api in prod with a volume, and then commits another service file.
type renameBed struct{ *bed }

func newRenameBed(t *testing.T, before, after string) renameBed {
	b := renameBed{newBed(t, before)}
	b.must(&state.RaiseLevel{Level: state.Level})
	b.ship(nil)
	if b.last(prod).NeedsApproval() {
		b.check(b.approve("eve", b.last(prod)))
		b.settle()
	}
	b.push(files{serviceFile: strings.Replace(after, "service: api", "service: shop", 1)})
	b.rest()
	return b
}

// rest is settle for both names.
func (b renameBed) rest() {
	leadRenamed := func() {
		_, err := b.advance(b.Context(), renamed)
		b.check(err)
	}
	b.until(func() bool { return false }, b.schedule, b.execute, b.rollOut, b.lead, leadRenamed)
}

func (b renameBed) handOver() error {
	_, err := b.HandOver(b.Context(), person("bob"), state.HandOverService{Key: renamed, From: "api"})
	return err
}

// stop completes the removal of the former name.
func (b renameBed) stop() {
	b.must(&state.ReconcileService{Key: prod, Version: b.view().Service(prod).Version, Delete: true})
	b.rest()
}

func TestARenamedServiceWaitsForItsHandover(t *testing.T) {
	t.Parallel()
	b := newRenameBed(t, hostedFile, hostedFile)
	orders := b.view().Volume(prod, "data").ID
	b.contains(b.last(renamed).Message, "service api was renamed to shop")
	b.promote(renamed, "r1")
	b.rest()
	b.expect(renamed, "nothing", "r1 waiting")
	_, err := b.HandOver(b.Context(), person("bob"), state.HandOverService{Key: renamed, From: "other"})
	b.refuses(err, `is "api", not "other"`)

	b.check(b.handOver())
	b.check(b.handOver())
	b.elect()
	b.rest()
	b.contains(b.last(renamed).Message, "api is stopping")
	_, err = b.Request(b.Context(), Request{Key: renamed, Via: promotion.ViaDeploy, Release: "r1", Actor: person("bob"), User: "bob"})
	b.refuses(err, "api is being handed over to shop")

	b.stop()
	b.check(b.handOver())
	b.expect(renamed, "r1", "r1 succeeded")
	volume := b.view().Volume(renamed, "data")
	if volume == nil || volume.ID != orders || b.view().Volume(prod, "data") != nil {
		t.Errorf("the new name has the volume %+v", volume)
	}
	b.contains(strings.Join(b.view().Service(renamed).Claims, " "), "shop.example.com")

	for _, d := range state.ServiceDependents(b.view(), "api", "") {
		t.Errorf("retiring the former name would affect %+v", d)
	}

	b.promote(prod, "r1")
	b.rest()
	b.contains(b.last(prod).Message, "service shop was renamed to api")
	(&model{bed: b.bed}).replay()
}

func TestARetiredNameStillHoldsItsData(t *testing.T) {
	t.Parallel()
	b := newRenameBed(t, hostedFile, hostedFile)
	b.must(&state.RetireService{Tenant: "shop", Service: "api"})
	b.stop()
	b.expect(renamed, "nothing", "r1 waiting")
	b.check(b.handOver())
	b.rest()
	b.expect(renamed, "r1", "r1 succeeded")
	if b.view().Volume(renamed, "data") == nil {
		t.Error("the new name has no volume")
	}
}

func TestAHandoverKeepsTheGates(t *testing.T) {
	t.Parallel()
	const approved = hostedFile + "environments: { prod: { approvals: { count: 1 } } }\n"
	b := newRenameBed(t, approved, hostedFile)
	b.refuses(b.handOver(), "behind gates that shop lacks")

	b = newRenameBed(t, approved, approved)
	b.refuses(b.handOver(), "0 of 1 approvals")
	b.check(b.approve("eve", b.last(renamed)))
	b.check(b.handOver())
	b.stop()
	b.expect(renamed, "r1", "r1 succeeded")
	if owned, _ := state.OwnedBy(b.view(), prod); len(owned) > 0 {
		t.Errorf("the former name still owns %v", owned)
	}
}

func TestAHandoverRemovesNoCommitsUnasked(t *testing.T) {
	t.Parallel()
	b := newRenameBed(t, hostedFile, hostedFile)
	b.push(files{serviceFile: hostedFile}) // reverts the rename
	b.rest()
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded")
	b.refuses(b.handOver(), "r1 would remove 1 commit of api r2 from prod")
	b.promote(renamed, "r1")
	b.rest()
	b.check(b.handOver())
}

func TestDeployStartsASecondService(t *testing.T) {
	t.Parallel()
	b := newRenameBed(t, hostedFile, strings.Replace(hostedFile, "shop.example.com", "new.example.com", 1))
	b.policy("promote: { auto: false }")
	b.promote(renamed, "r1")
	b.ask("bob", Request{Key: renamed, Via: promotion.ViaDeploy, Release: "r1"})
	b.rest()
	b.expect(renamed, "r1", "r1 superseded, r1 succeeded")
	b.expect(prod, "r1", "r1 succeeded")
	b.refuses(b.handOver(), "already runs")
}

func TestAnotherServiceFileIsNoRename(t *testing.T) {
	t.Parallel()
	b := renameBed{newBed(t, plainFile)}
	b.ship(nil)
	b.start("ship", "main", b.commit("main", files{
		"shop.yaml":          "service: shop\ndeploy: { port: 80 }\n",
		".slipway/ship.yaml": buildSteps + "- { id: prod, deploy: { environment: prod, file: shop.yaml, image: '${{ steps.image.outputs.ref }}' } }",
	}))
	b.rest()
	b.expect(renamed, "r1", "r1 succeeded")
}

func TestAnUnknownServiceFileIsNotCalledARename(t *testing.T) {
	t.Parallel()
	b := renameBed{currentBed(t, plainFile)}
	step := func(file string) string {
		return buildSteps + "- { id: prod, deploy: { environment: prod, file: " + file + ", image: '${{ steps.image.outputs.ref }}' } }"
	}
	commit := b.commit("main", files{"shop.yaml": "service: shop\ndeploy: { port: 80 }\n", shipFile: step("shop.yaml")})
	// A release of a deploy step, as an earlier version has stored it.
	b.must(&state.CreateRelease{Claim: true, Release: service.Release{
		ID: "old", Tenant: "shop", File: service.File{Service: "api"}, Image: imageOf(commit), Trust: ci.TrustProtected,
		Repo: link, Source: ci.Source{Repo: b.view().Repo(link).URL, SHA: commit, Ref: mainRef},
	}})
	b.ask("bob", Request{Key: prod, Via: promotion.ViaDeploy, Release: "r1"})
	b.rest()
	b.start("ship", "main", commit)
	b.rest()
	b.expect(renamed, "nothing", "r1 waiting")
	b.contains(b.last(renamed).Message, "shop is either a new service or a new name for api")
	b.ask("bob", Request{Key: renamed, Via: promotion.ViaDeploy, Release: "r1"})
	b.rest()
	b.expect(renamed, "r1", "r1 succeeded")
}

func TestARenameWithItsDirectoryWaits(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		former, want string
	}{
		"the directory moves": {want: "r1 waiting"},
		"a copy is added":     {former: hostedFile, want: "r1 succeeded"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := renameBed{newBedIn(t, "api", hostedFile)}
			b.must(&state.RaiseLevel{Level: state.Level})
			b.ship(nil)
			moved := *b.view().Repo(link)
			moved.ID, moved.Dir = "moved", "shop"
			b.must(&state.LinkRepo{Repo: moved})
			commit := b.edit("main", files{
				"api/" + serviceFile: tt.former, "shop/.slipway/build.yaml": "name: build\n" + buildSteps,
				"shop/" + serviceFile: strings.NewReplacer("service: api", "service: shop", "shop.example", "new.example").Replace(hostedFile),
			})
			req, err := b.cfg.Repos.WorkflowAt(t.Context(), moved.ID, ci.Source{SHA: commit, Ref: mainRef, Branch: "main"}, "build")
			b.check(err)
			req.Trigger.Event, req.Trust = ci.OnPush, ci.TrustProtected
			_, err = b.cfg.Submit(t.Context(), req)
			b.check(err)
			b.rest()
			b.check(b.releaseBuilds(t.Context(), moved.ID))
			b.rest()
			if got := b.history(renamed); got != tt.want {
				t.Fatalf("the promotions are %s", got)
			}
			if tt.former != "" {
				return
			}
			orders := b.view().Volume(prod, "data").ID
			b.check(b.handOver())
			b.stop()
			b.expect(renamed, "r1", "r1 succeeded")
			if b.view().Volume(renamed, "data").ID != orders {
				t.Error("the new name has another volume")
			}
		})
	}
}

func TestARenameInAnotherServiceFileWaits(t *testing.T) {
	t.Parallel()
	b := renameBed{currentBed(t, plainFile)}
	ship := buildSteps + "- { id: prod, deploy: { environment: prod, file: web.yaml, image: '${{ steps.image.outputs.ref }}' } }"
	for _, name := range []string{"api", "shop"} {
		b.start("ship", "main", b.commit("main", files{"web.yaml": "service: " + name + "\ndeploy: { port: 80 }\n", shipFile: ship}))
		b.rest()
	}
	b.contains(b.last(renamed).Message, "service api was renamed to shop")
}

func TestAHandoverNeedsTheSameVolumes(t *testing.T) {
	t.Parallel()
	b := newRenameBed(t, hostedFile, strings.Replace(hostedFile, "data:/data", "orders:/data", 1))
	b.refuses(b.handOver(), "without the data of volume data")
}
