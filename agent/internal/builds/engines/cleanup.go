package engines

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/internal/base/retry"
)

// cleanupWait bounds the removal of what a step has left in an engine.
const cleanupWait = 30 * time.Second

// removeObjects removes the containers, networks and volumes with a label, or all of them for
// "". It repeats until it finds none, because the engine finishes requests whose client has gone.
func removeObjects(ctx context.Context, socket, label string) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	for try := 1; ; try++ {
		containers, others, err := listObjects(ctx, socket, label)
		if err != nil || len(containers)+len(others) == 0 {
			return err
		}
		err = errors.Join(deleteAll(ctx, socket, containers), deleteAll(ctx, socket, others))
		// A concurrent step may use a network or volume of the same name. The last attempt removes it.
		if label != "" && len(containers) == 0 && try > 1 {
			return nil
		}
		if err != nil && !retry.Pause(ctx, 100*time.Millisecond) || ctx.Err() != nil {
			return fmt.Errorf("cannot remove Docker objects: %w", errors.Join(err, ctx.Err()))
		}
	}
}

// listObjects returns the paths that delete the objects with a label.
func listObjects(ctx context.Context, socket, label string) (containers, others []string, err error) {
	type object struct{ ID, Name string }
	var listed, networks []object
	var volumes struct{ Volumes []object }
	query := byLabel(label)
	err = errors.Join(
		call(ctx, socket, http.MethodGet, "/containers/json?all=1&"+query, nil, &listed),
		call(ctx, socket, http.MethodGet, "/networks?"+query, nil, &networks),
		call(ctx, socket, http.MethodGet, "/volumes?"+query, nil, &volumes))
	for _, c := range listed {
		containers = append(containers, "/containers/"+url.PathEscape(c.ID)+"?force=1&v=1")
	}
	for _, n := range networks {
		if !slices.Contains([]string{"bridge", "host", "none"}, n.Name) {
			others = append(others, "/networks/"+url.PathEscape(n.ID))
		}
	}
	for _, v := range volumes.Volumes {
		others = append(others, "/volumes/"+url.PathEscape(v.Name))
	}
	return containers, others, err
}

func deleteAll(ctx context.Context, socket string, paths []string) error {
	var g errgroup.Group
	g.SetLimit(4)
	for _, path := range paths {
		g.Go(func() error {
			if err := call(ctx, socket, http.MethodDelete, path, nil, nil); !hasStatus(err, http.StatusNotFound) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}
