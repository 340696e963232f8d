package policy

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// waivable completes a condition that is closed because a repository cannot be read. The repository
// may be gone permanently, so a tenant admin can waive the condition.
func (in *Promotion) waivable(c policy.Condition) policy.Condition {
	if in.WaiveUnreadable {
		c.Met = true
		c.Waived = true
		c.Remedy = ""
		c.Why += " (waived by a tenant admin)"
		return c
	}
	c.Unreadable = true
	c.Remedy += fmt.Sprintf(", or run `slipway promote %s --service %s --release %s --waive-unreadable --reason TEXT`",
		in.Environment, in.Service, in.Release.ID)
	return c
}

// independentApprovals is approvals, but stays closed while an approver may be an author.
// A tenant admin cannot waive that for a rule of the cluster.
func (in *Promotion) independentApprovals(rule *policy.Approvals, ofCluster bool) policy.Condition {
	c := in.approvals(rule)
	if rule.AllowAuthor || in.Rollback {
		return c
	}
	if in.Release.AuthorsIncomplete && in.Release.AuthorsUnknown == "" {
		return in.extraApproval(rule, c.Met && !ofCluster)
	}
	if !c.Met || in.Release.AuthorsUnknown == "" {
		return c
	}
	c.Met = false
	c.Why += ", but the commits' authors cannot be read: " + in.Release.AuthorsUnknown
	c.Remedy = restoreAccess
	if ofCluster {
		return c
	}
	return in.waivable(c)
}

// extraApproval asks for one approval more than a rule does, because an approver may be an author whom the forge does not list.
// No repair makes the forge list more, so the team must be able to clear this itself, also under a rule of the cluster.
func (in *Promotion) extraApproval(rule *policy.Approvals, canWaive bool) policy.Condition {
	stricter := *rule
	stricter.Count++
	c := in.approvals(&stricter)
	c.Why += "; one more than usual, because the forge lists only some commits and an approver may be an author"
	if c.Met || !canWaive {
		return c
	}
	c.Remedy += "; a tenant admin can add an approver"
	return in.waivable(c)
}
