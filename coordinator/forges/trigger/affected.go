package trigger

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// SourcesAt returns the function that reports whether a path is a source of a linked directory at a commit.
func (s *Service) SourcesAt(ctx context.Context, link *ci.Repo, commit string) (func(path string) bool, error) {
	files, err := s.filesAt(ctx, link, commit)
	return files.sources.Has, err
}

// ReleaseSourcesAt is SourcesAt for the paths whose change starts the link's release workflow.
func (s *Service) ReleaseSourcesAt(ctx context.Context, link *ci.Repo, commit string) (func(path string) bool, error) {
	files, err := s.filesAt(ctx, link, commit)
	var workflows []*ci.Workflow
	for _, file := range files.project.Releasing() {
		workflows = append(workflows, files.project.Workflows[file])
	}
	isSource := files.sources.Has
	if len(workflows) == 0 {
		return isSource, err
	}
	return func(path string) bool {
		return slices.ContainsFunc(workflows, func(w *ci.Workflow) bool {
			// A tag releases whatever has changed.
			tagged := w.On != nil && w.On.Tag != nil && isSource(path)
			return tagged || decide.PushSelects(link, w, isSource, path)
		})
	}, err
}

func (s *Service) filesAt(ctx context.Context, link *ci.Repo, commit string) (fileCache, error) {
	client, err := s.cfg.Links.Client(ctx, link)
	if err != nil {
		return fileCache{}, err
	}
	w := &worker{cfg: &s.cfg, id: link.ID, forge: client}
	_, err = w.workflows(ctx, &ci.Head{Commit: commit})
	return w.files, err
}

// project describes the linked directory whose files the includer has served.
func (in *includer) project(ctx context.Context, files []decide.File, f *service.File) sources.Project {
	own := in.revisions[spec.Include{}]
	p := sources.Project{Dir: in.link.Dir, Service: f, Workflows: map[string]*ci.Workflow{}}
	p.ChildDir = func(child *ci.ChildRun) string { return childDir(in.cfg.Store.View(), in.link, child) }
	read := map[string][]byte{} // several workflows and checks ask for the same Dockerfile
	p.Read = func(file string) ([]byte, error) {
		text, known := read[file]
		if known {
			return text, nil
		}
		text, err := own.client.ReadFile(ctx, own.repo, own.commit, file, forge.MaxFileSize)
		if errors.Is(err, forge.ErrNotFound) || errors.Is(err, forge.ErrTooLarge) || errors.Is(err, forge.ErrInvalid) {
			read[file] = nil
			return nil, nil
		}
		if err == nil {
			read[file] = append([]byte{}, text...)
		}
		return read[file], err
	}
	for _, file := range files {
		if file.Workflow != nil {
			p.Workflows[file.Path] = file.Workflow
		}
	}
	for include := range in.files {
		if include.Repo == "" {
			p.Includes = append(p.Includes, include.Path(p.Dir))
		}
	}
	return p
}

// warnOfSources adds the mistakes in a service's sources to the warnings of its file.
func warnOfSources(files []decide.File, p sources.Project, set *sources.Set, all spec.FileLister) {
	for i, f := range files {
		if f.Path != path.Join(p.Dir, spec.ServicePath) {
			continue
		}
		for _, mistake := range sources.Mistakes(p, set, all.ListFiles) {
			files[i].Warnings = append(files[i].Warnings, ci.Warning{File: f.Path, Code: "sources", Message: brief(mistake)})
		}
	}
}

// unaffected returns ci.PullHead.Unaffected.
func (w *worker) unaffected(ctx context.Context, e decide.Event, files []decide.File) (string, error) {
	r := w.repo()
	why := decide.Unaffected(r, e)
	if why != "" || r.Dir == "" || len(files) > 0 {
		return why, nil
	}
	all, err := w.forge.AllFiles(ctx, r.Name, e.Head.Commit)
	remains := slices.ContainsFunc(all.Paths, func(file string) bool { return strings.HasPrefix(file+"/", r.Dir+"/") })
	if err != nil || all.Incomplete || remains {
		return "", err
	}
	return "the commit has no directory " + r.Dir, nil
}
