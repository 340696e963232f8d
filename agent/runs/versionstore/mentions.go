package versionstore

import (
	"bytes"
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// Tools write the absolute path of their workspace into files, as in a virtualenv's scripts. Each entry therefore
// lists the workspaces that it mentions, and a version lists those of all its entries.

// mentionSeparator ends each path in content.mentions.
const mentionSeparator = "\x00"

// mentionFinder finds workspaces in a file that it reads in chunks.
type mentionFinder struct {
	// byRoot groups the workspaces by a common prefix, so that many of them cost one search.
	byRoot  map[string][]string
	longest int
	tail    []byte // the end of what has been read, in which a path may begin
	found   []string
}

func newMentionFinder(workspaces []string) *mentionFinder {
	f := &mentionFinder{byRoot: map[string][]string{}}
	for _, workspace := range workspaces {
		root := filepath.Dir(filepath.Dir(workspace))
		f.byRoot[root] = append(f.byRoot[root], workspace)
		f.longest = max(f.longest, len(workspace))
	}
	return f
}

func (f *mentionFinder) read(chunk []byte) {
	f.search(chunk)
	if len(f.tail) > 0 {
		f.search(append(f.tail, chunk[:min(len(chunk), f.longest)]...))
	}
	f.tail = append(f.tail[:0], chunk[max(len(chunk)-f.longest, 0):]...)
}

func (f *mentionFinder) search(text []byte) {
	for root, workspaces := range f.byRoot {
		rest := text
		for {
			at := bytes.Index(rest, []byte(root))
			if at < 0 {
				break
			}
			for _, workspace := range workspaces {
				if bytes.HasPrefix(rest[at:], []byte(workspace)) && !slices.Contains(f.found, workspace) {
					f.found = append(f.found, workspace)
				}
			}
			rest = rest[at+len(root):]
		}
	}
}

// finish returns the value of content.mentions for what has been read, and starts the next file.
func (f *mentionFinder) finish() (mentions string) {
	for _, workspace := range f.found {
		if len(mentions)+len(workspace) < maxPath {
			mentions += workspace + mentionSeparator
		}
	}
	f.found = f.found[:0]
	f.tail = f.tail[:0]
	return mentions
}

// mentioned maps each workspace to the modification time of the oldest entry that mentions it.
type mentioned map[string]int64

func (m mentioned) add(e *entry) {
	for rest := e.mentions; rest != ""; {
		var workspace string
		workspace, rest, _ = strings.Cut(rest, mentionSeparator)
		oldest, known := m[workspace]
		if !known || e.modified < oldest {
			m[workspace] = e.modified
		}
	}
}

// MaxWorkspaces limits Version.Workspaces.
const MaxWorkspaces = 32

// oldestFirst prefers the workspace that installed the files to those that have only added their logs and bytecode.
func (m mentioned) oldestFirst() []string {
	sorted := slices.SortedFunc(maps.Keys(m), func(a, b string) int { return cmp.Or(cmp.Compare(m[a], m[b]), cmp.Compare(a, b)) })
	return sorted[:min(len(sorted), MaxWorkspaces)]
}
