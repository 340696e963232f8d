package links

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxLeftOut     = 100
	maxLeftOutName = 200
)

var leftOutName = lazyregexp.New(`^([\w-]+|[^/:,[:cntrl:]*]+\.ya?ml(:[\w-]+)?)$`)

// leaveOutOf returns the jobs that the link r leaves out. old is the link that it replaces, or nil.
func leaveOutOf(req LinkRequest, r, old *ci.Repo) ([]string, error) {
	if req.LeaveOut == nil {
		if old != nil && r.Actions {
			return old.LeaveOut, nil
		}
		return nil, nil
	}
	names := slices.Compact(slices.Sorted(slices.Values(*req.LeaveOut)))
	if len(names) > maxLeftOut {
		return nil, ci.FieldErrorf(ci.Invalid, "leave_out", "a link leaves out at most %d jobs or files", maxLeftOut)
	}
	for _, name := range names {
		if len(name) > maxLeftOutName || !leftOutName.MatchString(name) {
			return nil, ci.FieldErrorf(ci.Invalid, "leave_out",
				"cannot leave out %q: write a job's id, a file's name without its directory, or both, as in ci.yml:scan", ci.Cut(name, 80))
		}
	}
	if len(names) > 0 && !r.Actions {
		return nil, ci.FieldErrorf(ci.Invalid, "leave_out", "only a link that runs GitHub Actions workflows can leave out jobs; add --actions")
	}
	return names, nil
}
