// Package lineage finds the images that a release was made from, and where each of them came from.
package lineage

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// maxImages is the maximum number of images that one release is made from.
const maxImages = 200

// Registry knows where a tenant's images came from.
type Registry interface {
	Describe(ctx context.Context, t *ci.Tenant, image string) (ci.UsedImage, error)
	ReadBy(ctx context.Context, t *ci.Tenant, run ci.RunID) ([]string, error)
	HeldFor(ctx context.Context, t *ci.Tenant, r *ci.Run) ([]string, error)
	// FindRun returns nil for a run that has been deleted.
	FindRun(ctx context.Context, tenant ci.TenantID, id ci.RunID) (*ci.Run, error)
}

// lineage follows images to the runs that pushed them, and those to the images that they used.
type lineage struct {
	registry Registry
	tenant   *ci.Tenant
	images   []ci.UsedImage
	// followed holds the workflows that were followed, so that an image that is built from its predecessor ends the search.
	followed map[[3]string]bool
}

// Trace sets the Images and NotBuilt of a new release. It also resolves a tag of the cluster's
// registry, so that the image that runs is the one whose origin the gates have judged.
func Trace(ctx context.Context, registry Registry, tenant *ci.Tenant, release *service.Release) (err error) {
	l := &lineage{registry: registry, tenant: tenant, followed: map[[3]string]bool{}}
	var run *ci.Run
	if release.Provenance != nil {
		run, err = registry.FindRun(ctx, tenant.ID, release.Provenance.Run)
	}
	if err == nil && release.Image != "" && !slices.Contains(builtIn(run), release.Image) {
		err = l.addReleased(ctx, release, run)
	}
	if err == nil && run != nil {
		err = l.addUsedBy(ctx, run)
	}
	release.Images = l.images
	return err
}

// addReleased handles an image that no build step of the release's run has reported. run may be nil.
func (l *lineage) addReleased(ctx context.Context, release *service.Release, run *ci.Run) error {
	_, _, inCluster := ci.ClusterImage(release.Image)
	if !inCluster {
		release.NotBuilt = run != nil && release.Provenance.Step == "" && !mayHavePushed(run)
		return nil
	}
	image, err := l.registry.Describe(ctx, l.tenant, release.Image)
	if err != nil {
		return err
	}
	release.NotBuilt = run != nil && !slices.ContainsFunc(image.Origins, func(o ci.ImageOrigin) bool { return o.Run != "" })
	if len(image.Origins) == 0 {
		return nil
	}
	release.Digest = image.Name + "@" + image.Digest
	if run != nil && pushedBy(image, run) {
		return nil
	}
	image.Released = true
	return l.add(ctx, image)
}

// mayHavePushed reports whether a step that passed had the means to push to another registry.
func mayHavePushed(r *ci.Run) bool {
	return slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool {
		def := r.Workflow.Step(s.ID)
		able := def.NeedsHost() || def.Docker == ci.DockerPrivate || def.Actions != nil || def.ReceivesSecrets()
		if def.Build != nil {
			able = len(def.Build.Push) > 0
		}
		return s.State == ci.StepPassed && (s.Child != "" || (able && s.Result != ""))
	})
}

// builtIn returns the images of a run's build steps. r may be nil.
func builtIn(r *ci.Run) (images []string) {
	if r == nil {
		return nil
	}
	for i, s := range r.Steps {
		if r.Workflow.Steps[i].Build != nil && s.State == ci.StepPassed {
			images = append(images, s.Outputs[ci.BuildOutputRef])
		}
	}
	return images
}

// pushedBy reports whether an image is a run's own work. One that the run has only tagged is not.
func pushedBy(image ci.UsedImage, r *ci.Run) bool {
	if slices.ContainsFunc(builtIn(r), func(built string) bool { return strings.HasSuffix(built, "@"+image.Digest) }) {
		return true
	}
	return len(image.Origins) > 0 && !slices.ContainsFunc(image.Origins, func(o ci.ImageOrigin) bool { return o.Run != r.ID })
}

// usedBy returns the bases of a run's builds, and the images of the cluster's registry that its steps ran in.
func usedBy(r *ci.Run) (images []string) {
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		if def.Build != nil {
			images = append(images, strings.FieldsFunc(s.Outputs[ci.BuildOutputBases], func(c rune) bool { return c == ',' })...)
			continue
		}
		if len(s.Attempts) == 0 {
			continue
		}
		rendered, _ := expr.RenderStep(r, def) // the step has run, so its templates render
		name, _, _ := strings.Cut(rendered.Image, "@")
		_, _, inCluster := ci.ClusterImage(name)
		for _, at := range s.Attempts {
			_, digest, pinned := strings.Cut(at.ImageDigest, "@")
			if inCluster && pinned {
				images = append(images, name+"@"+digest)
			}
		}
	}
	return images
}

// namesUsedBy adds to usedBy what the scripts of a protected run have pulled, or may have found on their engine.
func (l *lineage) namesUsedBy(ctx context.Context, r *ci.Run) ([]string, error) {
	if r.Trust != ci.TrustProtected {
		return usedBy(r), nil
	}
	read, err := l.readBy(ctx, r)
	names := slices.Concat(usedBy(r), read)
	sharesEngine := slices.ContainsFunc(r.Workflow.Steps, func(s ci.Step) bool {
		return s.Actions == nil && (s.Docker == ci.DockerPrivate || s.Docker.Reaches() || len(s.Services) > 0)
	})
	if err != nil || !sharesEngine {
		return names, err
	}
	held, err := l.registry.HeldFor(ctx, l.tenant, r)
	for _, image := range held {
		name, _, _ := strings.Cut(image, "@")
		if !slices.ContainsFunc(read, func(pulled string) bool { return strings.HasPrefix(pulled, name+"@") }) {
			names = append(names, image)
		}
	}
	return names, err
}

// readBy returns the images that a run has asked for, and those that the runs whose results it has reused asked for.
func (l *lineage) readBy(ctx context.Context, r *ci.Run) (images []string, _ error) {
	runs := []ci.RunID{r.ID}
	for i, s := range r.Steps {
		from, def := s.ReusedFrom(), &r.Workflow.Steps[i]
		pulls := def.Docker == ci.DockerPrivate || len(def.Services) > 0
		if from != nil && pulls && !slices.Contains(runs, from.Run) {
			runs = append(runs, from.Run)
		}
	}
	for _, id := range runs {
		read, err := l.registry.ReadBy(ctx, l.tenant, id)
		if err != nil {
			return nil, err
		}
		images = append(images, read...)
	}
	return images, nil
}

func (l *lineage) addUsedBy(ctx context.Context, r *ci.Run) error {
	names, err := l.namesUsedBy(ctx, r)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		image, err := l.registry.Describe(ctx, l.tenant, name)
		if err == nil && !pushedBy(image, r) {
			err = l.add(ctx, image)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *lineage) add(ctx context.Context, image ci.UsedImage) error {
	if slices.ContainsFunc(l.images, func(known ci.UsedImage) bool { return known.Name == image.Name && known.Digest == image.Digest }) {
		return nil
	}
	if len(l.images) == maxImages {
		return ci.Errorf(ci.Invalid, "the release is made from more than %d images, which is the limit", maxImages)
	}
	image.Origins = distinct(image.Origins)
	l.images = append(l.images, image)
	for _, o := range image.Origins {
		key := [3]string{image.Name, string(o.Link), o.File}
		if o.Run == "" || l.followed[key] {
			continue
		}
		l.followed[key] = true
		run, err := l.registry.FindRun(ctx, l.tenant.ID, o.Run)
		if run != nil {
			err = l.addUsedBy(ctx, run)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// distinct keeps one origin for each link, and one for each tag that it has taken. Of those that gave the
// same image, it prefers one without manual input, then one of a tag with earlier commits, and then the newest.
func distinct(origins []ci.ImageOrigin) (kept []ci.ImageOrigin) {
	history := func(o ci.ImageOrigin) int {
		if o.Since == "" || o.Since == o.SHA {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(origins, func(a, b ci.ImageOrigin) int {
		return cmp.Or(cmp.Compare(b.TakenFrom, a.TakenFrom), cmp.Compare(len(a.Manual), len(b.Manual)),
			cmp.Compare(history(b), history(a)), cmp.Compare(b.Run, a.Run))
	})
	for _, o := range origins {
		if o.TakenFrom != "" || !slices.ContainsFunc(kept, func(k ci.ImageOrigin) bool { return k.Link == o.Link }) {
			kept = append(kept, o)
		}
	}
	return kept
}
