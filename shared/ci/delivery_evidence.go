package ci

// FilteredStep describes a step with if_changed.
type FilteredStep struct {
	// Definition is a hash of the step's definition. A pass counts only for the same one.
	Definition string
	// MissingSecrets are those of the attempt that passed, separated by spaces.
	MissingSecrets string `json:",omitempty"`
	// NoWork marks a trigger step whose pass did no work on the commit.
	NoWork bool `json:",omitempty"`
	// Unproven marks a step that runs although no changed file matches, because it has not passed with these files.
	Unproven bool `json:",omitempty"`
}

// EvidenceGap says what the child run of a trigger step does not show about the parent's commit.
type EvidenceGap struct {
	// NoWork says why the step does not count as work on the commit. Other steps may.
	NoWork string `json:",omitempty"`
	// Missing says which work was left out. The parent is then no evidence, whatever its other steps did.
	Missing string `json:",omitempty"`
}
