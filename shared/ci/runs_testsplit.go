package ci

// TestSplit is the plan by which the shards of a step divide a list of tests. It identifies the
// list by a digest, so that a retry needs nothing but the run and its own copy of the list.
type TestSplit struct {
	// Digest is of the sorted names, and Tests is their number.
	Digest string
	Tests  int
	// Shards has the shard of each name in that order, in as few bits as the shard count needs.
	Shards []byte
	// Timed is how many tests had a duration in the reports of the runs in From.
	Timed int     `json:",omitempty"`
	From  []RunID `json:",omitempty"`
	// Millis is the expected duration of each shard. It is empty if no test had a duration.
	Millis []int64 `json:",omitempty"`
	// Note says why no test had a duration.
	Note string `json:",omitempty"`
	// Tracked is set if the names were sent to the bucket and attempts record TookShare, so that the plan can be compared with its outcome.
	Tracked bool `json:",omitempty"`
}
