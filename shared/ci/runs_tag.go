package ci

// RunTag is the digest that an image's tag means in a run.
type RunTag struct {
	// Name is the tag, as runimage.Name spells it.
	Name string
	// Trust is that of the step that has resolved it. The cluster's registry answers each level differently.
	Trust Trust `json:",omitempty"`
	// Digest is empty while the holder of Claim resolves the tag.
	Digest string `json:",omitempty"`
	// Outdated says why the registry has not confirmed the digest, if it is only the last known one.
	Outdated string `json:",omitempty"`

	Claim   string      `json:",omitempty"`
	Claimed ClusterTime `json:",omitempty"`
}

// TagIndex returns the position in Tags of the entry that serves a step of a trust level, or -1.
// A less trusted step never chooses the image of a more trusted one.
func (r *Run) TagIndex(name string, reader Trust) int {
	for i, tag := range r.Tags {
		serves := tag.Trust == reader || tag.Trust == TrustProtected || reader == TrustUntrusted
		if tag.Name == name && serves {
			return i
		}
	}
	return -1
}
