package awscheck

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// State is the result of trying a permission.
type State string

// The states of findings. OK is given only for a call that was made and succeeded.
const (
	OK      State = "ok"
	Warn    State = "warn"
	Fail    State = "fail"
	Untried State = "untried"
)

// Finding is the result of trying one permission.
type Finding struct {
	Scope    string // such as "environment prod"
	Check    string // the feature that needs the permission
	Identity string // who needs it
	Action   string
	State    State
	Found    string
	Do       string
}

// task tries the permissions of one feature in one scope, in order.
type task struct {
	scope, check string
	run          func(context.Context, *task)

	// identity makes the following calls.
	identity string
	// blocker is a failed action that the following calls depend on.
	blocker string

	mu       sync.Mutex
	findings []Finding
}

func (t *task) add(action string, state State, found, do string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.findings = append(t.findings, Finding{
		Scope: t.scope, Check: t.check, Identity: t.identity, Action: action, State: state, Found: ci.Cut(found, service.MaxMessage), Do: do,
	})
}

func (t *task) results() []Finding {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.findings)
}

// try makes a call unless the task is blocked, and reports whether it succeeded.
func (t *task) try(action, resource string, call func() error) bool {
	if t.blocker != "" {
		t.add(action, Untried, "it depends on "+t.blocker+", which failed", "")
		return false
	}
	err := call()
	if err != nil {
		t.fail(action, resource, err)
		return false
	}
	t.add(action, OK, resource, "")
	return true
}

// require is try for a call that the following ones depend on.
func (t *task) require(action, resource string, call func() error) bool {
	ok := t.try(action, resource, call)
	if !ok && t.blocker == "" {
		t.blocker = action
	}
	return ok
}

// denial matches AWS's explanation. It can name another action and identity than the caller's,
// such as iam:PassRole for a stack, or an action of CloudFormation's role.
var denial = regexp.MustCompile(`(?:User: (\S+) )?is not authorized to perform:? ([\w-]+:\w+)(?: on resource: "?([^\s";]+))?`)

var (
	probeResource = regexp.MustCompile(`slipway-svc-doctor-.*`)
	probeObject   = regexp.MustCompile(`/doctor/aws(-agents)?$`)
)

// widen replaces a probe's name with the pattern that real resources need.
func widen(action, resource string) string {
	if action == "s3:DeleteBucket" {
		return probeResource.ReplaceAllString(resource, "slipway-svc-doctor-*")
	}
	return probeObject.ReplaceAllString(probeResource.ReplaceAllString(resource, "slipway-svc-*"), "/*")
}

func (t *task) fail(action, resource string, err error) {
	identity := t.identity
	match := denial.FindStringSubmatch(err.Error())
	if match == nil && ci.KindOf(err) != ci.Forbidden {
		t.add(action, Fail, err.Error(), "AWS did not report a missing permission; fix this error and run the check again")
		return
	}
	if match != nil {
		action = match[2]
		if match[1] != "" {
			identity = match[1]
		}
		if match[3] != "" {
			resource = match[3]
		}
	}
	resource = widen(action, resource)
	do := "allow " + action + " on " + resource + " for " + identity
	switch {
	case strings.Contains(err.Error(), "explicit deny"), strings.Contains(err.Error(), "service control policy"),
		strings.Contains(err.Error(), "permissions boundary"):
		do = "change the policy that the error names, which denies " + action + " on " + resource
	case action == assumeRole:
		do += ", and check the role's trust policy"
	}
	t.add(action, Fail, err.Error(), do)
}

// cleanUp deletes a probe, also if the task is blocked or canceled. A failure names what remains.
func (t *task) cleanUp(ctx context.Context, action, resource string, remove func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	t.blocker = ""
	return t.try(action, resource, func() error { return leftBehind(resource, remove(ctx)) })
}

func leftBehind(resource string, err error) error {
	if err == nil {
		return nil
	}
	return ci.Errorf(ci.KindOf(err), "%s remains until a later check can delete it: %w", resource, err)
}
