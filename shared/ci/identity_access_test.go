package ci

import "testing"

// For every combination of roles, neither a limit nor the summary that older code
// reads gives a caller more than the bindings do.
func TestRightsNeverGrow(t *testing.T) {
	t.Parallel()
	roles, tenants := []Role{"", RoleViewer, RoleMember, RoleAdmin}, []TenantID{"", "a", "b", "c"}
	for n := range 4 * 4 * 4 * 4 {
		var rights Rights
		for i, tenant := range tenants[:3] {
			rights.Grant(tenant, roles[n>>(2*i)&3])
		}
		need := roles[n>>6]
		access := Access{Rights: rights, Need: need}
		role, only := access.Summary()
		for _, tenant := range tenants {
			if (access.Allows(tenant) || only == "" || only == tenant) && !rights.In(tenant).Covers(role) {
				t.Errorf("%+v: the summary %q, %q overstates the role in %q", access, role, only, tenant)
			}
			if access.Allows(tenant) && (role == "" || !role.Covers(need)) {
				t.Errorf("%+v: the summary %q refuses a call that %q allows", access, role, tenant)
			}
			limited := rights.Limit(tenant, need)
			if !rights.Covers(limited) || tenant != "" && limited.In("other") != "" || need != "" && !need.Covers(limited.In("a")) {
				t.Errorf("%+v limited to %q, %q is %+v", rights, tenant, need, limited)
			}
		}
		if !rights.Limit("", "").Covers(rights) {
			t.Errorf("%+v shrinks without a limit", rights)
		}
	}
}
