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
	pieces, err := a.currentPieces(ctx, v, after)
	if err != nil {
		return nil, err
	}
	for _, p := range pieces {
		lines, err := a.readAudit(ctx, p.key)
		if err != nil {
			kind := ci.KindOf(err)
			isDamage := kind == ci.Internal || kind == ci.NotFound
			if !isDamage || ctx.Err() != nil {
				return nil, err
			}
			damaged = append(damaged, err.Error())
		}
		for _, line := range lines {
			wanted := after.Before(line.Key) && line.Key.Before(p.end)
			if wanted && !fn(line) {
				return damaged, nil
			}
		}
	}
	return damaged, nil
}

// currentPieces returns the pieces that have a view's archived entries after a key, from the oldest.
func (a *Archive) currentPieces(ctx context.Context, v *state.View, after state.AuditKey) ([]pieceRef, error) {
	_, archived := v.AuditEntries()
	if archived == 0 {
		return nil, nil
	}
	// As in AuditDesc, each epoch's first piece hides what earlier epochs have from there on.
	var pieces []pieceRef
	end := firstUnarchived(v)
	for epoch := v.Cluster().Epoch; epoch > 0 && after.Before(end); epoch-- {
		firsts, err := a.auditPieces(ctx, epoch)
		if err != nil {
			return nil, err
		}
		for _, first := range slices.Backward(firsts) {
			if first.Before(end) && after.Before(end) {
				pieces = append(pieces, pieceRef{key: a.auditPiece(epoch, first), end: end})
				end = first
			}
		}
	}
	slices.Reverse(pieces)
	return pieces, nil
}

// firstUnarchived returns the key of the oldest entry in the state or, without one, a key after the view's index.
func firstUnarchived(v *state.View) state.AuditKey {
	first := state.AuditKey{Index: v.Index() + 1}
	v.AuditAsc(func(k state.AuditKey, _ *ci.AuditEntry) bool {
		first = k
		return false
	})
	return first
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

// resumeExport parses a cursor, and checks that the export can continue from it on a view.
func resumeExport(v *state.View, text string) (exportCursor, error) {
	var c exportCursor
	_, err := fmt.Sscanf(text, cursorFormat, &c.epoch, &c.until, &c.after.Index, &c.after.N, &c.link.Seq, &c.link.Hash)
	if err != nil {
		return c, ci.FieldErrorf(ci.Invalid, "cursor", "the cursor must be the value of next from the previous response")
	}
	key, _ := state.AuditSigningKeyOf(v)
	switch {
	case c.epoch != v.Cluster().Epoch:
		return c, ci.Errorf(ci.Conflict, "the cluster was restored during the export; start it again")
	case c.until > v.Index():
		return c, ci.Errorf(ci.Unavailable, "this coordinator has not caught up with the start of the export")
	case key != nil && key.Index > c.until:
		return c, ci.Errorf(ci.Conflict, "the signing key was rotated during the export; start it again")
	}
	return c, nil
}

// ExportAudit returns one page of the export of a view whose chain has started. The first page
// has an empty cursor and begins with the header. After the last page, next is empty.
func (a *Archive) ExportAudit(ctx context.Context, v *state.View, cursor string) (text, next string, warnings []string, err error) {
	signer, err := auditkey.Signer(ctx, v, a.Vault)
	if err != nil {
		return "", "", nil, err
	}
	page := &pageWriter{view: v}
	if cursor == "" {
		page.cursor = exportCursor{epoch: v.Cluster().Epoch, until: v.Index()}
		head, _ := v.AuditHead()
		page.writeLine(signer.Header(head, time.Now()))
	} else {
		page.cursor, err = resumeExport(v, cursor)
		if err != nil {
			return "", "", nil, err
		}
	}

	warnings, err = a.archivedAudit(ctx, v, page.cursor.after, page.add)
	if err != nil {
		return "", "", nil, err
	}
	if !page.ended {
		written := page.cursor.after
		v.AuditAsc(func(k state.AuditKey, e *ci.AuditEntry) bool {
			if !written.Before(k) {
				return true
			}
			line := auditLine{AuditRow: state.AuditRow{Key: k, Entry: e}}
			if e.Seq%checkpointEvery == 0 {
				line.Checkpoint = signer.Checkpoint(e)
			}
			return page.add(line)
		})
	}
	return page.text.String(), page.next, warnings, nil
}

// pageWriter builds one page of an export.
type pageWriter struct {
	view *state.View
	text strings.Builder
	// cursor follows the last entry of the page.
	cursor exportCursor
	// ended is set once add has refused an entry. next is then the cursor of the following page, if there is one.
	ended bool
	next  string
}

func (p *pageWriter) writeLine(line string) { p.text.WriteString(line + "\n") }

// add writes an entry with its checkpoint. It returns false instead if the page is full, or the entry is newer than the header.
func (p *pageWriter) add(line auditLine) bool {
	full := p.text.Len() >= exportPage
	if full {
		p.next = p.cursor.String()
	}
	if full || line.Key.Index > p.cursor.until {
		p.ended = true
		return false
	}
	e := *line.Entry
	if e.Hash == "" { // archived before the chain started
		p.cursor.link.Append(&e)
	}
	p.cursor.after = line.Key
	p.cursor.link = ci.AuditLink{Seq: e.Seq, Hash: e.Hash}
	p.writeLine(auditlog.EntryLine(&e))
	// A retired key's checkpoint is not signed again, because the bucket is not trusted.
	if line.Checkpoint != nil && !auditkey.Retired(p.view, line.Checkpoint) {
		p.writeLine(auditlog.CheckpointLine(line.Checkpoint))
	}
	return true
}
