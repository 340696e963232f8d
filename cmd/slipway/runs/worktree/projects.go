package worktree

import (
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/spec"
)

// A project is a directory with a .slipway. Its path starts at the root, and is empty for the root itself.
const projectMark = ".slipway"

func isProject(root, dir string) bool {
	info, err := os.Stat(filepath.Join(root, dir, projectMark))
	return err == nil && info.IsDir()
}

// nearestProject returns the project at or above dir.
func nearestProject(ctx context.Context, dir, root string) string {
	prefix, _ := Git(ctx, dir, "rev-parse", "--show-prefix") // empty on an error
	for at := path.Clean(prefix); at != "."; at = path.Dir(at) {
		if isProject(root, at) {
			return at
		}
	}
	return ""
}

// ProjectDir returns the way from the working directory up to the nearest one with a .slipway, or else to the work tree's root.
func ProjectDir(ctx context.Context) string {
	if isProject(".", "") {
		return "."
	}
	up, _ := Git(ctx, ".", "rev-parse", "--show-cdup") // empty outside of git
	dir := "."
	for len(dir) < len(path.Clean(up)) && !isProject(dir, "") {
		dir = filepath.Join(dir, "..")
	}
	return dir
}

// projectOf returns the project of a workflow file.
func projectOf(file string) string {
	tail := cmp.Or(ci.ActionsPath(file), projectMark+"/"+path.Base(file))
	return strings.TrimSuffix(strings.TrimSuffix(file, tail), "/")
}

// NameOf returns the name under which a workflow file is submitted. That of a project below the root
// is its path, which tells the server whose service file to read. t may be nil.
func (t *Tree) NameOf(file string) string {
	if t == nil {
		return filepath.Base(file)
	}
	absolute, _ := filepath.Abs(file) // an error leaves the base name
	dir, _ := filepath.EvalSymlinks(filepath.Dir(absolute))
	dir, inTree := strings.CutPrefix(filepath.ToSlash(dir), filepath.ToSlash(t.Root)+"/")
	if !inTree || !strings.HasSuffix(dir, "/"+projectMark) {
		return filepath.Base(file)
	}
	return dir + "/" + filepath.Base(file)
}

// ProjectsBelow returns the snapshot's projects below the tree's own.
func (s *Snapshot) ProjectsBelow(ctx context.Context) (dirs []string, _ error) {
	out, err := s.root.git.run(ctx, "", append([]string{"ls-files", "-z", "--"}, projectFilePatterns...)...)
	for _, file := range records(out) {
		dir := projectOf(file)
		if dir != "" && (s.head.project == "" || strings.HasPrefix(dir, s.head.project+"/")) {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs), err
}

// projectFilePatterns leave out test data and vendored code.
var projectFilePatterns = []string{
	":(glob)**/.slipway/*.yaml", ":(glob)**/.slipway/*.yml",
	":(glob,exclude)**/testdata/**", ":(glob,exclude)**/vendor/**", ":(glob,exclude)**/node_modules/**",
}

// ProjectFiles lists the YAML files in every .slipway below dir that git does not ignore, relative to dir.
func ProjectFiles(ctx context.Context, dir string) []string {
	args := append([]string{"ls-files", "--cached", "--others", "--exclude-standard", "-z", "--"}, projectFilePatterns...)
	out, _ := Git(ctx, dir, args...) // empty outside of git
	files := slices.DeleteFunc(strings.Split(out, "\x00"), func(file string) bool {
		_, err := os.Stat(filepath.Join(dir, file)) // git also lists deleted files
		return file == "" || err != nil
	})
	slices.Sort(files)
	return slices.Compact(files)
}

// Projects lists the tree's projects.
func (t *Tree) Projects(ctx context.Context) (dirs []string) {
	for _, file := range ProjectFiles(ctx, t.Root) {
		dirs = append(dirs, projectOf(file))
	}
	return slices.Compact(dirs)
}

// workflowDirs returns where to look for a workflow, in order, and its name there. DIR/NAME selects a project.
func (t *Tree) workflowDirs(name string) (dirs []string, _ string) {
	projects := slices.Compact([]string{t.project, ""})
	dir := strings.TrimSuffix(path.Dir(name), "/"+projectMark)
	switch {
	case dir == projectMark:
		name = path.Base(name)
	case dir != "." && isProject(t.Root, dir):
		projects = []string{dir}
		name = path.Base(name)
	}
	for _, project := range projects {
		for _, kind := range append([]string{projectMark}, actions.Directories...) {
			dirs = append(dirs, path.Join(project, kind))
		}
	}
	return dirs, name
}

// suggestProjects returns an error that names the other projects' workflows of a name, if there are any.
func (t *Tree) suggestProjects(ctx context.Context, name string, local bool) error {
	var found []string
	for _, file := range ProjectFiles(ctx, t.Root) {
		stem := strings.TrimSuffix(path.Base(file), path.Ext(file))
		project := projectOf(file)
		if project != "" && project != t.project && stem != "service" && (name == "" || name == stem) {
			found = append(found, project+"/"+stem)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return cli.Usagef("cannot find the workflow here%s; go to a service's directory, or name one of %s", commitNote(t, local), strings.Join(found, ", "))
}

// Project reads a project from the work tree. invalid lists the files that it had to leave out.
func (t *Tree) Project(ctx context.Context, dir string) (p sources.Project, invalid []string, _ error) {
	p = sources.Project{Dir: dir, Workflows: map[string]*ci.Workflow{}, Read: t.regularFile}
	name := path.Join(dir, spec.ServicePath)
	text, err := t.regularFile(name)
	if err != nil {
		return p, nil, err
	}
	if text != nil && spec.IsService(name, text) {
		p.Service, _ = spec.ParseService(text, spec.Options{File: name})
		if p.Service == nil {
			invalid = append(invalid, name)
		}
	}
	for _, kind := range append([]string{projectMark}, actions.Directories...) {
		files, err := t.workflows(ctx, path.Join(dir, kind), true)
		if err != nil {
			return p, nil, err
		}
		for _, file := range files {
			text, err := t.regularFile(file)
			if err != nil {
				return p, nil, err
			}
			in := &Includes{root: t.Root, dir: dir}
			_ = in.Parse(ctx, file, text) // lint reports the problems
			p.Includes = append(p.Includes, in.Local...)
			if in.Workflow != nil {
				p.Workflows[file] = in.Workflow
			} else if !spec.IsService(file, text) && !spec.IsPolicy(text) {
				invalid = append(invalid, file)
			}
		}
	}
	return p, invalid, nil
}

// regularFile returns a file of the work tree as a forge would: nil if it is missing, or if a symbolic link leads to it.
func (t *Tree) regularFile(name string) ([]byte, error) {
	file := filepath.Join(t.Root, name)
	target, _ := filepath.EvalSymlinks(file) // empty on an error
	info, _ := os.Stat(file)                 // nil on an error
	if target != file || info == nil || !info.Mode().IsRegular() {
		return nil, nil
	}
	return os.ReadFile(file)
}
