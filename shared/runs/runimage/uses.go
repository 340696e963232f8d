package runimage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// NeedsIndex reports whether only an agent with ci.CapImageIndexes can hold all of an image.
func NeedsIndex(r ci.ImageResult) bool { return r.Attested || strings.Contains(r.Platforms, ",") }

// Leaves reports whether later steps start with the image names that a step sets or pushes.
func Leaves(s *ci.Step) bool { return s.PassesImages() || (s.Build != nil && len(s.Build.Push) > 0) }

// Published returns the REPOSITORY@DIGEST that the run has last pushed under a result's name, or "".
func Published(r ci.ImageResult) string { return cmp.Or(r.Pushed, r.PushedBefore) }

// Made reports whether a name means an image of the run's own, as opposed to one that it has only pulled.
func Made(r ci.ImageResult) bool { return r.Built() || r.Lost || Published(r) != "" }

// InRegistry returns the REPOSITORY@DIGEST of the image that a name means, or "" if the name's registry lacks it.
func InRegistry(r ci.ImageResult) string {
	switch {
	case r.Lost:
		return ""
	case r.ID == "":
		return cmp.Or(Published(r), r.Pulled)
	default:
		return cmp.Or(r.Pushed, r.Pulled)
	}
}

// OnlyOnHosts reports whether a name means an image that no registry has under it.
func OnlyOnHosts(r ci.ImageResult) bool { return Made(r) && InRegistry(r) == "" }

// UsedBy returns those of the inherited images that a step's host must have. Only the host can tell what a build step reads.
func UsedBy(step *ci.Step, inherited []ci.InheritedImage) []ci.InheritedImage {
	if !step.PassesImages() {
		return RunBy(step, inherited)
	}
	return slices.DeleteFunc(slices.Clone(inherited), func(i ci.InheritedImage) bool { return i.Result.ID == "" })
}

// NamedBy returns those of the inherited images that are a step's own image, or that of one of its service containers.
func NamedBy(step *ci.Step, inherited []ci.InheritedImage) []ci.InheritedImage {
	return selectNamed(step, inherited, func(ci.ImageResult, ci.PullPolicy) bool { return true })
}

// RunBy returns those of NamedBy that the step's host gets from another step, instead of pulling them.
func RunBy(step *ci.Step, inherited []ci.InheritedImage) []ci.InheritedImage {
	return selectNamed(step, inherited, isPassedOn)
}

// isPassedOn leaves the images of the cluster's registry to that, because their pull records their origin.
func isPassedOn(r ci.ImageResult, pull ci.PullPolicy) bool {
	isExternal := !strings.HasPrefix(r.Name, ci.RegistryHost+"/")
	return pull != ci.PullAlways && (OnlyOnHosts(r) || (r.Built() && isExternal))
}

func selectNamed(step *ci.Step, inherited []ci.InheritedImage, selects func(ci.ImageResult, ci.PullPolicy) bool) (found []ci.InheritedImage) {
	for _, i := range inherited {
		uses := func(image string, pull ci.PullPolicy) bool {
			return image != "" && Name(image) == i.Result.Name && i.Result.Name != "" && selects(i.Result, pull)
		}
		if uses(step.Image, step.Pull) || slices.ContainsFunc(step.Services, func(s ci.StepService) bool { return uses(s.Image, s.Pull) }) {
			found = append(found, i)
		}
	}
	return found
}

// ForContainer returns the reference and the pull policy with which a container gets the image that its name means to the run.
// local has the IDs of RunBy. The policy always asks the registry again for a name that the run has only pulled.
func ForContainer(image string, pull ci.PullPolicy, inherited []ci.InheritedImage, local map[string]string) (string, ci.PullPolicy) {
	name := Name(image)
	i := slices.IndexFunc(inherited, func(i ci.InheritedImage) bool { return i.Result.Name == name })
	switch {
	case name == "":
		return image, pull
	case pull != ci.PullAlways && local[name] != "":
		return local[name], ci.PullNever
	case i < 0:
		return image, pull
	case pull == ci.PullAlways:
		return cmp.Or(Published(inherited[i].Result), image), pull
	default:
		return cmp.Or(InRegistry(inherited[i].Result), image), pull
	}
}

// ForBuild returns the names that a build step must not look up in registries, as buildjob.Job.RunImages has them.
func ForBuild(inherited []ci.InheritedImage) map[string]string {
	digests := map[string]string{}
	for _, i := range inherited {
		if InRegistry(i.Result) != "" || OnlyOnHosts(i.Result) {
			digests[FullName(i.Result.Name)] = Digest(InRegistry(i.Result))
		}
	}
	return digests
}

// CheckAllPassedOn returns an error if a step lacks names that an ancestor has built or pushed. They would mean other images.
func CheckAllPassedOn(inherited []ci.InheritedImage) error {
	for _, i := range inherited {
		if i.Result.Name == "" && i.Result.Lost {
			return ci.Errorf(ci.Invalid, "step %s has built or pushed more than %d image names, which is all that a step can pass on; split that step", i.Step, MaxResults)
		}
	}
	return nil
}
