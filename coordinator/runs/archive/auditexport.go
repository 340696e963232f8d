package archive

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/identity/auditlog"
)

const (
	// checkpointEvery is the distance between the checkpoints of entries that are in the state.
	checkpointEvery = 1000
	// exportPage is the size at which a page of an export ends, in bytes.
	exportPage = 2 << 20
)

// auditLine is a line of a piece. The last one has a checkpoint if the chain had started
// and the signing key was available.
type auditLine struct {
	state.AuditRow
	Checkpoint *auditlog.Checkpoint `json:",omitempty"`
}

// pieceRef is a piece, of which only the entries before end belong to the current history.
type pieceRef struct {
	key string
	end state.AuditKey
}

// archivedAudit calls fn for each archived entry of a view after a key, from the oldest, until
// it returns false. It skips a damaged piece, which must not make the others unreadable.
func (a *Archive) archivedAudit(ctx context.Context, v *state.View, after state.AuditKey, fn func(auditLine) bool) (damaged []string, _ error) {
	end := state.AuditKey{Index: v.Index() + 1}
	v.AuditAsc(func(k state.AuditKey, _ *ci.AuditEntry) bool { end = k; return false })
	if _, gone := v.AuditEntries(); gone == 0 {
		return nil, nil
	}
	// As in AuditDesc, each epoch's first piece hides what earlier epochs have from there on.
	var pieces []pieceRef
	for epoch := v.Cluster().Epoch; epoch > 0 && after.Before(end); epoch-- {
		firsts, err := a.auditPieces(ctx, epoch)
		if err != nil {
			return nil, err
		}
		for _, first := range slices.Backward(firsts) {
			if first.Before(end) && after.Before(end) {
				pieces, end = append(pieces, pieceRef{a.auditPiece(epoch, first), end}), first
			}
		}
	}
	for _, p := range slices.Backward(pieces) {
		lines, err := a.readAudit(ctx, p.key)
		if kind := ci.KindOf(err); err != nil && ctx.Err() == nil && (kind == ci.Internal || kind == ci.NotFound) {
			damaged = append(damaged, err.Error())
		} else if err != nil {
			return nil, err
		}
		for _, line := range lines {
			if after.Before(line.Key) && line.Key.Before(p.end) && !fn(line) {
				return damaged, nil
			}
		}
	}
	return damaged, nil
}

// StartAuditChain returns the op that starts the chain with the entries that are in the bucket.
func (a *Archive) StartAuditChain(ctx context.Context, v *state.View) (*state.StartAuditChain, error) {
	op := &state.StartAuditChain{}
	_, op.Gone = v.AuditEntries()
	_, err := a.archivedAudit(ctx, v, state.AuditKey{}, func(line auditLine) bool {
		op.Archived = op.Archived.Append(line.Entry)
		return true
	})
	return op, err
}

// chainAudit starts the chain, unless it has started.
func (k *Keeper) chainAudit(ctx context.Context, v *state.View) error {
	if _, started := v.AuditHead(); started {
		return nil
	}
	op, err := k.Archive.StartAuditChain(ctx, v)
	if err != nil {
		return err
	}
	return k.propose(ctx, op)
}

// exportCursor is the position of an export. The caller holds it, so nothing in it is signed.
type exportCursor struct {
	epoch uint64
	until uint64 // the log index at which the header was signed
	after state.AuditKey
	link  ci.AuditLink
}

const cursorFormat = "%d.%d.%d.%d.%d.h%s"

func (c exportCursor) String() string {
	return fmt.Sprintf(cursorFormat, c.epoch, c.until, c.after.Index, c.after.N, c.link.Seq, c.link.Hash)
}

// ExportAudit returns one page of the export of a view whose chain has started. The first page
// has an empty cursor and begins with the header. After the last page, next is empty.
func (a *Archive) ExportAudit(ctx context.Context, v *state.View, cursor string) (text, next string, warnings []string, err error) {
	var page strings.Builder
	add := func(line string) { page.WriteString(line + "\n") }
	signer, err := auditkey.Signer(ctx, v, a.Vault)
	if err != nil {
		return "", "", nil, err
	}
	c := exportCursor{epoch: v.Cluster().Epoch, until: v.Index()}
	if cursor == "" {
		head, _ := v.AuditHead()
		add(signer.Header(head, time.Now()))
	} else if _, err := fmt.Sscanf(cursor, cursorFormat, &c.epoch, &c.until, &c.after.Index, &c.after.N, &c.link.Seq, &c.link.Hash); err != nil {
		return "", "", nil, ci.FieldErrorf(ci.Invalid, "cursor", "the cursor must be the value of next from the previous response")
	}
	if c.epoch != v.Cluster().Epoch {
		return "", "", nil, ci.Errorf(ci.Conflict, "the cluster was restored during the export; start it again")
	}
	if c.until > v.Index() {
		return "", "", nil, ci.Errorf(ci.Unavailable, "this coordinator has not caught up with the start of the export")
	}
	if key, _ := state.AuditSigningKeyOf(v); key != nil && key.Index > c.until {
		return "", "", nil, ci.Errorf(ci.Conflict, "the signing key was rotated during the export; start it again")
	}
	more := true
	write := func(line auditLine) bool {
		if page.Len() >= exportPage {
			next = c.String()
		}
		if more = next == "" && line.Key.Index <= c.until; !more {
			return false
		}
		e := *line.Entry
		if e.Hash == "" { // archived before the chain started
			c.link.Append(&e)
		}
		c.after, c.link = line.Key, ci.AuditLink{Seq: e.Seq, Hash: e.Hash}
		add(auditlog.EntryLine(&e))
		// A retired key's checkpoint is not signed again, because the bucket is not trusted.
		if line.Checkpoint != nil && !auditkey.Retired(v, line.Checkpoint) {
			add(auditlog.CheckpointLine(line.Checkpoint))
		}
		return true
	}
	if warnings, err = a.archivedAudit(ctx, v, c.after, write); err != nil {
		return "", "", nil, err
	}
	after := c.after
	v.AuditAsc(func(k state.AuditKey, e *ci.AuditEntry) bool {
		if !more || !after.Before(k) {
			return more
		}
		line := auditLine{AuditRow: state.AuditRow{Key: k, Entry: e}}
		if e.Seq%checkpointEvery == 0 {
			line.Checkpoint = signer.Checkpoint(e)
		}
		return write(line)
	})
	return page.String(), next, warnings, nil
}
