package docker

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// PullAhead concurrently gets the images of a step and its services. Until keep ends, they are not
// reclaimed, and Prepare uses them without another pull.
func (r *Runtime) PullAhead(ctx, keep context.Context, s runtime.Spec) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return r.takeAhead(ctx, keep, s) })
	for _, service := range s.Services {
		own := s
		own.Image = service.Image
		own.Pull = service.Pull
		g.Go(func() error { return ofService(service, r.takeAhead(ctx, keep, own)) })
	}
	return g.Wait()
}

func aheadKey(s runtime.Spec) [3]string { return [3]string{string(s.Attempt), s.Image, string(s.Pull)} }

func (r *Runtime) takeAhead(ctx, keep context.Context, s runtime.Spec) error {
	img, release, err := r.acquireImage(ctx, s)
	if err != nil {
		return err
	}
	r.ahead.Store(aheadKey(s), &img)
	context.AfterFunc(keep, func() {
		r.ahead.CompareAndDelete(aheadKey(s), &img)
		release()
	})
	return nil
}

// pulledAhead returns the image from PullAhead, or nil. Another program may have removed it since.
func (r *Runtime) pulledAhead(ctx context.Context, s runtime.Spec) *localImage {
	value, _ := r.ahead.Load(aheadKey(s))
	img, ok := value.(*localImage)
	if !ok {
		return nil
	}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	_, err := r.api().ImageInspect(ctx, img.id)
	if err != nil {
		return nil
	}
	return img
}

// ofService names the service in a problem.
func ofService(service runtime.Service, err error) error {
	p, ok := errors.AsType[*runtime.Problem](err)
	if !ok {
		return err
	}
	return &runtime.Problem{Reason: p.Reason, Err: fmt.Errorf("service %s: %w", service.ID, p.Err)}
}
