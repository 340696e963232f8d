package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// keepRevocations runs during a restore, with x holding the snapshot and its final list of tenants. Its rule is that
// a restore into the same cluster gives no one access that they do not have now. A new cluster cannot know what was
// revoked, so only the first steps apply to it.
//
// Blocked releases, environments and rotated cluster keys need no step, because a restore keeps them entirely.
func (x *tx) keepRevocations(now *View, sameCluster bool) {
	x.keepJoinTokens(now, sameCluster)
	x.keepNodes(now)
	x.keepAuditSigningKey(now)
	usersKept := x.t.keepSignIn(&now.t, sameCluster)
	if !sameCluster {
		return
	}
	x.keepTokens(now, usersKept)
	x.keepGrants(now)
	x.keepSecrets(now)
	x.keepLinks(now)
	x.keepDrains(now)
	x.keepRules(now)
}

// rewound converts a cluster time of now to the restored state, whose clock continues from the snapshot's.
// The result is never 0, which stands for no time.
func (x *tx) rewound(now *View, t ci.ClusterTime) ci.ClusterTime {
	if t == 0 {
		return 0
	}
	return max(x.stamp.Cluster.Add(t.Sub(now.Stamp().Cluster)), 1)
}

// hasOwner reports whether the restored state has the owner of a row, which is a tenant or, if empty, the cluster.
// The rows of a tenant that the restore drops must go too, because another tenant may take its name.
func (x *tx) hasOwner(tenant ci.TenantID) bool {
	return tenant == "" || x.view().Tenant(tenant) != nil
}

// keepJoinTokens gives the snapshot's join tokens their current remaining uses and lifetime,
// and deletes those that no longer exist. A new cluster cannot know which were used up or
// revoked, so it expires all of them. They stay listed, for the operator who replaces them.
func (x *tx) keepJoinTokens(now *View, sameCluster bool) {
	for _, saved := range rowsOf(x.t.joins) {
		current := now.JoinToken(saved.ID)
		if current == nil {
			if sameCluster || saved.Owner != "" {
				x.t.joins.delete(saved.ID)
			} else if saved.Expires > x.stamp.Cluster {
				expired := *saved
				expired.Expires, expired.ExpiresAt = x.stamp.Cluster, x.stamp.Wall
				x.t.joins.put(expired.ID, &expired)
			}
			continue
		}
		kept := *current
		// Cluster time returns to the snapshot's.
		kept.Expires = x.stamp.Cluster.Add(max(0, current.Expires.Sub(now.Stamp().Cluster)))
		x.t.joins.put(kept.ID, &kept)
	}
}

// keepNodes confines an agent that joined after the snapshot to its pool, and keeps a removed node removed.
func (x *tx) keepNodes(now *View) {
	x.markRestoredNodes(now)
	for _, n := range rowsOf(now.t.nodes) {
		x.t.nodes.put(n.ID, n)
		old, isAgent := x.t.agents.get(ci.AgentID(n.ID))
		if isAgent && n.Removed != nil {
			gone := *old
			gone.State = ci.AgentGone
			x.t.agents.put(gone.ID, &gone)
		}
	}
}

// keepTokens deletes the API tokens that were revoked after the snapshot. It keeps the newer ones, which may have
// replaced them: the cluster could otherwise be left without an administrator.
func (x *tx) keepTokens(now *View, usersKept bool) {
	deleteRows(x.t.tokens, func(t *ci.Token) bool { return now.Token(t.ID) == nil })
	for _, current := range rowsOf(now.t.tokens) {
		knownUser := current.Owner == "" || usersKept
		if !knownUser || !x.hasOwner(current.Tenant) {
			continue
		}
		kept := *current
		kept.Expires = x.rewound(now, current.Expires)
		x.rec.without(func() { x.t.tokens.put(kept.ID, &kept) })
	}
}

// keepGrants leaves each tenant the grants that it has both in the snapshot and now. A deleted tenant returns without any.
func (x *tx) keepGrants(now *View) {
	for _, saved := range rowsOf(x.t.tenants) {
		current := now.Tenant(saved.ID)
		revoked := func(grant string) bool { return current == nil || !current.Granted(grant) }
		t := *saved
		t.Restricted = saved.Restricted || revoked(ci.GrantHostAccess)
		t.Grants = slices.DeleteFunc(slices.Clone(saved.Grants), revoked)
		x.t.tenants.put(t.ID, &t)
	}
}

// keepSecrets gives each secret its current value. A removed secret returns, because that is what a restore is for,
// unless it was revoked. A signing key is removed only by a rotation, so it never returns.
func (x *tx) keepSecrets(now *View) {
	deleteRows(x.t.secretVersions, func(s *ci.Secret) bool { return s.ID.Kind == ci.SecretSigningKey })
	for _, saved := range rowsOf(x.t.secretVersions) {
		retained, _ := now.t.secretVersions.get(keyOfSecret(saved))
		revoked := retained != nil && retained.Revoked
		replaced := now.Secret(saved.ID) != nil
		if revoked || replaced {
			s := *saved
			s.Retired = 1
			s.Revoked = true // now may have pruned the version that recorded it
			x.t.secretVersions.put(keyOfSecret(&s), &s)
		}
	}
	for _, current := range rowsOf(now.t.secretVersions) {
		saved, _ := x.t.secretVersions.get(keyOfSecret(current))
		returns := saved != nil && saved.Retired == 0
		if returns || !x.hasOwner(current.ID.Tenant) {
			continue
		}
		s := *current
		s.Retired = x.rewound(now, current.Retired)
		x.t.secretVersions.put(keyOfSecret(&s), &s)
	}
	overlayRows(x.t.overrides, now.t.overrides, func(o *revokingOverride) bool { return x.hasOwner(o.ID.Tenant) })
}

// keepLinks keeps the forges with their current credentials, and the settings that decide what a link's runs may do.
// An unlinked repository stays unlinked, and a disabled badge disabled.
func (x *tx) keepLinks(now *View) {
	for _, saved := range rowsOf(x.t.repos) {
		current := now.Repo(saved.ID)
		if current == nil {
			x.nested(&UnlinkRepo{ID: saved.ID})
			continue
		}
		r := *current
		// What the leader has read from the forge belongs with the snapshot's heads and runs.
		r.Ready = saved.Ready
		r.Comments = saved.Comments
		r.Schedules, r.Listeners, r.Workflows = saved.Schedules, saved.Listeners, saved.Workflows
		x.t.repos.put(r.ID, &r)
	}
	replaceRows(x.t.forges, now.t.forges)
	replaceRows(x.t.servedLabels, now.t.servedLabels)
	deleteRows(x.t.servedLabels, func(l *ci.ServedLabel) bool { return !x.hasOwner(l.Tenant) })
	deleteRows(x.t.badges, func(saved *Badge) bool {
		current, enabled := now.t.badges.get(badgeKey(saved.Repo, saved.File))
		return !enabled || current.ID != saved.ID
	})
}

// keepDrains gives each agent its current drain, which may keep work and secrets from a suspect host.
func (x *tx) keepDrains(now *View) {
	for _, current := range rowsOf(now.t.agents) {
		saved, known := x.t.agents.get(current.ID)
		switch {
		case known:
		case current.Drain != nil:
			saved = current
		default:
			continue
		}
		a := *saved
		a.Drain = nil
		if current.Drain != nil {
			drain := *current.Drain
			drain.Deadline = x.rewound(now, drain.Deadline)
			a.Drain = &drain
		}
		x.putDrainChange(&a)
	}
}

// keepRules keeps the current settings that limit what tenants and their runs may do, or that hold a credential.
// A deleted tenant returns with the snapshot's policies.
func (x *tx) keepRules(now *View) {
	t, current := x.t, &now.t
	deleteRows(t.policies, func(r *policy.Revision) bool { return r.Policy.Tenant == "" || now.Tenant(r.Policy.Tenant) != nil })
	overlayRows(t.policies, current.policies, func(r *policy.Revision) bool { return x.hasOwner(r.Policy.Tenant) })

	deleteRows(t.domains, func(*ReservedDomain) bool { return true })
	overlayRows(t.domains, current.domains, func(d *ReservedDomain) bool { return x.hasOwner(d.Tenant) })
	overlayRows(t.tagOwners, current.tagOwners, func(o *tagOwner) bool { return x.hasOwner(o.Tenant) })
	overlayRows(t.holdings, current.holdings, func(h *holding) bool { return x.hasOwner(h.Tenant) })
	overlayRows(t.cacheRemovals, current.cacheRemovals, func(r *cacheRemovals) bool { return x.hasOwner(r.Tenant) })

	replaceRows(t.mergePauses, current.mergePauses)
	replaceRows(t.actionSettings, current.actionSettings)
	replaceRows(t.imageMirror, current.imageMirror)
	replaceRows(t.certificates, current.certificates)
}

// overlayRows puts the rows of from that match over those of to.
func overlayRows[K, V any](to, from *table[K, V], match func(V) bool) {
	from.scan(func(k K, row V) bool {
		if match(row) {
			to.put(k, row)
		}
		return true
	})
}
