package state

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// databaseWorld returns a world in which apiKey runs with the database db, whose password is "old".
func databaseWorld(t *testing.T, capabilities ...ci.Capability) *world {
	w := newWorld(t)
	db := apiKey.Companion("db")
	config := service.Config{Replicas: 1, Databases: []service.Database{{Name: "db", Type: service.Postgres, Image: "postgres:17"}}}
	volume := service.VolumeReport{ID: "v", Key: db, Name: service.DatabaseVolume, Tenant: "shop"}
	capabilities = append(capabilities, "service_data", ci.CapDataCare)
	w.must(&RaiseLevel{Level: Level})
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	w.must(&PutEnvironment{Create: true, Environment: service.Environment{Name: apiKey.Environment}})
	w.must(&RegisterAgent{Agent: ci.Agent{ID: "east", Name: "east", Slots: 1, Capabilities: capabilities}})
	w.must(&ReportHost{Agent: "east", Incarnation: 1, Report: service.Report{Host: &service.Host{}}})
	w.must(releaseOf("first", "shop", apiKey.Service, config))
	w.must(&StartDeployment{ID: "first", Key: apiKey, Kind: service.KindDeploy, Release: "first"})
	w.must(&DeployDatabase{ID: "first-db", Owner: apiKey, Deployment: 1, Resource: "db", Password: ci.Sealed{Key: "k", Data: []byte("old")}})
	w.must(&ReportHost{Agent: "east", Incarnation: 1, Report: service.Report{Volumes: []service.VolumeReport{volume}}})
	w.finish(db, healthyInEast("server"))
	w.finish(apiKey, healthyInEast("client"))
	return w
}

func healthyInEast(id service.InstanceID) service.Instance {
	return service.Instance{ID: id, Deployment: 1, Agent: "east", Want: service.WantRun, Status: service.Status{State: service.StateHealthy}}
}

func TestRotationEndsWithItsRestart(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		oldAgent, replaced bool
		phase              service.Phase
		password           string
		mayLack            bool
	}{
		"success":                            {phase: service.PhaseSucceeded, password: "new"},
		"failure":                            {phase: service.PhaseFailed, password: "old"},
		"cancellation":                       {phase: service.PhaseCanceled, password: "old"},
		"failure after a replaced instance":  {replaced: true, phase: service.PhaseFailed, password: "old", mayLack: true},
		"failure after a restarted database": {oldAgent: true, phase: service.PhaseFailed, password: "new", mayLack: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			capabilities := []ci.Capability{ci.CapLivePassword}
			if tt.oldAgent {
				capabilities = nil
			}
			w := databaseWorld(t, capabilities...)
			db := apiKey.Companion("db")
			reconcile := func(k service.Key, phase service.Phase, instances ...service.Instance) {
				w.must(&ReconcileService{Key: k, Version: w.s.View().Service(k).Version, Phase: phase, Instances: instances})
			}
			w.must(&RotateDatabasePassword{ID: "rotation", Key: db, Password: ci.Sealed{Key: "k", Data: []byte("new")}, Live: true})
			server := w.s.View().Service(db).Instances[0]
			if tt.oldAgent {
				w.finish(db, server)
			} else {
				server.Status.PasswordID = "rotation"
				reconcile(db, "", server)
			}
			if tt.replaced {
				reconcile(apiKey, "", healthyInEast("replacement"))
			}
			reconcile(apiKey, tt.phase, w.s.View().Service(apiKey).Instances...)

			v := w.s.View()
			row := DataOf(v).Database(db)
			if string(row.Password.Data) != tt.password || row.PreviousPassword.Data != nil {
				t.Errorf("the row is %+v, want only the %s password", row, tt.password)
			}
			undone := tt.password == "old"
			reason := v.DeploymentByID(apiKey, "rotation").Reason
			if strings.Contains(reason, "resource db keeps its previous password") != undone || (row.PasswordID == "before-rotation") != undone {
				t.Errorf("the reason is %q, and the password's ID is %q", reason, row.PasswordID)
			}
			mayLack := DataOf(v).MayLackPassword(v.Service(apiKey), "db")
			if mayLack != tt.mayLack {
				t.Errorf("MayLackPassword is %t, want %t", mayLack, tt.mayLack)
			}
		})
	}
}
