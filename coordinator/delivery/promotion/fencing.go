package promotion

import "github.com/slipway-ci/slipway/shared/ci"

// Fenced returns the definition with which a step runs. A step that deploys a promotion defaults to on_disconnect: stop,
// so that it has ended before its next attempt or the next deployment starts.
func Fenced(r *ci.Run, def *ci.Step) *ci.Step {
	p := r.Promotion()
	deploys := r.JobEnvironment(def.ID) != "" || (p != nil && p.Phase != string(Verifying))
	if !deploys || def.OnDisconnect != "" {
		return def
	}
	fenced := *def
	fenced.OnDisconnect = ci.DisconnectStop
	return &fenced
}
