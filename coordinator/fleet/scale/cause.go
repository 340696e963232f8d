package scale

import "strings"

// Cause identifies those reasons of a change that later decisions depend on. Its values are stored.
type Cause string

// The causes. Any other change has none.
const (
	Used         Cause = "used"          // a single-use host drains because it has a step
	AboveMaximum Cause = "above_maximum" // a host drains because its group's maximum was lowered
	ForInstances Cause = "for_instances" // a host is requested for the instances of a Stranded one
)

// A host that was stored below log level 8 has only its reason, so these texts must not change.
const (
	UsedReason    = "it is single-use, and has taken its step"
	maximumReason = "the maximum is "
)

// Has reports whether a host is in its state for a cause.
func (h *Host) Has(cause Cause) bool {
	switch {
	case h.Cause != "":
		return h.Cause == cause
	case h.Reason == UsedReason:
		return cause == Used
	}
	return cause == AboveMaximum && strings.HasPrefix(h.Reason, maximumReason)
}

// Because returns the change with a cause.
func (c Change) Because(cause Cause) Change {
	c.Cause = cause
	return c
}
