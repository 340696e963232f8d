package secrets

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const ecrHost, ecrRole = "123456789012.dkr.ecr.eu-west-1.amazonaws.com", "arn:aws:iam::123456789012:role/ecr"

// countedLogins numbers its passwords, or fails with err.
type countedLogins struct {
	issued int
	err    error
}

func (l *countedLogins) RegistryLogin(_ context.Context, tenant ci.TenantID, host, _ string) (ci.RegistryLogin, error) {
	l.issued++
	return ci.RegistryLogin{Registry: host, Username: "AWS", Password: fmt.Sprint(tenant, l.issued)}, l.err
}

func roleCluster(t *testing.T) (*cluster, *countedLogins) {
	c, logins := newCluster(t), &countedLogins{}
	for _, v := range c.vaults {
		v.cfg.RegistryRoles = logins
	}
	c.set(ci.SecretInput{Name: "ecr", Registry: &ci.RegistryLogin{Registry: "https://" + ecrHost + "/shop"}, RegistryRole: ecrRole})
	return c, logins
}

func TestRegistryRoleLogsInForEachAttempt(t *testing.T) {
	t.Parallel()
	c, logins := roleCluster(t)
	step := ci.Step{RegistryAuth: []string{"ecr"}}
	for _, password := range []string{"shop2", "shop3"} {
		got := c.mustRelease(c.start(ci.Run{Trust: ci.TrustMember}, step)).Registries
		if len(got) != 1 || got[0] != (ci.RegistryLogin{Registry: ecrHost, Username: "AWS", Password: password}) {
			t.Errorf("got %v, want the password %s", got, password)
		}
	}
	_, err := c.release(c.start(ci.Run{Trust: ci.TrustUntrusted}, step))
	wantMissing(t, err, "forks")

	logins.err = ci.Errorf(ci.Forbidden, "AccessDenied")
	_, err = c.release(c.start(ci.Run{Trust: ci.TrustMember}, step))
	wantMissing(t, err, "registry credential ecr: AccessDenied")
	logins.err = ci.Errorf(ci.Unavailable, "timeout")
	_, err = c.release(c.start(ci.Run{Trust: ci.TrustMember}, step))
	if ci.KindOf(err) != ci.Unavailable {
		t.Errorf("an outage of AWS must make the agent wait: %v", err)
	}

	c.set(ci.SecretInput{Name: "ecr", Registry: &ci.RegistryLogin{Registry: "example.com", Username: "u", Password: "p"}})
	got := c.mustRelease(c.start(ci.Run{Trust: ci.TrustMember}, step)).Registries
	if got[0].Password != "p" {
		t.Errorf("a new host has kept the role: %v", got)
	}
}

func TestBackupNeedsNoRegistryRole(t *testing.T) {
	t.Parallel()
	c, logins := roleCluster(t)
	d := &service.Deployment{Secrets: []service.PinnedSecret{{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretRegistry, Name: "ecr"}, Version: 1}}}
	logins.err = ci.Errorf(ci.Unavailable, "timeout")
	_, err := c.vaults[0].DeploymentCredentials(t.Context(), c.store.View(), d)
	if ci.KindOf(err) != ci.Unavailable {
		t.Errorf("an instance must wait: %v", err)
	}
	got, err := c.vaults[0].TransferCredentials(t.Context(), c.store.View(), d)
	if err != nil || len(got.Registries) > 0 {
		t.Errorf("a backup gets %v, %v", got, err)
	}
}

func TestSetRefusesBadRegistryRoles(t *testing.T) {
	t.Parallel()
	c, logins := roleCluster(t)
	logins.err = ci.Errorf(ci.Forbidden, "AccessDenied")
	for want, in := range map[string]ci.SecretInput{
		"only a registry credential": {Value: []byte("x"), RegistryRole: ecrRole},
		"either a role":              {Registry: &ci.RegistryLogin{Registry: ecrHost, Password: "p"}, RegistryRole: ecrRole},
		"not the ARN":                {Registry: &ci.RegistryLogin{Registry: ecrHost}, RegistryRole: "ecr"},
		"AccessDenied":               {Registry: &ci.RegistryLogin{Registry: ecrHost}, RegistryRole: ecrRole},
	} {
		in.Tenant, in.Name = "shop", "other"
		_, err := c.vaults[0].Set(t.Context(), admin, in)
		if ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
