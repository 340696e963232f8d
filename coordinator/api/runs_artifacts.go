package api

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// artifactTTL is how long an artifact's URL is valid.
const artifactTTL = 10 * time.Minute

// A page of URLs must be small enough to download before they expire.
const (
	urlPageFiles = 500
	urlPageBytes = 64 << 20
	// maxListedArtifacts keeps a list within the message size that clients accept.
	maxListedArtifacts = 2 * logpath.MaxArtifacts
)

// storedArtifact is an artifact and the attempt that stored it.
type storedArtifact struct {
	step *ci.StepRun
	at   *ci.Attempt
	file ci.Artifact
	// index is the file's position in the attempt's list and in its manifest.
	index int
	// expires is zero for a file that is kept indefinitely.
	expires time.Time
	expired bool
	// deleted is set with expired by markDeleted.
	deleted bool
	// hidden is set by hideReports.
	hidden bool
}

func (k storedArtifact) proto() *pb.Artifact {
	file := wire.Artifact(k.step.ID, k.at.Number, k.file)
	if !k.expires.IsZero() {
		file.ExpiresAt, file.Expired = timestamppb.New(k.expires), k.expired
	}
	return file
}

// artifacts lists the artifacts of each step's attempt with the given number or, for 0, of its latest attempt that
// has any or has succeeded.
func (a *API) artifacts(ctx context.Context, r *ci.Run, step string, number int) ([]storedArtifact, error) {
	steps := r.Steps
	if step != "" {
		s, err := findStep(r, step)
		if err != nil {
			return nil, err
		}
		steps = []*ci.StepRun{s}
	}
	var out []storedArtifact
	for _, s := range steps {
		at, err := attemptWithArtifacts(r, s, number)
		if err != nil && step != "" {
			return nil, err
		}
		if at == nil {
			continue
		}
		files := at.Artifacts
		if logpath.Summarized(files) {
			m, err := a.manifest(ctx, r, s, at)
			if err != nil {
				return nil, err
			}
			files = m.Artifacts()
		}
		if len(out)+len(files) > maxListedArtifacts {
			return nil, ci.FieldErrorf(ci.Invalid, "step", "run %s kept more than %d files: name a step", r.ID, maxListedArtifacts)
		}
		for i, f := range files {
			out = append(out, storedArtifact{step: s, at: at, file: f, index: i})
		}
	}
	return out, nil
}

// manifest returns the manifest of an attempt's artifacts. For a stored attempt that has none, it derives one
// from the attempt's list: the files have no modes or links, do not expire, and count as unmasked.
func (a *API) manifest(ctx context.Context, r *ci.Run, s *ci.StepRun, at *ci.Attempt) (*logpath.Manifest, error) {
	m, err := a.cfg.Logs.Manifest(ctx, a.path(r, s.ID, at), logpath.ArtifactDigest(at.Artifacts))
	missing := err != nil && ci.KindOf(err) == ci.NotFound
	if !missing || logpath.Summarized(at.Artifacts) { // a summary does not name the files
		return m, err
	}
	m = &logpath.Manifest{}
	for _, f := range at.Artifacts {
		m.Files = append(m.Files, logpath.ManifestFile{Path: f.Path, Size: f.Size, SHA256: f.SHA256})
	}
	return m, nil
}

// hideReports marks the files that a viewer may not download: the unmasked reports of steps
// with secrets, and their copies under other names. all has every file of its attempts.
func (a *API) hideReports(ctx context.Context, r *ci.Run, all []storedArtifact) error {
	if a.cfg.Caller(ctx).roleIn(r.Tenant) != ci.RoleViewer {
		return nil
	}
	unmasked, seen := map[string]bool{}, map[*ci.Attempt]bool{}
	for _, k := range all {
		def := r.Workflow.Step(k.step.ID).WithoutSecrets(k.at.MissingSecrets)
		if seen[k.at] || !def.ReceivesSecrets() || !results.HasReports(def) {
			continue
		}
		seen[k.at] = true
		m, err := a.manifest(ctx, r, k.step, k.at)
		if err != nil {
			return err
		}
		maps.Copy(unmasked, results.Unmasked(def, m.Files))
	}
	for i := range all {
		all[i].hidden = unmasked[all[i].file.SHA256]
	}
	return nil
}

// withMode renders an artifact for a download.
func (a *API) withMode(ctx context.Context, r *ci.Run, k storedArtifact, manifests map[*ci.Attempt]*logpath.Manifest) (*pb.Artifact, error) {
	m, ok := manifests[k.at]
	if !ok {
		var err error
		if m, err = a.manifest(ctx, r, k.step, k.at); err != nil {
			return nil, err
		}
		manifests[k.at] = m
	}
	file := k.proto()
	file.Mode = uint32(m.Files[k.index].Mode.Perm())
	return file, nil
}

// replacesFiles reports whether an attempt outdates the files of earlier ones even if it has none itself.
func replacesFiles(at *ci.Attempt) bool { return at.Decided() == ci.AttemptSucceeded }

// attemptsWithCurrentFiles returns the attempts to search when a request names none.
// A retry that skips a step outdates its earlier files, like its outputs.
func attemptsWithCurrentFiles(s *ci.StepRun) []*ci.Attempt {
	if s.State != ci.StepSkipped {
		return s.Attempts
	}
	return slices.DeleteFunc(slices.Clone(s.Attempts), func(at *ci.Attempt) bool { return at.Generation != s.Generation })
}

func attemptWithArtifacts(r *ci.Run, s *ci.StepRun, number int) (*ci.Attempt, error) {
	if number != 0 {
		return findAttempt(r, s, number)
	}
	for _, at := range slices.Backward(attemptsWithCurrentFiles(s)) {
		if len(at.Artifacts) > 0 || replacesFiles(at) {
			return at, nil
		}
	}
	return nil, nil
}

// ListArtifacts lists a run's artifacts.
func (a *API) ListArtifacts(ctx context.Context, req *pb.ListArtifactsRequest) (*pb.ListArtifactsResponse, error) {
	r, err := a.find(ctx, a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	if req.GetLogPath() {
		return a.listStepFiles(ctx, r, req)
	}
	all, err := a.artifacts(ctx, r, req.GetStep(), int(req.GetAttempt()))
	if err != nil {
		return nil, err
	}
	if err := a.hideReports(ctx, r, all); err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(k storedArtifact) bool { return k.hidden && req.GetWithUrls() })
	if dir := path.Clean(req.GetDirectory()); dir != "." {
		all = slices.DeleteFunc(all, func(k storedArtifact) bool { return !strings.HasPrefix(k.file.Path, dir+"/") })
	}
	if err := a.setExpiry(ctx, r, all); err != nil {
		return nil, err
	}
	if req.GetWithUrls() {
		if all, err = unexpired(all); err != nil {
			return nil, err
		}
		page, err := a.downloads(ctx, r, all, int(req.GetOffset()))
		if err == nil && req.GetOffset() == 0 && req.GetPageToken() == "" {
			page.Links, err = a.artifactLinks(ctx, r, all)
		}
		return page, err
	}
	res := &pb.ListArtifactsResponse{}
	for _, k := range all {
		res.Artifacts = append(res.Artifacts, k.proto())
	}
	return res, nil
}

// downloads returns the page of all that starts at offset, with modes and URLs.
func (a *API) downloads(ctx context.Context, r *ci.Run, all []storedArtifact, offset int) (*pb.ListArtifactsResponse, error) {
	if offset < 0 || offset > len(all) {
		return nil, ci.FieldErrorf(ci.Invalid, "offset", "offset %d is outside of the list of %d artifacts", offset, len(all))
	}
	first := make(map[string]storedArtifact, len(all))
	for _, k := range all {
		if other, ok := first[k.file.Path]; ok && other.file != k.file {
			return nil, ci.FieldErrorf(ci.Invalid, "step", "steps %s and %s kept different files at %q: name one of them", other.step.ID, k.step.ID, k.file.Path)
		}
		first[k.file.Path] = k
	}
	res, manifests := &pb.ListArtifactsResponse{Total: int32(len(all))}, map[*ci.Attempt]*logpath.Manifest{}
	var size int64
	for _, k := range paging.Select(ctx, all[offset:], len(all), func(k storedArtifact) proto.Message { return k.proto() }) {
		file, err := a.withMode(ctx, r, k, manifests)
		if err != nil {
			return nil, err
		}
		url, err := a.cfg.Logs.PresignArtifact(ctx, a.path(r, k.step.ID, k.at), k.file.Path, artifactTTL)
		if err != nil {
			return nil, err
		}
		res.Artifacts, res.Urls = append(res.Artifacts, file), append(res.Urls, url)
		if size += k.file.Size; size >= urlPageBytes || len(res.Urls) == urlPageFiles {
			break
		}
	}
	return res, nil
}

// GetArtifact returns a URL to fetch an artifact from.
func (a *API) GetArtifact(ctx context.Context, req *pb.GetArtifactRequest) (*pb.GetArtifactResponse, error) {
	r, err := a.find(ctx, a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	if req.GetLogPath() {
		return a.getStepFile(ctx, r, req)
	}
	all, err := a.artifacts(ctx, r, req.GetStep(), int(req.GetAttempt()))
	if err != nil {
		return nil, err
	}
	if err := a.hideReports(ctx, r, all); err != nil {
		return nil, err
	}
	if all, err = a.withoutOverwritten(ctx, r, all, req.GetPath()); err != nil {
		return nil, err
	}
	found, err := pick(r, all, req.GetPath())
	if err != nil {
		return nil, err
	}
	if found.hidden {
		return nil, ci.Errorf(ci.Forbidden, "step %s: %s, so downloading them needs the role member", found.step.ID, unmaskedReports)
	}
	one := []storedArtifact{found}
	if err := a.setExpiry(ctx, r, one); err != nil {
		return nil, err
	}
	if found = one[0]; found.expired {
		return nil, found.expiredError()
	}
	expires := time.Now().Add(artifactTTL)
	url, err := a.cfg.Logs.ArtifactURL(ctx, a.path(r, found.step.ID, found.at), found.file.Path, artifactTTL)
	if err != nil {
		return nil, err
	}
	file, err := a.withMode(ctx, r, found, map[*ci.Attempt]*logpath.Manifest{})
	if err != nil {
		return nil, err
	}
	return &pb.GetArtifactResponse{Url: url, Artifact: file, ExpiresAt: timestamppb.New(expires)}, nil
}

func pick(r *ci.Run, all []storedArtifact, path string) (storedArtifact, error) {
	var found []storedArtifact
	var have, steps []string
	for _, k := range all {
		have = append(have, k.file.Path)
		if k.file.Path == path {
			found = append(found, k)
			steps = append(steps, k.step.ID)
		}
	}
	switch len(found) {
	case 0:
		return storedArtifact{}, ci.FieldErrorf(ci.NotFound, "path", "run %s kept no artifact %q; it has %s", r.ID, path, names(have))
	case 1:
		return found[0], nil
	default:
		return storedArtifact{}, ci.FieldErrorf(ci.Invalid, "step", "several steps of run %s kept %q: name one of %s", r.ID, path, names(steps))
	}
}
