package ci

import "time"

// DiskReport is what takes room on an agent's disks.
type DiskReport struct {
	FileSystems []FileSystem
	Kinds       []DiskKind
	Refuses     string   // why no new step is taken; empty when one is
	Problems    []string // what could not be looked at
}

// FileSystem is a disk that an agent's things lie on, and its marks. Sizes are
// in bytes; percentages are of what an ordinary user may fill, as df has them.
type FileSystem struct {
	Path         string
	What         string // agent, docker, or both of them
	Size, Free   int64
	Used, Inodes float64 // percent
	Start        float64 // percent from which on room is made
	Hard         float64 // percent from which on also of what was used lately
	Refuse       float64 // percent from which on no new step is taken
	MinFree      int64   // with less no new step is taken
}

// DiskKind sums up the things of one kind.
type DiskKind struct {
	Kind        string
	Items       int
	Bytes       int64
	Reclaimable int64     // bytes that may go
	Oldest      time.Time // last use of what was not used for longest; zero without any
}

// DiskEviction is one thing that went, or would go.
type DiskEviction struct {
	Kind    string
	Name    string
	Bytes   int64
	Used    time.Time
	Problem string // why it did not go
}
