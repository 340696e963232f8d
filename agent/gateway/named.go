package gateway

import (
	"context"
	"errors"
	"slices"

	"github.com/slipway-ci/slipway/agent/gateway/dockerproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// imageNamer is a call beside those of Control, which gateways of older builds lack.
type imageNamer interface {
	namedImages(ctx context.Context) ([]dockerproxy.Images, error)
}

func (s *Server) namedImages(context.Context) ([]dockerproxy.Images, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []dockerproxy.Images
	for _, d := range s.doors {
		if d.docker != nil && !d.docker.private {
			all = append(all, d.docker.proxy.NamedImages())
		}
	}
	return all, nil
}

func (c *Client) namedImages(ctx context.Context) ([]dockerproxy.Images, error) {
	all, err := call[[]dockerproxy.Images](ctx, c, "named-images", struct{}{})
	if !errors.Is(err, errLost) && ci.KindOf(err) == ci.Internal {
		err = nil // a gateway of an older build
	}
	return all, err
}

// NamedImages returns Proxy.NamedImages of each attempt that has a Docker socket. What it
// returns is valid beside an error, too.
func (l *Links) NamedImages(ctx context.Context) (all []dockerproxy.Images, err error) {
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	for _, link := range slices.Concat(l.former, []*Link{l.own}) {
		if link.spent() {
			continue
		}
		named, linkErr := on(ctx, link, func(c Control) ([]dockerproxy.Images, error) {
			if namer, ok := c.(imageNamer); ok {
				return namer.namedImages(ctx)
			}
			return nil, nil
		})
		all, err = append(all, named...), errors.Join(err, linkErr)
	}
	return all, err
}
