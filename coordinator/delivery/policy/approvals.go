package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// in reports whether the user is in a group. A name without a provider matches that group of any provider.
func (u User) in(group string) bool {
	return slices.ContainsFunc(u.Groups, func(g string) bool {
		_, bare, _ := strings.Cut(g, ":")
		return g == group || bare == group && !strings.Contains(group, ":")
	})
}

func (u User) among(users, groups []string) bool {
	return u.Name != "" && (slices.Contains(users, u.Name) || slices.ContainsFunc(groups, u.in))
}

// ineligible returns why a rule does not count the user's approval, or "".
func (in *Promotion) ineligible(rule *policy.Approvals, u User) string {
	switch {
	case u.Name == "":
		return "is not a signed-in user"
	case u.Guest:
		return "is a guest whom no cluster administrator has confirmed"
	case !rule.AllowAuthor && slices.Contains(in.Release.Authors, u.Name):
		return "is an author of the release"
	case !rule.AllowRequester && (u.Name == in.Requester.Name || slices.Contains(in.Requesters, u.Name)):
		return "requested the promotion"
	case len(rule.Users)+len(rule.Groups) > 0 && !u.among(rule.Users, slices.Concat(rule.Groups, rule.Require)):
		return "is not a listed approver"
	}
	return ""
}

// counted returns the latest valid approval of each user at a time, and why the others do not count.
func (in *Promotion) counted(rule *policy.Approvals, now time.Time) (valid map[string]Approval, ignored []string) {
	latest := map[string]Approval{}
	for _, a := range in.Approvals {
		if old, ok := latest[a.User.Name]; !ok || a.At.After(old.At) {
			latest[a.User.Name] = a
		}
	}
	valid = map[string]Approval{}
	for _, name := range slices.Sorted(maps.Keys(latest)) {
		a := latest[name]
		switch why := in.ineligible(rule, a.User); {
		case why != "":
			ignored = append(ignored, strings.TrimSpace(name+" "+why))
		case rule.Expires > 0 && (!now.Before(a.At.Add(rule.Expires)) || walltime.FutureOnAnyNode(a.At, now)):
			ignored = append(ignored, "the approval of "+name+" has expired")
		default:
			valid[name] = a
		}
	}
	return valid, ignored
}

// missingGroups returns the required groups that have no member among the approvers.
func missingGroups(rule *policy.Approvals, valid map[string]Approval) []string {
	return slices.DeleteFunc(slices.Clone(rule.Require), func(group string) bool {
		for _, a := range valid {
			if a.User.in(group) {
				return true
			}
		}
		return false
	})
}

func (in *Promotion) approvals(rule *policy.Approvals) policy.Condition {
	valid, ignored := in.counted(rule, in.Now)
	missing := missingGroups(rule, valid)
	c := policy.Condition{
		Gate: policy.GateApprovals, Met: len(valid) >= rule.Count && len(missing) == 0,
		Why: fmt.Sprintf("%d of %d approvals", len(valid), rule.Count),
	}
	if len(valid) > 0 {
		c.Why += " (" + strings.Join(slices.Sorted(maps.Keys(valid)), ", ") + ")"
	}
	if c.Met {
		for _, a := range valid {
			expiry := a.At.Add(rule.Expires)
			if left, _ := in.counted(rule, expiry); rule.Expires > 0 && (len(left) < rule.Count || len(missingGroups(rule, left)) > 0) {
				c.Changes = earliest(c.Changes, expiry)
			}
		}
		return c
	}
	c.Remedy = people(rule.Users, rule.Groups, "any signed-in member")
	if len(missing) > 0 {
		c.Why += ", none from " + strings.Join(missing, " or ")
		if len(valid)+1 >= rule.Count {
			c.Remedy = people(nil, missing, "")
		}
	}
	if len(ignored) > 0 {
		c.Why += "; not counted: " + strings.Join(ignored, ", ")
	}
	c.Remedy += " can approve" + in.exceptions(rule)
	return c
}

func (in *Promotion) exceptions(rule *policy.Approvals) string {
	var names []string
	if !rule.AllowAuthor {
		names = slices.Clone(in.Release.Authors)
	}
	if !rule.AllowRequester && in.Requester.Name != "" {
		names = append(names, in.Requester.Name)
	}
	if !rule.AllowRequester {
		names = append(names, in.Requesters...)
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return ", except " + strings.Join(slices.Compact(names), ", ")
}

func people(users, groups []string, otherwise string) string {
	list := slices.Clone(users)
	for _, g := range groups {
		list = append(list, "a member of "+g)
	}
	if len(list) == 0 {
		return otherwise
	}
	return strings.Join(list, " or ")
}

// CheckApprover returns why no rule of the promotion would count the user's approval.
// It returns nil if one would, or if the promotion needs no approval.
func CheckApprover(in Promotion, u User) error {
	var rules []*policy.Approvals
	if in.ServiceApprovals != nil {
		rules = append(rules, in.ServiceApprovals)
	}
	for _, p := range in.applicable() {
		if p.Promote != nil && p.Promote.Approvals != nil {
			rules = append(rules, p.Promote.Approvals)
		}
		if in.BreakGlass && p.BreakGlass != nil && p.BreakGlass.SecondPerson {
			rules = append(rules, secondPerson(p.BreakGlass))
		}
	}
	var err error
	for _, rule := range rules {
		why := in.ineligible(rule, u)
		if why == "" {
			return nil
		}
		err = fmt.Errorf("the approval would not count: %s", strings.TrimSpace(u.Name+" "+why))
	}
	return err
}

func secondPerson(b *policy.BreakGlass) *policy.Approvals {
	return &policy.Approvals{Count: 1, Users: b.Users, Groups: b.Groups, AllowAuthor: true}
}

// breakGlass adds the conditions of a break-glass request, marks the policies that it
// bypasses, and returns the time allowed for its review. A policy is bypassed only under
// its own rule, so a tenant's policy cannot open a gate of the cluster's.
func (in *Promotion) breakGlass(out *results, policies []*policy.Policy, bypassed map[*policy.Policy]bool) (reviewWithin time.Duration) {
	if strings.TrimSpace(in.Reason) == "" {
		out.add(unmet(policy.GateBreakGlass, "the requester can repeat the request with a reason", "break-glass needs a reason"))
		return 0
	}
	var eligible []string
	for _, p := range policies {
		b := p.BreakGlass
		if b == nil {
			continue
		}
		if !in.Requester.among(b.Users, b.Groups) {
			eligible = append(eligible, people(b.Users, b.Groups, ""))
			continue
		}
		c := met(policy.GateBreakGlass, "break-glass by %s: %s", in.Requester.Name, in.Reason)
		if b.SecondPerson {
			if second := in.approvals(secondPerson(b)); !second.Met {
				c = unmet(policy.GateBreakGlass, second.Remedy, "break-glass needs the approval of a second person")
			}
		}
		out.source, bypassed[p] = p.String(), true
		out.add(c)
		if reviewWithin == 0 || b.ReviewWithin < reviewWithin {
			reviewWithin = b.ReviewWithin
		}
	}
	switch {
	case len(bypassed) > 0:
	case len(eligible) > 0:
		out.add(unmet(policy.GateBreakGlass, strings.Join(eligible, " or ")+" can request it", "the requester may not use break-glass"))
	default:
		out.add(unmet(policy.GateBreakGlass, "an administrator can add break_glass to a policy", "no policy allows break-glass in %s", in.Environment))
	}
	return reviewWithin
}
