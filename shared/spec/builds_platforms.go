package spec

import (
	"cmp"
	"maps"
	"path"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// buildPlatforms are those that agents are released for.
var buildPlatforms = []string{"linux/amd64", "linux/arm64"}

func (r buildReader) platforms(n *yaml.Node) (list []string) {
	if n == nil {
		return nil // the mapping has reported the missing value
	}
	items := oneOrMore(n)
	if len(items) == 0 {
		r.errorf(n, codeValue, "as in [linux/amd64, linux/arm64]", "platforms is empty")
	}
	for _, item := range items {
		name, ok := r.text(item, "a platform")
		if name == "linux/arm64/v8" { // Docker's full name of linux/arm64
			name = "linux/arm64"
		}
		switch {
		case !ok:
		case !slices.Contains(buildPlatforms, name):
			r.errorf(item, codeValue, "list linux/amd64, linux/arm64 or both", "cannot build for the platform %s", short(name))
		case slices.Contains(list, name):
			r.errorf(item, codeDuplicate, "", "platforms has %s twice", name)
		default:
			list = append(list, name)
		}
	}
	return list
}

// checkPlatformTag refuses a build that has both platforms and its own tag arch. A build does not take `arch: any`
// from defaults, because its image's platform would then depend on which host is free.
func checkPlatformTag(p *parser, m *mapping, s *ci.Step) {
	var own *yaml.Node
	tags := m.at("tags")
	if tags != nil && tags.Kind == yaml.MappingNode {
		own = p.pairs(tags, "tags").keys[ci.TagArch]
	}
	if own != nil && len(s.Build.Platforms) > 0 {
		p.errorf(own, codeValue, "remove the tag", "a build with platforms cannot have the tag arch: it runs on a host of each platform")
	}
	if own == nil && s.Tags[ci.TagArch] == ci.AnyArch {
		s.Tags = maps.Clone(s.Tags)
		delete(s.Tags, ci.TagArch)
	}
}

// expandPlatforms adds the steps of each build with platforms, and sets Step.UsesPlatform. It runs after all checks,
// which therefore see the steps as they are written.
func (p *parser) expandPlatforms() {
	var steps []ci.Step
	for i, s := range p.w.Steps {
		if s.Build != nil && len(s.Build.Platforms) > 0 {
			builds := splitBuild(&s)
			p.checkPlatformIDs(i, builds)
			steps = append(steps, builds...)
		}
		s.UsesPlatform = s.Tags[ci.TagArch] == ci.AnyArch || (p.readsHost && len(s.Caches) > 0)
		steps = append(steps, s)
		if len(steps) > MaxSteps {
			p.errorf(p.steps[i].node, codeLimit, "", "with a step for each platform of its builds, the workflow has more than %d steps", MaxSteps)
			return
		}
	}
	p.w.Steps = steps
	for i := range p.w.Environments {
		e := &p.w.Environments[i]
		e.Skip = p.w.WithPlatformSteps(e.Skip)
	}
}

// splitBuild returns a step for each platform of a build, and turns the step itself into the one that pushes their index.
func splitBuild(s *ci.Step) (builds []ci.Step) {
	index := *s.Build
	needs := slices.Clone(s.Needs)
	for _, platform := range index.Platforms {
		arch := path.Base(platform)
		b := *s
		b.ID = s.ID + "-" + arch
		b.Name = cmp.Or(s.Name, s.ID) + " (" + platform + ")"
		b.Tags = withArch(s.Tags, arch)
		b.Status = false
		b.Build = new(*s.Build)
		b.Build.Platform = platform
		b.Build.Platforms = nil
		b.Build.Push = nil
		builds = append(builds, b)
		needs = append(needs, b.ID)
		index.Images = append(index.Images, ci.PlatformImage{Platform: platform, Step: b.ID})
	}
	s.Build = &index
	s.Needs = needs
	s.Tags = withArch(s.Tags, ci.AnyArch)
	s.Checkout = ci.Checkout{Disabled: true, Path: "."}
	s.Resources = ci.Resources{}
	s.Inputs = nil
	s.Workspace = ""
	s.Secrets = nil
	return builds
}

func withArch(tags map[string]string, arch string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, tags)
	all[ci.TagArch] = arch
	return all
}

// checkPlatformIDs reports a build whose added steps cannot have their IDs.
func (p *parser) checkPlatformIDs(index int, builds []ci.Step) {
	ids := selectable(p.w)
	if p.extended != nil {
		ids = append(ids, selectable(p.extended)...)
	}
	at := firstKey(p.steps[index].m, "id", "name")
	for _, b := range builds {
		variable := ci.OutputEnv(b.ID, ci.BuildOutputRef)
		other := slices.IndexFunc(ids, func(id string) bool { return ci.OutputEnv(id, ci.BuildOutputRef) == variable })
		switch {
		case other >= 0:
			p.errorf(at, codeDuplicate, "rename one of them", "platforms adds the step %s, and there is a step %s already", b.ID, ids[other])
		case len(b.ID) > maxIDLength:
			p.errorf(at, codeLimit, "shorten the id", "platforms adds the step %s, whose id has more than %d characters", b.ID, maxIDLength)
		}
	}
}
