package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// A host resolves the image tag of a waiting promotion by preparing an instance that never
// runs. The instance exists only in the host's assignments, so every released agent can do it.

func init() { addOp[ResolveImage](gatesLevel) }

// gatesLevel is the log level from which the state resolves tags ahead of a rollout, audits
// digests, and tracks the health of verified releases.
const gatesLevel = 4

// resolverPrefix followed by a promotion's ID is the ID of the instance that resolves its image.
const resolverPrefix = "resolve-"

// resolves reports whether a promotion waits for an agent to resolve its image.
func (v *View) resolves(agent ci.AgentID, p *promotion.Promotion) bool {
	if p == nil || !p.State.Pending() || p.Decision.Resolve == nil || p.Decision.Resolve.Agent != agent {
		return false
	}
	r := v.Release(p.Release)
	return r != nil && r.Digest == ""
}

// resolving returns the promotion whose image an instance of an agent resolves, or nil.
func (v *View) resolving(agent ci.AgentID, instance service.InstanceID) *promotion.Promotion {
	id, ok := strings.CutPrefix(string(instance), resolverPrefix)
	if p := v.Promotion(id); ok && v.resolves(agent, p) {
		return p
	}
	return nil
}

// ResolverDeployment returns the deployment of an instance that resolves an image on an
// agent, or nil. It has the promotion's registry logins, and no configuration or secret.
func (v *View) ResolverDeployment(agent ci.AgentID, instance service.InstanceID) *service.Deployment {
	p := v.resolving(agent, instance)
	if p == nil {
		return nil
	}
	planned, err := v.PlanDeployment(DeploymentOf(p))
	if err != nil { // the leader fails the promotion
		return nil
	}
	logins := slices.DeleteFunc(slices.Clone(planned.Secrets), func(s service.PinnedSecret) bool { return s.ID.Kind != ci.SecretRegistry })
	return &service.Deployment{Key: p.Key, Tenant: p.Tenant, Release: p.Release, Secrets: logins}
}

// resolverAssignments returns the instances that resolve images for a key on an agent.
func (v *View) resolverAssignments(a *ci.Agent, k service.Key) (list []service.Assignment) {
	for _, s := range keysUnder(v.t.promotions.indexes[promotionsOpen], k.String()+sep) {
		id := service.InstanceID(resolverPrefix + split(s)[1])
		if d := v.ResolverDeployment(a.ID, id); d != nil {
			list = append(list, v.assignment(a, d, &service.Instance{ID: id, Want: service.WantPrepare, Epoch: v.Cluster().Epoch}))
		}
	}
	return list
}

// Resolutions returns the ops that store what an agent's report says about the images that it resolves.
func (v *View) Resolutions(a *ci.Agent, r *service.Report) (ops []*ResolveImage) {
	for _, report := range r.Instances {
		switch p, status := v.resolving(a.ID, report.ID), boundedStatus(report.Status); {
		case p == nil:
		case imageDigest.MatchString(status.Digest):
			ops = append(ops, &ResolveImage{Promotion: p.ID, Agent: a.ID, Digest: status.Digest, Platforms: status.Platforms})
		case status.State == service.StateFailed:
			ops = append(ops, &ResolveImage{Promotion: p.ID, Agent: a.ID, Failure: status.Message})
		}
	}
	return ops
}

// ResolveImage pins the release of a waiting promotion to a digest, or fails the promotion if
// Digest is empty. It changes nothing if the promotion no longer waits for that agent.
type ResolveImage struct {
	Promotion string
	Agent     ci.AgentID
	Digest    string `json:",omitempty"`
	Failure   string `json:",omitempty"`
	// Platforms is service.Status.Platforms.
	Platforms string `json:",omitempty"`
}

// Name returns "release.resolve".
func (*ResolveImage) Name() string { return "release.resolve" }

func (o *ResolveImage) apply(x *tx) error {
	v := x.view()
	p, a := v.Promotion(o.Promotion), v.Agent(o.Agent)
	if a == nil || !v.resolves(a.ID, p) {
		return nil
	}
	switch r := v.Release(p.Release); {
	case o.Digest == "":
		x.finishPromotion(new(*p), promotion.Failed, fmt.Sprintf("cannot resolve image %s on agent %s: %s", r.Image, a.Name, o.Failure))
	case !imageDigest.MatchString(o.Digest):
		return ci.Errorf(ci.Invalid, "%q is not an image digest", ci.Cut(o.Digest, maxID))
	default:
		x.pin(r, o.Digest, a)
		x.notePlatforms(r.ID, o.Digest, o.Platforms)
	}
	return nil
}

// pin sets the digest of a release that has none, and wakes the release's promotions.
func (x *tx) pin(r *service.Release, digest string, by *ci.Agent) {
	pinned := *r
	pinned.Digest = digest
	x.t.releases.put(pinned.ID, &pinned)
	for _, s := range keysUnder(x.t.promotions.indexes[promotionsByRelease], r.ID+sep) {
		x.changes.touchService(x.view().Promotion(split(s)[1]).Key)
	}
	if x.t.level.Level >= gatesLevel {
		x.record(ci.AuditEntry{
			Action: "release.resolve", Tenant: r.Tenant, SHA: r.Source.SHA, Run: r.Run, Before: r.Image,
			After: fmt.Sprintf("%s %s %s", r.Service, r.Name(), digest), Reason: "resolved by agent " + by.Name,
		}, true)
	}
}
