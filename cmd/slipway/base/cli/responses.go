package cli

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

// responses is what a command's responses have said about themselves.
type responses struct {
	stale atomic.Bool // of the last one
	// Whether a setting has changed, a setting was already in effect, and any other call may have changed something.
	changed, unchanged, other atomic.Bool
}

func (r *responses) observe(message any, stale bool) {
	r.stale.Store(stale)
	changed, isSetting := rpc.Changed(message)
	switch {
	case isSetting && changed:
		r.changed.Store(true)
	case isSetting:
		r.unchanged.Store(true)
	case !answersRead(message):
		r.other.Store(true)
	}
}

func answersRead(message any) bool {
	response, _ := message.(proto.Message)
	name := string(proto.MessageName(response).Name())
	return strings.HasPrefix(name, "Get") || strings.HasPrefix(name, "List")
}

// outcome reports whether a command's settings have changed anything. It accepts nil.
func (r *responses) outcome() (changed, known bool) {
	if r == nil {
		return false, false
	}
	if r.changed.Load() {
		return true, true
	}
	return false, r.unchanged.Load() && !r.other.Load()
}

// withOutcome sets the key "changed" in the compact JSON object that a command prints after its settings.
func (r *responses) withOutcome(object []byte) []byte {
	changed, known := r.outcome()
	if !known {
		return object
	}
	fields := bytes.TrimSuffix(object, []byte("}"))
	// A response's own field is its last, and covers only one of the command's calls.
	for _, own := range []string{`"changed":true`, `"changed":false`, ","} {
		fields = bytes.TrimSuffix(fields, []byte(own))
	}
	if len(fields) > 1 {
		fields = append(fields, ',')
	}
	return fmt.Appendf(fields, `"changed":%t}`, changed)
}

// PrintNotes qualifies the output of a command that has succeeded.
func (env *Env) PrintNotes() {
	if env.responses == nil || env.Quiet {
		return
	}
	changed, known := env.responses.outcome()
	if known && !changed && env.Output == "table" {
		fmt.Fprintln(env.Err, "unchanged: the cluster already had this setting")
	}
	if env.responses.stale.Load() {
		fmt.Fprintln(env.Err, "warning: the coordinator cannot reach a leader, so this answer may be outdated")
	}
}
