package caches

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The kinds of the agent orders. Both take a Query in JSON.
const (
	// ListOrder is answered with a Listing.
	ListOrder = "caches"
	// RemoveOrder deletes the copies that the query's removals have outdated.
	RemoveOrder = "remove_caches"
)

// MaxListed is the most copies that one host lists.
const MaxListed = 2000

// Query addresses a tenant's caches on a host.
type Query struct {
	Tenant   ci.TenantID
	Removals []ci.CacheRemoval // all of the tenant, oldest first
	// Match selects the copies to list: those that it covers.
	Match ci.CacheRemoval
}

// Listing has the copies on a host, the most recently used first.
type Listing struct {
	Copies []Copy
	More   bool // MaxListed has left some out
}

// Copy is a cache on a host.
type Copy struct {
	ID    string
	Key   string
	Trust string
	Scope string
	Repo  Repo
	Bytes *int64 // nil until it has been measured
	Used  time.Time
	InUse bool
}
