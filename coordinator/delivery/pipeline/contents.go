package pipeline

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// loadContents reads the files that the service file called name takes from the same source.
func (s *Service) loadContents(ctx context.Context, tenant ci.TenantID, link ci.RepoID, src ci.Source, name string, f *service.File) error {
	dir := service.ContentsDir(name)
	var archived map[string][]byte
	return f.LoadContents(func(source string) (data []byte, err error) {
		switch {
		case src.Archive == "":
			data, err = s.cfg.Repos.ReadSource(ctx, tenant, link, src, path.Join(dir, source), service.MaxContentSize)
		case archived == nil: // one pass finds all files
			var names []string
			for _, source := range f.Sources() {
				names = append(names, path.Join(dir, source))
			}
			archived, err = s.readArchive(ctx, tenant, src.Archive, names...)
			fallthrough
		default:
			data = archived[path.Join(dir, source)]
		}
		if err != nil {
			return nil, fmt.Errorf("files: cannot read %s, which may have up to %d KiB: %w", source, service.MaxContentSize>>10, err)
		}
		return data, nil
	})
}

// locate returns the name under which readFile finds a file of a run's directory.
func locate(r *ci.Run, name string) string {
	switch {
	case r.Dir == "":
		return strings.TrimLeft(name, "/")
	case r.Source.Archive != "":
		return path.Join(r.Dir, name)
	default:
		return path.Join("/", r.Dir, name)
	}
}
