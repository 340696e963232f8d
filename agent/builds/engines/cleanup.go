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

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// cleanupWait bounds the removal of what a step has left in an engine.
const cleanupWait = 30 * time.Second

// removeObjects removes all containers, networks and volumes. It repeats until it finds none,
// because the engine finishes requests whose client has gone.
func removeObjects(ctx context.Context, socket string) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	for {
		containers, others, err := listObjects(ctx, socket)
		if err != nil || len(containers)+len(others) == 0 {
			return err
		}
		err = errors.Join(deleteAll(ctx, socket, containers), deleteAll(ctx, socket, others))
		if err != nil && !retry.Pause(ctx, 100*time.Millisecond) || ctx.Err() != nil {
			return fmt.Errorf("cannot remove Docker objects: %w", errors.Join(err, ctx.Err()))
		}
	}
}

// listObjects returns the paths that delete the objects.
func listObjects(ctx context.Context, socket string) (containers, others []string, err error) {
	type object struct{ ID, Name string }
	var listed, networks []object
	var volumes struct{ Volumes []object }
	err = errors.Join(
		call(ctx, socket, http.MethodGet, "/containers/json?all=1", nil, &listed),
		call(ctx, socket, http.MethodGet, "/networks", nil, &networks),
		call(ctx, socket, http.MethodGet, "/volumes", nil, &volumes))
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
			if err := call(ctx, socket, http.MethodDelete, path, nil, nil); !engineapi.HasStatus(err, http.StatusNotFound) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}
