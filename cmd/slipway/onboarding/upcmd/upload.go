package upcmd

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// within reports whether a path is a directory or is below it.
func within(name, dir string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }

// selectFiles limits the upload to a build context and its Dockerfile, which may be "" for the
// default. It returns the context without symbolic links.
func (p *plan) selectFiles(source *worktree.Source, context, dockerfile string) (string, error) {
	top, needed, err := p.follow(source, context)
	if err != nil {
		return "", err
	}
	names := project.DockerfileNames
	if dockerfile != "" {
		names = []string{dockerfile}
	}
	for _, name := range names {
		name = path.Join(context, name)
		target, links, err := p.follow(source, name)
		if err != nil {
			return "", err
		}
		if !slices.Contains(source.Files, target) {
			if own := slices.DeleteFunc(links, func(link string) bool { return slices.Contains(needed, link) }); len(own) > 0 {
				return "", cli.Usagef("cannot build %s: %s is a symbolic link, and %s does not exist or git ignores it",
					p.name, own[0], target)
			} else if dockerfile != "" {
				return "", cli.Usagef("cannot build %s: %s does not exist, or git ignores it", p.name, name)
			}
			continue
		}
		ignore, ignoreLinks, err := p.follow(source, name+".dockerignore")
		if err != nil {
			return "", err
		}
		needed = slices.Concat(needed, links, ignoreLinks, []string{target, ignore})
		break
	}
	p.upload.Files = slices.DeleteFunc(slices.Clone(source.Files), func(file string) bool {
		return !within(file, top) && !slices.Contains(needed, file)
	})
	return top, nil
}

// follow resolves a path that the build reads. It fails if the upload cannot hold its target.
func (p *plan) follow(source *worktree.Source, name string) (target string, links []string, err error) {
	if target, links, err = p.upload.Tree.Resolve(name); err != nil {
		return "", nil, cli.Usagef("cannot build %s: %v; replace it with a copy, or with a relative link within the project", p.name, err)
	}
	if empty := p.emptyDirs(source, func(dir string) bool { return within(target, dir) }); len(empty) > 0 {
		return "", nil, cli.Usagef("cannot build %s: %s", p.name, empty[0])
	}
	return target, links, nil
}

// reportOmissions adds notes and warnings about what the upload lacks of a build context.
func (p *plan) reportOmissions(source *worktree.Source, top string) {
	for _, name := range source.EnvFiles {
		if within(name, top) {
			p.notes = append(p.notes,
				name+" is not uploaded, because git does not track it; put its values into deploy.env and deploy.secrets")
		}
	}
	p.warnings = append(p.warnings, p.emptyDirs(source, func(dir string) bool { return within(dir, top) })...)
}

// emptyDirs explains the selected directories whose files are not uploaded.
func (p *plan) emptyDirs(source *worktree.Source, selected func(dir string) bool) (texts []string) {
	remedy := fmt.Sprintf("set `build: { checkout: { submodules: true } }` in %s", p.file)
	if p.submodules {
		remedy = "run `git submodule update --init --recursive`"
	} else if p.own == nil {
		remedy += ", which `slipway init` writes"
	}
	for _, dir := range source.Submodules {
		if selected(dir) {
			texts = append(texts, fmt.Sprintf("the files of submodule %s are not uploaded; %s", dir, remedy))
		}
	}
	for _, dir := range source.Repositories {
		if selected(dir) {
			texts = append(texts, fmt.Sprintf("the files of %s are not uploaded, because it is another git repository; "+
				"make it a submodule, replace it with a copy without .git, or list it in .gitignore", dir))
		}
	}
	return texts
}
