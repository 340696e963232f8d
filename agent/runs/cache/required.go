package cache

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// missingFiles is why a step with a copy of its own does not start.
type missingFiles struct {
	// result names the version in the attempt's report, so that coordinators can wait for its host or repeat its step.
	result ci.CacheResult
	text   string
	cause  error
}

func (e *missingFiles) Error() string { return e.text }
func (e *missingFiles) Unwrap() error { return e.cause }

// missing returns the error for an ancestor's version that a step cannot get.
func (p *preparer) missing(c ci.InheritedCache, cause error) error {
	reason := ci.ReasonFilesUnavailable
	text := "cannot get the files that step %[1]s left on %[2]s: %[3]s"
	if transfer.IsLost(cause) {
		reason = ci.ReasonFilesLost
		text = "the files that step %[1]s left on %[2]s are lost: %[3]s; run `slipway runs retry %[4]s`, which also repeats step %[1]s"
		if p.req.Scratch { // the debugged run need not have failed
			text = "the files that step %[1]s left on %[2]s are lost: %[3]s; to get them, run `slipway runs retry %[4]s --from %[1]s`"
		}
	}
	text = fmt.Sprintf(text, c.Step, c.Host, ci.Cut(cause.Error(), maxCause), p.remote.Run)
	result := ci.CacheResult{Path: p.spec.Path, Key: p.spec.Key, Name: c.Result.Name, Missing: c.Step, Warning: text}
	return &runtime.Problem{Reason: reason, Err: &missingFiles{result: result, text: text, cause: cause}}
}

// maxCause leaves space for the remedy in a message.
const maxCause = 150

// checkPlatform handles an ancestor that has left this cache on another platform, whose files the step does not get.
func (p *preparer) checkPlatform() error {
	own := cmp.Or(p.req.Platform, ci.DefaultPlatform)
	for _, c := range p.inherited {
		foreign := c.Platform != "" && c.Platform != own
		if !foreign || c.Result.Path != p.spec.Path {
			continue
		}
		text := fmt.Sprintf("step %s left this cache on %s, and this step runs on %s", c.Step, c.Platform, own)
		keys := caches.WithinLimits([]ci.CacheResult{c.Result, p.Result})
		sameCache := p.spec.Scope != "step" && keys[0].Key == keys[1].Key
		if p.spec.OwnCopy() && c.Result.Changed && sameCache {
			err := errors.New(text + "; give both steps the same tag arch, or add ${{ host.platform }} to the key if it needs none of those files")
			return &runtime.Problem{Reason: ci.ReasonInvalidPath, Err: err}
		}
		p.warn(p.tell, text+", so it starts without those files; give both steps the same tag arch")
	}
	return nil
}

// noteMissing keeps what an attempt lacks for its report, from Acquire until Release.
func (m *Manager) noteMissing(attempt ci.AttemptID, err error) {
	missing, ok := errors.AsType[*missingFiles](err)
	if ok {
		m.missing.Store(attempt, missing.result)
	}
}

func (m *Manager) missingOf(attempt ci.AttemptID) []ci.CacheResult {
	noted, _ := m.missing.Load(attempt)
	result, ok := noted.(ci.CacheResult)
	if !ok {
		return nil
	}
	return []ci.CacheResult{result}
}
