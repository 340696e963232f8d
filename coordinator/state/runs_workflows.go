package state

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"reflect"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The bounds of a packed workflow.
const (
	maxParts    = 64
	maxWorkflow = 32 << 20 // bytes of a workflow before packing
)

// workflowRow is a stored workflow, whose parts may be incomplete.
type workflowRow struct {
	Hash     string
	Parts    [][]byte
	At       ci.ClusterTime // when a part last arrived or Runs last changed
	Runs     int            // how many runs use it
	Workflow *ci.Workflow   `cbor:"-"` // nil until all parts are there
	size     int            // of the workflow before packing
}

// HashWorkflow returns the same hash as PackWorkflow without compressing, so that callers can cheaply check whether
// the workflow is stored.
func HashWorkflow(w *ci.Workflow) (string, error) {
	_, hash, err := encodeWorkflow(w)
	return hash, err
}

func encodeWorkflow(w *ci.Workflow) (plain []byte, hash string, err error) {
	plain, err = encMode.Marshal(w)
	if err != nil {
		return nil, "", fmt.Errorf("cannot encode workflow %s: %w", w.Name, err)
	}
	if len(plain) > maxWorkflow {
		return nil, "", ci.Errorf(ci.Invalid, "cannot store workflow %s: it has %d bytes, the limit is %d", w.Name, len(plain), maxWorkflow)
	}
	sum := sha256.Sum256(plain)
	return plain, hex.EncodeToString(sum[:]), nil
}

// PackWorkflow encodes a workflow for the log. It returns the hash for CreateRun, and the parts, which must be
// proposed before it in any order.
func PackWorkflow(w *ci.Workflow) (hash string, parts []PutWorkflow, err error) {
	plain, hash, err := encodeWorkflow(w)
	if err != nil {
		return "", nil, err
	}
	packed, err := pack(plain)
	if err != nil {
		return "", nil, fmt.Errorf("cannot pack workflow %s: %w", w.Name, err)
	}
	if len(packed) > maxParts {
		return "", nil, ci.Errorf(ci.Invalid, "cannot store workflow %s: it takes %d parts of %d bytes packed, the limit is %d", w.Name, len(packed), maxPart, maxParts)
	}
	level := contentLevel(reflect.ValueOf(w))
	for i, data := range packed {
		parts = append(parts, PutWorkflow{Hash: hash, Part: i, Parts: len(packed), Data: data, Level: level})
	}
	return hash, parts, nil
}

// unpackWorkflow is the inverse of PackWorkflow.
func unpackWorkflow(hash string, parts [][]byte) (w *ci.Workflow, size int, err error) {
	plain, err := unpack(parts, maxWorkflow)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot unpack workflow %s: %w", hash, err)
	}
	sum := sha256.Sum256(plain)
	if hex.EncodeToString(sum[:]) != hash {
		return nil, 0, fmt.Errorf("cannot unpack workflow %s: its content has another hash", hash)
	}
	w = new(ci.Workflow)
	if err := decMode.Unmarshal(plain, w); err != nil {
		return nil, 0, fmt.Errorf("cannot decode workflow %s: %w", hash, err)
	}
	return w, len(plain), nil
}

func (o *PutWorkflow) apply(x *tx) error {
	if err := checkID("workflow", o.Hash); err != nil {
		return err
	}
	if o.Parts < 1 || o.Parts > maxParts || o.Part < 0 || o.Part >= o.Parts || len(o.Data) > maxPart {
		return ci.Errorf(ci.Invalid, "cannot store part %d of %d with %d bytes of workflow %s", o.Part, o.Parts, len(o.Data), o.Hash)
	}
	row := workflowRow{Hash: o.Hash, Parts: make([][]byte, o.Parts)}
	if old, ok := x.t.workflows.get(o.Hash); ok {
		if old.Workflow != nil || len(old.Parts) == o.Parts {
			row = *old
		}
	}
	row.At = x.stamp.Cluster
	if row.Workflow == nil {
		row.Parts = append([][]byte(nil), row.Parts...)
		row.Parts[o.Part] = o.Data
		if hasAllParts(row.Parts) {
			w, size, err := unpackWorkflow(o.Hash, row.Parts)
			x.noteDecodeError(err)
			if err == nil {
				err = checkWorkflow(w)
			}
			if err != nil {
				return ci.Errorf(ci.Invalid, "%w", err)
			}
			row.Workflow, row.size = w, size
		}
	}
	x.t.workflows.put(o.Hash, &row)
	return nil
}

func (o *DropWorkflows) apply(x *tx) error {
	for _, hash := range o.Hashes {
		if w, ok := x.t.workflows.get(hash); ok && w.Runs == 0 {
			x.t.workflows.delete(hash)
		}
	}
	return nil
}

// IdleWorkflows returns the hashes of the unused workflows to drop, oldest first, so that the remaining unused ones
// take at most limit bytes.
func (v *View) IdleWorkflows(limit int) (hashes []string) {
	var idle []*workflowRow
	v.t.workflows.indexes[idleByAge].ascend("", func(s string) bool {
		w, _ := v.t.workflows.get(split(s)[1])
		idle = append(idle, w)
		limit -= w.bytes()
		return true
	})
	for _, w := range idle {
		if limit >= 0 {
			break
		}
		hashes = append(hashes, w.Hash)
		limit += w.bytes()
	}
	return hashes
}

// bytes estimates the workflow's memory.
func (w *workflowRow) bytes() int {
	n := w.size
	for _, p := range w.Parts {
		n += len(p)
	}
	return n
}

// checkWorkflow checks only the invariants that this package relies on. The parser validates the rest.
func checkWorkflow(w *ci.Workflow) error {
	if len(w.Steps) == 0 {
		return fmt.Errorf("workflow %s has no steps", w.Name)
	}
	indexOf := make(map[string]int, len(w.Steps))
	for i := range w.Steps {
		id := w.Steps[i].ID
		if err := checkID("step", id); err != nil {
			return err
		}
		if _, twice := indexOf[id]; twice {
			return fmt.Errorf("workflow %s has two steps %s", w.Name, id)
		}
		indexOf[id] = i
	}
	for i := range w.Steps {
		for _, n := range w.Steps[i].Needs {
			j, ok := indexOf[n]
			if !ok {
				return fmt.Errorf("step %s needs %s, which does not exist", w.Steps[i].ID, n)
			}
			if w.Steps[j].Finally && !w.Steps[i].Finally {
				return fmt.Errorf("step %s needs %s, which only runs at the end", w.Steps[i].ID, n)
			}
		}
	}
	return checkAcyclic(w, indexOf)
}

// checkAcyclic refuses steps that wait for each other: their run would never end.
func checkAcyclic(w *ci.Workflow, indexOf map[string]int) error {
	left := make([]int, len(w.Steps)) // needs not done yet
	follow := make([][]int, len(w.Steps))
	var ready []int
	for i := range w.Steps {
		left[i] = len(w.Steps[i].Needs)
		for _, n := range w.Steps[i].Needs {
			follow[indexOf[n]] = append(follow[indexOf[n]], i)
		}
		if left[i] == 0 {
			ready = append(ready, i)
		}
	}
	done := 0
	for ; len(ready) > 0; done++ {
		i := ready[len(ready)-1]
		ready = ready[:len(ready)-1]
		for _, j := range follow[i] {
			if left[j]--; left[j] == 0 {
				ready = append(ready, j)
			}
		}
	}
	if done < len(w.Steps) {
		return fmt.Errorf("workflow %s has steps that need each other", w.Name)
	}
	return nil
}

// useWorkflow adds n to a workflow's reference count.
func (t *tables) useWorkflow(hash string, n int, now ci.ClusterTime) {
	old, ok := t.workflows.get(hash)
	if !ok {
		panic("no workflow " + hash) // the caller has checked that it exists
	}
	row := *old
	row.Runs += n
	row.At = now
	t.workflows.put(hash, &row)
}
