package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/spec"
)

// monday is 13:00 in Berlin.
var monday = time.Date(2027, 3, 22, 12, 0, 0, 0, time.UTC)

func parse(t *testing.T, text string) *policy.Policy {
	t.Helper()
	p, problems := spec.ParsePolicy([]byte("policy: p\n"+text), "p.yaml", nil)
	if p == nil {
		t.Fatal(problems)
	}
	return p
}

func promotion(policies ...*policy.Policy) Promotion {
	return Promotion{
		Now: monday, Policies: policies, Tenant: "shop", Service: "api", Environment: "prod", Tier: "production",
		Requester: User{Name: "rita", Groups: []string{"sso:oncall"}}, Upstream: []string{"beta"},
		Release: Release{
			Ref: "refs/heads/main", Built: true, Protected: true, DefaultBranch: true, Authors: []string{"ann"},
			ChangesKnown: true, Files: []string{"migrations/1.sql"}, Commits: []Commit{{Message: "WIP: try"}},
			Verified: map[string]Verification{"beta": {At: monday.Add(-10 * time.Minute)}},
		},
	}
}

func approvedBy(users ...string) func(*Promotion) {
	return func(in *Promotion) {
		for _, u := range users {
			name, group, _ := strings.Cut(u, "@")
			in.Approvals = append(in.Approvals, Approval{User: User{Name: name, Groups: []string{"sso:" + group}}, At: monday.Add(-time.Hour)})
		}
	}
}

func TestPromotionGates(t *testing.T) {
	t.Parallel()
	const (
		office     = `promote: {windows: [{allow: {days: mon-thu, start: "09:00", end: "17:00", tz: Europe/Berlin}}]}`
		migrations = `promote: {deny: [{when: 'any(release.files, # startsWith "migrations/") && now.hour >= 15', tz: Europe/Berlin, reason: late}]}`
		strict     = "promote: {approvals: 2, soak: 1h, windows: [{deny: {days: mon}}], rollback: {skip: windows}}\n"
		glass      = strict + "break_glass: {groups: sso:oncall, second_person: true}"
	)
	at := func(text string) func(*Promotion) {
		return func(in *Promotion) { in.Now, _ = time.Parse(time.RFC3339, text) }
	}
	rollback := func(in *Promotion) { in.Rollback, in.Release.Verified["prod"] = true, Verification{At: monday} }
	emergency := func(in *Promotion) { in.BreakGlass, in.Reason = true, "outage" }
	type edits = []func(*Promotion)
	for name, c := range map[string]struct {
		policy  string
		edits   edits
		unmet   string // the closed gates
		says    string
		changes string // in UTC
	}{
		"no gate":         {policy: "promote: {}"},
		"another tier":    {policy: "applies: {tier: staging}\npromote: {approvals: 1}"},
		"another tenant":  {policy: "applies: {tenant: other-*}\npromote: {approvals: 1}"},
		"pipeline order":  {policy: "promote: {}", edits: edits{func(in *Promotion) { in.Release.Verified = nil }}, unmet: "upstream"},
		"policy upstream": {policy: "promote: {from: [qa, prod]}", unmet: "upstream", says: "not verified in qa"},
		"soaking":         {policy: "promote: {soak: 30m}", unmet: "soak", changes: "03-22 12:20"},
		"soaked":          {policy: "promote: {soak: 10m}"},
		"soak interrupted": {policy: "promote: {soak: 10m}", edits: edits{func(in *Promotion) {
			v := in.Release.Verified["beta"]
			v.Until = v.At.Add(time.Minute)
			in.Release.Verified["beta"] = v
		}}, unmet: "soak", says: "after 1m"},
		"nowhere to soak":   {policy: "promote: {soak: 1m}", edits: edits{func(in *Promotion) { in.Upstream = nil }}, unmet: "soak"},
		"manual":            {policy: "promote: {auto: false}", edits: edits{func(in *Promotion) { in.Automatic = true }}, unmet: "manual"},
		"hold":              {policy: "promote: {}", edits: edits{func(in *Promotion) { in.Automatic, in.Hold = true, "rolled back" }}, unmet: "hold"},
		"a user lifts hold": {policy: "promote: {auto: false}", edits: edits{func(in *Promotion) { in.Hold = "rolled back" }}},

		"two approvals":        {policy: "promote: {approvals: 2}", edits: edits{approvedBy("bob", "cy")}},
		"one user twice":       {policy: "promote: {approvals: 2}", edits: edits{approvedBy("bob", "bob")}, unmet: "approvals", says: "1 of 2"},
		"author and requester": {policy: "promote: {approvals: 1}", edits: edits{approvedBy("ann", "rita", "")}, unmet: "approvals", says: "except ann, rita"},
		"requester allowed":    {policy: "promote: {approvals: {not: author}}", edits: edits{approvedBy("rita")}},
		"outside the group":    {policy: "promote: {approvals: {groups: sso:pay}}", edits: edits{approvedBy("bob@web")}, unmet: "approvals", says: "a member of sso:pay"},
		"another provider":     {policy: "promote: {approvals: {groups: hub:pay}}", edits: edits{approvedBy("bob@pay")}, unmet: "approvals"},
		"required group":       {policy: "promote: {approvals: {groups: pay, require: rel}}", edits: edits{approvedBy("bob@pay")}, unmet: "approvals", says: "none from rel"},
		"both groups":          {policy: "promote: {approvals: {count: 2, groups: pay, require: rel}}", edits: edits{approvedBy("bob@pay", "cy@rel")}},
		"will expire":          {policy: "promote: {approvals: {expires: 2h}}", edits: edits{approvedBy("bob")}, changes: "03-22 13:00"},
		"expired":              {policy: "promote: {approvals: {expires: 1h}}", edits: edits{approvedBy("bob")}, unmet: "approvals", says: "has expired"},
		"service tightens":     {policy: "promote: {approvals: 1}", edits: edits{approvedBy("bob"), func(in *Promotion) { in.ServiceApprovals = &policy.Approvals{Count: 2} }}, unmet: "approvals", says: "service file"},

		"in the window":   {policy: office, changes: "03-22 16:00"},
		"at its end":      {policy: office, edits: edits{at("2027-03-22T16:00:00Z")}, unmet: "window", changes: "03-23 08:00"},
		"summer time":     {policy: office, edits: edits{at("2027-03-26T12:00:00Z")}, unmet: "window", says: "Mon 2027-03-29 09:00 CEST", changes: "03-29 07:00"},
		"across midnight": {policy: `promote: {windows: [{allow: {days: sun, start: "22:00", end: "13:00"}}]}`, changes: "03-22 13:00"},
		"adjacent":        {policy: `promote: {windows: [{allow: {days: mon}}, {allow: {days: tue, end: "06:00"}}]}`, changes: "03-23 06:00"},
		"past window":     {policy: `promote: {windows: [{allow: {to: 2026-01-01}}]}`, unmet: "window"},
		"freeze":          {policy: `promote: {windows: [{deny: {from: 2027-03-22, to: 2027-03-23, tz: Asia/Tokyo, reason: audit}}]}`, unmet: "freeze", says: "(audit)", changes: "03-23 15:00"},
		"open-ended":      {policy: `promote: {windows: [{deny: {from: 2027-03-01}}]}`, unmet: "freeze"},
		"last Friday":     {policy: `promote: {windows: [{deny: {rrule: "FREQ=MONTHLY;BYDAY=-1FR"}}]}`, changes: "03-26 00:00"},
		"month's end":     {policy: `promote: {windows: [{deny: {rrule: "FREQ=YEARLY;BYMONTH=4;BYMONTHDAY=-1"}}]}`, changes: "04-30 00:00"},

		"from a branch": {policy: "promote: {provenance: {ref: protected}}", edits: edits{func(in *Promotion) { in.Release.Protected = false }}, unmet: "provenance"},
		"from a tag":    {policy: "promote: {provenance: {ref: default-branch}}", edits: edits{func(in *Promotion) { in.Release.DefaultBranch = false }}, unmet: "provenance"},
		"not built":     {policy: "promote: {provenance: {builder: this-fleet}}", edits: edits{func(in *Promotion) { in.Release.Built = false }}, unmet: "provenance"},

		"before deny":     {policy: migrations, changes: "03-22 14:00"},
		"denied":          {policy: migrations, edits: edits{at("2027-03-22T14:30:00Z")}, unmet: "deny", says: "denied: late", changes: "03-22 23:00"},
		"commits":         {policy: `promote: {deny: [{when: 'any(release.commits, .message matches "^WIP")'}]}`, unmet: "deny", says: "denied"},
		"unknown changes": {policy: migrations, edits: edits{func(in *Promotion) { in.Release.ChangesKnown = false }}, unmet: "deny", says: "cannot evaluate"},
		"runtime error":   {policy: `promote: {deny: [{when: '1 % len(requester == "rita" ? "" : "x") == 2'}]}`, unmet: "deny", says: "cannot evaluate"},
		"unknown zone":    {policy: office, edits: edits{func(in *Promotion) { in.Policies[0].Promote.Allow[0].Zone = "Gone/Zone" }}, unmet: "window", says: "cannot evaluate"},

		"rollback":           {policy: strict, edits: edits{rollback}, unmet: "approvals", says: "bypassed by rollback"},
		"automatic rollback": {policy: strict, edits: edits{rollback, func(in *Promotion) { in.Automatic = true }}},
		"false rollback":     {policy: "promote: {}", edits: edits{func(in *Promotion) { in.Rollback = true }}, unmet: "rollback"},
		"blocked rollback":   {policy: strict, edits: edits{rollback, func(in *Promotion) { in.Automatic, in.Release.Blocked = true, "CVE" }}, unmet: "blocked"},

		"break-glass":         {policy: glass, edits: edits{emergency, approvedBy("bob@oncall")}, says: "bypassed by break-glass"},
		"break-glass alone":   {policy: glass, edits: edits{emergency, approvedBy("rita@oncall")}, unmet: "break_glass", says: "second person"},
		"break-glass blocked": {policy: glass, edits: edits{emergency, approvedBy("bob@oncall"), func(in *Promotion) { in.Release.Blocked = "CVE" }}, unmet: "blocked"},
		"no reason":           {policy: "break_glass: {users: rita}", edits: edits{func(in *Promotion) { in.BreakGlass = true }}, unmet: "break_glass"},
		"not eligible":        {policy: "break_glass: {users: bob}", edits: edits{emergency}, unmet: "break_glass", says: "bob can request it"},
		"another's gates":     {policy: "break_glass: {users: rita}", edits: edits{emergency, func(in *Promotion) { in.Policies = append(in.Policies, parse(t, "promote: {approvals: 1}")) }}, unmet: "approvals"},
		"review due":          {policy: "promote: {}", edits: edits{func(in *Promotion) { in.Unreviewed = []PendingReview{{ID: "1", Due: monday.Add(time.Hour)}} }}, changes: "03-22 13:00"},
		"review overdue":      {policy: "promote: {}", edits: edits{func(in *Promotion) { in.Unreviewed = []PendingReview{{ID: "1", Due: monday}} }}, unmet: "break_glass_review"},
	} {
		in := promotion(parse(t, c.policy))
		for _, edit := range c.edits {
			edit(&in)
		}
		d, changes := EvaluatePromotion(in), ""
		if i := slices.IndexFunc(d.Conditions, func(c policy.Condition) bool { return !c.Changes.IsZero() }); i >= 0 {
			if changes = d.Conditions[i].Changes.Format("01-02 15:04"); !d.Recheck.Equal(d.Conditions[i].Changes) {
				t.Errorf("%s: recheck at %s", name, d.Recheck)
			}
		}
		if closed(d.Verdict) != c.unmet || changes != c.changes || !strings.Contains(fmt.Sprint(d.Conditions), c.says) {
			t.Errorf("%s: closed %q, changes %q: %+v", name, closed(d.Verdict), changes, d.Conditions)
		}
	}
}

func closed(v policy.Verdict) string {
	var gates []string
	for _, c := range v.Unmet() {
		gates = append(gates, string(c.Gate))
	}
	return strings.Join(gates, " ")
}

func TestCheckApprover(t *testing.T) {
	t.Parallel()
	in := promotion(parse(t, "promote: {approvals: {users: [ann, bob]}}"))
	for name, counts := range map[string]bool{"bob": true, "ann": false, "cy": false, "": false} {
		if err := CheckApprover(in, User{Name: name}); (err == nil) != counts {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// A verdict does not change before Recheck, and neither a service file nor a further policy opens a gate.
func TestPromotionProperties(t *testing.T) {
	t.Parallel()
	zones, days := []string{"UTC", "Europe/Berlin", "Asia/Kathmandu", "Australia/Lord_Howe", "America/Santiago"}, []string{"mon-fri", "sun", "sat-mon"}
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 1))
		random := func() *policy.Policy {
			start, zone := r.IntN(24), zones[r.IntN(len(zones))]
			window := fmt.Sprintf(`{days: %s, start: "%d:30", end: "%d:00", tz: %s}`, days[r.IntN(len(days))], start, r.IntN(24), zone)
			return parse(t, "promote:\n  "+[]string{
				"windows: [{allow: " + window + "}]", "windows: [{deny: " + window + "}]", fmt.Sprintf("soak: %dh", 1+start*8),
				fmt.Sprintf("approvals: {expires: %dh}", 1+start*8), fmt.Sprintf("deny: [{when: 'now.hour > %d && now.weekday != \"tue\"', tz: %s}]", start, zone),
			}[r.IntN(5)])
		}
		in := promotion(random(), random())
		approvedBy("bob")(&in)
		in.Now = monday.Add(time.Duration(r.IntN(16*24*60)) * time.Minute) // three zones change their clocks
		first := EvaluatePromotion(in)

		stricter := in
		stricter.Policies, stricter.ServiceApprovals = append(slices.Clone(in.Policies), random()), &policy.Approvals{Count: r.IntN(2), AllowAuthor: true}
		after := EvaluatePromotion(stricter).Unmet()
		for _, c := range first.Unmet() {
			if !slices.Contains(after, c) {
				t.Errorf("seed %d: more rules cleared %+v", seed, c)
			}
		}

		end := earliest(first.Recheck, in.Now.AddDate(0, 0, 30))
		if !end.After(in.Now) {
			t.Fatalf("seed %d: recheck at %s is not after %s", seed, end, in.Now)
		}
		for _, at := range []time.Time{in.Now.Add(time.Duration(r.Int64N(int64(end.Sub(in.Now))))), end.Add(-time.Second)} {
			later := in
			if later.Now = at; closed(EvaluatePromotion(later).Verdict) != closed(first.Verdict) {
				t.Errorf("seed %d: %+v changes at %s, before %s", seed, first.Conditions, at, end)
			}
		}
	}
}
