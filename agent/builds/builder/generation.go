package builder

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// generationLabel is the image label that holds the repository and the generation. The repository distinguishes
// an image's own label from one that it has inherited from its base.
const generationLabel = "io.slipway.layer-cache"

// generation identifies the layers that a build may reuse. It is the Unix time of the repository's last build
// without a cache, or 0. BuildKit's own no-cache option keeps the old layers, and a later build takes them
// whenever they match more instructions. The generation is therefore part of the cache key of each RUN.
type generation int64

// unlabeled is the generation of an image from a version of Slipway whose private engines could omit a changed
// file from a layer. Its layers are never reused.
const unlabeled generation = -1

func (g generation) label(repository string) string { return fmt.Sprintf("%s %d", repository, g) }

// parseGeneration reverses label, and returns unlabeled for any other text.
func parseGeneration(label, repository string) generation {
	number, own := strings.CutPrefix(label, repository+" ")
	g, err := strconv.ParseUint(number, 10, 62)
	if !own || err != nil {
		return unlabeled
	}
	return generation(g)
}

// extraHost returns an entry for /etc/hosts, which is the only input of RUN that every engine includes in
// the cache key and leaves out of the image.
func (g generation) extraHost() string { return fmt.Sprintf("slipway-cache-%d.invalid:127.0.0.1", g) }

// chooseGeneration returns the newest of the generations that a build has found, or a later one for a reset.
func chooseGeneration(found []generation, reset bool, now time.Time) generation {
	var newest generation
	for _, g := range found {
		newest = max(newest, g)
	}
	if reset {
		return max(newest+1, generation(now.Unix()))
	}
	return newest
}
