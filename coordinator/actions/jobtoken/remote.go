package jobtoken

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/uploadcopy"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// remote is a repository with the credentials that a job may fetch it with.
type remote struct {
	url string
	// own is set for the run's repository, and upload if that is an uploaded work tree.
	own, upload bool
	credential  ci.GitCredential
	caCert      string
}

func (m remote) overHTTP() bool {
	return !m.upload && (strings.HasPrefix(m.url, "https://") || strings.HasPrefix(m.url, "http://"))
}

// serverRoot returns the part of a clone URL that names the server, or "" for a path.
func serverRoot(repo string) string {
	if ci.CanonicalRepo(repo) == "" {
		return ""
	}
	if scheme, rest, ok := strings.Cut(repo, "://"); ok {
		host, _, _ := strings.Cut(rest, "/")
		return scheme + "://" + host + "/"
	}
	host, path, _ := strings.Cut(repo, ":")
	if strings.HasPrefix(path, "/") {
		return host + ":/"
	}
	return host + ":"
}

var pathSegment = lazyregexp.New(`^[\w.~+-]{1,255}$`)

// locate returns the URL that a path of the job endpoint stands for, and whether it is the run's repository.
// Any other is on the same server: below GitPath by its full path, else as /OWNER/NAME beside the run's.
func locate(run *ci.Run, path string) (repo string, own bool, _ error) {
	path, absolute := strings.CutPrefix(path, jobendpoint.GitPath+"/")
	path = strings.TrimPrefix(path, "/")
	source, segments := strings.TrimRight(run.Source.Repo, "/"), strings.Split(path, "/")
	if slices.ContainsFunc(segments, func(s string) bool { return !pathSegment.MatchString(s) || strings.Trim(s, ".") == "" || s[0] == '-' }) {
		return "", false, ci.Errorf(ci.NotFound, "%q is not the name of a repository", ci.Cut(path, 200))
	}
	root := serverRoot(source)
	parent := func(dir string) string {
		return dir[:max(strings.LastIndex(strings.TrimSuffix(dir, "/"), "/")+1, len(root))]
	}
	owner, _, _ := strings.Cut(run.Actions.Repository, "/")
	switch {
	case source == "" && run.Source.Archive == "":
		return "", false, ci.Errorf(ci.NotFound, "the run has no repository: submit it from a clone, or with --local")
	case !absolute && strings.EqualFold(strings.TrimSuffix(path, ".git"), run.Actions.Repository):
		return run.Source.Repo, true, nil
	case source == "" || absolute && root == "":
		return "", false, ci.Errorf(ci.NotFound, "the run has no git server on which to find %s", path)
	case absolute:
		repo = root + path
	case len(segments) == 2 && strings.EqualFold(segments[0], owner):
		repo = parent(source) + segments[1]
	default:
		repo = parent(parent(source)) + path
	}
	return repo, root != "" && ci.CanonicalRepo(repo) == ci.CanonicalRepo(source), nil
}

// remoteAt returns the repository at a path of the job endpoint. The job has credentials only for the run's
// own, and only with the permission to read contents. Otherwise it can read only public repositories.
func (s *Service) remoteAt(r *request, path string) (m remote, err error) {
	run := r.job.Run
	if m.url, m.own, err = locate(run, path); err != nil {
		return m, err
	}
	m.upload = m.own && run.Source.Archive != ""
	for _, f := range r.view.Forges() {
		if ci.RepoHasPrefix(m.url, f.URL) {
			m.caCert = cmp.Or(m.caCert, f.CACert)
		}
	}
	if m.upload || !m.own || !r.grant.has(contents, false) {
		return m, nil
	}
	credentials, err := s.cfg.Credentials(r.Context(), r.view, run, r.job.Attempt)
	for _, c := range credentials {
		if ci.RepoHasPrefix(m.url, c.URL) {
			m.credential = c
			break
		}
	}
	return m, err
}

func (s *Service) gitClient(m remote) (forge.PlainGit, error) {
	c := m.credential
	if c.Password == "" { // the login of https://TOKEN@HOST/PATH
		c.Username, c.Password = "", c.Username
	}
	return s.cfg.Git(forge.Config{CACert: m.caCert, Username: c.Username, Token: c.Password, SSHKey: c.SSHKey, KnownHosts: c.KnownHosts})
}

// copyOf returns the coordinator's copy of a repository that has no HTTP server.
func (s *Service) copyOf(r *request, m remote, refresh bool) (forge.Copy, error) {
	run := r.job.Run
	if m.upload {
		local, _, err := uploadcopy.Source{Bucket: s.cfg.Bucket, Root: s.cfg.Root, Git: s.cfg.Git}.Open(r.Context(), run.Tenant, run.Source)
		return local, err
	}
	client, err := s.gitClient(m)
	if err != nil {
		return nil, err
	}
	commit := ""
	if m.own {
		commit = run.Source.SHA
	}
	return client.Mirror(r.Context(), m.url, commit, refresh)
}

func serveCheckout(r *request) error {
	var c jobendpoint.Checkout
	run := r.job.Run
	if run.Source.Archive != "" {
		c.UploadRef = uploadcopy.Ref(run.Source)
	}
	if root := serverRoot(run.Source.Repo); root != "" {
		c.Roots = []string{root}
		// Like actions/checkout on GitHub, use HTTP for the server's SSH URLs.
		if u, err := url.Parse(root); err == nil && strings.HasPrefix(u.Scheme, "http") {
			c.Roots = append(c.Roots, "git@"+u.Hostname()+":", "ssh://git@"+u.Hostname()+"/")
		}
	}
	jobrouter.WriteJSON(r.w, http.StatusOK, c)
	return nil
}
