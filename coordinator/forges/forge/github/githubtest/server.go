// Package githubtest is a stand-in for a GitHub Enterprise Server, for tests. It
// serves the API that Slipway uses and git over HTTP, and sends signed webhooks.
//
// Each API request and response is validated against GitHub's OpenAPI description,
// and each webhook is one of GitHub's published payloads with other values. A
// mismatch fails the test. The script .ci/install/forges installs both from npm. Behavior
// that they do not describe is modeled on GitHub's documentation.
package githubtest

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

// AppID is the ID of the GitHub App.
const AppID = 4242

const appLogin = forgetest.BotLogin + "[bot]"

// Mode says how Slipway authenticates.
type Mode string

// The modes of a Server.
const (
	App   Mode = "app"
	Token Mode = "token"
)

// Server is a running double with the accounts that forgetest.Host describes.
type Server struct {
	// URL is the address of the web interface.
	URL string

	t       testing.TB
	mode    Mode
	root    string
	key     *rsa.PrivateKey
	backend http.Handler
	sending sync.WaitGroup
	client  *http.Client // for webhooks
	// inFlight counts the requests that have arrived and are not answered.
	inFlight atomic.Int64

	// mu serializes all requests, git's included.
	mu           sync.Mutex
	serial       int64
	repos        map[string]*repository
	tokens       map[string]identity
	teams        map[string][]string
	installation int64
	appEvents    []string
	appHook      hook
	// appPermissions are those of the installation. org holds the webhooks and runners of the organization.
	appPermissions object
	org            *repository
	limitedUntil   time.Time
	requests       []string
	// used counts the requests since windowStart, by login.
	used        map[string]int
	hourlyLimit int
	windowStart time.Time
	tokenDelay  int
	// windows has the points of each login and endpoint, and the writes of each login.
	windows map[string]window
	usage   Usage
	// rendered has the validated responses of a Virtual, by a digest of the handler's result.
	rendered map[[32]byte][]byte
}

// identity is what a token stands for.
type identity struct {
	login string
	// installation marks a token of the App. only and readOnly restrict it.
	installation bool
	only         string
	readOnly     bool
	// delay is how many more requests fail because the token is new.
	delay int
}

// Start starts a server, and stops it when the test ends.
func Start(t testing.TB, mode Mode) *Server {
	t.Helper()
	return StartAt(t, mode, "127.0.0.1")
}

// StartAt is Start on an IP address of this machine.
func StartAt(t testing.TB, mode Mode, ip string) *Server {
	t.Helper()
	s := newServer(t, mode)
	listener, err := net.Listen("tcp", ip+":0")
	must(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: s}}
	s.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	t.Cleanup(func() {
		server.Close()
		s.sending.Wait()
	})
	return s
}

func newServer(t testing.TB, mode Mode) *Server {
	t.Helper()
	load(t)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	s := &Server{
		t: t, mode: mode, root: t.TempDir(), key: key, repos: map[string]*repository{}, tokens: map[string]identity{},
		installation: 1, appEvents: []string{"push", "pull_request", "issue_comment", "pull_request_review"}, teams: map[string][]string{},
		used: map[string]int{}, hourlyLimit: hourlyLimit, windowStart: time.Now(),
		windows: map[string]window{}, usage: newUsage(), client: http.DefaultClient, org: &repository{},
		appPermissions: object{"checks": "write", "contents": "write", "issues": "read", "metadata": "read", "pull_requests": "write"},
	}
	for _, login := range logins {
		s.tokens[s.Token(login)] = identity{login: login}
	}
	delete(s.tokens, s.Token(appLogin))
	s.backend = forgetest.GitHandler(t, s.root)
	return s
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.inFlight.Add(1)
	defer s.inFlight.Add(-1)
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.URL.Path == "/api/graphql" {
		s.serveGraphQL(w, body)
		return
	}
	if verb, ok := strings.CutPrefix(r.URL.Path, RunnerPath); ok {
		s.serveRunner(w, verb, string(body))
		return
	}
	path, ok := strings.CutPrefix(r.URL.EscapedPath(), "/api/v3")
	if !ok {
		s.serveGit(w, r)
		return
	}
	for _, route := range routes {
		if route.method != r.Method || !strings.Contains(path, route.literal) {
			continue
		}
		if match := route.pattern.FindStringSubmatch(path); match != nil {
			req := &request{Request: r, server: s, header: w.Header(), params: map[string]string{}}
			for i, name := range route.pattern.SubexpNames()[1:] {
				req.params[name], _ = url.PathUnescape(match[i+1])
			}
			s.serveAPI(w, req, route, body)
			return
		}
	}
	s.t.Errorf("GitHub double: no route for %s %s", r.Method, r.URL)
	w.WriteHeader(http.StatusNotImplemented)
}

// route is one operation of the description.
type route struct {
	method, path string
	pattern      *regexp.Regexp
	literal      string // is in every path that matches, and cheaper to test
	// needs is the caller's minimum permission on the repository.
	needs  forge.Permission
	handle func(*request) (int, any)
}

var parameter = regexp.MustCompile(`\{(\w+)\}`)

func newRoute(operation string, needs forge.Permission, handle func(*request) (int, any)) route {
	method, path, _ := strings.Cut(operation, " ")
	pattern := parameter.ReplaceAllString(path, `(?P<$1>[^/]+)`)
	pattern = strings.Replace(pattern, "<ref>[^/]+", "<ref>.+", 1)
	literal, _, _ := strings.Cut(strings.TrimPrefix(path, repoPath), "{")
	return route{method, path, regexp.MustCompile("^" + pattern + "$"), literal, needs, handle}
}

// request is an API request with what a handler needs.
type request struct {
	*http.Request
	server *Server
	header http.Header
	params map[string]string
	body   object
	caller identity
	repo   *repository
}

func (r *request) number(param string) int64 {
	n, _ := strconv.ParseInt(r.params[param], 10, 64)
	return n
}

// complete is a response that gets no placeholders, because its schema has alternatives.
type complete struct{ value any }

func failure(code int, message string) (int, any) { return code, object{"message": message} }

func notFound() (int, any) { return failure(http.StatusNotFound, "Not Found") }

// reply is a rendered response.
type reply struct {
	code int
	data []byte
	link string
	// etag is valid for the request headers in etagBasis.
	etag, etagBasis string
}

func (s *Server) serveAPI(w http.ResponseWriter, r *request, route route, body []byte) {
	var res *reply
	key := fmt.Sprint(r.URL, " ")
	code, refusal := s.authorize(r, route)
	repeatable := s.rendered != nil && r.repo != nil && r.Method == http.MethodGet && code == 0
	if repeatable {
		key += fmt.Sprint(r.repo.permission(r.caller))
		res = r.repo.responses[key]
	}
	if res == nil {
		s.validateRequest(r, route, body)
		result := refusal
		if code == 0 {
			code, result = route.handle(r)
		}
		res = &reply{code: code, data: s.render(r, route, code, result), link: w.Header().Get("Link")}
	}
	switch {
	case repeatable && r.repo.responses == nil:
		r.repo.responses = map[string]*reply{key: res}
	case repeatable:
		r.repo.responses[key] = res
	case r.repo != nil && r.Method != http.MethodGet:
		r.repo.responses = nil
	}

	code, data := res.code, res.data
	if res.link != "" {
		w.Header().Set("Link", res.link)
	}
	if r.Method == http.MethodGet && code == http.StatusOK {
		// As on GitHub, a new token changes every ETag.
		basis := r.Header.Get("Accept") + ":" + r.Header.Get("Authorization") + ":"
		if res.etagBasis != basis {
			res.etag, res.etagBasis = fmt.Sprintf(`W/"%x"`, sha256.Sum256(append([]byte(basis), data...))), basis
		}
		if w.Header().Set("ETag", res.etag); r.Header.Get("If-None-Match") == res.etag {
			code, data = http.StatusNotModified, nil
			w.Header().Del("Link")
		}
	}
	s.charge(w.Header(), r.caller.login, code)
	s.record(r, route, code, len(data))
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(data)
}

func (s *Server) record(r *request, route route, code, size int) {
	s.requests = append(s.requests, fmt.Sprint(code, " ", route.method, " ", route.path))
	s.usage.Requests++
	s.usage.Largest = max(s.usage.Largest, size)
	if r.caller.login == "" || r.repo == nil || code == http.StatusNotModified {
		return
	}
	s.usage.Counted[r.repo.name]++
	if r.Method != http.MethodGet {
		s.usage.Writes++
	}
}

func (r *request) fail(what string, detail any) {
	r.server.t.Errorf("GitHub double: %s %s: %s: %.600v", r.Method, r.URL, what, detail)
}

// validateRequest checks a request against the description, and decodes its body.
func (s *Server) validateRequest(r *request, route route, body []byte) {
	item := published.description.Paths.Value(route.path)
	operation := item.GetOperation(route.method)
	input := &openapi3filter.RequestValidationInput{
		Request: r.Request, PathParams: r.params, Options: &openapi3filter.Options{SkipSettingDefaults: true},
		Route: &routers.Route{Spec: published.description, Path: route.path, PathItem: item, Method: route.method, Operation: operation},
	}
	if err := openapi3filter.ValidateRequest(r.Context(), input); err != nil {
		r.fail("invalid request", err)
	}
	for name := range r.URL.Query() {
		if operation.Parameters.GetByInAndName(openapi3.ParameterInQuery, name) == nil {
			r.fail("undeclared query parameter", name)
		}
	}
	if json.Unmarshal(body, &r.body) == nil && operation.RequestBody != nil {
		schema := operation.RequestBody.Value.Content.Get("application/json").Schema.Value
		conform(schema, plain(r.body), "request", func(at string) { r.fail("undeclared property", at) })
	}
}

// render completes a handler's result, checks it against the description, and encodes it.
func (s *Server) render(r *request, route route, code int, result any) []byte {
	// The description leaves out errors that any operation can have, such as 401.
	schema := published.description.Components.Schemas["basic-error"].Value
	operation := published.description.Paths.Value(route.path).GetOperation(route.method)
	if declared := operation.Responses.Status(code); declared == nil && code < 400 {
		r.fail("undeclared status", code)
	} else if declared != nil && declared.Value.Content.Get("application/json") != nil {
		schema = declared.Value.Content.Get("application/json").Schema.Value
	}
	if code == http.StatusNoContent {
		return nil
	}
	items, isList := result.([]object)
	if !isList || s.rendered == nil || schema.Items == nil {
		return renderValue(r, schema, result)
	}
	// Most items of a list are unchanged since its last version.
	var parts [][]byte
	for _, item := range items {
		raw, _ := json.Marshal(item)
		digest := sha256.Sum256(append(raw, route.path...))
		if s.rendered[digest] == nil {
			s.rendered[digest] = renderValue(r, schema.Items.Value, item)
		}
		parts = append(parts, s.rendered[digest])
	}
	return slices.Concat([]byte("["), bytes.Join(parts, []byte(",")), []byte("]"))
}

func renderValue(r *request, schema *openapi3.Schema, result any) []byte {
	if given, ok := result.(complete); ok {
		result = plain(given.value)
	} else {
		result = plain(conform(schema, plain(result), "response", func(at string) { r.fail("undeclared property", at) }))
	}
	if err := schema.VisitJSON(result, openapi3.VisitAsResponse(), openapi3.EnableFormatValidation()); err != nil {
		r.fail("invalid response", err)
	}
	data, _ := json.Marshal(result)
	return data
}

// authorize authenticates a request and applies the rate limits. It returns the response that refuses it, or the code 0.
func (s *Server) authorize(r *request, route route) (int, any) {
	if time.Now().Before(s.limitedUntil) {
		r.header.Set("X-RateLimit-Remaining", "0")
		r.header.Set("X-RateLimit-Reset", fmt.Sprint(s.limitedUntil.Unix()))
		return failure(http.StatusForbidden, "API rate limit exceeded")
	}
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	r.repo = s.repos[strings.ToLower(r.params["owner"]+"/"+r.params["repo"])]
	if strings.HasPrefix(route.path, "/app") || strings.HasSuffix(route.path, "/installation") {
		if !s.validJWT(token) {
			return failure(http.StatusUnauthorized, "A JSON web token could not be decoded")
		}
		return 0, nil
	}
	var ok bool
	if r.caller, ok = s.tokens[token]; !ok {
		return failure(http.StatusUnauthorized, "Bad credentials")
	}
	if code := s.delayed(token); code != 0 {
		return failure(code, http.StatusText(code))
	}
	if s.remaining(r.caller.login) == 0 {
		s.usage.Refused["hourly requests"]++
		return failure(http.StatusForbidden, "API rate limit exceeded")
	}
	if exceeded := s.secondaryLimit(r, route); exceeded != "" {
		s.usage.Refused[exceeded]++
		return failure(http.StatusForbidden, "You have exceeded a secondary rate limit. Please wait a few minutes before you try again.")
	}
	if r.repo.permission(r.caller) < route.needs {
		return notFound()
	}
	return 0, nil
}

func (s *Server) validJWT(token string) bool {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return false
	}
	var claims struct {
		Iss      string
		Iat, Exp int64
	}
	payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
	signature, _ := base64.RawURLEncoding.DecodeString(parts[2])
	digest, now := sha256.Sum256([]byte(parts[0]+"."+parts[1])), time.Now().Unix()
	return rsa.VerifyPKCS1v15(&s.key.PublicKey, crypto.SHA256, digest[:], signature) == nil && json.Unmarshal(payload, &claims) == nil &&
		claims.Iss == fmt.Sprint(AppID) && claims.Iat <= now && now < claims.Exp && claims.Exp <= now+600
}

// page returns the requested page of items, and sets the Link header.
func page(r *request, items []object) []object {
	query := r.URL.Query()
	size, err := strconv.Atoi(query.Get("per_page"))
	if err != nil {
		size = 30
	}
	number, _ := strconv.Atoi(query.Get("page"))
	size, number = min(size, 100), max(number, 1)
	if number*size < len(items) {
		query.Set("page", fmt.Sprint(number+1))
		r.header.Set("Link", fmt.Sprintf(`<%s%s?%s>; rel="next"`, r.server.URL, r.URL.EscapedPath(), query.Encode()))
	}
	return append([]object{}, items[min((number-1)*size, len(items)):min(number*size, len(items))]...)
}

func (s *Server) next() int64 {
	s.serial++
	return s.serial
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
