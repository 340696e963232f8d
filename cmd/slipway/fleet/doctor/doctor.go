// Package doctor looks at a host: whether it has what an agent, a coordinator or a fleet
// of one machine needs, and what to do where it has not.
package doctor

import "fmt"

// State is how bad a finding is.
type State string

// The states of findings. With a warning slipway runs, but something is missing.
const (
	OK   State = "ok"
	Warn State = "warn"
	Fail State = "fail"
)

// Finding is what one check has found.
type Finding struct {
	Check string `json:"check"`
	State State  `json:"state"`
	Found string `json:"found"`
	Do    string `json:"do,omitempty"` // what to do about it
}

func ok(check, format string, args ...any) Finding {
	return Finding{Check: check, State: OK, Found: fmt.Sprintf(format, args...)}
}

// bad is a finding with something to do.
func bad(check string, state State, do, format string, args ...any) Finding {
	return Finding{Check: check, State: state, Found: fmt.Sprintf(format, args...), Do: do}
}

// Failed reports whether any check failed.
func Failed(all []Finding) bool {
	for _, f := range all {
		if f.State == Fail {
			return true
		}
	}
	return false
}
