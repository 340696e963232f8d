package api

import (
	"cmp"
	"context"
	"path"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// artifactLinks returns the symbolic links that point to listed files or their directories.
func (a *API) artifactLinks(ctx context.Context, r *ci.Run, listed []storedArtifact) (links []*pb.ArtifactLink, _ error) {
	for len(listed) > 0 {
		count := 1
		for count < len(listed) && listed[count].at == listed[0].at {
			count++
		}
		m, err := a.manifest(ctx, r, listed[0].step, listed[0].at)
		if err != nil {
			return nil, err
		}
		links = append(links, linksTo(m, listed[:count])...)
		listed = listed[count:]
	}
	return links, nil
}

// linksTo translates a manifest's links, which have workspace paths, to the paths of artifacts, which may begin with a name.
func linksTo(m *logpath.Manifest, files []storedArtifact) (links []*pb.ArtifactLink) {
	byTarget := map[string][]string{}
	for _, l := range m.Links {
		byTarget[l.Target] = append(byTarget[l.Target], l.Path)
	}
	seen := map[string]bool{}
	for _, k := range files {
		source := cmp.Or(m.Files[k.index].Source, k.file.Path)
		prefix := strings.TrimSuffix(k.file.Path, source)
		for target := source; !seen[prefix+target]; target = path.Dir(target) {
			seen[prefix+target] = true
			for _, name := range byTarget[target] {
				links = append(links, &pb.ArtifactLink{Path: valid(prefix + name), Target: valid(path.Clean(prefix + target))})
			}
		}
	}
	return links
}
