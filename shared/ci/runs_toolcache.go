package ci

// CacheTools lists the values of tool_cache.
func CacheTools() []string { return []string{"bazel", "go", "gradle", "nx", "sccache", "turbo"} }

// ToolCacheScope is the part of a tool's cache that the runs of one repository and trust level write.
type ToolCacheScope struct {
	Trust      string // a result of Trust.String
	Generation int64  // see CacheRemoval
	// PublicKey names the scope and verifies its entries. It is an Ed25519 key, so a reader cannot sign.
	PublicKey []byte
}

// ToolCacheGrant is an attempt's access to the cache of one tool.
type ToolCacheGrant struct {
	Tool string
	// Owner names the repository in listings.
	Owner string
	// Step identifies the step across runs. The entries that it used last time are read ahead.
	Step string
	Read []ToolCacheScope
	// Write receives the attempt's entries, and Seed is its private key. Without a Seed, the attempt writes nothing.
	Write ToolCacheScope
	Seed  []byte
}

// ToolCacheUse counts what an attempt did with the cache of one tool.
type ToolCacheUse struct {
	Tool         string
	Hits, Misses int64
	// HitBytes is the size of the hits.
	HitBytes int64
	// Downloaded and Uploaded are the compressed bytes from and to the bucket.
	Downloaded, Uploaded int64
}
