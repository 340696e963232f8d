package ci

// Trust says how far the server trusts the workflow and code of a run.
type Trust string

// The trust levels.
const (
	// TrustProtected marks a workflow that the server read from a protected ref
	// of a linked repository. It receives all of its tenant's secrets.
	TrustProtected Trust = "protected"
	// TrustMember covers other branches, same-repository pull requests and API
	// submissions. It receives the secrets that are not protected.
	TrustMember Trust = ""
	// TrustUntrusted marks a pull request from a fork, and what Dependabot starts.
	// It receives no secrets, ID tokens or host access.
	TrustUntrusted Trust = "untrusted"
)

// String returns the level's name.
func (t Trust) String() string {
	if t == TrustMember {
		return "member"
	}
	return string(t)
}

// MayRead reports whether an attempt at this level may receive a secret.
func (t Trust) MayRead(s *Secret) bool {
	return t == TrustProtected || t == TrustMember && !s.Protected
}

// HasHostAccess reports whether a run of the tenant at the given trust level
// may use the hosts of a pool.
func (t *Tenant) HasHostAccess(trust Trust, p Pool) bool {
	return trust != TrustUntrusted && (!t.Restricted || p.Tenant == t.ID)
}

// NeedsHost reports whether a rendered step runs on the host or reaches its
// Docker engine.
func (s *Step) NeedsHost() bool { return s.Docker.Reaches() || s.Executor == ExecutorProcess }

// MayUsePrivateEngine reports whether the step gets a private engine on a host that has them.
func (s *Step) MayUsePrivateEngine() bool { return s.Docker == DockerPrivate || s.Build != nil }

// HasOwnEngine reports whether the run shares its private engine with no other run. A fork's run
// must not affect other runs. A promotion's run has an environment's secrets, which an ordinary
// protected run must not read. A debug run must leave nothing behind.
func (r *Run) HasOwnEngine() bool {
	return r.Trust == TrustUntrusted || r.Promotion() != nil || r.Debug != nil
}
