package ci

// The values of CacheSpec.Mode.
const (
	CacheShared    = "shared"
	CacheExclusive = "exclusive"
	CacheSnapshot  = "snapshot"
)

// OwnCopy reports whether each step has a working copy of the cache to itself.
func (c CacheSpec) OwnCopy() bool { return c.Mode == CacheSnapshot || c.Mode == CacheExclusive }

// CacheResult says what an attempt started with in a directory cache, and what it left there for its dependents.
// An attempt that has left nothing, as after a kill, has neither Version nor Lost.
type CacheResult struct {
	Path string `json:",omitempty"`
	Key  string `json:",omitempty"` // a long key is truncated
	// Origin names the steps and hosts from which the files came, for users. It is empty after an empty start.
	Origin  string `json:",omitempty"`
	Warning string `json:",omitempty"`

	// Scope and Name are digests that identify the cache's scope, and its key in that scope.
	Scope      string `json:",omitempty"`
	Name       string `json:",omitempty"`
	Generation int64  `json:",omitempty"` // see CacheRemoval
	Version    string `json:",omitempty"`
	Lost       string `json:",omitempty"` // why the version could not be stored
	// Missing is the step whose version the attempt could not get. Name is then that version's.
	Missing string `json:",omitempty"`

	// Changed means that the version has writes of this run.
	Changed bool `json:",omitempty"`
	// Replaces means that the version is a new one, and includes those of the step's ancestors.
	Replaces bool `json:",omitempty"`
	// Restored means that the version is still that of another key.
	Restored bool `json:",omitempty"`
	// Provisional means that the version may be incomplete, so that it and its successors serve only this run.
	Provisional bool `json:",omitempty"`
	// Immovable means that the version is too large for a transfer to another host.
	Immovable bool `json:",omitempty"`
	// Latest is set for a workspace. It is the host's time of the commit, or that of a slightly later file, in Unix nanoseconds.
	Latest int64 `json:",omitempty"`
	// Masked is set for a workspace whose files may contain a secret or a value of `slipway step mask`.
	Masked bool `json:",omitempty" level:"10" optional:"true"`
}

// LacksCacheResults reports whether an attempt of a step has used caches without naming their versions, as before 0.7.0.
func (a *Attempt) LacksCacheResults(step *Step) bool {
	return len(step.Caches) > 0 && len(a.Caches) == 0 && a.Exited && a.Reused == nil
}

// Inheritance is what the ancestors of a step have left for it.
type Inheritance struct {
	Run RunID // of the ancestors
	// Writers are the ancestors' attempts, in the order in which their changes apply.
	Writers []AttemptID `json:",omitempty"`
	// Caches has the versions that no other replaces, in that order.
	Caches []InheritedCache `json:",omitempty"`
	// Images has the image names that the ancestors have set or removed.
	Images []InheritedImage `json:",omitempty"`
	// KnowsImages is always set in an assignment, because an agent of 0.8.0 ignores Images without it.
	KnowsImages bool `json:",omitempty"`
	// Followed means that other steps depend on this one.
	Followed bool `json:",omitempty"`
	// Merged means that one of them combines this step's changes with those of a parallel step.
	Merged bool `json:",omitempty"`
	// OlderAgents is retired.
	OlderAgents bool `json:",omitempty"`
	// Workspace is the encoded WorkspacePlan of a step whose workspace is not fresh.
	Workspace []byte `json:",omitempty"`
}

// InheritedCache is a version that an ancestor has left.
type InheritedCache struct {
	// Result has only a Path if the step ran on an agent older than 0.7.0.
	Result CacheResult
	Step   string
	Host   string `json:",omitempty"`
	// Agents have had the version.
	Agents []AgentID `json:",omitempty"`
	// Platform is that of the step's host.
	Platform string `json:",omitempty"`
}
