package submit

import (
	"context"
	"regexp"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const maxName = 1024 // bytes of a repository, ref, branch or tag

var (
	shaForm    = lazyregexp.New(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
	sha256Form = regexp.MustCompile(`^[0-9a-f]{64}$`)
	// helperForm matches URLs that make git run a remote helper of that name.
	helperForm = regexp.MustCompile(`^[A-Za-z0-9+.-]*::`)
)

// onHost reports whether git treats a repository as a local path: it has no colon, or
// a slash before the first one.
func onHost(repo string) bool {
	first := strings.IndexAny(repo, ":/")
	return repo != "" && (first < 0 || repo[first] == '/') || strings.HasPrefix(repo, "file://")
}

// source validates and normalises the code that a run works on. The values end up on
// a git command line on a build host, so the checks are strict.
func (s *Submitter) source(ctx context.Context, req Request) (ci.Source, error) {
	src := req.Source
	src.SHA, src.Archive = strings.ToLower(src.SHA), strings.ToLower(src.Archive)
	for _, f := range []struct{ field, value string }{
		{"repo", src.Repo}, {"ref", src.Ref}, {"branch", src.Branch}, {"tag", src.Tag},
	} {
		switch {
		case len(f.value) > maxName:
			return src, ci.FieldErrorf(ci.Invalid, f.field, "the %s has %d bytes, the maximum is %d", f.field, len(f.value), maxName)
		case strings.HasPrefix(f.value, "-"), strings.ContainsFunc(f.value, unicode.IsControl):
			return src, ci.FieldErrorf(ci.Invalid, f.field, "%q is not a valid %s", f.value, f.field)
		}
	}
	switch {
	case helperForm.MatchString(src.Repo):
		return src, ci.FieldErrorf(ci.Invalid, "repo", "repository %q names a program to run, which is not allowed", src.Repo)
	case onHost(src.Repo) && !req.HostPaths:
		return src, ci.FieldErrorf(ci.Forbidden, "repo",
			"repository %q is a directory on the build hosts, which also hold the sources of other tenants, and the caller is limited to tenant %s: name the repository by its URL", src.Repo, req.Tenant)
	case src.Ref != "" && !strings.HasPrefix(src.Ref, "refs/"):
		return src, ci.FieldErrorf(ci.Invalid, "ref", "the ref %q is not a full ref such as refs/heads/main", src.Ref)
	case src.SHA != "" && !shaForm.MatchString(src.SHA):
		return src, ci.FieldErrorf(ci.Invalid, "sha", "the sha %q is not a full commit id of 40 or 64 hex digits", src.SHA)
	case src.Repo != "" && src.SHA == "" && src.Archive == "":
		return src, ci.FieldErrorf(ci.Invalid, "sha", "a run of repository %s needs the full commit id in sha, because a branch can move", src.Repo)
	case src.Repo == "" && src.SHA != "" && src.Archive == "":
		return src, ci.FieldErrorf(ci.Invalid, "repo", "a run of commit %s needs the repository that has it in repo", src.SHA)
	case src.Archive == "":
		return src, nil
	case !sha256Form.MatchString(src.Archive):
		return src, ci.FieldErrorf(ci.Invalid, "archive", "the archive %q is not the sha256 of an upload", src.Archive)
	}
	_, err := s.cfg.Uploads.Stat(ctx, logpath.Source(s.cfg.Root, req.Tenant, src.Archive))
	if ci.KindOf(err) == ci.NotFound && err != nil {
		return src, ci.FieldErrorf(ci.NotFound, "archive", "archive %s was not uploaded: call CreateUpload for an upload URL", src.Archive)
	}
	return src, err
}
