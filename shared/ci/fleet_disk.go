package ci

import "time"

// DiskReport describes an agent's disk usage.
type DiskReport struct {
	FileSystems []FileSystem
	Kinds       []DiskKind
	Refuses     string   // why the agent declines new steps; empty if it accepts them
	Problems    []string // errors while measuring
}

// FileSystem is a file system that holds an agent's data, with its thresholds. Sizes are in bytes. As in df,
// percentages refer to the space available to unprivileged users.
type FileSystem struct {
	Path         string
	What         string // agent, docker, or both of them
	Size, Free   int64
	Used, Inodes float64 // percent
	Start        float64 // percentage at which eviction starts
	Hard         float64 // percentage at which recently used items are evicted too
	Refuse       float64 // percentage at which new steps are declined
	MinFree      int64   // free bytes below which new steps are declined
}

// DiskKind summarizes the items of one kind.
type DiskKind struct {
	Kind        string
	Items       int
	Bytes       int64
	Reclaimable int64     // bytes that can be evicted
	Oldest      time.Time // last use of the least recently used item; zero without items
}

// DiskEviction is an item that was evicted, or would be in a dry run.
type DiskEviction struct {
	Kind    string
	Name    string
	Bytes   int64
	Used    time.Time
	Problem string // why the eviction failed
}
