package logship

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxMaskedReport bounds the reports that are masked, which happens in memory.
// Coordinators read no larger one.
const maxMaskedReport = 16 << 20

// reportFormats returns the format of each report by its source, so that a report is also
// masked where it is kept as an ordinary artifact.
func reportFormats(specs []ci.ArtifactSpec, m *logpath.Manifest, sources []string) map[string]ci.ReportFormat {
	step, formats := &ci.Step{Artifacts: specs}, map[string]ci.ReportFormat{}
	for i, f := range m.Files {
		if format, _ := step.ReportFile(f.Path); format != "" && f.Size <= maxMaskedReport {
			formats[sources[i]] = format
		}
	}
	return formats
}

// uploadMasked is upload for a report.
func (s *Shipper) uploadMasked(
	ctx context.Context, key string, root *os.Root, name string, file *logpath.ManifestFile, mask func([]byte) ([]byte, bool),
) error {
	if file.Size > smallFile {
		select {
		case s.files <- struct{}{}:
			defer func() { <-s.files }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	f, _, err := openRegular(root, name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var data bytes.Buffer
	if _, err := data.ReadFrom(io.LimitReader(f, maxMaskedReport+1)); err != nil {
		return fmt.Errorf("cannot read %s: %w", name, err)
	}
	if data.Len() > maxMaskedReport {
		return ci.Errorf(ci.Invalid, "%s has grown during its upload", name)
	}
	masked, complete := mask(data.Bytes())
	if err := s.putWithRetry(ctx, key, masked, objectstore.PutOptions{}); err != nil {
		return err
	}
	sum := sha256.Sum256(masked)
	file.Size, file.SHA256, file.Masked = int64(len(masked)), hex.EncodeToString(sum[:]), complete
	return nil
}
