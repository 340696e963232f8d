package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// signInOps holds every op of sign-in and self-service, with every field set.
func signInOps() []Op {
	quota := ci.Quota{Running: 1, MilliCPU: 2, Memory: 3}
	account := ci.ForgeAccount{URL: "https://forge.example", ID: "1", Login: "ann"}
	return []Op{
		&SetProvider{Provider: ci.Provider{
			Name: "sso", Kind: ci.ProviderOIDC, DisplayName: "SSO", URL: "https://sso.example", ClientID: "c",
			ClientSecret: ci.Sealed{Key: "dk", Data: []byte("d")}, Scopes: []string{"openid"}, GroupsClaim: "groups", AllowedGroups: []string{"sso:dev"}, Forge: true,
		}},
		&SignIn{User: ci.User{
			Name: "ann", Provider: "sso", Issuer: "https://sso.example", Subject: "1", DisplayName: "Ann", Email: "ann@example.com",
			Groups: []string{"sso:dev"}, Accounts: []ci.ForgeAccount{account},
		}, Session: &ci.Session{ID: "s1", Hash: "sh1"}, TTL: time.Hour},
		&LinkAccount{User: "ann", Account: account},
		&CreateSession{Session: ci.Session{ID: "s2", Hash: "sh2", Kind: ci.SessionPersonal, User: "ann", Name: "n", Tenant: "shop", Role: ci.RoleViewer}, TTL: time.Hour},
		&EndSession{Hash: "sh2"},
		&CreateSignInLink{Link: ci.Session{ID: "s3", Hash: "sh3", User: "admin"}, TTL: time.Hour, ClusterAdmin: true},
		&ExchangeSession{From: "sh3", Session: ci.Session{ID: "s4", Hash: "sh4", Kind: ci.SessionBrowser}, TTL: time.Hour},
		&SetTenantTemplate{Template: ci.TenantTemplate{Groups: []string{"sso:dev"}, Quota: quota, MaxQueued: 4, TenantsPerUser: 5, OwnAgents: true}},
		&CreateOwnTenant{Tenant: "own", User: "ann"},
		&SetLimits{Tenant: "own", Quota: quota, MaxQueued: 6},
		&SetRoleBinding{Binding: ci.RoleBinding{Tenant: "own", Group: "sso:dev", Role: ci.RoleMember}, KeepAdmin: true},
		&CreateToken{Token: ci.Token{ID: "owned", Hash: "hash3", User: "deploy", Role: ci.RoleMember, Tenant: "own", Owner: "ann"}},
		&RemoveUser{User: "ann", Note: "n"},
		&ReinstateUser{User: "ann"},
		&RemoveProvider{Provider: "sso"},
	}
}
