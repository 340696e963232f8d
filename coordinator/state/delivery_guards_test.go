package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestOwnStepBesideGuardedSecretsNeedsAnAdmin(t *testing.T) {
	t.Parallel()
	w := targetWorld(t)
	secret := ci.SecretID{Tenant: "shop", Kind: ci.EnvironmentSecret("approved"), Name: "db"}
	w.must(&SetSecret{ID: secret, Value: ci.Sealed{Key: "dk", Data: []byte("v")}})
	for _, name := range []string{"api", "tool"} {
		key, op := service.Key{Environment: "approved", Service: name}, releaseOf("s"+name, "shop", name, service.Config{})
		op.Release.File.Default.Config.Secrets = map[string]string{"DB": "db"}
		if name == "api" {
			op.Release.File.Default.Approvals = &service.Approvals{Count: 1}
		}
		w.must(op)
		w.must(&StartDeployment{ID: "s" + name, Key: key, Kind: service.KindDeploy, Release: "s" + name})
		w.finish(key)
	}
	for _, c := range []struct {
		run      ci.Run
		service  string
		deployed bool // by an earlier step of the run
		want     string
	}{
		{ci.Run{Role: ci.RoleMember}, "api", true, "behind gates"},
		{ci.Run{Role: ci.RoleMember}, "tool", true, "behind gates"},
		{ci.Run{Role: ci.RoleMember, Trust: ci.TrustProtected}, "tool", false, "secret of the guarded service api"},
		{ci.Run{Role: ci.RoleMember, Trust: ci.TrustProtected}, "api", true, "<nil>"},
		{ci.Run{Role: ci.RoleAdmin}, "api", true, "<nil>"},
		{ci.Run{}, "tool", false, "<nil>"}, // an older coordinator applies the same entry
	} {
		c.run.Tenant = "shop"
		target := &ci.Target{Environment: "approved", Service: c.service, Tenant: "shop", Granted: c.deployed}
		target.Deployment = w.s.View().Service(TargetKey(target)).Current
		if got := fmt.Sprint(w.s.View().AuthorizeTarget(&c.run, target)); !strings.Contains(got, c.want) {
			t.Errorf("a %s run with the role %q beside %s: %s, want %q", c.run.Trust, c.run.Role, c.service, got, c.want)
		}
	}
}
