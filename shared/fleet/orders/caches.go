package orders

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// ListCaches lists a tenant's caches on a host.
var ListCaches = jsonKind[CacheQuery, CacheListing]("caches")

// RemoveCaches deletes the copies that the query's removals have outdated.
var RemoveCaches = Kind[CacheQuery, None]{"remove_caches", jsonRequest[CacheQuery](), noAnswer}

// MaxListedCaches limits the copies that one host lists.
const MaxListedCaches = 2000

// CacheQuery addresses a tenant's caches on a host.
type CacheQuery struct {
	Tenant   ci.TenantID
	Removals []ci.CacheRemoval // all of the tenant, oldest first
	// Match selects the copies to list: those that it covers.
	Match ci.CacheRemoval
}

// CacheListing has the copies on a host, the most recently used first.
type CacheListing struct {
	Copies []CacheCopy
	More   bool // MaxListedCaches has left some out
}

// CacheCopy is a cache on a host.
type CacheCopy struct {
	ID    string
	Key   string
	Trust string
	Scope string
	Repo  caches.Repo
	Bytes *int64 // nil until it has been measured
	Used  time.Time
	InUse bool
}

// Hosts pass cache versions and images to each other through the bucket and the registry, with these orders and calls.
var (
	// ExportCache makes a host upload a version or an image.
	ExportCache = jsonKind[caches.Transfer, caches.Location]("export_cache")
	// HandOverCaches makes a host upload all versions that steps may need. It fails until they are uploaded.
	HandOverCaches = Kind[None, None]{"hand_over_caches", noRequest, noAnswer}

	// LocateCache has another host export what an attempt inherits.
	LocateCache = Call[caches.Wanted, caches.Location]{"/caches/locate"}
	// ProposeCacheStart returns the first proposal of the run, from which all of its parallel steps start.
	ProposeCacheStart = Call[caches.Proposal, ci.InheritedCache]{"/caches/start"}
	// CacheNeeds returns which steps may still start from the versions of some producers.
	CacheNeeds = Call[[]caches.Producer, caches.Needs]{"/caches/needs"}
)
