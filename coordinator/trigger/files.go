package trigger

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	workflowDir = ".slipway"
	maxFiles    = 50  // workflows of one link
	maxFileName = 100 // bytes; the name is part of a status name
	maxProblems = 10  // reported of one file
	maxMessage  = 300 // bytes of a problem or a check's message
)

// workflowPaths lists the workflow files of a link at a commit.
func workflowPaths(ctx context.Context, f forge.Forge, r *ci.Repo, commit string) (paths []string, _ error) {
	files, err := f.ListFiles(ctx, r.Name, commit, path.Join(r.Dir, workflowDir))
	for _, file := range files {
		// service.yaml describes the service to deploy.
		if ext := path.Ext(file.Path); (ext == ".yaml" || ext == ".yml") && stem(file.Path) != "service" && printable(file.Path) {
			paths = append(paths, file.Path)
		}
	}
	return paths, err
}

func stem(file string) string { return strings.TrimSuffix(path.Base(file), path.Ext(file)) }

// printable reports whether a name from git can be stored and shown unchanged.
func printable(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// fileCache holds the workflows of the last commit that a pass read.
type fileCache struct {
	commit string
	files  []decide.File
}

func (c *fileCache) clear() { *c = fileCache{} }

// workflows reads and parses the link's workflow files at a commit.
func (w *worker) workflows(ctx context.Context, commit string) (files []decide.File, _ error) {
	if w.files.commit == commit {
		return w.files.files, nil
	}
	r := w.repo()
	paths, err := workflowPaths(ctx, w.forge, r, commit)
	if err != nil {
		return nil, err
	}
	in := newIncluder(w.cfg, r, w.forge, commit)
	for i, file := range paths {
		if name := path.Base(file); len(name) > maxFileName {
			files = append(files, invalid(path.Join(path.Dir(file), ci.Cut(name, maxFileName)), "the file name has more than %d bytes", maxFileName))
		} else if i >= maxFiles {
			files = append(files, invalid(file, "there are more than %d workflow files; this one and those after it are not read", maxFiles))
		} else if src, err := w.forge.ReadFile(ctx, r.Name, commit, file, spec.MaxBytes); errors.Is(err, forge.ErrTooLarge) {
			files = append(files, invalid(file, "the file has more than %d bytes", spec.MaxBytes))
		} else if err != nil {
			return nil, err
		} else {
			files = append(files, parse(ctx, file, src, in))
		}
		if i >= maxFiles {
			break
		}
	}
	if in.outage != nil {
		return nil, in.outage
	}
	if files, err = w.withServices(ctx, commit, files, in); err != nil {
		return nil, err
	}
	w.files = fileCache{commit, files}
	return files, nil
}

func invalid(file, format string, args ...any) decide.File {
	return decide.File{Path: file, Problems: []ci.FileProblem{{Message: fmt.Sprintf(format, args...)}}}
}

func parse(ctx context.Context, file string, src []byte, in *includer) decide.File {
	workflow, problems := spec.Parse(src, spec.Options{File: file, Fencing: in.cfg.Fencing, Include: in.reader(ctx), Files: in.lister(ctx)})
	f, errs := decide.File{Path: file, Workflow: workflow}, problems.Errors()
	if workflow != nil {
		f.Name, f.Warnings = workflow.Name, in.attributed(file, problems).RunWarnings()
		return f
	}
	f.Name, f.Service = spec.WorkflowName(file, src), spec.IsService(file, src)
	f.Name = brief(f.Name)
	for _, p := range errs[:min(len(errs), maxProblems)] {
		if p.File != file {
			p = in.attribute(p)
		}
		if p.Hint != "" {
			p.Msg += " (" + p.Hint + ")"
		}
		f.Problems = append(f.Problems, ci.FileProblem{Line: p.Line, Column: p.Col, Message: brief(p.Msg)})
	}
	return f
}

// brief returns text as one line that is short enough to store.
func brief(text string) string {
	return ci.Cut(strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " "), maxMessage)
}
