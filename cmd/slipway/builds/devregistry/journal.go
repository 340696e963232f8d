package devregistry

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
)

// entry is one change: a manifest was put under a reference, or taken away.
type entry struct {
	Repo     string `json:"repo"`
	Ref      string `json:"ref"` // tag or digest
	Type     string `json:"type,omitempty"`
	Manifest []byte `json:"manifest,omitempty"`
	Deleted  bool   `json:"deleted,omitempty"`
}

// readEntries reads a journal, which has one JSON object a line. A last line that a crash has cut short was never
// acknowledged, and is dropped. Any other bad line is an error.
func readEntries(path string) ([]entry, error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var entries []entry
	lines := bufio.NewReader(f)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return entries, nil // line is empty, or cut short
		}
		if err != nil {
			return nil, err
		}
		var e entry
		if err := json.Unmarshal(bytes.TrimSpace(line), &e); err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
}

// compact drops what a later entry undoes. A manifest stays reachable by its
// digest when its tag moves on. A digest keeps its first place, since an index
// is refused unless the manifests it names came before it; a tag takes its
// last one, for the same reason.
func compact(entries []entry) []entry {
	type place struct{ repo, ref string }
	var all []entry
	at := map[place]int{} // in all, of what is there at the moment
	put := func(e entry, ref string, move bool) {
		old, there := at[place{e.Repo, ref}]
		if there && !move {
			return
		}
		if there {
			all[old].Deleted = true
		}
		e.Ref = ref
		all = append(all, e)
		at[place{e.Repo, ref}] = len(all) - 1
	}
	for _, e := range entries {
		if e.Deleted {
			if old, there := at[place{e.Repo, e.Ref}]; there {
				all[old].Deleted = true
				delete(at, place{e.Repo, e.Ref})
			}
			continue
		}
		sum := sha256.Sum256(e.Manifest)
		digest := "sha256:" + hex.EncodeToString(sum[:])
		put(e, digest, false)
		if e.Ref != digest {
			put(e, e.Ref, true)
		}
	}
	return slices.DeleteFunc(all, func(e entry) bool { return e.Deleted })
}
