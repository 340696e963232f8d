package provider

import (
	"slices"
	"sync"
)

// reference names what resources depend on: a tenant, a pool, a tenant's links or the environments.
type reference string

// allEnvironments is one reference, because environments compete for domains and reserved pools.
const allEnvironments reference = "environments"

// allGates has the changes of all resources that can drop a gate.
const allGates reference = "gates"

func tenantRef(name string) reference { return reference("tenant " + name) }

func poolRef(name string) reference { return reference("pool " + name) }

func linksRef(tenant string) reference { return reference("links of " + tenant) }

// ledger remembers what Terraform has planned so far, because it asks about one resource at a time.
// It plans a resource after those that it refers to, and destroyed resources in any order.
type ledger struct {
	mu      sync.Mutex
	pending map[reference][]assumption
	facts   map[fact]bool
}

// assumption is the planned changes that lead to an object, in order.
type assumption struct {
	// steps has the changes of each resource, which other assumptions share.
	steps []*changes
	// inexact is set if one of the resources has a value that is unknown until the apply.
	inexact bool
}

func (a *assumption) merge(other assumption) {
	a.inexact = a.inexact || other.inexact
	for _, step := range other.steps {
		if !slices.Contains(a.steps, step) {
			a.steps = append(a.steps, step)
		}
	}
}

func (a *assumption) changes() (all changes) {
	for _, step := range a.steps {
		all = append(all, *step...)
	}
	return all
}

// assume returns the changes that were planned for needs. It adds own to those of provides, unless that is empty.
// Of two concurrent resources, one therefore sees the other.
func (l *ledger) assume(needs []reference, provides reference, own assumption) assumption {
	l.mu.Lock()
	defer l.mu.Unlock()
	var earlier assumption
	for _, ref := range needs {
		for _, a := range l.pending[ref] {
			earlier.merge(a)
		}
	}
	if provides == "" {
		return earlier
	}
	var complete assumption
	complete.merge(earlier)
	complete.merge(own)
	if l.pending == nil {
		l.pending = map[reference][]assumption{}
	}
	l.pending[provides] = append(l.pending[provides], complete)
	return earlier
}

// fact is what a resource does with an object.
type fact struct {
	action action
	object string
}

type action int

const (
	creates action = iota
	keeps
	destroys
	// holds and releases are about a reference, which cannot be removed while it is held.
	holds
	releases
)

// conflicts records an action on an object, and reports whether another resource has the opposite one.
// Whichever of the two is planned later fails.
func (l *ledger) conflicts(object string, own, opposite action) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	found := l.facts[fact{opposite, object}]
	if l.facts == nil {
		l.facts = map[fact]bool{}
	}
	l.facts[fact{own, object}] = true
	return found
}
