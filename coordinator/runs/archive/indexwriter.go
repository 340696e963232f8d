package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

const (
	// A new segment absorbs each predecessor that has at most minSegment entries, or mergeFactor times its own.
	// So the number of segments, and of the rewrites of an entry, grows with the logarithm of the entries.
	minSegment  = 256
	mergeFactor = 4
	// maxSegment bounds the entries that one write holds in memory.
	maxSegment = 1 << 16
)

// indexWriter adds segments to the index. Only the leader uses it. It is safe for concurrent use.
type indexWriter struct {
	mu       sync.Mutex
	term     string // in which it has read the index
	head     head
	sequence int
	// resets counts how often it has started again, which makes a check that is in progress void.
	resets int
}

// open continues the newest index in the bucket, once in each term. The caller holds mu.
func (w *indexWriter) open(ctx context.Context, a *Archive) error {
	term := a.Term(ctx)
	if w.term == term {
		return nil
	}
	names, err := a.segmentNames(ctx)
	if err != nil {
		return err
	}
	w.reset()
	for _, name := range slices.Backward(names) {
		var sequence int
		_, err := fmt.Sscanf(name, "%d_", &sequence)
		if err != nil {
			continue
		}
		w.sequence = max(w.sequence, sequence)
		latest, err := a.segment(ctx, name)
		if err == nil {
			w.head.Segments = latest.Segments
			break
		}
		if !errors.Is(err, errNoIndex) {
			return err
		}
	}
	w.term = term
	return nil
}

func (w *indexWriter) reset() {
	w.head = head{}
	w.resets++
}

// add returns once the entries are in the index.
func (w *indexWriter) add(ctx context.Context, a *Archive, entries []entry) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.open(ctx, a)
	if err != nil {
		return err
	}
	err = w.write(ctx, a, entries, w.head.Complete)
	if errors.Is(err, errNoIndex) {
		w.reset()
		err = w.write(ctx, a, entries, false)
	}
	return err
}

// write stores a segment with the entries and those of the smaller segments, and then deletes those.
// The caller holds mu.
func (w *indexWriter) write(ctx context.Context, a *Archive, entries []entry, complete bool) error {
	kept, entries := w.head.Segments, slices.Clone(entries)
	var absorbed []string
	for _, ref := range slices.Backward(kept) {
		if ref.Entries > max(minSegment, mergeFactor*len(entries)) || ref.Entries+len(entries) > maxSegment {
			break
		}
		s, err := a.segment(ctx, ref.Name)
		if err != nil {
			return err
		}
		entries = slices.AppendSeq(entries, s.all())
		kept, absorbed = kept[:len(kept)-1], append(absorbed, ref.Name)
	}
	slices.Sort(entries)
	entries = slices.Compact(entries)
	var text strings.Builder
	for _, e := range slices.Backward(entries) {
		text.WriteString(string(e))
	}
	w.sequence++ // also after a failure, because that write may still arrive
	own := segmentRef{Name: fmt.Sprintf("%012d_%s", w.sequence, w.term), Entries: len(entries)}
	if len(entries) > 0 {
		own.Oldest, own.Newest = entries[0].run(), entries[len(entries)-1].run()
	}
	s := &segment{head{complete, append(slices.Clone(kept), own)}, text.String()}
	err := a.putSegment(ctx, own.Name, s)
	if err != nil {
		return err
	}
	w.head = s.head
	_ = a.deleteSegments(ctx, absorbed) // the next audit deletes what is left
	return nil
}

func (a *Archive) deleteSegments(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	keys := make([]string, len(names))
	for i, name := range names {
		a.segments.Delete(name)
		keys[i] = a.segmentKey(name)
	}
	return a.bucket.Delete(ctx, keys...)
}

// audit compares the index with the objects in the bucket. It starts again if a segment is missing, and deletes the
// objects that the index does not use. It returns the index, and a token for markComplete.
func (w *indexWriter) audit(ctx context.Context, a *Archive) (now head, token int, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.open(ctx, a)
	if err != nil {
		return head{}, 0, err
	}
	if w.head.Complete && len(w.head.Segments) == 0 { // nothing was ever archived
		return w.head, w.resets, nil
	}
	names, err := a.segmentNames(ctx)
	if err != nil {
		return head{}, 0, err
	}
	if slices.ContainsFunc(w.head.Segments, func(ref segmentRef) bool { return !slices.Contains(names, ref.Name) }) {
		w.reset()
	}
	unused := slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(w.head.Segments, func(ref segmentRef) bool { return ref.Name == name })
	})
	return w.head, w.resets, a.deleteSegments(ctx, unused)
}

// discard starts the index again, unless that has happened since the audit that returned token.
func (w *indexWriter) discard(token int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.resets == token {
		w.reset()
	}
}

// markComplete records that every run is in the index, unless that has started again since the audit that returned token.
func (w *indexWriter) markComplete(ctx context.Context, a *Archive, token int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.resets != token:
		return errNoIndex
	case len(w.head.Segments) == 0:
		w.head.Complete = true // the first segment will say so
		return nil
	}
	return w.write(ctx, a, nil, true)
}
