package policy

import (
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// denyHorizon is how far ahead the next change of an expression that reads the time is searched for.
const denyHorizon = 8 * 24 * time.Hour

func (in *Promotion) deny(rule policy.Deny) (c policy.Condition, recheck time.Time) {
	closed := func(remedy string, cause any) policy.Condition {
		return unmet(policy.GateDeny, remedy, "cannot evaluate the rule %q: %v", rule.Reason, cause)
	}
	zone, err := time.LoadLocation(rule.Zone)
	if err != nil {
		return closed(fixPolicy, err), time.Time{}
	}
	program, problem := expr.CompileDeny(rule.When)
	if problem != nil {
		return closed(fixPolicy, problem), time.Time{}
	}
	// An expression can reach a field only by its name.
	readsAuthors := strings.Contains(rule.When, "authors") && !in.Rollback
	lacksChanges := program.ReadsChanges && !in.Release.ChangesKnown
	if in.Release.AuthorsUnknown != "" && (readsAuthors || lacksChanges) {
		return closed(restoreAccess, "the commits that would ship are unknown: "+in.Release.AuthorsUnknown), time.Time{}
	}
	if lacksChanges {
		return closed("promote a release that was built from a linked repository", "the commits that would ship are unknown"), time.Time{}
	}
	facts := in.facts()
	at := func(t time.Time) (bool, error) {
		t = t.In(zone)
		facts.Now = expr.DenyTime{
			Hour: t.Hour(), Weekday: strings.ToLower(t.Format("Mon")), Day: t.Day(), Month: int(t.Month()), Date: t.Format(time.DateOnly),
		}
		return program.Eval(facts)
	}
	denied, err := at(in.Now)
	switch {
	case err != nil:
		c = closed(fixPolicy, err)
	case denied:
		c = unmet(policy.GateDeny, "an administrator can change the rule", "denied: %s", rule.Reason)
	default:
		c = met(policy.GateDeny, "not denied: %s", rule.Reason)
	}
	if !program.ReadsTime {
		return c, time.Time{}
	}
	// Expressions see whole hours, and every zone's hours start on a quarter hour of UTC.
	hour := in.Now.In(zone).Hour()
	for recheck = in.Now.UTC().Truncate(15 * time.Minute); recheck.Sub(in.Now) < denyHorizon; recheck = recheck.Add(15 * time.Minute) {
		if recheck.In(zone).Hour() == hour {
			continue
		}
		hour = recheck.In(zone).Hour()
		later, laterErr := at(recheck)
		if err != nil || laterErr != nil {
			break
		}
		if later != denied {
			c.Changes = recheck
			break
		}
	}
	return c, recheck
}

func (in *Promotion) facts() expr.DenyFacts {
	r := in.Release
	f := expr.DenyFacts{
		Tenant: string(in.Tenant), Service: in.Service, Environment: in.Environment, Tier: in.Tier,
		Requester: in.Requester.Name, Automatic: in.Automatic, Rollback: in.Rollback,
		Release: expr.DenyRelease{ID: r.ID, Image: r.Image, SHA: r.SHA, Ref: r.Ref, Protected: r.Protected, Authors: r.Authors, Files: r.Files},
	}
	for _, c := range r.Commits {
		f.Release.Commits = append(f.Release.Commits, expr.DenyCommit(c))
	}
	return f
}
