package state

import (
	"cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[AssignTag](originLevel) }

// maxAssignedTags is the maximum number of tags that the admins of one tenant can assign.
const maxAssignedTags = 1000

// tagOwner is an admin's assignment of a protected image tag. The first owners of all tags are in the bucket.
type tagOwner struct {
	Tenant ci.TenantID
	Tag    string
	Link   ci.LinkKey
	Repo   string
}

func (o *tagOwner) key() string { return join(string(o.Tenant), o.Tag) }

var tagOwnerTable = register(tableSpec[string, *tagOwner]{
	name: "tagowner", field: func(t *tables) **table[string, *tagOwner] { return &t.tagOwners },
	less: cmp.Less[string], key: (*tagOwner).key,
})

// TagOwner returns the link that an admin has assigned a tag to, and its name. Both are empty without an assignment.
func TagOwner(v *View, tenant ci.TenantID, tag string) (link ci.LinkKey, name string) {
	o, ok := v.t.tagOwners.get(join(string(tenant), tag))
	if !ok {
		return "", ""
	}
	return o.Link, o.Repo
}

// AssignTag makes a link the owner of a protected tag, given as NAME:TAG. The caller has checked that the actor is an admin.
type AssignTag struct {
	Tag  string
	Repo ci.RepoID
}

// Name returns "image.assign".
func (*AssignTag) Name() string { return "image.assign" }

func (o *AssignTag) apply(x *tx) error {
	repo, err := x.repo(o.Repo)
	if err != nil {
		return err
	}
	others := 0
	x.t.tagOwners.ascend(join(string(repo.Tenant), ""), func(_ string, other *tagOwner) bool {
		if other.Tenant == repo.Tenant && other.Tag != o.Tag {
			others++
		}
		return other.Tenant == repo.Tenant
	})
	if others >= maxAssignedTags {
		return ci.Errorf(ci.Invalid, "tenant %s has reached the limit of %d assigned tags", repo.Tenant, maxAssignedTags)
	}
	_, before := TagOwner(x.view(), repo.Tenant, o.Tag)
	owner := &tagOwner{Tenant: repo.Tenant, Tag: o.Tag, Link: repo.Key(), Repo: repo.String()}
	x.t.tagOwners.put(owner.key(), owner)
	x.wakePromotions(repo.Tenant)
	x.record(ci.AuditEntry{Tenant: repo.Tenant, Before: before, After: o.Tag + " belongs to " + owner.Repo}, true)
	return nil
}
