package jobtoken

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	maxAPIRequest  = 1 << 20
	maxAPIResponse = 16 << 20
	maxAssetBytes  = 2 << 30
)

// account is Slipway's identity on the forge of a run's link.
type account struct {
	forge.Credentials
	forge  *ci.Forge
	client forge.Hosted
	// api and uploads are the roots of the REST API, and of its uploads.
	api, uploads string
}

// jobCredentials is a forge that has weaker credentials for jobs than for the merge queue.
type jobCredentials interface {
	JobCredentials(ctx context.Context, repo string) (forge.Credentials, error)
}

// accountFor needs a grant with a link. The token of a GitHub App is valid for that repository only.
func (s *Service) accountFor(r *request) (a account, err error) {
	link := r.grant.link
	client, err := s.cfg.Link(r.Context(), link)
	if err != nil {
		return a, links.Explain("", err)
	}
	a.client, _ = client.(forge.Hosted)
	a.forge = r.view.Forge(link.Forge)
	if a.client == nil || a.forge == nil {
		return a, ci.Errorf(ci.Unsupported, "forge %s has no API for jobs", link.Forge)
	}
	_, host, _ := strings.Cut(strings.ToLower(a.forge.URL), "://")
	switch {
	case a.forge.Kind == string(forge.Gitea):
		a.api, a.uploads = a.forge.URL+"/api/v1", a.forge.URL+"/api/v1"
	case host == "github.com" || strings.HasSuffix(host, ".ghe.com"):
		a.api, a.uploads = "https://api."+host, "https://uploads."+host
	default:
		a.api, a.uploads = a.forge.URL+"/api/v3", a.forge.URL+"/api/uploads"
	}
	credentials := a.client.PushCredentials
	if limited, ok := a.client.(jobCredentials); ok {
		credentials = limited.JobCredentials
	}
	a.Credentials, err = credentials(r.Context(), link.Name)
	return a, links.Explain("", err)
}

// aboutLink reports whether the request's path names the repository on which the job may use Slipway's account.
func (r *request) aboutLink() bool {
	name := r.PathValue("owner") + "/" + r.PathValue("name")
	return r.grant.link != nil && (strings.EqualFold(name, r.grant.link.Name) || strings.EqualFold(name, r.job.Run.Actions.Repository))
}

// call is a request to the forge that a route's guard checks.
type call struct {
	*request
	s       *Service
	account account
	// fields is the JSON body. The forge gets only these, so it cannot read the body differently than the guard did.
	fields map[string]json.RawMessage
}

func (s *Service) serveAPI(r *request, rt route) error {
	write := r.Method != http.MethodGet && r.Method != http.MethodHead
	if redirectToPublic(r) {
		return nil
	}
	if rt.path == pullFilesRoute && r.aboutTriedPull() {
		return s.serveTriedFiles(r)
	}
	if err := r.grant.check(write, rt.scopes...); err != nil {
		return err
	}
	if !r.aboutLink() {
		return denied("it is limited to %s", r.grant.link.Name)
	}
	path, query, err := forwardedTarget(r)
	if err != nil {
		return err
	}
	c := call{request: r, s: s}
	if c.account, err = s.accountFor(r); err != nil {
		return err
	}
	if c.fields, err = readFields(r, rt.fields); err != nil {
		return err
	}
	if rt.guard != nil {
		if err := rt.guard(c); err != nil {
			return links.Explain("", err)
		}
	}
	if c.onGitea() {
		if rt.path == notesRoute {
			return links.Explain("", c.serveNotes())
		}
		path, query, err = c.giteaRequest(rt, path)
		if err != nil {
			return links.Explain("", err)
		}
	}
	root, body := c.account.api, io.Reader(nil)
	if rt.fields != nil {
		data, _ := json.Marshal(c.fields) // the values were decoded from JSON
		body = bytes.NewReader(data)
	}
	if rt.upload {
		if r.ContentLength <= 0 || r.ContentLength > maxAssetBytes {
			return ci.Errorf(ci.Invalid, "an asset needs a Content-Length of at most %d GiB", maxAssetBytes>>30)
		}
		root, body = c.account.uploads, r.Body
	}
	req, err := http.NewRequestWithContext(r.Context(), r.Method, root+"/repos/"+r.grant.link.Name+path+query, body)
	if err != nil {
		return ci.Errorf(ci.Invalid, "the path is not valid: %w", err)
	}
	// Other headers stay here: with Sudo, an administrator's token acts as any user of Gitea.
	for _, name := range []string{"Accept", "X-GitHub-Api-Version"} {
		req.Header[http.CanonicalHeaderKey(name)] = r.Header.Values(name)
	}
	req.Header.Set("Content-Type", "application/json")
	if rt.upload {
		req.ContentLength = r.ContentLength
		req.Header.Set("Content-Type", "application/octet-stream") // a form could hold the parameter sudo
	}
	resp, err := s.send(r, c.account, req)
	if err != nil {
		return links.Explain("", err)
	}
	defer resp.Body.Close()
	return c.relay(rt, resp)
}

// redirectToPublic sends a read of another repository to github.com's API, if the cluster takes actions from there or the
// run is from there. Actions that install a tool look up its releases that way. Clients follow without the token.
func redirectToPublic(r *request) bool {
	path, isRepo := strings.CutPrefix(r.URL.RequestURI(), jobendpoint.APIPath+"/repos/")
	own := r.aboutLink() || strings.EqualFold(r.PathValue("owner")+"/"+r.PathValue("name"), r.job.Run.Actions.Repository)
	const github = state.DefaultActionsHost
	if r.Method != http.MethodGet || !isRepo || own ||
		state.ActionsSettingsOf(r.view).Host != github && !ci.RepoHasPrefix(r.job.Run.Source.Repo, github) {
		return false
	}
	r.w.Header().Set("Location", "https://api.github.com/repos/"+path)
	r.w.WriteHeader(http.StatusTemporaryRedirect)
	return true
}

// forwardedTarget returns the escaped path below the repository, and the query with its question mark.
func forwardedTarget(r *request) (path, query string, _ error) {
	segments := strings.Split(strings.TrimPrefix(r.URL.EscapedPath(), jobendpoint.APIPath+"/repos/"), "/")
	for _, segment := range segments[min(2, len(segments)):] {
		plain, err := url.PathUnescape(segment)
		// A proxy in front of the forge may decode %2F and then resolve "..".
		if err != nil || slices.Contains(strings.Split(plain, "/"), "..") || strings.Contains(plain, `\`) {
			return "", "", ci.Errorf(ci.Invalid, "the path has the segment %q", ci.Cut(segment, 80))
		}
		path += "/" + url.PathEscape(plain)
	}
	if id := r.PathValue("id"); strings.Trim(id, "0123456789") != "" {
		return "", "", denied("%s %s is not among its routes; %s", r.Method, ci.Cut(r.URL.Path, 200), ownTokenHint)
	}
	if sha := r.PathValue("sha"); sha != "" && !forge.IsCommit(sha) {
		return "", "", ci.Errorf(ci.Invalid, "%q is not a full commit SHA", ci.Cut(sha, 80))
	}
	// OWNER:BRANCH names another repository, which Slipway's account may be able to read.
	if strings.Contains(r.PathValue("ref"), ":") {
		return "", "", denied("it is limited to %s", r.grant.link.Name)
	}
	values := r.URL.Query()
	for name := range values {
		if slices.Contains([]string{"sudo", "token", "access_token", "_method"}, strings.ToLower(name)) {
			return "", "", denied("the parameter %s is not passed to the forge", name)
		}
	}
	if len(values) > 0 {
		query = "?" + values.Encode()
	}
	return path, query, nil
}

func readFields(r *request, allowed []string) (fields map[string]json.RawMessage, _ error) {
	if allowed == nil {
		return nil, nil
	}
	if err := json.NewDecoder(io.LimitReader(r.Body, maxAPIRequest)).Decode(&fields); err != nil {
		return nil, ci.Errorf(ci.Invalid, "the body must be a JSON object of at most %d MiB", maxAPIRequest>>20)
	}
	// Clients send fields that forges ignore, such as the parameters of the path.
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { return !slices.Contains(allowed, name) })
	return fields, nil
}

// text returns a field of the body, or "" if it is missing or no string. A forge refuses another type.
func (c call) text(name string) (value string) {
	_ = json.Unmarshal(c.fields[name], &value)
	return value
}

// send makes a request as Slipway's account. Jobs leave half of the forge's rate limit to triggers, statuses and merges.
func (s *Service) send(r *request, a account, req *http.Request) (*http.Response, error) {
	quota := a.forge.Name
	if a.forge.AppID != 0 { // each installation has its own limit
		quota += "/" + strings.ToLower(strings.Split(r.grant.link.Name, "/")[0])
	}
	s.mu.Lock()
	r.usage.apiRequests++
	count, reserved := r.usage.apiRequests, s.reserved[quota]
	s.mu.Unlock()
	if count > maxAPIRequests {
		return nil, ci.Errorf(ci.Exhausted, "a job can make at most %d requests to the forge's API", maxAPIRequests)
	}
	if time.Now().Before(reserved) {
		return nil, ci.Errorf(ci.Exhausted, "jobs have used their half of the forge's rate limit until %s", reserved.UTC().Format(time.RFC3339))
	}
	req.Header.Set("Authorization", "Bearer "+a.Password)
	req.Header.Set("User-Agent", "slipway/"+version.Version)
	resp, err := s.transport(a.forge.CACert).RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(resp.Header.Get("X-RateLimit-"+name), 10, 64) // a forge without a limit sends none
		return n
	}
	if number("Remaining") < number("Limit")/2 {
		s.mu.Lock()
		s.reserved[quota] = time.Now().Add(min(time.Until(time.Unix(number("Reset"), 0)), time.Hour))
		s.mu.Unlock()
	}
	return resp, nil
}

// lookUp reads an object of the run's repository for a guard.
func (s *Service) lookUp(r *request, a account, path string, into any) error {
	req, err := http.NewRequestWithContext(r.Context(), http.MethodGet, a.api+"/repos/"+r.grant.link.Name+path, nil)
	if err != nil {
		return fmt.Errorf("%w: %w", forge.ErrInvalid, err)
	}
	resp, err := s.send(r, a, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%s: %w", path, forge.ErrNotFound)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%w: the forge answers GET %s with HTTP %d", forge.ErrUnavailable, path, resp.StatusCode)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAPIResponse)).Decode(into); err != nil {
		return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	return nil
}

var (
	// cloneToken is a credential that GitHub puts into the description of a private repository.
	cloneToken = regexp.MustCompile(`"temp_clone_token":\s*"[^"]*"`)
	pageLink   = regexp.MustCompile(`<[^>?]*\?`)
)

// relay sends the forge's answer to the job, with URLs that lead back to the job endpoint.
func (c call) relay(rt route, resp *http.Response) error {
	const here = jobendpoint.URL + jobendpoint.APIPath
	h, kind := c.w.Header(), resp.Header.Get("Content-Type")
	body := io.Reader(resp.Body)
	if strings.Contains(kind, "json") {
		data, err := io.ReadAll(io.LimitReader(resp.Body, maxAPIResponse+1))
		if err != nil || len(data) > maxAPIResponse {
			return ci.Errorf(ci.Unavailable, "the forge's answer is incomplete or has more than %d MiB", maxAPIResponse>>20)
		}
		if c.onGitea() {
			resp.StatusCode, data = c.githubAnswer(rt, resp.StatusCode, data)
		}
		var pairs []string
		for _, key := range []string{`url":"`, `url": "`} {
			pairs = append(pairs, key+c.account.api+"/", key+here+"/", key+c.account.uploads+"/", key+here+"/")
		}
		body = strings.NewReader(strings.NewReplacer(pairs...).Replace(string(cloneToken.ReplaceAll(data, []byte(`"temp_clone_token":""`)))))
	}
	for _, name := range []string{"Content-Type", "Retry-After", "X-Total-Count"} {
		h[name] = resp.Header.Values(name)
	}
	if link := resp.Header.Get("Link"); link != "" {
		h.Set("Link", pageLink.ReplaceAllLiteralString(link, "<"+jobendpoint.URL+c.URL.EscapedPath()+"?"))
	}
	if location := resp.Header.Get("Location"); location != "" {
		h.Set("Location", strings.Replace(location, c.account.api+"/", here+"/", 1))
	}
	c.w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(c.w, body) // the status has been sent
	return nil
}
