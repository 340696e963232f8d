package project

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/spec"
)

// Volumes returns the directories that the final stage of the project's Dockerfile declares with VOLUME.
func (p *Project) Volumes() []string { return p.image.volumes }

// volumes adds a volume for each VOLUME to the deploy key, because a deployment would otherwise be refused.
func (p *Project) volumes(deploy *lines) (notes []string) {
	var entries, names []string
	for _, dir := range p.image.volumes {
		name := Name(path.Base(dir))
		for n := 2; slices.Contains(names, name); n++ {
			name = Name(fmt.Sprintf("data-%d-%s", n, path.Base(dir)))
		}
		all := append(slices.Clone(entries), yamlString(name+":"+dir))
		file, problems := spec.ParseService([]byte("service: a\ndeploy:\n  volumes: ["+strings.Join(all, ", ")+"]"), spec.Options{})
		if file == nil {
			notes = append(notes, fmt.Sprintf("VOLUME %s gets no volume, so it must be listed under deploy.temporary: %s", dir, problems.Errors()[0].Msg))
			continue
		}
		entries = all
		names = append(names, name)
		notes = append(notes, fmt.Sprintf("VOLUME %s is the volume %s, which keeps its files; later images do not change them", dir, name))
	}
	if len(entries) > 0 {
		deploy.add("  volumes: [%s]", strings.Join(entries, ", "))
		notes = append(notes, "a service with volumes has one instance, and is down during a rollout")
	}
	return notes
}
