package localimages

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestFor(t *testing.T) {
	t.Parallel()
	store := state.New()
	apply := func(ops ...state.Op) {
		t.Helper()
		for _, op := range ops {
			err := store.Apply(store.View().Index()+1, state.Entry{Commands: []state.Command{{Actor: ci.System, Op: op}}})[0]
			if err != nil {
				t.Fatalf("%s: %v", op.Name(), err)
			}
		}
	}
	local := func(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }
	release := func(id, image string, databases ...service.Database) state.Op {
		file := service.File{Service: "api", Default: service.Settings{Config: service.Config{Replicas: 1, Databases: databases}}}
		return &state.CreateRelease{Release: service.Release{ID: id, Tenant: "shop", Image: image, File: file}}
	}
	apply(&state.RaiseLevel{Level: state.Level}, &state.InitCluster{ID: "c"}, &state.RegisterAgent{Agent: ci.Agent{ID: "a", Name: "a", Slots: 1}})
	_, err := For(store.View(), "a")
	if err == nil {
		t.Error("a cluster that may await a snapshot lets its hosts release their images")
	}

	key := service.Key{Environment: "beta", Service: "api"}
	apply(
		&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.PutEnvironment{Environment: service.Environment{Name: "beta"}, Create: true},
		release("deployed", local("1")),
		release("never-deployed", local("2")),
		release("deleted", local("3")),
		release("published", "example.test/api@"+local("4"), service.Database{Name: "db", Type: service.Postgres, Image: local("5")}),
		&state.DeleteReleases{Releases: []string{"deleted"}},
		&state.StartDeployment{ID: "d1", Key: key, Kind: service.KindDeploy, Release: "deployed"},
	)
	apply(
		&state.ReconcileService{Key: key, Version: store.View().Service(key).Version, Phase: service.PhaseSucceeded},
		&state.StartDeployment{ID: "d2", Key: key, Kind: service.KindDeploy, Release: "published"},
		&state.DeployDatabase{ID: "d2-db", Owner: key, Deployment: 2, Resource: "db", Password: ci.Sealed{Key: "k", Data: []byte("p")}},
	)
	got, err := For(store.View(), "a")
	want := []releaseimage.Local{{ID: local("1"), Proven: true}, {ID: local("2")}, {ID: local("5")}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
