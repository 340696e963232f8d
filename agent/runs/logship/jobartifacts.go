package logship

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/shared/actions/jobartifact"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// JobArtifacts is Artifacts for a GitHub Actions job. The manifest and the result also have
// the artifacts that the job has uploaded through a coordinator.
func (s *Shipper) JobArtifacts(
	ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec,
	mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
) ([]ci.Artifact, error) {
	var records []*jobartifact.Record
	err := s.withRetry(ctx, "list the artifacts of "+at.String(), func() error {
		entries, err := jobartifact.List(ctx, s.bucket, at)
		if err == nil {
			entries = slices.DeleteFunc(entries, func(e jobartifact.Entry) bool { return e.Attempt != jobartifact.AttemptOf(at) })
			records, err = jobartifact.Read(ctx, s.bucket, entries)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var uploaded []logpath.ManifestFile
	for _, r := range records {
		if r != nil {
			uploaded = append(uploaded, r.File)
		}
	}
	return s.saveArtifacts(ctx, at, workspace, specs, uploaded, mask, warn)
}
