package ci

import (
	"slices"
	"strings"
	"time"
)

// LocalProvider is the provider and issuer of users who sign in with one-time links.
const LocalProvider = "local"

// GroupsLifetime is how long the groups of a sign-in count. A provider reports
// groups only at sign-in, so this bounds how long a former member keeps a role.
const GroupsLifetime = 30 * 24 * time.Hour

// User is a person, identified by an issuer and a subject.
type User struct {
	// Name is unique and never changes or passes to another user, so that
	// Actor{ActorUser, Name} identifies the user in runs and audit entries.
	Name        string
	Provider    string
	Issuer      string
	Subject     string
	DisplayName string
	Email       string
	Groups      []string // PROVIDER:GROUP, as of SignedInAt
	Accounts    []ForgeAccount
	CreatedAt   time.Time
	SignedInAt  time.Time
	Removed     *Removal
	Guest       *Guest `json:",omitempty"`
}

// GroupsAt returns the groups that still count at the given time.
func (u *User) GroupsAt(now time.Time) []string {
	if now.Sub(u.SignedInAt) > GroupsLifetime {
		return nil
	}
	return u.Groups
}

// InAny reports whether the user is in one of the groups at the given time.
func (u *User) InAny(groups []string, now time.Time) bool {
	return slices.ContainsFunc(u.GroupsAt(now), func(g string) bool { return slices.Contains(groups, g) })
}

// ForgeAccount is an account on a forge that a user has proved to own.
type ForgeAccount struct {
	URL   string // of the forge, without a trailing slash
	ID    string // stable, unlike Login
	Login string
}

// SessionKind says what a Session's secret is good for.
type SessionKind string

// The kinds of session. Only the first two authenticate API calls.
const (
	SessionBrowser  SessionKind = "session"
	SessionPersonal SessionKind = "personal_token"
	SessionLink     SessionKind = "link"     // exchanged once for a browser session
	SessionApproval SessionKind = "approval" // exchanged once for the CLI's personal token
)

// Session is a credential of a user. Only the hash of its secret is stored.
type Session struct {
	ID        TokenID
	Hash      string
	Kind      SessionKind
	User      string
	Name      string   // of a personal token
	Tenant    TenantID // if set, the only tenant in which the session acts
	Role      Role     // if set, the highest role with which it acts
	CreatedAt time.Time
	ExpiresAt time.Time
}

// RoleBinding gives a role to either a user or a group.
type RoleBinding struct {
	Tenant    TenantID // empty for all tenants
	User      string
	Group     string // PROVIDER:GROUP
	Role      Role
	CreatedBy Actor
	CreatedAt time.Time
}

// Member returns "user NAME" or "group NAME".
func (b *RoleBinding) Member() string {
	if b.User != "" {
		return "user " + b.User
	}
	return "group " + b.Group
}

// ProviderKind is the protocol of a sign-in provider.
type ProviderKind string

// The kinds of provider.
const (
	ProviderOIDC   ProviderKind = "oidc"
	ProviderGitHub ProviderKind = "github"
)

// Provider is an OpenID Connect provider or a GitHub OAuth app.
type Provider struct {
	Name          string
	Kind          ProviderKind
	DisplayName   string
	URL           string // the issuer of the provider's users
	ClientID      string
	ClientSecret  Sealed
	Scopes        []string
	GroupsClaim   string
	AllowedGroups []string // PROVIDER:GROUP; empty admits every user
	Forge         bool     // a sign-in proves ownership of a forge account
}

// Group returns the name in Slipway of one of the provider's groups. GitHub's
// names are case-insensitive.
func (p *Provider) Group(name string) string {
	if p.Kind == ProviderGitHub {
		name = strings.ToLower(name)
	}
	return p.Name + ":" + name
}

// Admits reports whether the provider lets the user in at the given time.
func (p *Provider) Admits(u *User, now time.Time) bool {
	return p.URL == u.Issuer && (len(p.AllowedGroups) == 0 || u.InAny(p.AllowedGroups, now))
}

// The prefixes of users' secrets, by which scanners find leaked ones.
const (
	SessionPrefix       = "sws_"
	PersonalTokenPrefix = "swp_"
)
