package pipeline

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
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
	s := b.view().Service(prod)
	volume := service.Volume{ID: "orders", Key: prod, Name: "data", Tenant: "shop", Agent: "a1", Created: true}
	b.must(&state.ReconcileService{Key: prod, Version: s.Version, Instances: s.Instances, Volumes: []service.Volume{volume}})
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
	if volume == nil || volume.ID != "orders" || b.view().Volume(prod, "data") != nil {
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
