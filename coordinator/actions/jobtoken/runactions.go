package jobtoken

import (
	"cmp"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/forges/uploadcopy"
	"github.com/slipway-ci/slipway/shared/actions"
)

// serveRunActions sends the files of the run's commit for uses: $/PATH. A job whose own steps have such an
// action needs no permission for it, as for any other action. It gets neither history nor another commit.
func (s *Service) serveRunActions(r *request) error {
	run := r.job.Run
	if slices.Contains(r.job.Step.Actions.Features, actions.FeatureRunActions) {
		r.grant.permissions = map[string]string{contents: "read"}
	}
	m, err := s.remoteAt(r, "/"+run.Actions.Repository)
	if err != nil {
		return err
	}
	rev := cmp.Or(run.Source.SHA, run.Source.Ref, run.Source.Branch, run.Source.Tag)
	r.w.Header().Set("Content-Type", "application/zstd")
	if m.upload {
		rev = uploadcopy.Ref(run.Source)
	}
	out := &response{w: r.w}
	z, err := zstd.NewWriter(out, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	err = s.archive(r, m, rev, "", z)
	if err == nil {
		err = z.Close()
	}
	return out.finish(m.explain(r, err))
}
