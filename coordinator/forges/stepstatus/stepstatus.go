// Package stepstatus names the commit statuses of steps. All other statuses of Slipway start with
// "slipway/", so no step id or file name can make a step's status replace one of them.
package stepstatus

import "strings"

const prefix = "slipway-step/"

// Name returns the name of a step's status. check is that of its run's, "slipway/PATH (EVENT)".
func Name(check, step string) string {
	rest := strings.TrimPrefix(check, "slipway/")
	event := strings.LastIndex(rest, " (")
	if event < 0 {
		event = len(rest)
	}
	return prefix + rest[:event] + "/" + step + rest[event:]
}

// Is reports whether a status is a step's. GitHub ignores the case of names.
func Is(name string) bool { return strings.HasPrefix(strings.ToLower(name), prefix) }
