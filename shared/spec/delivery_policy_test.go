package spec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const fullPolicy = `policy: production
applies: { tier: production }
review:   { approvals: 2, code_owners: true, latest_commit: true, not_author: true, no_change_requests: true, checks: [test, lint] }
promote:
  auto: false
  from: [staging]
  soak: 30m
  approvals: { count: 2, groups: [sso:payments], require: [sso:release-managers], not: [author, requester], expires: 24h }
  windows:
    - allow: { rrule: "FREQ=WEEKLY;BYDAY=MO,TU", start: "09:00", end: 17:00, tz: Europe/Berlin }
    - allow: { days: Sat-Sunday, start: 22:00 }
    - deny:  { from: 2026-12-20, to: 2027-01-03, reason: "year-end freeze", tz: Europe/Berlin }
    - deny:  { rrule: "FREQ=MONTHLY;BYDAY=-1FR" }
  provenance: { builder: this-fleet, ref: default-branch }
  rollback: { auto: [failed], skip: [approvals, windows] }
  deny:
    - when: 'any(release.files, # startsWith "migrations/") && now.hour >= 15'
      tz: Europe/Berlin
      reason: "no migrations after 15:00"
break_glass: { groups: [sso:oncall], second_person: true, reason: required, review_within: 24h }
`

func TestParsePolicy(t *testing.T) {
	t.Parallel()
	got, problems := ParsePolicy([]byte(fullPolicy), "p.yaml", nil)
	want := &policy.Policy{
		Name: "production", Applies: policy.Scope{Tiers: []string{"production"}},
		Review: &policy.Review{Approvals: 2, CodeOwners: true, LatestCommit: true, NotAuthor: true, NoChangeRequests: true, Checks: []string{"test", "lint"}},
		Promote: &policy.Promote{
			Manual: true, From: []string{"staging"}, Soak: 30 * time.Minute,
			Approvals: &policy.Approvals{Count: 2, Groups: []string{"sso:payments"}, Require: []string{"sso:release-managers"}, Expires: 24 * time.Hour},
			Allow: []policy.Window{
				{Zone: "Europe/Berlin", Recurs: &policy.Recurrence{Weekdays: []policy.Weekday{{Day: time.Monday}, {Day: time.Tuesday}}, Start: 540, End: 1020}},
				{Recurs: &policy.Recurrence{Weekdays: []policy.Weekday{{Day: time.Saturday}, {Day: time.Sunday}}, Start: 1320}},
			},
			Freezes: []policy.Window{
				{Zone: "Europe/Berlin", Reason: "year-end freeze", From: time.Date(2026, 12, 19, 23, 0, 0, 0, time.UTC), To: time.Date(2027, 1, 3, 23, 0, 0, 0, time.UTC)},
				{Recurs: &policy.Recurrence{Weekdays: []policy.Weekday{{Day: time.Friday, Nth: -1}}}},
			},
			BuiltHere: true, Ref: policy.RefDefaultBranch, RollbackSkips: []policy.Gate{policy.GateApprovals, policy.GateWindow, policy.GateFreeze},
			Deny: []policy.Deny{{When: `any(release.files, # startsWith "migrations/") && now.hour >= 15`, Zone: "Europe/Berlin", Reason: "no migrations after 15:00"}},
		},
		BreakGlass: &policy.BreakGlass{Groups: []string{"sso:oncall"}, SecondPerson: true, ReviewWithin: 24 * time.Hour},
	}
	if diff := cmp.Diff(want, got); diff != "" || len(problems) > 0 {
		t.Errorf("%s\n%s", problems, diff)
	}
}

func TestPolicyExamples(t *testing.T) {
	t.Parallel()
	compiler := jsonschema.NewCompiler()
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(PolicySchema()))
	if err != nil || compiler.AddResource("policy.json", doc) != nil {
		t.Fatal("cannot load the schema:", err)
	}
	schema := compiler.MustCompile("policy.json")
	for _, src := range slices.Concat(docExamples(t, "delivery/policy.md"), docExamples(t, "delivery/merge-queue.md"), []string{fullPolicy}) {
		var file any
		_, problems := ParsePolicy([]byte(src), "p.yaml", nil)
		if err := yaml.Load([]byte(src), &file); err != nil || len(problems) > 0 {
			t.Fatalf("%s\n%v %v", src, err, problems)
		}
		// JSON has no dates.
		text, _ := json.Marshal(file)
		if err := errors.Join(json.Unmarshal(text, &file), schema.Validate(file)); err != nil {
			t.Errorf("the schema refuses\n%s\n%v", src, err)
		}
	}
}

// badPolicies maps what follows the line "policy: p" to the position and a part of the error.
var badPolicies = map[string]string{
	"":                                     "1:1 has no rules",
	"reveiw: {}":                           "2:1 did you mean review?",
	"review: {aprovals: 1}":                "2:10 did you mean approvals?",
	"review: {approvals: -1}":              "2:21 from 0 to 20",
	"review: {code_owners: maybe}":         "2:23 true or false",
	"review: {}\napplies: {repo: api}":     "3:17 OWNER/NAME",
	"promote: {}\napplies: {tier: prod}":   "3:17 cannot be prod",
	"promote: {}\napplies: {service: []}":  "3:20 is empty",
	"promote: {}\napplies: {branch: main}": "3:11 no review section",
	"promote: {soak: 30}":                  "2:17 give it a unit",
	"break_glass: {second_person: true}":   "2:14 needs users or groups",

	"promote: {approvals: {count: 2, users: [a]}}":                            "2:30 lists only 1",
	"promote: {windows: [{allow: {}}]}":                                       "2:29 a window needs",
	"promote: {windows: [{allow: {days: mon, tz: Berlin}}]}":                  "2:45 unknown time zone",
	"promote: {windows: [{allow: {start: 9am}}]}":                             "2:37 time of day",
	"promote: {windows: [{deny: {from: 2027-02-30}}]}":                        "2:35 must be a date",
	"promote: {windows: [{deny: {from: 2027-02-03, to: 2027-02-01}}]}":        "2:51 after from",
	"promote: {windows: [{allow: {rrule: FREQ=WEEKLY}}]}":                     "2:37 which days",
	"promote: {windows: [{allow: {rrule: FREQ=WEEKLY;INTERVAL=2;BYDAY=MO}}]}": "2:37 INTERVAL=2 is not supported",

	"promote: {deny: [{when: 'now.huor > 3'}]}":                                 "2:30 did you mean hour?",
	"promote: {deny: [{when: 'servce == \"a\"'}]}":                              "2:26 unknown name servce",
	"promote: {deny: [{when: 'service'}]}":                                      "2:26 expected bool",
	"promote: {deny: [{when: 'len(1..99999999) > 0'}]}":                         "range is not available",
	"promote: {deny: [{when: 'let a = service; a == a'}]}":                      "not available",
	"promote: {deny: [{when: 'repeat(service, 9) == tier'}]}":                   "repeat",
	"promote: {deny: [{when: 'len(map(release.files, #)) > 0'}]}":               "map",
	"promote: {deny: [{when: 'any(release.files, any(release.files, true))'}]}": "cannot contain a loop",
	"promote: {deny: [{when: 'len($env.release.files) > 0'}]}":                  "has no field",
}

func TestParsePolicyErrors(t *testing.T) {
	t.Parallel()
	for text, want := range badPolicies {
		p, problems := ParsePolicy([]byte("policy: p\n"+text), "p.yaml", nil)
		errs := problems.Errors()
		if p != nil || len(errs) != 1 {
			t.Errorf("%q: want one error, got %v", text, errs)
			continue
		}
		if position, rest, _ := strings.Cut(want, " "); strings.Contains(position, ":") {
			if want = rest; fmt.Sprintf("%d:%d", errs[0].Line, errs[0].Col) != position {
				t.Errorf("%q: want position %s, got %s", text, position, errs[0])
			}
		}
		if !strings.Contains(errs[0].Msg+" "+errs[0].Hint, want) {
			t.Errorf("%q: want %q, got %s", text, want, errs[0])
		}
	}
	for _, text := range []string{"", "review: {}", fullPolicy + strings.Repeat("#", policy.MaxBytes)} {
		if p, problems := ParsePolicy([]byte(text), "p.yaml", nil); p != nil || strings.Contains(problems.Error(), "steps") {
			t.Errorf("%.20q: %v", text, problems)
		}
	}
}

func FuzzParsePolicy(f *testing.F) {
	f.Add([]byte(fullPolicy))
	for text := range badPolicies {
		f.Add([]byte("policy: p\n" + text))
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		p, problems := ParsePolicy(src, "p.yaml", nil)
		if (p == nil) != problems.failed() || p != nil && !policyName.MatchString(p.Name) {
			t.Fatalf("policy %+v with problems %v", p, problems)
		}
		for _, problem := range problems {
			if problem.Code == codeInternal {
				t.Fatal(problem)
			}
		}
	})
}
