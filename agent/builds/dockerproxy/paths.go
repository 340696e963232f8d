package dockerproxy

import (
	"context"
	"maps"
	"path"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Paths describes the directories of a step that its containers can mount. Any other path belongs to the engine's host.
type Paths struct {
	// Mounts maps the step's directories to their paths in the engine. A key may begin with ~.
	Mounts map[string]string `json:"mounts"`
	// Links maps the symbolic links that a process step has instead of mounts to their targets.
	Links map[string]string `json:"links,omitempty"`
	// Container is the step's own container on Config.StepHost. Its mounts determine what ~ means.
	Container string `json:"container,omitempty"`
}

// stepPaths returns the step's paths with ~ expanded. That must wait for a request, because the home directory
// depends on the step's image, and the socket opens before the step's container exists.
func (p *Proxy) stepPaths(ctx context.Context) (*Paths, error) {
	known := p.paths.Load()
	if known != nil {
		return known, nil
	}
	var paths Paths
	if p.cfg.Paths != nil {
		paths = *p.cfg.Paths
	}
	err := paths.expandHome(ctx, p.cfg.StepHost)
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "slipway: cannot determine the step's home directory: %w", err)
	}
	p.paths.Store(&paths)
	return &paths, nil
}

// expandHome replaces each key that begins with ~ with the paths at which the step's container has that directory.
func (s *Paths) expandHome(ctx context.Context, host string) error {
	expanded := maps.Clone(s.Mounts)
	inHome := map[string]bool{}
	for dir, source := range s.Mounts {
		if strings.HasPrefix(dir, "~") {
			inHome[source] = true
			delete(expanded, dir)
		}
	}
	if len(inHome) == 0 || s.Container == "" {
		return nil
	}
	api, err := newClient(host)
	if err != nil {
		return err
	}
	defer api.Close()
	step, err := api.ContainerInspect(ctx, s.Container)
	if err != nil {
		return err
	}
	for _, m := range step.HostConfig.Mounts {
		if inHome[m.Source] {
			expanded[m.Target] = m.Source
		}
	}
	s.Mounts = expanded
	return nil
}

// translate returns the engine's path for a path of the step, and whether it is in one of the step's directories.
func (s *Paths) translate(source string) (string, bool) {
	if !path.IsAbs(source) {
		return source, false
	}
	clean := path.Clean(source)
	for dir := clean; dir != "/"; dir = path.Dir(dir) {
		mapped, ok := s.Mounts[dir]
		if ok {
			return mapped + clean[len(dir):], true
		}
	}
	return source, false
}

// enginePath returns where the engine finds the source of a bind mount.
func (p *Proxy) enginePath(paths *Paths, source string) string {
	if p.isSocket(source) {
		return p.cfg.Socket
	}
	mapped, _ := paths.translate(source)
	return mapped
}
