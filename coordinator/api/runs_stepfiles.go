package api

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/paging"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// stepConcurrency is the number of steps whose LOG_PATH is searched concurrently.
const stepConcurrency = 8

// agentObject matches what the agent writes below LOG_PATH, apart from artifacts.
var agentObject = lazyregexp.New(`^(status\.json|state\.json|artifacts\.json|log/index\.json|log/[0-9]+\.ndjson\.zst)$`)

// stepFile is an object that a step wrote to its LOG_PATH.
type stepFile struct {
	step    string
	attempt *ci.Attempt
	name    string
	object  objectstore.Object
}

func (f stepFile) proto() *pb.Artifact {
	return &pb.Artifact{Step: f.step, Attempt: int32(f.attempt.Number), Path: f.name, Size: float64(f.object.Size)}
}

// plainName reports whether a name is a relative path that every store reads in the same way.
func plainName(name string) bool {
	return fs.ValidPath(name) && !strings.ContainsFunc(name, func(c rune) bool { return c == '\\' || (c < unicode.MaxASCII && unicode.IsControl(c)) })
}

// stepFileFilter returns a function that reports whether a name below LOG_PATH is the step's own. Artifacts
// have their own calls, which apply expiry and hide unmasked reports. The step may also write to their
// directory, and only the agent's final report tells the two apart.
func (a *API) stepFileFilter(ctx context.Context, r *ci.Run, step string, at *ci.Attempt) (func(name string) bool, error) {
	artifacts, err := a.artifacts(ctx, r, step, at.Number)
	if err != nil {
		return nil, err
	}
	isArtifact := make(map[string]bool, len(artifacts))
	for _, k := range artifacts {
		isArtifact[k.file.Path] = true
	}
	reported := !at.Live() && at.State != ci.AttemptLost
	return func(name string) bool {
		if name == "." || !plainName(name) || agentObject.MatchString(name) {
			return false
		}
		rest, inArtifacts := strings.CutPrefix(name, "artifacts/")
		if inArtifacts {
			return reported && !isArtifact[rest]
		}
		return true
	}, nil
}

func checkStepFilePath(field, name string) error {
	if !plainName(name) {
		return ci.FieldErrorf(ci.Invalid, field, "%q is not a path below LOG_PATH: it must be relative, without .., backslashes or control characters", name)
	}
	return nil
}

// checkStepFileAccess refuses a viewer the files of an attempt that may have had a secret. Nothing in LOG_PATH is
// masked, so they may be the very reports that hideReports keeps back. Only the final status shows whether a step has
// masked a value of its own.
func (a *API) checkStepFileAccess(ctx context.Context, r *ci.Run, f stepFile) error {
	if a.cfg.Caller(ctx).roleIn(r.Tenant) != ci.RoleViewer {
		return nil
	}
	status, _, err := a.cfg.Logs.Status(ctx, a.path(r, f.step, f.attempt))
	if err != nil {
		return err
	}
	if status.WithoutSecrets && !inherit.SeesSecrets(r, f.step) {
		return nil
	}
	return ci.Errorf(ci.Forbidden, "files in LOG_PATH are not masked, so downloading those of step %s needs the role member, "+
		"unless the step has finished without secrets and masked values", f.step)
}

// accessibleStepFiles returns the files that the caller may download. If the request names a step, a refusal is an error.
func (a *API) accessibleStepFiles(ctx context.Context, r *ci.Run, all []stepFile, namesStep bool) ([]stepFile, error) {
	refused := map[*ci.Attempt]bool{}
	for _, f := range all {
		_, checked := refused[f.attempt]
		if checked {
			continue
		}
		err := a.checkStepFileAccess(ctx, r, f)
		isSkipped := !namesStep && ci.KindOf(err) == ci.Forbidden
		if err != nil && !isSkipped {
			return nil, err
		}
		refused[f.attempt] = err != nil
	}
	return slices.DeleteFunc(all, func(f stepFile) bool { return refused[f.attempt] }), nil
}

// listStepFiles is ListArtifacts with log_path.
func (a *API) listStepFiles(ctx context.Context, r *ci.Run, req *pb.ListArtifactsRequest) (*pb.ListArtifactsResponse, error) {
	dir := path.Clean(req.GetDirectory())
	err := checkStepFilePath("directory", dir)
	if err != nil {
		return nil, err
	}
	all, err := a.searchSteps(ctx, r, req.GetStep(), int(req.GetAttempt()), func(ctx context.Context, step string, at *ci.Attempt) ([]stepFile, error) {
		return a.filesBelow(ctx, r, step, at, dir, maxListedArtifacts+1)
	})
	if err != nil {
		return nil, err
	}
	if req.GetWithUrls() {
		all, err = a.accessibleStepFiles(ctx, r, all, req.GetStep() != "")
		if err != nil {
			return nil, err
		}
		return a.stepFileDownloads(ctx, all, int(req.GetOffset()))
	}
	res := &pb.ListArtifactsResponse{}
	for _, f := range all {
		res.Artifacts = append(res.Artifacts, f.proto())
	}
	return res, nil
}

// stepFileDownloads returns the page of all that starts at offset, with URLs.
func (a *API) stepFileDownloads(ctx context.Context, all []stepFile, offset int) (*pb.ListArtifactsResponse, error) {
	if offset < 0 || offset > len(all) {
		return nil, ci.FieldErrorf(ci.Invalid, "offset", "offset %d is outside of the list of %d files", offset, len(all))
	}
	writer := make(map[string]string, len(all))
	for _, f := range all {
		if other, taken := writer[f.name]; taken {
			return nil, ci.FieldErrorf(ci.Invalid, "step", "steps %s and %s both wrote %q to LOG_PATH: name one of them", other, f.step, f.name)
		}
		writer[f.name] = f.step
	}
	res := &pb.ListArtifactsResponse{Total: int32(len(all))}
	var size int64
	for _, f := range paging.Select(ctx, all[offset:], len(all), func(f stepFile) proto.Message { return f.proto() }) {
		url, err := a.cfg.StepFiles.URL(ctx, f.object.Key, artifactTTL)
		if err != nil {
			return nil, err
		}
		res.Artifacts = append(res.Artifacts, f.proto())
		res.Urls = append(res.Urls, url)
		size += f.object.Size
		if size >= urlPageBytes || len(res.Urls) == urlPageFiles {
			break
		}
	}
	return res, nil
}

// getStepFile is GetArtifact with log_path.
func (a *API) getStepFile(ctx context.Context, r *ci.Run, req *pb.GetArtifactRequest) (*pb.GetArtifactResponse, error) {
	name := req.GetPath()
	err := checkStepFilePath("path", name)
	if err != nil {
		return nil, err
	}
	found, err := a.searchSteps(ctx, r, req.GetStep(), int(req.GetAttempt()), func(ctx context.Context, step string, at *ci.Attempt) ([]stepFile, error) {
		isStepFile, err := a.stepFileFilter(ctx, r, step, at)
		if err != nil || !isStepFile(name) {
			return nil, err
		}
		object, err := a.cfg.StepFiles.Stat(ctx, a.path(r, step, at).Key(name))
		if ci.KindOf(err) == ci.NotFound {
			return nil, nil
		}
		return []stepFile{{step: step, attempt: at, name: name, object: object}}, err
	})
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, ci.FieldErrorf(ci.NotFound, "path", "run %s has no file %q in LOG_PATH; `slipway artifact ls --log-path` lists what its steps wrote", r.ID, name)
	case len(found) > 1:
		return nil, ci.FieldErrorf(ci.Invalid, "step", "steps %s and %s both wrote %q to LOG_PATH: name one of them", found[0].step, found[1].step, name)
	}
	err = a.checkStepFileAccess(ctx, r, found[0])
	if err != nil {
		return nil, err
	}
	expires := time.Now().Add(artifactTTL)
	url, err := a.cfg.StepFiles.URL(ctx, found[0].object.Key, artifactTTL)
	if err != nil {
		return nil, err
	}
	return &pb.GetArtifactResponse{Url: url, Artifact: found[0].proto(), ExpiresAt: timestamppb.New(expires)}, nil
}

// searchSteps collects what search finds in the chosen attempt of one step, or of all steps.
func (a *API) searchSteps(ctx context.Context, r *ci.Run, step string, number int, search func(context.Context, string, *ci.Attempt) ([]stepFile, error)) ([]stepFile, error) {
	steps := r.Steps
	if step != "" {
		s, err := findStep(r, step)
		if err == nil && number != 0 {
			_, err = findAttempt(r, s, number)
		}
		if err != nil {
			return nil, err
		}
		steps = []*ci.StepRun{s}
	}
	var all []stepFile
	for batch := range slices.Chunk(steps, stepConcurrency) {
		found := make([][]stepFile, len(batch))
		g, ctx := errgroup.WithContext(ctx)
		for i, s := range batch {
			g.Go(func() error {
				at, err := a.fileWriter(ctx, r, s, number)
				if at != nil {
					found[i], err = search(ctx, s.ID, at)
				}
				return err
			})
		}
		err := g.Wait()
		if err != nil {
			return nil, err
		}
		all = append(all, slices.Concat(found...)...)
		if len(all) > maxListedArtifacts {
			return nil, ci.FieldErrorf(ci.Invalid, "step", "run %s has more than %d files in LOG_PATH: name a step or a directory", r.ID, maxListedArtifacts)
		}
	}
	return all, nil
}

// fileWriter returns the attempt with that number or, for 0, the latest that wrote a file or has succeeded.
// It is nil if no attempt can have any.
func (a *API) fileWriter(ctx context.Context, r *ci.Run, s *ci.StepRun, number int) (*ci.Attempt, error) {
	attempts := s.Attempts
	if number == 0 {
		attempts = attemptsWithCurrentFiles(s)
	}
	candidates := slices.DeleteFunc(slices.Clone(attempts), func(at *ci.Attempt) bool {
		hasPath := at.Fence != 0 || at.Reused != nil
		return !hasPath || (number != 0 && at.Number != number)
	})
	for i, at := range slices.Backward(candidates) {
		if i == 0 || replacesFiles(at) {
			return at, nil
		}
		files, err := a.filesBelow(ctx, r, s.ID, at, ".", 1)
		if err != nil {
			return nil, err
		}
		if len(files) > 0 {
			return at, nil
		}
	}
	return nil, nil
}

// filesBelow lists an attempt's files in a directory, by name. It stops once it has at least enough.
func (a *API) filesBelow(ctx context.Context, r *ci.Run, step string, at *ci.Attempt, dir string, enough int) ([]stepFile, error) {
	isStepFile, err := a.stepFileFilter(ctx, r, step, at)
	if err != nil {
		return nil, err
	}
	root := a.path(r, step, at).Key("")
	prefix := root
	if dir != "." {
		prefix += dir + "/"
	}
	var files []stepFile
	for after := ""; ; {
		objects, err := a.cfg.StepFiles.List(ctx, prefix, after)
		if err != nil {
			return nil, err
		}
		for _, object := range objects {
			name := strings.TrimPrefix(object.Key, root)
			if isStepFile(name) {
				files = append(files, stepFile{step: step, attempt: at, name: name, object: object})
			}
		}
		if len(objects) < objectstore.ListPage || len(files) >= enough {
			break
		}
		after = objects[len(objects)-1].Key
	}
	slices.SortFunc(files, func(x, y stepFile) int { return strings.Compare(x.name, y.name) })
	return files, nil
}
