package docker

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// liveImages are the images that running steps have created or used through their Docker sockets.
// The engine considers such an image unused between two containers of the step.
type liveImages struct {
	names      map[string]bool // normalized by familiar
	ids        []string        // IDs or ID prefixes
	incomplete bool            // steps may use other images too
}

var imageID = regexp.MustCompile(`^(?:sha256:)?([0-9a-f]+)$`)

// live returns the images that running steps use. The result is usable even with an error.
func (r *Runtime) live(ctx context.Context) (liveImages, error) {
	l := liveImages{names: map[string]bool{}}
	if r.cfg.Live == nil {
		return l, nil
	}
	names, err := r.cfg.Live(ctx)
	if err != nil {
		l.incomplete = true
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

// mayInclude reports whether a running step may be using an image. An incomplete list does not
// protect unnamed images, because the gateway's list can stay incomplete for days. They have only
// danglingGrace.
func (l liveImages) mayInclude(id string, refs []string, pulled bool) bool {
	return l.incomplete && !pulled && len(refs) > 0 ||
		slices.ContainsFunc(refs, func(ref string) bool { return l.names[familiar(ref)] }) ||
		slices.ContainsFunc(l.ids, func(prefix string) bool { return strings.HasPrefix(id, prefix) })
}

// familiar normalizes a name to the form that the engine lists: docker.io/library/app becomes app:latest.
func familiar(name string) string {
	ref, err := reference.ParseDockerRef(name)
	if err != nil {
		return name // an id
	}
	return reference.FamiliarString(ref)
}
