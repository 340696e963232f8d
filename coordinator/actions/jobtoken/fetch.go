package jobtoken

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/uploadcopy"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	uploadPack  = "git-upload-pack"
	receivePack = "git-receive-pack"

	maxFetchRequest = 16 << 20
	maxTarballBytes = 2 << 30
	maxTarballFiles = 1_000_000
	maxMoved        = 1000
)

var gitRoute = regexp.MustCompile(`^(/.+?)/(info/refs|git-upload-pack|git-receive-pack|info/lfs/.+)$`)

// serveGit serves git's smart HTTP protocol.
func (s *Service) serveGit(r *request) error {
	match := gitRoute.FindStringSubmatch(r.URL.Path)
	if match == nil {
		return ci.Errorf(ci.NotFound, "Slipway does not serve %s %s to jobs", r.Method, ci.Cut(r.URL.Path, 200))
	}
	service, advertise := match[2], match[2] == "info/refs"
	if advertise {
		service = r.URL.Query().Get("service")
	}
	m, err := s.remoteAt(r, match[1])
	switch {
	case err != nil:
	case strings.HasPrefix(match[2], "info/lfs/"):
		return s.serveLFS(r, m, match[1], strings.TrimPrefix(match[2], "info/lfs/"))
	case advertise != (r.Method == http.MethodGet) || service != uploadPack && service != receivePack:
		err = ci.Errorf(ci.Invalid, "Slipway serves only git's smart HTTP protocol")
	case service == uploadPack:
		err = m.explain(r, s.fetch(r, m, advertise))
	default:
		err = s.push(r, m, advertise)
	}
	if err == nil || !advertise {
		return err
	}
	// git shows the body of this response if it is plain text.
	status := map[ci.Kind]int{ci.NotFound: http.StatusNotFound, ci.Unavailable: http.StatusServiceUnavailable}[ci.KindOf(err)]
	http.Error(r.w, err.Error(), max(status, http.StatusForbidden))
	return nil
}

// explain turns an error of a git server into one that says what to do.
func (m remote) explain(r *request, err error) error {
	switch {
	case !errors.Is(err, forge.ErrDenied) && !errors.Is(err, forge.ErrNotFound):
		return links.Explain("", err)
	case !m.own:
		return ci.Errorf(ci.NotFound, "cannot read %s: %w; GITHUB_TOKEN is limited to the run's repository, "+
			"so give actions/checkout a token or an ssh-key for another private one", m.url, err)
	case !r.grant.has(contents, false):
		return ci.Errorf(ci.NotFound, "cannot read %s: %w; a private repository needs contents: read in the job's permissions", m.url, err)
	case m.credential == ci.GitCredential{}:
		return ci.Errorf(ci.NotFound, "cannot read %s: %w; for a private repository, store a credential with `slipway credential`", m.url, err)
	}
	return ci.Errorf(ci.NotFound, "cannot read %s: %w", m.url, err)
}

func (s *Service) fetch(r *request, m remote, advertise bool) error {
	var body io.Reader
	listsRefs := advertise
	if !advertise {
		plain, err := requestBody(r)
		if err != nil {
			return err
		}
		data, err := io.ReadAll(io.LimitReader(plain, maxFetchRequest+1))
		if err != nil || len(data) > maxFetchRequest {
			return ci.Errorf(ci.Invalid, "the fetch request is incomplete or has more than %d MiB", maxFetchRequest>>20)
		}
		body = bytes.NewReader(data)
		listsRefs = bytes.Contains(data, []byte("command=ls-refs"))
	}
	if ref := actions.VirtualRef(r.job.Run.ForReading()); ref != "" && m.own && m.overHTTP() && listsRefs {
		return s.forwardRefs(r, m, body, ref)
	}
	if m.overHTTP() {
		return s.forwardGit(r, m, uploadPack, body)
	}
	local, err := s.copyOf(r, m, advertise)
	if err != nil {
		return err
	}
	out, protocol := &response{w: r.w}, gitProtocol(r)
	if advertise && protocol == "" {
		out.prefix = packet("# service="+uploadPack+"\n") + flush
	}
	r.w.Header().Set("Content-Type", responseType(uploadPack, advertise))
	return out.finish(local.UploadPack(r.Context(), protocol, body, out))
}

func gitProtocol(r *request) string {
	if r.Header.Get("Git-Protocol") == "version=2" {
		return "version=2"
	}
	return ""
}

func responseType(service string, advertise bool) string {
	if advertise {
		return "application/x-" + service + "-advertisement"
	}
	return "application/x-" + service + "-result"
}

// requestBody undoes the compression that git applies to larger requests.
func requestBody(r *request) (io.Reader, error) {
	if r.Header.Get("Content-Encoding") != "gzip" {
		return r.Body, nil
	}
	z, err := gzip.NewReader(r.Body)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "the request is not in gzip format: %w", err)
	}
	return z, nil
}

// forwardGit passes one request on to the repository's server. A nil body asks for the advertisement.
func (s *Service) forwardGit(r *request, m remote, service string, body io.Reader) error {
	resp, err := s.callGit(r, m, service, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	r.w.Header().Set("Content-Type", responseType(service, body == nil))
	out := &response{w: r.w}
	_, err = io.Copy(out, resp.Body)
	return out.finish(err)
}

// callGit returns only a response of a git server: a member chooses the URL of an unlinked repository.
func (s *Service) callGit(r *request, m remote, service string, body io.Reader) (*http.Response, error) {
	const refs = "/info/refs"
	base := strings.TrimRight(m.url, "/")
	method, target := http.MethodGet, base+refs+"?service="+service
	if body != nil {
		// Like git, send requests to where the advertisement came from.
		if s.movedTo(base) == "" {
			resp, err := s.callGit(r, m, service, nil)
			if err != nil {
				return nil, err
			}
			resp.Body.Close()
		}
		method, target = http.MethodPost, s.movedTo(base)+"/"+service
	}
	req, err := http.NewRequestWithContext(r.Context(), method, target, body)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "%s is not a valid URL", m.url)
	}
	req.Header.Set("User-Agent", "git/slipway") // some servers speak the protocol only to this name
	if protocol := gitProtocol(r); protocol != "" {
		req.Header.Set("Git-Protocol", protocol)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/x-"+service+"-request")
	}
	m.authorize(req)
	client := http.Client{Transport: s.transport(m.caCert), CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if body != nil || len(via) > 3 || next.URL.Host != req.URL.Host || next.URL.Scheme != "https" && req.URL.Scheme == "https" {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	if resp.StatusCode != http.StatusOK || !strings.HasPrefix(resp.Header.Get("Content-Type"), responseType(service, body == nil)) {
		resp.Body.Close()
		return nil, statusError(resp.StatusCode)
	}
	if final, ok := strings.CutSuffix(resp.Request.URL.String(), refs+"?service="+service); ok {
		s.noteMove(base, final)
	}
	return resp, nil
}

func (m remote) authorize(req *http.Request) {
	if c := m.credential; c.Username == "" && c.Password != "" {
		req.SetBasicAuth("git", c.Password)
	} else if c.Username != "" {
		req.SetBasicAuth(c.Username, c.Password)
	}
}

func statusError(code int) error {
	switch {
	case code == http.StatusUnauthorized || code == http.StatusForbidden:
		return forge.ErrDenied
	case code == http.StatusNotFound:
		return forge.ErrNotFound
	case code >= http.StatusInternalServerError || code == http.StatusTooManyRequests:
		return fmt.Errorf("%w: HTTP %d", forge.ErrUnavailable, code)
	}
	return fmt.Errorf("%w: the server answers with HTTP %d, and not with git's smart protocol", forge.ErrInvalid, code)
}

func (s *Service) movedTo(base string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.moved[base]
}

func (s *Service) noteMove(base, final string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.moved) >= maxMoved {
		clear(s.moved)
	}
	s.moved[base] = final
}

// serveRepository describes a repository. Where the job may not ask the forge, git supplies
// the default branch, which actions/checkout needs.
func (s *Service) serveRepository(r *request) error {
	if r.aboutLink() {
		return s.serveAPI(r, route{})
	}
	owner, name := r.PathValue("owner"), r.PathValue("name")
	m, err := s.remoteAt(r, "/"+owner+"/"+name)
	if err != nil {
		return err
	}
	branch, err := s.defaultBranch(r, m)
	if err != nil {
		return m.explain(r, err)
	}
	jobrouter.WriteJSON(r.w, http.StatusOK, map[string]any{
		"name": name, "full_name": owner + "/" + name, "owner": map[string]string{"login": owner}, "default_branch": branch,
	})
	return nil
}

func (s *Service) defaultBranch(r *request, m remote) (string, error) {
	if m.upload && r.job.Run.Try != nil {
		return r.job.Run.Try.BaseBranch, nil
	}
	if m.upload {
		return strings.TrimPrefix(uploadcopy.Ref(r.job.Run.Source), forge.BranchPrefix), nil
	}
	client, err := s.gitClient(m)
	if err != nil {
		return "", err
	}
	info, err := client.Repository(r.Context(), m.url)
	return info.DefaultBranch, err
}

// serveTarball sends a commit's files on any forge. actions/checkout asks for them in a container without git.
func (s *Service) serveTarball(r *request) error {
	m, err := s.remoteAt(r, "/"+r.PathValue("owner")+"/"+r.PathValue("name"))
	if err != nil {
		return err
	}
	r.w.Header().Set("Content-Type", "application/gzip")
	out := &response{w: r.w}
	z, _ := gzip.NewWriterLevel(out, gzip.BestSpeed) // the level is valid
	if err = s.archive(r, m, r.PathValue("ref"), "source/", z); err == nil {
		err = z.Close()
	}
	return out.finish(m.explain(r, err))
}

func (s *Service) archive(r *request, m remote, rev, prefix string, w io.Writer) error {
	ctx, opt := r.Context(), forge.ArchiveOptions{Prefix: prefix, MaxBytes: maxTarballBytes, MaxFiles: maxTarballFiles}
	names := []string{rev, forge.BranchPrefix + rev, forge.TagPrefix + rev}
	if m.upload {
		local, err := s.copyOf(r, m, false)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !forge.IsCommit(name) && !forge.IsRef(name) {
				continue
			}
			err = local.Archive(ctx, name, opt, w)
			if !errors.Is(err, forge.ErrNotFound) {
				return err
			}
		}
		return ci.Errorf(ci.NotFound, "the uploaded work tree has no commit, branch or tag %q", ci.Cut(rev, 200))
	}
	client, err := s.gitClient(m)
	if err != nil {
		return err
	}
	if forge.IsCommit(rev) {
		return client.Archive(ctx, m.url, rev, opt, w)
	}
	refs, err := client.Refs(ctx, m.url)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(refs, func(ref forge.Ref) bool { return slices.Contains(names, ref.Name) }); i >= 0 {
		return client.Archive(ctx, m.url, refs[i].Commit, opt, w)
	}
	return ci.Errorf(ci.NotFound, "%s has no branch or tag %q", m.url, ci.Cut(rev, 200))
}
