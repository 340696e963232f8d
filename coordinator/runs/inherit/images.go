package inherit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// hasImages reports whether any step of a workflow can leave images.
func hasImages(w *ci.Workflow) bool {
	for i := range w.Steps {
		if runimage.Leaves(&w.Steps[i]) {
			return true
		}
	}
	return false
}

// mayUseImages reports whether a step can use its ancestors' images: through its socket, in FROM, or as a container's.
// A GitHub Actions job cannot, because it has a machine of its own on GitHub.
func mayUseImages(s *ci.Step) bool {
	return s.Actions == nil && (s.PassesImages() || s.Build != nil || s.Image != "" || len(s.Services) > 0)
}

// images returns each name as the last ancestor in the workflow's order has left it. Ancestors on another platform count only
// for the names that they have built or pushed and that no other ancestor has, which the attempt must not take from elsewhere.
func (h history) images(attempt *ci.Attempt) (found []ci.InheritedImage) {
	position := map[string]int{}
	for _, i := range h.ancestors {
		a := resultBefore(h.run.Steps[i], attempt)
		if a == nil {
			continue
		}
		for _, result := range a.Images {
			image := ci.InheritedImage{Result: result, Step: h.run.Steps[i].ID, Host: cmp.Or(a.AgentName, string(a.Agent)), Agent: a.Agent}
			at, seen := position[result.Name]
			if attempt.HostPlatform() != "" && attempt.HostPlatform() != a.HostPlatform() {
				image.Foreign = a.HostPlatform()
			}
			hasOwn := seen && found[at].Foreign == ""
			if image.Foreign != "" && (hasOwn || !runimage.Made(result)) {
				continue
			}
			if seen {
				found[at] = image
				continue
			}
			position[result.Name] = len(found)
			found = append(found, image)
		}
	}
	for i, image := range found {
		if image.Foreign != "" && !runimage.OnlyOnHosts(image.Result) { // its registry may have the attempt's platform too
			found[i].Foreign = ""
			found[i].Result = ci.ImageResult{Name: image.Result.Name, Pushed: runimage.Published(image.Result)}
		}
	}
	return found
}

// ReleaseImage returns the reference under which a release records an image. For a name that a step's ancestors have built or
// pushed, that is the ID or the digest, because other runs move the name. Without a step, the whole run counts.
func ReleaseImage(r *ci.Run, step, image string) (string, error) {
	g := graphOf(r.Workflow)
	h := history{run: r, graph: g}
	if step != "" {
		h.ancestors = g.ancestors(g.index[step])
	}
	for i := 0; step == "" && i < len(r.Steps); i++ {
		h.ancestors = append(h.ancestors, i)
	}
	name := runimage.Name(image)
	for _, left := range h.images(&ci.Attempt{}) {
		switch {
		case name == "" || left.Result.Name != name || !runimage.Made(left.Result):
		case left.Result.Lost:
			return "", ci.Errorf(ci.Invalid, "step %s has lost its image %s; run `slipway runs retry %s --from %[1]s`", left.Step, name, r.ID)
		default:
			return cmp.Or(runimage.InRegistry(left.Result), left.Result.ID), nil
		}
	}
	return image, nil
}

// ImageInput says why a step may not reuse a result, or returns "". The key of a result has no inherited images.
func ImageInput(r *ci.Run, step *ci.Step) string {
	left := Of(r, step, &ci.Attempt{})
	if left == nil {
		return ""
	}
	readable := left.Images
	if !step.PassesImages() && step.Build == nil {
		readable = runimage.NamedBy(step, readable)
	}
	for _, image := range readable {
		if runimage.Made(image.Result) {
			return fmt.Sprintf("it starts with the image %s of step %s", image.Result.Name, image.Step)
		}
	}
	return ""
}

// LeavesImages reports whether an attempt has left an image that the run has built or pushed, and that a later step may use.
func LeavesImages(w *ci.Workflow, self int, a *ci.Attempt) bool {
	if !slices.ContainsFunc(a.Images, runimage.Made) {
		return false
	}
	return slices.ContainsFunc(graphOf(w).descendants(self), func(i int) bool { return mayUseImages(&w.Steps[i]) })
}
