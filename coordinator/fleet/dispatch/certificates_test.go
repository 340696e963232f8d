package dispatch

import (
	"context"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

type unsealed struct{ InstanceSecrets }

func (unsealed) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func TestAHostGetsOnlyTheKeysOfItsEnvironments(t *testing.T) {
	t.Parallel()
	p, key := &statetest.Proposer{Store: state.New()}, service.Key{Environment: "prod", Service: "shop"}
	file := service.File{Service: "shop", Default: service.Settings{Config: service.Config{Port: 80, Public: true, Hosts: []string{"a.test"}}}}
	for _, op := range []state.Op{
		&state.InitCluster{ID: "c", Seed: []byte("seed")}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.CreatePool{Pool: ci.Pool{Name: "prod", Shared: true}},
		&state.PutEnvironment{Environment: service.Environment{Name: "beta"}, Create: true},
		&state.PutEnvironment{Environment: service.Environment{Name: "prod", Pools: []string{"prod"}}, Create: true},
		&state.CreateRelease{Release: service.Release{ID: "r", Tenant: "shop", Image: "i", File: file}},
		&state.StartDeployment{ID: "d", Key: key, Kind: service.KindDeploy, Release: "r"},
		&state.UploadCertificate{ID: state.CertificateID{Tenant: "shop", Environment: "prod", Name: "a.test"}, Pair: state.KeyPair{
			Fingerprint: "f", Names: []string{"a.test"}, NotAfter: time.Now().AddDate(1, 0, 0), Key: ci.Sealed{Data: []byte("key")},
		}},
	} {
		if _, err := p.Propose(t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			t.Fatalf("%s: %v", op.Name(), err)
		}
	}
	for pool, want := range map[string]int{"prod": 1, ci.DefaultPool: 0} {
		delta, err := instanceService{secrets: unsealed{}}.delta(t.Context(), p.Store.View(), &ci.Agent{ID: "a", Pool: pool}, true, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := delta.Services[0].Route.Certificates; len(got) != want || want > 0 && got[0].Key != "key" {
			t.Errorf("a host in pool %s got %+v", pool, got)
		}
	}
}
