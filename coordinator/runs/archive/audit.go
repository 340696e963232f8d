package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxPieces bounds how many pieces of the audit one call reads.
const maxPieces = 50

const auditSuffix = ".ndjson.zst"

// A restored snapshot begins another epoch, which has entries of its own under the
// same indexes.
func (a *Archive) auditFolder(epoch uint64) string {
	return logpath.Audit(a.root) + fmt.Sprintf("%010d/", epoch)
}

func (a *Archive) auditPiece(epoch uint64, first state.AuditKey) string {
	return a.auditFolder(epoch) + fmt.Sprintf("%020d.%06d", first.Index, first.N) + auditSuffix
}

// putAudit writes a piece, one entry a line. Every leader makes the same.
func (a *Archive) putAudit(ctx context.Context, v *state.View, piece []state.AuditRow) error {
	var text bytes.Buffer
	w := json.NewEncoder(&text)
	for i, row := range piece {
		line := auditLine{AuditRow: row}
		if i == len(piece)-1 && row.Entry.Hash != "" {
			// A missing key must not stop archiving. An export's header covers the piece anyway:
			// the checkpoint only narrows down where a change is.
			if signer, err := auditkey.Signer(ctx, v, a.Vault); err == nil {
				line.Checkpoint = signer.Checkpoint(row.Entry)
			}
		}
		if err := w.Encode(line); err != nil {
			return ci.Errorf(ci.Internal, "cannot write the audit log: %w", err)
		}
	}
	return a.store(ctx, a.auditPiece(v.Cluster().Epoch, piece[0].Key), text.Bytes())
}

// AuditDesc calls fn for each archived audit entry before a key, from the newest,
// until it returns false. It reads a bounded number of pieces: when that is used up,
// rest is where the next call goes on, else zero.
func (a *Archive) AuditDesc(ctx context.Context, epoch uint64, before state.AuditKey,
	fn func(state.AuditKey, *ci.AuditEntry) bool,
) (rest state.AuditKey, err error) {
	// The first piece of an epoch begins where the state stood that it was restored
	// to, so all before that lies in the epoch before.
	for read := 0; epoch > 0; epoch-- {
		pieces, err := a.auditPieces(ctx, epoch)
		if err != nil {
			return rest, err
		}
		for _, first := range slices.Backward(pieces) {
			if !first.Before(before) {
				continue
			}
			if read == maxPieces {
				return before, nil
			}
			rows, err := a.readAudit(ctx, a.auditPiece(epoch, first))
			if err != nil {
				return rest, err
			}
			for _, row := range slices.Backward(rows) {
				if row.Key.Before(before) && !fn(row.Key, row.Entry) {
					return rest, nil
				}
			}
			before = first
			read++
		}
	}
	return rest, nil
}

// auditPieces lists the pieces of an epoch by their first entries.
func (a *Archive) auditPieces(ctx context.Context, epoch uint64) (firsts []state.AuditKey, err error) {
	folder := a.auditFolder(epoch)
	for after := ""; ; {
		page, err := a.bucket.List(ctx, folder, after)
		if err != nil {
			return nil, err
		}
		for _, o := range page {
			var k state.AuditKey
			if n, err := fmt.Sscanf(strings.TrimPrefix(o.Key, folder), "%d.%d"+auditSuffix, &k.Index, &k.N); err == nil && n == 2 {
				firsts = append(firsts, k)
			}
			after = o.Key
		}
		if len(page) < objectstore.ListPage {
			return firsts, nil
		}
	}
}

func (a *Archive) readAudit(ctx context.Context, key string) (rows []auditLine, err error) {
	text, err := a.load(ctx, key)
	if err != nil {
		return nil, err
	}
	for dec := json.NewDecoder(bytes.NewReader(text)); ; {
		var row auditLine
		err := dec.Decode(&row)
		switch {
		case errors.Is(err, io.EOF):
			return rows, nil
		case err != nil:
			return nil, ci.Errorf(ci.Internal, "cannot use %s: %w", key, err)
		case row.Entry == nil:
			return nil, ci.Errorf(ci.Internal, "cannot use %s: a line has no entry", key)
		}
		rows = append(rows, row)
	}
}
