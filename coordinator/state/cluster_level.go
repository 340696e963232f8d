package state

import (
	"reflect"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Level is the newest log level that this binary can read, in the log and in
// snapshots. The first change to the stored schema after a release raises it.
const Level = 10

// BaseLevel is the previous release's Level. A cluster is raised to it before this binary proposes anything else, so only
// the fields of later levels have a tag. Ops still apply at the lower levels, because old logs must replay unchanged.
const BaseLevel = 9

// levels maps an op's name to the level that introduced it. Ops of level 0 are omitted.
var levels = map[string]int{
	"agent.leave":    1,
	"audit.archive":  1,
	"keys.advance":   1,
	"keys.rotate":    1,
	"run.archive":    1,
	"run.restore":    1,
	"upgrade.agent":  1,
	"upgrade.cancel": 1,
	"upgrade.start":  1,
	"workflow.drop":  2,
}

// addOp registers an op and the level that introduced it. Call it from an init
// function in the op's own file.
func addOp[T any, P interface {
	*T
	Op
}](level int) {
	name := P(new(T)).Name()
	if opFactories[name] != nil {
		panic("op " + name + " is registered twice")
	}
	opFactories[name] = func() Op { return P(new(T)) }
	levels[name] = level
}

// Needs returns the level that all members must have before op may be proposed:
// the highest of the op's own level and those of the fields that it uses.
func Needs(op Op) int {
	need := max(levels[op.Name()], contentLevel(reflect.ValueOf(op)))
	switch o := op.(type) {
	case *PutWorkflow:
		return max(need, o.Level)
	case *RestoreRun:
		return max(need, o.Level)
	}
	return need
}

// Prefers returns the level from which an op has all its events and effects, or 0 if that is the level that it needs.
// The op is also valid below that level, so a cluster that cannot be raised applies it without them.
func Prefers(op Op) int {
	preferring, ok := op.(interface{ PreferredLevel() int })
	if !ok {
		return 0
	}
	return preferring.PreferredLevel()
}

// RaiseLevel raises the cluster's log level, which admits that level's ops and fields to the log. The level never
// decreases. The proposer must have checked that every member supports it. Version is the release that an outdated
// binary tells its operator to install.
type RaiseLevel struct {
	Level   int
	Version string
}

// Name returns "cluster.level".
func (*RaiseLevel) Name() string { return "cluster.level" }

func (o *RaiseLevel) apply(x *tx) error {
	if o.Level > x.t.level.Level {
		x.t.level = *o
	}
	return nil
}

// readable returns an error if the level is newer than this binary supports.
func (o *RaiseLevel) readable() error {
	if o.Level <= Level {
		return nil
	}
	return ci.Errorf(ci.Unsupported,
		"the cluster uses features of slipway %s (level %d), and this binary is older (level %d): start slipway %s or a later one here", o.Version, o.Level, Level, o.Version)
}

// Level returns the cluster's log level.
func (v *View) Level() int { return v.t.level.Level }
