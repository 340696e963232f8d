package gateway

import (
	"context"
	"errors"
	"slices"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
)

func (s *Server) namedImages(context.Context) ([]dockerproxy.Images, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []dockerproxy.Images
	for _, d := range s.attempts {
		if d.docker != nil && !d.docker.private {
			all = append(all, d.docker.proxy.NamedImages())
		}
	}
	return all, nil
}

func (c *Client) namedImages(ctx context.Context) ([]dockerproxy.Images, error) {
	return call[[]dockerproxy.Images](ctx, c, "named-images", struct{}{})
}

// NamedImages returns Proxy.NamedImages for each attempt that has a Docker socket. On error it also returns
// the partial result.
func (l *Links) NamedImages(ctx context.Context) (all []dockerproxy.Images, err error) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	for _, link := range slices.Concat(l.former, []*Link{l.own}) {
		if link.drained() {
			continue
		}
		named, linkErr := withGateway(ctx, link, func(c Control) ([]dockerproxy.Images, error) {
			return c.namedImages(ctx)
		})
		all, err = append(all, named...), errors.Join(err, linkErr)
	}
	return all, err
}
