package imagemodel

import "fmt"

// The clients of builds.
const (
	kindClassic  = "build with the classic builder"
	kindBuildKit = "build with Docker 20.10's BuildKit client"
	kindBuildx   = "build with Buildx"
	kindCompose  = "build with Compose"
)

// The other commands and steps.
const (
	kindPull        = "pull"
	kindPullIndex   = "pull of one platform of an index"
	kindPullForeign = "pull of another platform"
	kindTag         = "tag"
	kindRun         = "run"
	kindRunListed   = "run by a listed ID"
	kindSave        = "save and load"
	kindLoad        = "load of a committed archive"
	kindPush        = "push"
	kindPushShared  = "push of a shared tag"
	kindPushAll     = "push of all tags"
	kindRemove      = "removal"
	kindPrune       = "prune"
	kindPruneAll    = "prune of all images"
	kindBuildStep   = "build step"
	kindStepImage   = "name as a step's image"
	kindShards      = "shards"
)

// The circumstances of commands.
const (
	kindFromBuilt       = "FROM a built name"
	kindFromPulled      = "FROM a pulled name"
	kindFromLoaded      = "FROM a loaded name"
	kindFromPushed      = "FROM a pushed name"
	kindMultiStage      = "multi-stage build"
	kindTwoPlatforms    = "build for two platforms"
	kindSlowUnpacking   = "build that unpacks slowly"
	kindCommonBuild     = "build of an image that other runs build too"
	kindUseAfterRemoval = "use of a pushed name after its removal"
	kindUseOfBuildStep  = "use of a name that a build step has pushed"
	kindPushBoth        = "push of two platforms"
	kindRefusal         = "refusal of an incomplete image"
)

func storeName(containerd bool) string {
	if containerd {
		return "the containerd store"
	}
	return "the classic store"
}

func placeKind(mode Mode, containerd bool) string {
	return fmt.Sprintf("%s on %s", mode, storeName(containerd))
}

func moveKind(from, to bool) string {
	return fmt.Sprintf("move from %s to %s", storeName(from), storeName(to))
}

// Kinds returns what a long plan covers on two hosts with the containerd store and one with the classic store.
func Kinds() []string {
	kinds := []string{
		kindClassic, kindBuildKit, kindBuildx, kindCompose,
		kindPull, kindPullIndex, kindPullForeign, kindTag, kindRun, kindRunListed, kindSave, kindLoad, kindPush, kindPushShared, kindPushAll,
		kindRemove, kindPrune, kindPruneAll, kindBuildStep, kindStepImage, kindShards,
		kindFromBuilt, kindFromPulled, kindFromLoaded, kindFromPushed, kindMultiStage, kindTwoPlatforms, kindSlowUnpacking,
		kindCommonBuild, kindUseAfterRemoval, kindUseOfBuildStep, kindPushBoth, kindRefusal,
		moveKind(true, true), moveKind(true, false), moveKind(false, true),
	}
	for _, mode := range []Mode{ModeHost, ModePrivate, ModeBuild} {
		kinds = append(kinds, placeKind(mode, true), placeKind(mode, false))
	}
	return kinds
}
