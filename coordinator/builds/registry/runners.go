package registry

import (
	"context"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// runnerImage is an image that an administrator has selected for GitHub Actions jobs.
type runnerImage struct {
	tenant ci.TenantID
	image
}

// parseRunnerImage returns the zero value unless name is an image of this registry with a digest.
// A tag does not count, because the members of its tenant can move it.
func parseRunnerImage(name string) runnerImage {
	tenant, rest, inCluster := ci.ClusterImage(name)
	repo, ref, err := parseImage(rest)
	if !inCluster || err != nil || ref.digest == "" {
		return runnerImage{}
	}
	return runnerImage{tenant, image{repo, ref.digest}}
}

func runnerImageOf(r *ci.Run, a *ci.Attempt) runnerImage {
	switch {
	case r.ForgeRunner() != nil:
		return parseRunnerImage(r.ForgeRunner().JobImage)
	case a.Placement != nil:
		return parseRunnerImage(a.Placement.Image)
	}
	return runnerImage{}
}

func programImageOf(r *ci.Run) runnerImage {
	if r.ForgeRunner() == nil {
		return runnerImage{}
	}
	return parseRunnerImage(r.Workflow.Steps[0].Image)
}

// readerOf returns the caller as whom c reads the content that a route names. A job of any tenant or
// fork reads the parts of its runner's image as a viewer of that image's tenant, and all else as itself.
func (g *Registry) readerOf(ctx context.Context, c Caller, tenant ci.TenantID, repo string, to route) (Caller, error) {
	byContent := to.endpoint == endpointManifest || to.endpoint == endpointBlob
	owner := g.cfg.Source.View().Tenant(tenant)
	for _, named := range []runnerImage{c.runner, c.program} {
		if !byContent || owner == nil || named.tenant != tenant || named.repo != repo {
			continue
		}
		isPart, err := g.space(owner, "").contains(ctx, named.image, digest.Digest(to.last))
		if err != nil {
			return c, err
		}
		if isPart {
			return Caller{Actor: c.Actor, Role: ci.RoleViewer, Tenant: tenant}, nil
		}
	}
	return c, nil
}

// contains reports whether part is the manifest of an image, one of its blobs, or a part of one of its platform images.
func (s space) contains(ctx context.Context, root image, part digest.Digest) (bool, error) {
	if part == root.digest {
		return true, nil
	}
	seen := map[digest.Digest]bool{}
	for queue := []digest.Digest{root.digest}; len(queue) > 0; queue = queue[1:] {
		o, body, err := s.manifest(ctx, root.repo, queue[0])
		if notFound(err) {
			continue
		}
		if err != nil {
			return false, err
		}
		doc, err := parseManifest(o.MediaType, body)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(slices.Concat(doc.blobs, doc.children), func(l link) bool { return l.digest == part }) {
			return true, nil
		}
		for _, child := range doc.children {
			if !seen[child.digest] {
				seen[child.digest] = true
				queue = append(queue, child.digest)
			}
		}
	}
	return false, nil
}

// runnerImagesOf returns the images of a tenant that the cluster's runners and served labels name, or those of an unfinished run.
func runnerImagesOf(v *state.View, tenant ci.TenantID) map[image]bool {
	images := map[image]bool{}
	add := func(names ...string) {
		for _, name := range names {
			named := parseRunnerImage(name)
			if named.tenant == tenant {
				images[named.image] = true
			}
		}
	}
	addRunners := func(runners []ci.ActionsRunner) {
		for _, r := range runners {
			add(r.Image)
		}
	}
	addRunners(state.ActionsSettingsOf(v).Runners)
	for _, l := range state.ServedLabels(v) {
		add(l.Image, l.RunnerImage)
	}
	v.ActiveRuns(func(r *ci.Run) bool {
		if r.Actions != nil {
			addRunners(r.Actions.Runners)
		}
		if r.ForgeRunner() != nil {
			add(r.ForgeRunner().JobImage, r.Workflow.Steps[0].Image)
		}
		return true
	})
	return images
}
