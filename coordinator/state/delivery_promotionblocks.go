package state

import (
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[BlockRelease](3) }

const maxBlocks = 100 // of one service

// BlocksOf returns the blocks that stop a release. A block covers every release of the same
// digest in its tenant, so deploying the image again or under another name does not evade it.
func (v *View) BlocksOf(r *service.Release) (list []*promotion.Block) {
	for _, s := range keysUnder(v.t.pipelines.indexes[pipelinesWithBlocks], string(r.Tenant)+sep) {
		list = append(list, v.blocksIn(v.Pipeline(split(s)[1]), r)...)
	}
	return list
}

// BlockOf returns a block that stops a release, or nil.
func (v *View) BlockOf(r *service.Release) *promotion.Block { return firstBlock(v.BlocksOf(r)) }

// serviceBlock is BlockOf within the release's own service, which is what released ops consult.
func (v *View) serviceBlock(r *service.Release) *promotion.Block {
	return firstBlock(v.blocksIn(v.Pipeline(r.Service), r))
}

func firstBlock(list []*promotion.Block) *promotion.Block {
	if len(list) == 0 {
		return nil
	}
	return list[0]
}

func (v *View) blocksIn(p *promotion.Pipeline, r *service.Release) (list []*promotion.Block) {
	for i, b := range p.Blocks {
		other := v.Release(b.Release)
		if b.Release == r.ID || other != nil && r.Digest != "" && imageHash(other.Digest) == imageHash(r.Digest) {
			list = append(list, &p.Blocks[i])
		}
	}
	return list
}

func imageHash(digest string) string { return digest[strings.LastIndex(digest, "@")+1:] }

// blockRole returns the role that lifting a block needs. For a block without one it is the
// role that its author has now, or member if the author is unknown.
func (v *View) blockRole(b *promotion.Block, tenant ci.TenantID, now time.Time) ci.Role {
	if b.Role != "" {
		return b.Role
	}
	rights, _ := v.Rights(b.By.Name, now)
	admin := b.By.Kind == ci.ActorUser && rights.In(tenant) == ci.RoleAdmin ||
		b.By.Kind == ci.ActorToken && slices.ContainsFunc(v.Tokens(), func(t *ci.Token) bool {
			return t.User == b.By.Name && t.Role == ci.RoleAdmin && (t.Tenant == "" || t.Tenant == tenant)
		})
	if admin {
		return ci.RoleAdmin
	}
	return ci.RoleMember
}

// CheckUnblock returns why a role cannot lift all blocks of a release, or nil.
func (v *View) CheckUnblock(r *service.Release, role ci.Role, now time.Time) error {
	for _, b := range v.BlocksOf(r) {
		if need := v.blockRole(b, r.Tenant, now); !role.Covers(need) {
			return ci.Errorf(ci.Forbidden, "cannot unblock %s %s: %s blocked it (%s), and lifting that needs the role %s in tenant %s",
				r.Service, r.Name(), b.By.Name, b.Reason, need, r.Tenant)
		}
	}
	return nil
}

// BlockRelease blocks a release in all environments, or lifts one block of its service that covers it.
type BlockRelease struct {
	Release string // ID
	Reason  string `json:",omitempty"`
	Unblock bool   `json:",omitempty"`
	// Role is the actor's role in the tenant. A block replaces one of a lower role.
	Role ci.Role `json:",omitempty"`
}

// Name returns "release.block".
func (*BlockRelease) Name() string { return "release.block" }

func (o *BlockRelease) apply(x *tx) error {
	v := x.view()
	r := v.Release(o.Release)
	if r == nil {
		return ci.FieldErrorf(ci.NotFound, "release", "there is no release %s", o.Release)
	}
	if o.Unblock && o.Role != "" {
		if err := v.CheckUnblock(r, o.Role, x.stamp.Wall); err != nil {
			return err
		}
	}
	old, others := v.serviceBlock(r), slices.Clone(v.Pipeline(r.Service).Blocks)
	raises := false
	if old != nil {
		others = slices.DeleteFunc(others, func(b promotion.Block) bool { return b.Release == old.Release })
		raises = !o.Unblock && !v.blockRole(old, r.Tenant, x.stamp.Wall).Covers(o.Role)
	}
	entry := ci.AuditEntry{
		Tenant: r.Tenant, SHA: r.Source.SHA, After: r.Service + " " + r.Name(), Reason: ci.Cut(o.Reason, service.MaxMessage),
	}
	switch {
	case o.Unblock == (old == nil) && !raises:
		return nil
	case o.Unblock:
		entry.Action = "release.unblock"
		x.editPipeline(r.Service, func(p *promotion.Pipeline) { p.Blocks = others })
	case strings.TrimSpace(o.Reason) == "":
		return ci.FieldErrorf(ci.Invalid, "reason", "cannot block release %s without a reason", r.Name())
	case len(others) >= maxBlocks:
		return ci.Errorf(ci.Conflict, "service %s has reached the limit of %d blocked releases; unblock an old one", r.Service, maxBlocks)
	default:
		x.editPipeline(r.Service, func(p *promotion.Pipeline) {
			p.Blocks = append(others, promotion.Block{Release: r.ID, Reason: entry.Reason, By: x.actor, At: x.stamp.Wall, Role: o.Role})
		})
		for _, s := range v.ServicesOf(r.Tenant) {
			if d := v.Deployment(s.Key, s.Current); d != nil && d.Release == r.ID {
				x.editStage(s.Key, func(stage *promotion.Stage) { x.countFailure(s.Key, stage) })
			}
		}
	}
	for _, p := range v.OpenPromotions() {
		if p.Tenant == r.Tenant {
			x.changes.touchService(p.Key)
		}
	}
	x.record(entry, true)
	return nil
}
