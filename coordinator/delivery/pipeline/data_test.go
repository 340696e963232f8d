package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// fileWithData returns a service file with a volume and a database. An empty name leaves one out.
func fileWithData(volume, database string) string {
	text := plainFile
	if volume != "" {
		text = strings.Replace(text, "port: 80", fmt.Sprintf("port: 80, volumes: ['%s:/data']", volume), 1)
	}
	if database != "" {
		text += fmt.Sprintf("resources: { %s: { type: postgres } }\n", database)
	}
	return text
}

// startDatabases starts the databases that rollouts need, as the leader does.
func (b *bed) startDatabases() {
	for _, s := range b.view().Services() {
		d := b.view().Deployment(s.Key, s.Target)
		if d == nil {
			continue
		}
		for _, database := range d.Config.Databases {
			if b.view().Service(s.Key.Companion(database.Name)) == nil {
				b.must(&state.DeployDatabase{
					ID: id.New(), Owner: s.Key, Deployment: d.Number, Resource: database.Name, Password: ci.Sealed{Key: "dk", Data: []byte("p")},
				})
			}
		}
	}
}

// newVolumes returns the volumes that the host creates for a deployment.
func (b *bed) newVolumes(d *service.Deployment) (list []service.Volume) {
	for _, mount := range d.Config.Volumes {
		if b.view().Volume(d.Key, mount.Name) == nil {
			list = append(list, service.Volume{ID: id.New(), Key: d.Key, Name: mount.Name, Tenant: d.Tenant, Agent: "a1", Created: true, CreatedAt: b.now})
		}
	}
	return list
}

// confirm is `slipway deploy --release` by bob.
func (b *bed) confirm(k service.Key, release string) {
	b.ask("bob", Request{Key: k, Via: promotion.ViaDeploy, Release: release})
	b.settle()
}

func TestLosingSightOfDataWaitsForAUser(t *testing.T) {
	t.Parallel()
	changes := map[string]struct{ file, lost string }{
		"a renamed volume":   {fileWithData("orders", "db"), "volume data"},
		"a removed volume":   {fileWithData("", "db"), "volume data"},
		"a renamed database": {fileWithData("data", "main"), "database db"},
		"both":               {fileWithData("", ""), "volume data and database db"},
	}
	ways := map[string]func(b *bed, text string){
		"the pipeline": func(b *bed, text string) { b.ship(files{serviceFile: text}) },
		"a deploy step": func(b *bed, text string) {
			b.start("ship", "main", b.commit("main", files{serviceFile: text, shipFile: buildSteps + "- { id: beta, deploy: beta }"}))
		},
		"a user's file, twice": func(b *bed, text string) {
			b.deploy(beta, text, imageOf("2"))
			b.deploy(beta, text, imageOf("2"))
		},
		"a user's promotion": func(b *bed, text string) {
			b.ship(files{serviceFile: text})
			b.promote(beta, "r2")
		},
	}
	for change, tt := range changes {
		for way, request := range ways {
			t.Run(change+" by "+way, func(t *testing.T) {
				t.Parallel()
				b := currentBed(t, fileWithData("data", "db"))
				b.ship(nil)
				request(b, tt.file)
				b.settle()
				b.expect(beta, "r1", "r1 succeeded, r2 waiting")
				b.contains(b.last(beta).Message, "r2 would start in beta without the data of "+tt.lost)
				b.attends(beta, "r2 would start without some of its data in beta [cancel]")
				b.confirm(beta, "r2")
				if runs := b.activeRuns(); len(runs) > 0 || b.last(beta).State != promotion.Succeeded {
					t.Errorf("after the confirmation, %d runs are active: %s", len(runs), b.history(beta))
				}
				if step := b.view().Promotions(beta)[1].Step; step.Run != "" && b.view().Run(step.Run).State != ci.RunPassed {
					t.Error("the run of the deploy step has failed")
				}
				if serving(b.view(), beta).Name() != "r2" || serving(b.view(), prod).Name() != "r1" {
					t.Errorf("after a confirmation for beta: %s; %s", b.history(beta), b.history(prod))
				}
			})
		}
	}
}

func TestOnlyAShownLossIsConfirmed(t *testing.T) {
	t.Parallel()
	b := currentBed(t, fileWithData("data", ""))
	b.ship(nil)
	b.ship(files{serviceFile: fileWithData("orders", "")})
	b.confirm(prod, "r2")
	b.expect(prod, "r1", "r1 succeeded, r2 waiting")
	b.confirm(prod, "r2")
	b.expect(prod, "r2", "r1 succeeded, r2 superseded, r2 succeeded")
	b.contains(strings.Join(b.audit(b.last(prod).Commit), " "), "promotion.leave_data")
}

func TestDataThatWasLeftDoesNotStopLaterReleases(t *testing.T) {
	t.Parallel()
	b := currentBed(t, fileWithData("data", ""))
	b.ship(nil)
	b.ship(files{serviceFile: fileWithData("orders", "")})
	b.confirm(beta, "r2")
	b.ship(files{serviceFile: fileWithData("orders", "db")})
	b.expect(beta, "r3", "r1 succeeded, r2 succeeded, r3 succeeded")
}

func TestRestoringTheNameShips(t *testing.T) {
	t.Parallel()
	b := currentBed(t, fileWithData("data", ""))
	b.ship(nil)
	b.ship(files{serviceFile: fileWithData("orders", "")})
	b.ship(files{serviceFile: fileWithData("data", "")})
	b.expect(beta, "r3", "r1 succeeded, r2 superseded, r3 succeeded")
}

func TestARollbackDoesNotAbandonANewerVolume(t *testing.T) {
	t.Parallel()
	b := currentBed(t, plainFile)
	b.ship(nil)
	b.ship(files{serviceFile: fileWithData("data", "")})
	b.ask("bob", Request{Key: beta, Via: promotion.ViaRollback})
	b.settle()
	b.ship(files{serviceFile: fileWithData("orders", "")})
	b.promote(beta, "r3")
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 succeeded, r1 succeeded, r3 waiting")
}

func TestARemovedServiceFindsItsVolumeAgain(t *testing.T) {
	t.Parallel()
	b := currentBed(t, fileWithData("data", ""))
	b.ship(nil)
	b.must(&state.RemoveService{Key: beta})
	b.must(&state.ReconcileService{Key: beta, Version: b.view().Service(beta).Version, Delete: true})
	b.contains(b.deploy(beta, fileWithData("orders", ""), imageOf("2")).Message, "without the data of volume data")
	if p := b.deploy(beta, fileWithData("data", ""), imageOf("2")); p.State != promotion.Deploying {
		t.Errorf("with the same volume, the promotion is %s: %s", p.State, p.Message)
	}
}

func TestAnotherBucketWaitsForAUser(t *testing.T) {
	t.Parallel()
	for name, resource := range map[string]string{"renamed": "files: { type: s3 }", "shared": "uploads: { type: s3, shared: true }"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := currentBed(t, plainFile+"resources: { uploads: { type: s3 } }\n")
			b.push(nil)
			p := b.reach(beta, promotion.Deploying)
			for _, bucket := range b.view().MissingBuckets(b.view().Deployment(beta, p.Deployment)) {
				b.must(&state.RecordBucket{Tenant: "shop", Environment: "beta", Resource: bucket.Resource, Bucket: bucket.Name, Services: bucket.Services})
			}
			b.settle()
			b.ship(files{serviceFile: plainFile + "resources: { " + resource + " }\n"})
			b.contains(b.last(beta).Message, "without the data of bucket uploads")
		})
	}
}

func TestAnApproverIsToldWhoCanConfirmALoss(t *testing.T) {
	t.Parallel()
	const approvals = "environments: { prod: { approvals: { count: 1 } } }\n"
	b := currentBed(t, fileWithData("data", "")+approvals)
	b.ship(nil)
	b.check(b.approve("eve", b.last(prod)))
	b.ship(files{serviceFile: fileWithData("orders", "") + approvals})
	b.confirm(beta, "r2")
	b.check(b.approve("eve", b.last(prod)))
	refused := b.ask("eve", Request{Key: prod, Via: promotion.ViaDeploy, Release: "r2"})
	b.contains(refused.Decision.Verdict.Unmet()[0].Remedy, "another member must confirm")
	plan, err := b.Plan(t.Context(), Request{Key: prod, Via: promotion.ViaDeploy, Release: "r2", Actor: ci.Actor{Kind: ci.ActorToken, Name: "eve"}})
	b.check(err)
	b.contains(plan.Refusal(), "another member must confirm")
	b.confirm(prod, "r2")
	b.expect(prod, "r2", "r1 succeeded, r2 refused, r2 succeeded")
}
