package registry

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
	"github.com/slipway-ci/slipway/shared/service"
)

// Caller is a user, an attempt, or an agent that pulls for a hosted service.
type Caller struct {
	Actor ci.Actor
	// Role applies in Tenant, or in every tenant if that is empty. Access replaces both.
	Role   ci.Role
	Tenant ci.TenantID
	Access *ci.Access

	// run and trust are set for an attempt.
	run   ci.RunID
	trust ci.Trust
	// origin is the origin of what an attempt pushes. builds is set if it is a build step, which reports the images that it reads.
	origin ci.Origin
	builds bool
	// debugs is the original of a debug run.
	debugs ci.RunID
	// transfer is the trust level of run, for an agent that moves its images between hosts.
	transfer *ci.Trust
	// runner is the image that a GitHub Actions job runs in, and program that of the forge's runner; see readerOf.
	runner, program runnerImage
}

func (c Caller) roleIn(tenant ci.TenantID) ci.Role {
	switch {
	case c.Access != nil:
		return c.Access.Rights.In(tenant)
	case c.Tenant == "" || c.Tenant == tenant:
		return c.Role
	}
	return ""
}

// trustIn returns the trust level of what the caller writes.
func (c Caller) trustIn(tenant ci.TenantID) ci.Trust {
	if c.trust == ci.TrustProtected || c.roleIn(tenant) == ci.RoleAdmin {
		return ci.TrustProtected
	}
	return ci.TrustMember
}

// fork returns the run whose private namespace the caller uses instead of the tenant's, or "".
func (c Caller) fork() ci.RunID {
	if c.trust == ci.TrustUntrusted {
		return cmp.Or(c.debugs, c.run)
	}
	return ""
}

// holder names the caller in keys.
func (c Caller) holder() string {
	if c.run != "" {
		return runHolder + string(c.run)
	}
	return "user-" + id.Hash(c.Actor.String())[:16]
}

const runHolder = "run-"

type action int

const (
	pull       action = iota // read by digest, or list
	resolve                  // follow a tag or a referrer
	push                     // add content
	change                   // move or delete a tag, or delete an image
	deleteBlob               // bypasses the grace period that protects other callers' pushes
)

// request is what a caller wants to do.
type request struct {
	action action
	tenant ci.TenantID
	// object and trust describe the tag or image, for resolve and change.
	object string
	trust  ci.Trust
}

// decide returns why the caller may not make the request, or nil. It holds every access rule.
func decide(c Caller, r request) error {
	role := c.roleIn(r.tenant)
	switch {
	case role == "":
		return noAccess(c, r.tenant)
	case r.action == resolve && c.trust == ci.TrustProtected && r.trust != ci.TrustProtected:
		// Clients probe a tag before they push it, and continue only after a 404.
		return refusal(ci.NotFound, codeManifestUnknown,
			"%s was pushed by a member or an unprotected run, and a protected run resolves only protected tags; "+
				"use the image's digest, or push the tag from a protected run or as a tenant admin", r.object)
	case r.action == pull || r.action == resolve:
		return nil
	case c.debugs != "":
		return ci.Errorf(ci.Forbidden, "a debug run may only pull images")
	case !role.Covers(ci.RoleMember):
		return ci.Errorf(ci.Forbidden, "%s may only pull the images of tenant %s; changing them needs the role member", c.Actor.Name, r.tenant)
	case r.action == deleteBlob && role != ci.RoleAdmin:
		return ci.Errorf(ci.Forbidden, "deleting a blob needs the role admin in tenant %s", r.tenant)
	case r.action == change && r.trust == ci.TrustProtected && c.trustIn(r.tenant) != ci.TrustProtected:
		return ci.Errorf(ci.Forbidden, "%s is protected: only a protected run or an admin of tenant %s can change or delete it",
			r.object, r.tenant)
	}
	return nil
}

// noAccess is the same for a tenant that does not exist.
func noAccess(c Caller, tenant ci.TenantID) error {
	if c.Access == nil && c.Tenant != "" && c.Tenant != tenant {
		return ci.Errorf(ci.Forbidden, "%s can use only the images of tenant %s, whose names begin with %s/", c.Actor.Name, c.Tenant, c.Tenant)
	}
	return ci.Errorf(ci.Forbidden, "%s has no role in a tenant named %q; image names have the form HOST/TENANT/NAME", c.Actor.Name, tenant)
}

// agentCaller returns the attempt, the hosted tenant or the transfer for which an agent makes a request.
func agentCaller(v *state.View, agentID ci.AgentID, h http.Header) (Caller, error) {
	agent := v.Agent(agentID)
	attempt := ci.AttemptID(h.Get(ci.HeaderRegistryAttempt))
	tenant := ci.TenantID(h.Get(ci.HeaderRegistryTenant))
	transfer := ci.RunID(h.Get(runimage.TransferHeader))
	switch {
	case transfer == "" && (attempt == "") == (tenant == ""):
		return Caller{}, ci.Errorf(ci.Invalid, "the request needs exactly one of the headers %s and %s",
			ci.HeaderRegistryAttempt, ci.HeaderRegistryTenant)
	case agent == nil || agent.State == ci.AgentGone:
		return Caller{}, ci.Errorf(ci.Forbidden, "agent %s is not a member of the cluster", agentID)
	case transfer != "":
		return transferCaller(v, agent, transfer)
	case tenant != "":
		pool := v.Pool(agent.Pool)
		hosts := func(s *service.Service) bool { return s.Tenant == tenant }
		if (pool == nil || !pool.Serves(tenant)) && !slices.ContainsFunc(v.ServicesOn(agentID), hosts) {
			return Caller{}, ci.Errorf(ci.Forbidden, "agent %s does not serve tenant %q", agent.Name, tenant)
		}
		return Caller{Actor: ci.Actor{Kind: ci.ActorAgent, Name: "a service on " + agent.Name}, Role: ci.RoleViewer, Tenant: tenant}, nil
	}
	for _, ref := range v.AttemptsOf(agentID) {
		if ref.Attempt == attempt {
			run := v.Run(ref.Run)
			return Caller{
				Actor: ci.Actor{Kind: ci.ActorAgent, Name: "step " + ref.Step}, Role: ci.RoleMember, Tenant: run.Tenant,
				run: run.ID, trust: run.Step(ref.Step).Attempt(attempt).Trust,
				origin: run.Origin(state.LinkOf(v, run)), builds: run.Workflow.Step(ref.Step).Build != nil,
				debugs: cmp.Or(run.Debug, &ci.DebugRun{}).Run, runner: runnerImageOf(run, run.Step(ref.Step).Attempt(attempt)),
				program: programImageOf(run),
			}, nil
		}
	}
	return Caller{}, ci.Errorf(ci.Forbidden, "agent %s does not hold attempt %q", agent.Name, attempt)
}
