package actions

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// BuiltRunnerName names the repository of BuildRunner's image in the cluster's registry.
const BuiltRunnerName = "actions-runner"

// Runners says where advice expects jobs to run. The zero value is a cluster with only the default images.
type Runners struct {
	// Configured are the cluster's runners.
	Configured []ci.ActionsRunner
	// Builds means that the Ubuntu jobs which none of those takes get the image of BuildRunner, as with `slipway try`.
	Builds bool
}

// imageKind says what is known of the contents of a runner's image.
type imageKind int

const (
	defaultImage imageKind = iota
	builtImage             // the default one with what BuildRunner adds
	ownImage               // an administrator's, which may have any program
)

// imageFor returns the kind of image that a job's labels select. Labels without a runner count as ubuntu-latest.
func (r Runners) imageFor(labels []string) imageKind {
	runner, _ := MatchRunner(r.Configured, labels)
	if runner == nil || len(labels) == 0 {
		runner, _ = MatchRunner(r.Configured, []string{"ubuntu-latest"})
	}
	configured := slices.ContainsFunc(r.Configured, func(other ci.ActionsRunner) bool { return slices.Equal(other.Labels, runner.Labels) })
	built := strings.HasPrefix(runner.Image, ci.RegistryHost+"/") && strings.Contains(runner.Image, "/"+BuiltRunnerName+"@")
	switch {
	case built, !configured && r.Builds:
		return builtImage
	case isDefaultImage(runner.Image):
		return defaultImage
	}
	return ownImage
}

func isDefaultImage(image string) bool {
	for _, older := range olderImages {
		if image == older {
			return true
		}
	}
	return image == ci.DefaultActionsImage
}

// WillBuild reports whether the advice for ubuntu-latest assumes an image that is not built yet.
func (r Runners) WillBuild() bool {
	latest := []string{"ubuntu-latest"}
	return r.imageFor(latest) != Runners{Configured: r.Configured}.imageFor(latest)
}

// appliesTo reports whether a job meets an obstacle in a kind of image.
func (o obstacle) appliesTo(image imageKind) bool {
	switch image {
	case builtImage:
		return !o.removedByBuild
	case ownImage:
		return !o.ofImage
	default:
		return true
	}
}
