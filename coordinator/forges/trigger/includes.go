package trigger

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// maxIncluded limits the files that all workflows of one commit include.
const maxIncluded = 2 * spec.MaxIncludes

// revision is a commit of a repository, with a client that can read it.
type revision struct {
	client       forge.Forge
	repo, commit string
}

// includer reads the files that the workflows of one commit include, each once. It reads
// another repository only through a link of the same tenant: a forge's credential can
// usually read the repositories of other tenants too.
type includer struct {
	cfg  *Config
	link *ci.Repo
	// revisions are keyed by an include without its file. The zero key is the workflows' own commit.
	revisions map[spec.Include]revision
	files     map[spec.Include]includedFile
	// outage is a failure that may pass, and so says nothing about the workflow.
	outage error
	// paths are all files of the workflows' own commit, once they have been asked for.
	paths *[]string

	// called has the reusable workflows of GitHub Actions, read at the level trust.
	called       map[actions.Ref]reusableFile
	trust        ci.Trust
	remote       actions.Reader // nil until a file needs it
	remoteOutage error
}

type includedFile struct {
	text []byte
	err  error
}

func newIncluder(cfg *Config, link *ci.Repo, client forge.Forge, commit string) *includer {
	return &includer{
		cfg: cfg, link: link, files: map[spec.Include]includedFile{}, called: map[actions.Ref]reusableFile{},
		revisions: map[spec.Include]revision{{}: {client, link.Name, commit}},
	}
}

type listerFunc func() []string

func (f listerFunc) ListFiles() []string { return f() }

// lister returns the value for spec.Options.Files. The list only serves warnings, so it is
// empty if the forge fails or cannot list every file.
func (in *includer) lister(ctx context.Context) spec.FileLister {
	return listerFunc(func() []string {
		if in.paths == nil {
			in.paths = new([]string)
			own := in.revisions[spec.Include{}]
			if all, err := own.client.AllFiles(ctx, own.repo, own.commit); err == nil && !all.Incomplete {
				in.paths = &all.Paths
			}
		}
		return *in.paths
	})
}

// reader returns a function for spec.Options.Include.
func (in *includer) reader(ctx context.Context) spec.IncludeFunc {
	return func(f spec.Include) ([]byte, error) {
		file, known := in.files[f]
		switch {
		case known:
		case in.outage != nil:
			return nil, in.outage
		case len(in.files) == maxIncluded:
			return nil, fmt.Errorf("the workflows of a commit include at most %d files", maxIncluded)
		default:
			if file.text, file.err = in.read(ctx, f); file.err != nil && reconcile.Temporary(file.err) {
				in.outage = file.err
			}
			in.files[f] = file
		}
		return file.text, file.err
	}
}

func (in *includer) read(ctx context.Context, f spec.Include) ([]byte, error) {
	key := spec.Include{Repo: f.Repo, Ref: f.Ref}
	rev, known := in.revisions[key]
	if !known {
		var err error
		if rev, err = in.resolve(ctx, f); err != nil {
			return nil, err
		}
		in.revisions[key] = rev
	}
	text, err := rev.client.ReadFile(ctx, rev.repo, rev.commit, f.Path(in.link.Dir), spec.MaxBytes)
	if errors.Is(err, forge.ErrNotFound) {
		return nil, fmt.Errorf("commit %s has no file %s", short(rev.commit), f.Path(in.link.Dir))
	}
	return text, err
}

func (in *includer) resolve(ctx context.Context, f spec.Include) (revision, error) {
	v := in.cfg.Store.View()
	linked := v.ReposOf(in.link.Tenant)
	i := slices.IndexFunc(linked, func(r *ci.Repo) bool { return links.Matches(v, r, f.URL()) })
	if i < 0 {
		return revision{}, fmt.Errorf("tenant %s has not linked that repository; run `slipway repo link %s`", in.link.Tenant, f.URL())
	}
	r := linked[i]
	client, err := in.cfg.Links.Client(ctx, r)
	if err != nil {
		return revision{}, err
	}
	if info, err := client.Repository(ctx, r.Name); err != nil {
		return revision{}, err
	} else if info.ID != r.ForgeID {
		return revision{}, fmt.Errorf("%s is not the repository that was linked under that name: unlink it and link it again", r.Name)
	}
	commit, err := client.Commit(ctx, r.Name, f.Revision())
	if errors.Is(err, forge.ErrNotFound) {
		return revision{}, fmt.Errorf("the repository has no tag or commit %s; a branch cannot be included", f.Ref)
	}
	return revision{client, r.Name, commit.SHA}, err
}

// attribute rewrites a problem of an included file as one of the workflow file as a whole. It
// withholds the text of another repository, which the readers of a status may not see.
func (in *includer) attribute(p spec.Problem) spec.Problem {
	foreign := in.isRemote(p.File)
	for f := range in.files {
		foreign = foreign || f.Repo != "" && f.String() == p.File
	}
	if foreign {
		p.Msg, p.Hint = string(p.Severity), "`slipway lint` shows the details"
	}
	p.Msg = fmt.Sprintf("%s:%d:%d: %s", p.File, p.Line, p.Col, p.Msg)
	p.Line, p.Col = 0, 0
	return p
}

// attributed applies attribute to the problems of the files that file includes.
func (in *includer) attributed(file string, problems spec.Problems) (out spec.Problems) {
	for _, p := range problems {
		if p.File != file {
			p = in.attribute(p)
			p.File = file
		}
		out = append(out, p)
	}
	return out
}
