package pipeline

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/builds/provenance"
	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	ancestry "github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/runs/overrides"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// maxArchiveScan bounds how much of a source archive is unpacked in search of the service file.
const maxArchiveScan = 4 << 30

// NewRelease returns the release of a file and an image that a user supplies. If the image is a
// digest and the tenant has an identical release, it returns that one. A tag may have moved, so it never matches.
func NewRelease(v *state.View, tenant ci.TenantID, file *service.File, image, idempotencyKey string) (*service.Release, error) {
	if image != "" {
		if err := checkImage(tenant, image); err != nil {
			return nil, err
		}
	}
	want, _ := json.Marshal(file) // plain data cannot fail
	for _, r := range state.AvailableReleases(v, file.Service) {
		if r.Tenant != tenant || r.Digest != image || image == "" {
			continue
		}
		if have, _ := json.Marshal(&r.File); bytes.Equal(have, want) {
			return r, nil
		}
	}
	r := &service.Release{ID: id.New(), Service: file.Service, Tenant: tenant, File: *file, Image: image}
	if idempotencyKey != "" {
		r.ID = id.Hash("release\x00" + string(tenant) + "\x00" + idempotencyKey)[:26]
	}
	// A release outlives the record of its request's key.
	earlier := v.Release(r.ID)
	if earlier != nil && (earlier.Service != r.Service || earlier.Image != r.Image) {
		return nil, state.KeyReused(idempotencyKey)
	}
	return r, nil
}

// checkImage refuses early what no host could pull. The registry decides access.
func checkImage(tenant ci.TenantID, image string) error {
	if owner, _, ok := ci.ClusterImage(image); ok && owner != tenant {
		return ci.FieldErrorf(ci.Invalid, "image", "tenant %s can deploy only its own images of the registry, below %s/%[1]s/", tenant, ci.RegistryHost)
	}
	return spec.CheckImage(image)
}

// ServiceFile returns the service file of a run's source, or nil if there is none.
// An error of kind ci.Unavailable may pass.
func (s *Service) ServiceFile(ctx context.Context, r *ci.Run) (*service.File, error) {
	return s.readFile(ctx, r.Tenant, linkOf(r), r.Source, spec.ServicePath)
}

func linkOf(r *ci.Run) ci.RepoID {
	if r.Trigger == nil {
		return ""
	}
	return r.Trigger.Repo
}

func (s *Service) readFile(ctx context.Context, tenant ci.TenantID, link ci.RepoID, src ci.Source, name string) (*service.File, error) {
	var text []byte
	var err error
	switch {
	case src.Archive != "":
		var files map[string][]byte
		files, err = s.readArchive(ctx, tenant, src.Archive, name)
		text = files[name]
	case src.Repo != "":
		text, err = s.cfg.Repos.ReadSource(ctx, tenant, link, src, name, service.MaxFileSize)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	if text == nil {
		return nil, nil
	}
	f, problems := spec.ParseService(text, spec.Options{File: name})
	if errs := problems.Errors(); len(errs) > 0 {
		return nil, ci.Errorf(ci.Invalid, "%s:%d:%d: %s", name, errs[0].Line, errs[0].Col, errs[0].Msg)
	}
	if err := s.loadContents(ctx, tenant, link, src, name, f); err != nil {
		return nil, err
	}
	return f, nil
}

// readArchive returns those of the named regular files that an uploaded work tree has.
func (s *Service) readArchive(ctx context.Context, tenant ci.TenantID, archive string, names ...string) (map[string][]byte, error) {
	open := func(sum string) (io.ReadCloser, error) {
		return s.cfg.Download(ctx, logpath.Source(s.cfg.Root, tenant, sum), 0, -1)
	}
	const limit = max(service.MaxFileSize, service.MaxContentSize) + 1 // the caller reports the excess
	files := map[string][]byte{}
	for entry, err := range sourcearchive.Entries(open, archive, sourcearchive.Limits{Unpacked: maxArchiveScan}) {
		if err != nil {
			return nil, err
		}
		name := path.Clean(entry.Name)
		if entry.Typeflag == tar.TypeReg && slices.Contains(names, name) {
			files[name], err = io.ReadAll(io.LimitReader(entry.Reader, limit))
			if err != nil {
				return nil, err
			}
		}
		if len(files) == len(names) {
			break
		}
	}
	return files, nil
}

// BuiltBy reports whether a run is one of the file's release workflow.
func (s *Service) BuiltBy(r *ci.Run, f *service.File) bool {
	if f.Release == nil || r.Promotion() != nil {
		return false
	}
	var link *ci.Repo // only an Actions workflow can be hidden by another
	w := ci.RepoWorkflow{Name: r.Workflow.Name}
	if r.Trigger != nil {
		if w.File = r.Trigger.File; ci.ActionsPath(w.File) != "" {
			link = s.cfg.Store.View().Repo(r.Trigger.Repo)
		}
	}
	return link.NamesWorkflow(f.Release.Workflow, w)
}

// ReleaseOf returns the release that a run of the release workflow has built. Its ID
// depends only on the run and the content, and it is not stored yet.
func (s *Service) ReleaseOf(r *ci.Run, f *service.File) (*service.Release, error) {
	release, err := s.release(r, f, "", "")
	if err != nil {
		return nil, err
	}
	release.Path = spec.ServicePath
	return release, nil
}

// release uses the file's image template unless image is set. step is the deploy step, if there is one.
func (s *Service) release(r *ci.Run, f *service.File, step, image string) (_ *service.Release, err error) {
	if err := s.cfg.Store.View().CheckSource(f.Service, linkOf(r)); err != nil {
		return nil, err
	}
	source := cmp.Or(f.Release, &service.ReleaseSource{})
	if image == "" && source.Image != "" {
		if image, err = expr.Interpolate(source.Image, expr.ForRun(r, "")); err != nil {
			return nil, ci.Errorf(ci.Invalid, "cannot evaluate release.image of the service file: %w", err)
		}
		if overrides.Outdate(r, source.Image) {
			return nil, ci.Errorf(ci.Invalid, "release.image of the service file uses a parameter that a retry of run %s has changed; start a new run", r.ID)
		}
		if strings.TrimSpace(image) == "" {
			return nil, ci.Errorf(ci.Invalid, "release.image of the service file is empty: run %s did not set the output in %s", r.ID, source.Image)
		}
	}
	out := &service.Release{
		Tenant: r.Tenant, File: *f, Image: strings.TrimSpace(image), Trust: r.Trust,
		Run: r.ID, Repo: linkOf(r), Source: r.Source, Manual: r.ManualInputs(),
	}
	if out.Image != "" {
		out.Image, err = ancestry.ReleaseImage(r, step, out.Image)
		if err != nil {
			return nil, err
		}
		if err := checkImage(r.Tenant, out.Image); err != nil {
			return nil, err
		}
	}
	if out.Trust == ci.TrustProtected && altered(r) != "" {
		out.Trust = ci.TrustMember
	}
	if s.BuiltBy(r, f) || slices.ContainsFunc(source.Artifacts, func(step string) bool { return r.Step(step) != nil }) {
		if out.Artifacts, err = s.artifacts(r, source.Artifacts); err != nil {
			return nil, err
		}
	}
	content, _ := json.Marshal(out) // plain data cannot fail
	out.ID = fmt.Sprintf("%.16x", sha256.Sum256(content))
	out.Provenance = record(s.cfg.Store.View(), r, out.Image)
	out.Change, out.RunName = r.Change, ci.RunName(r.Workflow.Name, r.Number)
	return out, nil
}

func record(v *state.View, r *ci.Run, image string) *service.Provenance {
	return provenance.Record(r, image, func(id ci.AgentID) string {
		if a := v.Agent(id); a != nil {
			return a.Name
		}
		return string(id)
	})
}

// BuiltIn returns a user's release with the provenance of the run whose build step reported its image.
// The user has supplied the service file, so the release gains none of the run's trust.
func BuiltIn(v *state.View, release *service.Release, r *ci.Run) (*service.Release, error) {
	out := *release
	if out.Provenance = record(v, r, release.Image); r.Tenant != release.Tenant || out.Provenance.Build == nil {
		return nil, ci.FieldErrorf(ci.Invalid, "run", "no build step of run %s has built that image for tenant %s", r.ID, release.Tenant)
	}
	// The description stays unverified even if the run's is not, because the release is not that commit's.
	change := *cmp.Or(r.Change, &ci.Change{})
	change.Repo, change.Verified = ci.RepoName(r.Source, r.Change), false
	if out.Number == 0 { // otherwise it is a stored release
		out.Change, out.RunName = ci.NewChange(change), ci.RunName(r.Workflow.Name, r.Number)
	}
	return &out, nil
}

func (s *Service) artifacts(r *ci.Run, steps []string) (list []ci.Input, _ error) {
	for _, name := range r.Workflow.StepIDs(steps...) {
		step := r.Step(name)
		if step == nil || step.State != ci.StepPassed || len(step.Attempts) == 0 || len(step.Attempts[len(step.Attempts)-1].Artifacts) == 0 {
			return nil, ci.Errorf(ci.Invalid, "release.artifacts of the service file names step %s, which kept no artifacts in run %s", name, r.ID)
		}
		at := step.Attempts[len(step.Attempts)-1]
		list = append(list, ci.Input{
			Step:    name + " of run " + string(r.ID), // no step of the receiving workflow can have this ID
			LogPath: logpath.Of(s.cfg.Root, r, name, at).String(), Digest: logpath.ArtifactDigest(at.Artifacts),
		})
	}
	return list, nil
}

// altered says why the present results of a run are not those of its whole workflow, or returns "".
// Such a run gives no protected release. The input that it was started with only marks the release.
func altered(r *ci.Run) string {
	verdict := evidence.Of(r)
	return cmp.Or(verdict.Altered, verdict.NotRun)
}

// create stores a release with the origins of the images that it was made from.
func (s *Service) create(ctx context.Context, by ci.Actor, r service.Release) error {
	r.Link = s.cfg.Store.View().Repo(r.Repo).Key()
	if err := s.placeInHistory(ctx, &r); err != nil {
		return err
	}
	tenant := s.cfg.Store.View().Tenant(r.Tenant)
	if s.cfg.Trace != nil && tenant != nil {
		err := s.cfg.Trace(ctx, tenant, &r)
		if err != nil {
			return err
		}
	}
	return s.propose(ctx, by, &state.CreateRelease{Release: r, Claim: true})
}

// releaseBuilds turns the passing protected runs of a link into releases, oldest first.
func (s *Service) releaseBuilds(ctx context.Context, link ci.RepoID) error {
	for _, b := range s.cfg.Store.View().Builds() {
		if b.Repo != link || b.Error != "" {
			continue
		}
		op := &state.RecordBuild{Run: b.Run, Tenant: b.Tenant}
		if err := s.releaseBuild(ctx, b, op); reconcile.Temporary(err) {
			return err
		} else if err != nil {
			op.Error = err.Error()
		}
		if err := s.propose(ctx, ci.System, op); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) releaseBuild(ctx context.Context, b *promotion.Build, op *state.RecordBuild) (err error) {
	v := s.cfg.Store.View()
	r := v.Run(b.Run)
	if r == nil {
		if r, err = s.cfg.Archived(ctx, b.Tenant, b.Run); err != nil {
			return err
		}
	}
	if v.Repo(b.Repo) == nil || r.State != ci.RunPassed || r.Trust != ci.TrustProtected { // unlinked or retried since
		return nil
	}
	f, err := s.ServiceFile(ctx, r)
	if f == nil {
		return err
	}
	if v.CheckSource(f.Service, b.Repo) == nil {
		op.Rules = rulesOf(v, r, f)
	}
	if !s.BuiltBy(r, f) {
		return nil
	}
	if why := altered(r); why != "" {
		return ci.Errorf(ci.Invalid, "%s; only a complete run becomes a release, so start the workflow again", why)
	}
	release, err := s.ReleaseOf(r, f)
	if err == nil {
		err = s.create(ctx, r.CreatedBy, *release)
	}
	if err != nil {
		return err
	}
	op.Release = release.ID
	v = s.cfg.Store.View()
	stored := v.Release(release.ID)
	op.NewCode = isNewCode(v, stored)
	// The rebuild of an old commit does not bring its rules back, unless the branch itself has returned to it.
	head := v.Head(b.Repo, r.Source.Ref)
	if stored.Outdated && head.Open() && head.Commit != r.Source.SHA {
		op.Rules = nil
	}
	return nil
}

// isNewCode reports whether a stored release has a commit that no release in the pipeline has, and that its ref has not replaced.
func isNewCode(v *state.View, r *service.Release) bool {
	sameCommit := slices.ContainsFunc(v.Pipeline(r.Service).Built, func(id string) bool {
		built := v.Release(id)
		return built != nil && built.Source.SHA == r.Source.SHA
	})
	return !r.Outdated && !sameCommit
}

func rulesOf(v *state.View, r *ci.Run, f *service.File) *promotion.Rules {
	file := *f
	file.Contents = nil // only a release needs them
	return &promotion.Rules{
		File: file, Repo: r.Trigger.Repo, Source: r.Source, Run: r.ID, DefaultBranch: onDefaultBranch(v, r.Trigger.Repo, r.Source),
	}
}
