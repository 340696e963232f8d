package policy

import (
	"strings"
	"time"
)

// Gate is the kind of a condition.
type Gate string

// The gates of a promotion.
const (
	GateBlocked          Gate = "blocked"
	GateDigest           Gate = "digest"
	GateHold             Gate = "hold"
	GateManual           Gate = "manual"
	GateUpstream         Gate = "upstream"
	GateSoak             Gate = "soak"
	GateApprovals        Gate = "approvals"
	GateWindow           Gate = "window"
	GateFreeze           Gate = "freeze"
	GateProvenance       Gate = "provenance"
	GateDeny             Gate = "deny"
	GateRollback         Gate = "rollback"
	GateBreakGlass       Gate = "break_glass"
	GateBreakGlassReview Gate = "break_glass_review"
	GateSecrets          Gate = "secrets"
	// GateCallers names the peers whose gates apply to a promotion.
	GateCallers Gate = "callers"
	// GateDependency waits for the pull requests in Depends-On lines. It is also a gate of a pull request.
	GateDependency Gate = "dependency"
	// GateHistory keeps an automatic promotion from removing commits from its environment.
	GateHistory Gate = "history"
	// GateRename keeps a renamed service from starting beside its former name.
	GateRename Gate = "rename"
	// GateData keeps a release from starting without a volume, database or other resource that the service has been using.
	GateData Gate = "data"
)

// The gates of a pull request.
const (
	GateDraft          Gate = "draft"
	GateFork           Gate = "fork"
	GateReviews        Gate = "reviews"
	GateCodeOwners     Gate = "code_owners"
	GateChangeRequests Gate = "change_requests"
	GateCheck          Gate = "check"
)

// The sources of conditions that no policy sets.
const (
	SourceBuiltIn     = "built-in"
	SourceServiceFile = "service file"
)

// Condition is the result of one gate.
type Condition struct {
	Gate Gate
	Met  bool `json:",omitempty"`
	// Waived is set, with Met, if a rollback or break-glass bypasses a gate that is closed.
	Waived bool `json:",omitempty"`
	// Why explains the result in one line.
	Why string
	// Source is the policy that sets the condition, SourceServiceFile or SourceBuiltIn.
	Source string
	// Remedy says who can clear an unmet condition, and how. It is empty if only time can.
	Remedy string `json:",omitempty"`
	// Changes is when the result changes without any action, or zero.
	Changes time.Time `json:",omitzero"`
	// Warning is set, with Met, if the condition does not hold the release but an approver should read it.
	Warning bool `json:",omitempty"`
	// Unreadable is set if the gate is closed because its input cannot be read, and a tenant admin may waive that.
	Unreadable bool `json:",omitempty"`
	// Of is the pull request with a Depends-On line, and On the one that it names.
	Of Link `json:",omitzero"`
	On Link `json:",omitzero"`
	// Awaited names the services that a Depends-On gate waits for, separated by spaces.
	Awaited string `json:",omitempty"`
	// Upstream is the environment whose verification meets the condition.
	Upstream string `json:",omitempty"`
}

// Link is a name in the text of a condition, and the address of its page.
type Link struct{ Text, URL string }

// AsksUsers reports whether approvals meet the condition.
func (c Condition) AsksUsers() bool { return c.Gate == GateApprovals || c.Gate == GateBreakGlass }

// Verdict is the result of all gates that apply to a promotion or a pull request.
type Verdict struct {
	Conditions []Condition `json:",omitempty"`
	// Policies names the applicable policies with their versions. An approval can be bound to this list.
	Policies []string `json:",omitempty"`
	// Recheck is the earliest time at which the same input can give another verdict, or zero.
	Recheck time.Time `json:",omitzero"`
}

// Open reports whether every condition is met.
func (v Verdict) Open() bool { return len(v.Unmet()) == 0 }

// Unmet returns the conditions that are not met.
func (v Verdict) Unmet() (unmet []Condition) {
	for _, c := range v.Conditions {
		if !c.Met {
			unmet = append(unmet, c)
		}
	}
	return unmet
}

// Summary returns the reasons of the unmet conditions in one line.
func (v Verdict) Summary() string {
	var reasons []string
	for _, c := range v.Unmet() {
		reasons = append(reasons, c.Why)
	}
	if reasons == nil {
		return "all conditions are met"
	}
	return strings.Join(reasons, "; ")
}
