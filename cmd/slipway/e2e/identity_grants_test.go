//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

//test:suite e2e core core-user
func TestE2EHostAccessGrant(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	const workflow = "timeout: 2m\nsteps: [{ executor: process, run: 'true' }]"
	warns := func() bool { return strings.Contains(f.must("cluster", "status").stdout, "host access") }
	if warns() {
		t.Error("a cluster with one tenant warns about host access")
	}
	f.must("tenant", "create", "shop")
	if res := f.submitText(workflow, "-t", "shop"); res.code != 6 || !strings.Contains(res.stderr, "slipway tenant grant shop host_access") {
		t.Errorf("a process step of a restricted tenant: %s", res)
	}
	f.must("tenant", "grant", "shop", "host_access")
	if res := f.submitText(workflow, "-t", "shop", "--wait"); res.code != 0 || !warns() {
		t.Errorf("with the grant: %s; warning: %v", res, warns())
	}
	f.must("tenant", "revoke", "shop", "host_access")
	f.must("tenant", "revoke", "default", "host_access")
	if res := f.submitText(workflow, "-t", "shop"); res.code != 6 || warns() {
		t.Errorf("after the revocation: %s; warning: %v", res, warns())
	}
	if audit := f.must("audit", "ls", "-o", "json").stdout; !strings.Contains(audit, "tenant.grant") || !strings.Contains(audit, "tenant.revoke") {
		t.Errorf("the audit log lacks the changes: %s", audit)
	}
}
