package trigger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	workflowDir = ".slipway"
	maxFiles    = 50  // workflows of one link
	maxFileName = 100 // bytes; the name is part of a status name
	maxProblems = 10  // reported of one file
	maxMessage  = 300 // bytes of a problem or a check's message
)

// workflowPaths lists the workflow files of a link at a commit: those in .slipway, then any of GitHub Actions.
func workflowPaths(ctx context.Context, f forge.Forge, r *ci.Repo, commit string) ([]string, error) {
	paths, err := nativePaths(ctx, f, r, commit)
	if err != nil {
		return nil, err
	}
	more, err := actionsPaths(ctx, f, r, commit)
	return append(paths, more...), err
}

// beyondLimit returns the limit that paths[i] exceeds, or 0. first reports that no earlier path of its kind does.
func beyondLimit(paths []string, i int) (limit int, first bool) {
	limit = maxFiles
	if ci.ActionsPath(paths[i]) != "" {
		limit, i = maxActionsFiles, i-slices.IndexFunc(paths, func(p string) bool { return ci.ActionsPath(p) != "" })
	}
	if i < limit {
		return 0, false
	}
	return limit, i == limit
}

// nativePaths lists the workflow files in a link's .slipway at a commit.
func nativePaths(ctx context.Context, f forge.Forge, r *ci.Repo, commit string) (paths []string, _ error) {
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
	commit  string
	trust   ci.Trust
	files   []decide.File
	project sources.Project
	sources *sources.Set
	list    func() []string // all files of the commit
}

func (c *fileCache) clear() { *c = fileCache{} }

// workflows reads and parses the link's workflow files at a head.
func (w *worker) workflows(ctx context.Context, h *ci.Head) (files []decide.File, _ error) {
	r, commit, trust := w.repo(), h.Commit, ci.TrustMember
	if r.Actions && w.upload == nil { // the trust level decides which reusable workflows a file may read
		trust = decide.Trust(r, h)
	}
	if w.files.commit == commit && w.files.trust == trust {
		return w.files.files, nil
	}
	paths, err := workflowPaths(ctx, w.forge, r, commit)
	if err != nil {
		return nil, err
	}
	in := newIncluder(w.cfg, r, w.forge, commit)
	in.trust = trust
	for i, file := range paths {
		limit, first := beyondLimit(paths, i)
		if limit > 0 && !first {
			continue
		}
		if name := path.Base(file); len(name) > maxFileName {
			files = append(files, invalid(path.Join(path.Dir(file), ci.Cut(name, maxFileName)), "the file name has more than %d bytes", maxFileName))
		} else if limit > 0 {
			files = append(files, invalid(file, "there are more than %d workflow files; this one and those after it are not read", limit))
		} else if src, err := w.forge.ReadFile(ctx, r.Name, commit, file, spec.MaxBytes); errors.Is(err, forge.ErrTooLarge) {
			files = append(files, invalid(file, "the file has more than %d bytes", spec.MaxBytes))
		} else if err != nil {
			return nil, err
		} else {
			files = append(files, parse(ctx, file, src, in))
		}
	}
	if err := cmp.Or(in.outage, w.awaitRemote(in)); err != nil {
		return nil, err
	}
	files, service, err := w.withServices(ctx, commit, files, in)
	if err != nil {
		return nil, err
	}
	project := in.project(ctx, files, service)
	set, err := sources.Of(project)
	if err != nil {
		return nil, err
	}
	warnOfSources(files, project, set, in.lister(ctx))
	read := fileCache{commit, trust, files, project, set, in.lister(ctx).ListFiles}
	err = read.addInputs()
	if err != nil {
		return nil, err
	}
	w.files = read
	return files, nil
}

func invalid(file, format string, args ...any) decide.File {
	return decide.File{Path: file, Problems: []ci.FileProblem{{Message: fmt.Sprintf(format, args...)}}}
}

func parse(ctx context.Context, file string, src []byte, in *includer) decide.File {
	opt := spec.Options{File: file, Fencing: in.cfg.Fencing, Include: in.reader(ctx), Files: in.lister(ctx)}
	read, isActions := spec.Parse, ci.ActionsPath(file) != ""
	if isActions {
		read = func(src []byte, opt spec.Options) (*ci.Workflow, spec.Problems) {
			return actions.Parse(src, opt, in.reusable(ctx))
		}
	}
	workflow, problems := read(src, opt)
	f, errs := decide.File{Path: file, Workflow: workflow}, problems.Errors()
	if workflow != nil {
		f.Name, f.Warnings = workflow.Name, in.attributed(file, problems).RunWarnings()
		if isActions {
			f.Warnings = actions.ClusterWarnings(f.Warnings, state.ActionsSettingsOf(in.cfg.Store.View()).Runners)
		}
		return f
	}
	f.Name, f.Service = spec.WorkflowName(file, src), !isActions && spec.IsService(file, src)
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
	if isActions {
		limitInvalid(&f, src)
	}
	return f
}

// brief returns text as one line that is short enough to store.
func brief(text string) string {
	return ci.Cut(strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " "), maxMessage)
}
