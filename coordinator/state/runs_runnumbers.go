package state

import (
	"cmp"
	"math"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// MaxNumberedWorkflows is how many workflow names of one tenant have numbered runs. A counter
// is never deleted, because its numbers would be reused. Runs of further names get no number.
const MaxNumberedWorkflows = 10_000

// runCounter is the last number given to a run of a workflow name. Repositories that use the
// same name share it, so that a name such as ci#12 means one run of the tenant.
type runCounter struct {
	Tenant   ci.TenantID
	Workflow string
	Last     int
}

func (c *runCounter) key() string { return join(string(c.Tenant), c.Workflow) }

var runCounterTable = register(tableSpec[string, *runCounter]{
	name: "runcounter", field: func(t *tables) **table[string, *runCounter] { return &t.runCounters },
	less: cmp.Less[string], key: (*runCounter).key,
})

// nextRunNumber takes the next number of a workflow, or returns 0 if there is none.
func (t *tables) nextRunNumber(tenant ci.TenantID, workflow string) int {
	next := &runCounter{Tenant: tenant, Workflow: workflow, Last: 1}
	if old, ok := t.runCounters.get(next.key()); ok {
		if old.Last == math.MaxInt32 {
			return 0
		}
		next.Last = old.Last + 1
	} else if t.countRunCounters(tenant) >= MaxNumberedWorkflows {
		return 0
	}
	t.runCounters.put(next.key(), next)
	return next.Last
}

func (t *tables) countRunCounters(tenant ci.TenantID) (n int) {
	prefix := join(string(tenant), "")
	t.runCounters.ascend(prefix, func(key string, _ *runCounter) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		n++
		return true
	})
	return n
}

// keepRunCounters keeps a restored snapshot from reusing the numbers that were given since it was taken.
func (t *tables) keepRunCounters(current *tables) {
	current.runCounters.scan(func(key string, c *runCounter) bool {
		if restored, ok := t.runCounters.get(key); !ok || restored.Last < c.Last {
			t.runCounters.put(key, c)
		}
		return true
	})
}
