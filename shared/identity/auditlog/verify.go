package auditlog

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxLine     = 1 << 20
	maxProblems = 100
)

// The kinds of a Problem.
const (
	Changed    = "changed"
	Missing    = "missing"
	Reordered  = "reordered"
	Inserted   = "inserted"
	Truncated  = "truncated"
	Unreadable = "unreadable"
	Signature  = "signature"
	Rewritten  = "rewritten"
)

// Problem is one way in which an export differs from the log that was signed.
type Problem struct {
	Kind string `json:"kind"`
	// From and To are the sequence numbers of the first and last affected entries, if known.
	From    uint64 `json:"from,omitempty"`
	To      uint64 `json:"to,omitempty"`
	Line    int    `json:"line,omitempty"`
	Message string `json:"message"`
}

// Report is the result of Verify.
type Report struct {
	Valid    bool       `json:"valid"`
	From     uint64     `json:"from"`
	Head     Checkpoint `json:"head"`
	Problems []Problem  `json:"problems"`
	// Omitted counts the problems beyond the first 100.
	Omitted int `json:"omitted"`
}

// Options says what Verify trusts.
type Options struct {
	Key ed25519.PublicKey
	// Previous is the head of an earlier export, which this one must extend. It may be nil.
	Previous *Checkpoint
	// From is the first sequence number to verify. Earlier entries are ignored.
	From uint64
}

// ReadHead returns the signed head from the first line of an export.
func ReadHead(r io.Reader, key ed25519.PublicKey) (Checkpoint, error) {
	h, _, err := readHeader(r)
	if err == nil && !h.Checkpoint.signedBy(key) {
		err = ci.Errorf(ci.Invalid, "its checkpoint is not signed by the given key")
	}
	return h.Checkpoint, err
}

func readHeader(r io.Reader) (header, *bufio.Scanner, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	if !lines.Scan() && lines.Err() != nil && !errors.Is(lines.Err(), bufio.ErrTooLong) {
		return header{}, nil, lines.Err()
	}
	var h header
	if err := json.Unmarshal(bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff")), &h); err != nil || h.Format == "" {
		return header{}, nil, ci.Errorf(ci.Invalid, "line 1 is not the header that `slipway audit export` writes")
	}
	if h.Format != format {
		return header{}, nil, ci.Errorf(ci.Invalid, "the format is %q, and this version reads only %s", h.Format, format)
	}
	return h, lines, nil
}

// Verify checks an export in one pass. Differences from the signed log are problems of the
// report. An error means that the input could not be read or is not an export.
func Verify(r io.Reader, opt Options) (*Report, error) {
	h, lines, err := readHeader(r)
	if err != nil {
		return nil, err
	}
	head := h.Checkpoint
	opt.From = max(opt.From, 1)
	v := &verifier{opt: opt, line: 1, last: opt.From - 1, signed: opt.From - 1, report: Report{From: opt.From, Head: head, Problems: []Problem{}}}
	if !head.signedBy(opt.Key) && head.SignedBy(h.PublicKey) {
		v.add(Signature, 0, 0, "the export is signed by another key: if the key was rotated, use the one that was current at the export, "+
			"but never take it from the file, which may be forged or another cluster's")
		return &v.report, nil
	}
	if !head.signedBy(opt.Key) || !head.Head {
		v.add(Signature, 0, 0, "the header is not signed by the given key: it was changed, or the key is another cluster's")
		return &v.report, nil
	}
	switch p := opt.Previous; {
	case opt.From > max(head.Seq, 1):
		return nil, ci.Errorf(ci.Invalid, "cannot start at entry %d: the export ends with entry %d", opt.From, head.Seq)
	case p != nil && p.Seq > 0 && p.Seq < opt.From:
		return nil, ci.Errorf(ci.Invalid, "cannot start at entry %d: the previous export ends before it, with entry %d", opt.From, p.Seq)
	case p != nil && p.Seq > head.Seq:
		v.add(Rewritten, head.Seq+1, p.Seq, "the log lacks %s, which it had at %s", span(head.Seq+1, p.Seq), p.At.Format(time.RFC3339))
	}
	for lines.Scan() {
		v.line++
		v.read(lines.Bytes())
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		v.line++
		v.add(Unreadable, 0, 0, "the line is longer than %d bytes", maxLine)
	} else if err != nil {
		return nil, err
	}
	v.finish()
	return &v.report, nil
}

type gap struct {
	from, to uint64
	line     int
}

type verifier struct {
	opt    Options
	report Report
	line   int

	last   uint64 // the highest sequence number so far
	hash   string // of that entry; empty if it is unknown or was reported as changed
	signed uint64 // the chain matches a checkpoint up to here
	// diverged is set once a checkpoint has not matched. No later one can, and none is reported.
	diverged bool
	gaps     []gap // ascending; an entry that turns up later is reordered, not missing
}

func (v *verifier) add(kind string, from, to uint64, format string, args ...any) {
	if len(v.report.Problems) == maxProblems {
		v.report.Omitted++
		return
	}
	v.report.Problems = append(v.report.Problems, Problem{Kind: kind, From: from, To: to, Line: v.line, Message: fmt.Sprintf(format, args...)})
}

func span(from, to uint64) string {
	if from == to {
		return fmt.Sprintf("entry %d", from)
	}
	return fmt.Sprintf("entries %d to %d", from, to)
}

func (v *verifier) read(text []byte) {
	if len(bytes.TrimSpace(text)) == 0 {
		return
	}
	var line struct {
		entryLine
		checkpointLine
	}
	switch err := json.Unmarshal(text, &line); {
	case err != nil || line.Checkpoint == nil && line.Seq == 0:
		v.add(Unreadable, 0, 0, "the line is neither an entry nor a checkpoint")
	case line.Checkpoint == nil:
		// Comparing the text catches extra and repeated keys, which another reader might use.
		e := line.entry()
		v.entry(e, e.Hash == e.ChainHash() && EntryLine(e) == string(text))
	case !line.Checkpoint.signedBy(v.opt.Key) || CheckpointLine(line.Checkpoint) != string(text):
		v.add(Signature, 0, 0, "the checkpoint is not signed by the given key")
	default:
		v.checkpoint(line.Checkpoint)
	}
}

func (v *verifier) entry(e *ci.AuditEntry, intact bool) {
	seq := e.Seq
	if !intact && v.hash != "" && e.Prev == v.hash {
		seq = v.last + 1 // the changed field may be the sequence number
	}
	if seq < v.opt.From {
		return
	}
	if !intact {
		v.add(Changed, seq, seq, "entry %d was changed: its content does not match its hash", seq)
	}
	switch {
	case seq > v.report.Head.Seq:
		v.add(Inserted, seq, seq, "entry %d is beyond the signed end of the log, entry %d", seq, v.report.Head.Seq)
		return
	case seq <= v.last:
		v.late(seq)
		return
	case seq > v.last+1:
		v.gaps = append(v.gaps, gap{v.last + 1, seq - 1, v.line})
	case intact && v.hash != "" && e.Prev != v.hash:
		v.add(Changed, v.last, seq, "the chain breaks between entries %d and %d: one of them or an earlier entry was changed, and hashed again", v.last, seq)
	}
	if v.last, v.hash = seq, e.Hash; !intact {
		v.hash = ""
	}
	v.checkpoint(&v.report.Head)
	if p := v.opt.Previous; p != nil && p.Seq == seq && intact && p.Hash != e.Hash {
		v.add(Rewritten, v.opt.From, seq, "the log up to entry %d is not what it was at %s", seq, p.At.Format(time.RFC3339))
	}
}

// late handles an entry that follows one with the same or a higher number.
func (v *verifier) late(seq uint64) {
	i, _ := slices.BinarySearchFunc(v.gaps, seq, func(g gap, seq uint64) int { return cmp.Compare(g.to, seq) })
	if i == len(v.gaps) || seq < v.gaps[i].from {
		v.add(Inserted, seq, seq, "a second entry has the number %d", seq)
		return
	}
	g := v.gaps[i]
	rest := slices.DeleteFunc([]gap{{g.from, seq - 1, g.line}, {seq + 1, g.to, g.line}}, func(g gap) bool { return g.from > g.to })
	v.gaps = slices.Replace(v.gaps, i, i+1, rest...)
	const message = "wrong order: entry %d comes before %s"
	if n := len(v.report.Problems); n > 0 {
		if p := &v.report.Problems[n-1]; p.Kind == Reordered && p.To+1 == seq {
			p.To, p.Message = seq, fmt.Sprintf(message, v.last, span(p.From, seq))
			return
		}
	}
	v.add(Reordered, seq, seq, message, v.last, span(seq, seq))
}

// checkpoint compares the chain with an authentic checkpoint, if it is that of the last entry.
func (v *verifier) checkpoint(c *Checkpoint) {
	switch {
	case c.Seq != v.last || v.hash == "" || v.diverged:
	case c.Hash == v.hash:
		v.signed = c.Seq
	default:
		v.diverged = true
		from := min(v.signed+1, c.Seq)
		v.add(Changed, from, c.Seq, "the chain differs from the signed checkpoint: there is a change in %s, and the hashes were computed again", span(from, c.Seq))
	}
}

func (v *verifier) finish() {
	end := v.line
	for _, g := range v.gaps {
		v.line = g.line
		v.add(Missing, g.from, g.to, "the export lacks %s", span(g.from, g.to))
	}
	if head := v.report.Head.Seq; v.last < head {
		v.line = end
		v.add(Truncated, v.last+1, head, "the export ends early and lacks %s", span(v.last+1, head))
	}
	slices.SortStableFunc(v.report.Problems, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	v.report.Valid = len(v.report.Problems) == 0
}
