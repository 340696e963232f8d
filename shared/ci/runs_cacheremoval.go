package ci

// CacheRemoval records that a user has removed some of a tenant's caches. Steps that are assigned
// afterwards use new directories and objects for those keys, so neither a host that was offline
// nor a step that was running can bring the old contents back.
type CacheRemoval struct {
	Key    string
	Prefix bool   `json:",omitempty"` // it covers every key that starts with Key
	Trust  string `json:",omitempty"` // a result of Trust.String; empty covers all levels
	// Generation is greater than that of the tenant's earlier removals.
	Generation int64
	// RepoIDs limits it to one repository. It has the IDs of that repository's caches, separated by spaces.
	RepoIDs string `json:",omitempty"`
}
