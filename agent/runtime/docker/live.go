package docker

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// liveImages are those that running steps have made or used through their Docker sockets.
// The engine does not know: between two containers of a step nothing there uses its image.
type liveImages struct {
	names   map[string]bool // as the engine spells them
	ids     []string        // or how they begin
	unknown bool            // there may be more
}

var imageID = regexp.MustCompile(`^(?:sha256:)?([0-9a-f]+)$`)

// live asks which images running steps use. The answer holds beside an error, too.
func (r *Runtime) live(ctx context.Context) (liveImages, error) {
	l := liveImages{names: map[string]bool{}}
	if r.cfg.Live == nil {
		return l, nil
	}
	names, err := r.cfg.Live(ctx)
	if err != nil {
		l.unknown = true
		err = fmt.Errorf("cannot list the images of running steps, so images that the agent did not pull are kept: %w", err)
	}
	for _, name := range names {
		l.names[familiar(name)] = true
		if id := imageID.FindStringSubmatch(name); id != nil {
			l.ids = append(l.ids, "sha256:"+id[1])
		}
	}
	return l, err
}

// use reports whether a running step uses an image, or may do so. One without a name has
// only danglingGrace: a gateway that does not know may stay so for days.
func (l liveImages) use(id string, refs []string, pulled bool) bool {
	return l.unknown && !pulled && len(refs) > 0 ||
		slices.ContainsFunc(refs, func(ref string) bool { return l.names[familiar(ref)] }) ||
		slices.ContainsFunc(l.ids, func(begin string) bool { return strings.HasPrefix(id, begin) })
}

// familiar spells a name as the engine lists it: docker.io/library/app is app:latest.
func familiar(name string) string {
	ref, err := reference.ParseDockerRef(name)
	if err != nil {
		return name // an id
	}
	return reference.FamiliarString(ref)
}
