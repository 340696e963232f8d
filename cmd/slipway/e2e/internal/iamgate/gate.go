// Package iamgate is a proxy in front of moto, which enforces no IAM policy. It evaluates each call
// against the roles in a Terraform state, with trust and session policies, and records the result.
//
// It identifies a caller by the access key, and verifies no signature.
package iamgate

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Call is one permission that a request needed.
type Call struct {
	Role, Action, Resource string
	Allowed                bool
}

// principal is a session of a role. Its policy is nil if it has none.
type principal struct {
	role   string
	policy policy
}

func (p principal) account() string { return strings.Split(p.role+"::::", ":")[4] }

// Gate is an http.Handler for all AWS services.
type Gate struct {
	next  http.Handler
	roles map[string]*role

	mu           sync.Mutex
	sessions     map[string]principal // by access key
	logins       map[string]principal // by ECR password
	bucketOwners map[string]string
	revoked      []Call
	calls        []Call
}

// New returns a gate in which an access key has the role with the given ARN, as an instance profile has.
func New(moto *url.URL, terraformState []byte, key, roleARN string) (*Gate, error) {
	roles, err := readRoles(terraformState)
	if err != nil {
		return nil, err
	}
	return &Gate{
		next: httputil.NewSingleHostReverseProxy(moto), roles: roles,
		sessions: map[string]principal{key: {role: roleARN}}, logins: map[string]principal{}, bucketOwners: map[string]string{},
	}, nil
}

// Revoke denies the calls with the given roles and actions, and restores all others.
func (g *Gate) Revoke(calls ...Call) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.revoked = calls
}

// TakeCalls returns the calls since it was last called.
func (g *Gate) TakeCalls() []Call {
	g.mu.Lock()
	defer g.mu.Unlock()
	calls := g.calls
	g.calls = nil
	return calls
}

// ExpireLogins ends all ECR logins, as 12 hours would.
func (g *Gate) ExpireLogins() {
	g.mu.Lock()
	defer g.mu.Unlock()
	clear(g.logins)
}

// check records the calls, and returns AWS's message for the first that is denied. The caller holds the lock.
func (g *Gate) check(caller principal, needs []permission) (denial string) {
	for _, need := range needs {
		own := g.roles[caller.role]
		allowed := own != nil && own.permissions.allows(need) && !slices.Contains(g.revoked, Call{Role: caller.role, Action: need.action})
		if caller.policy != nil {
			allowed = allowed && caller.policy.allows(need)
		}
		target := g.roles[need.resource]
		switch need.action {
		case "sts:AssumeRole":
			allowed = allowed && target != nil && target.trust.trusts(caller.role, need)
		case "iam:PassRole":
			allowed = allowed && target != nil && target.trust.trusts("cloudformation.amazonaws.com", permission{action: "sts:AssumeRole"})
		}
		g.calls = append(g.calls, Call{caller.role, need.action, need.resource, allowed})
		if !allowed {
			return fmt.Sprintf("User: %s is not authorized to perform: %s on resource: %s", caller.role, need.action, need.resource)
		}
	}
	return ""
}

func (g *Gate) authorize(r request) (caller principal, denial string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	caller = g.sessions[r.key]
	denial = g.check(caller, r.needs(caller.account(), g.bucketOwners))
	if denial != "" {
		return caller, denial
	}
	handler := caller
	if r.form.Has("RoleARN") {
		handler = principal{role: r.form.Get("RoleARN")}
	}
	return caller, g.check(handler, r.handlerNeeds(caller.account()))
}

// SessionsOnly returns a handler that evaluates the requests for sessions with a session policy, and the
// calls of those sessions. All other calls reach moto unchecked.
func (g *Gate) SessionsOnly() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, in *http.Request) {
		r, err := readRequest(in)
		if err != nil {
			return // the client is gone
		}
		g.mu.Lock()
		limited := g.sessions[r.key].policy != nil
		g.mu.Unlock()
		if limited || r.form.Has("Policy") {
			g.serve(w, r)
			return
		}
		g.next.ServeHTTP(w, in)
	})
}

func (g *Gate) ServeHTTP(w http.ResponseWriter, in *http.Request) {
	r, err := readRequest(in)
	if err != nil {
		return // the client is gone
	}
	g.serve(w, r)
}

func (g *Gate) serve(w http.ResponseWriter, r request) {
	caller, denial := g.authorize(r)
	switch {
	case denial != "":
		deny(w, r, denial)
	case r.form.Get("Action") == "AssumeRole":
		g.assumeRole(w, r)
	case strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".GetAuthorizationToken"):
		g.logIn(w, caller)
	default:
		bucket, key := r.s3Target()
		if r.Method == http.MethodPut && key == "" {
			g.mu.Lock()
			g.bucketOwners[bucket] = caller.account()
			g.mu.Unlock()
		}
		g.next.ServeHTTP(w, r.Request)
	}
}

func deny(w http.ResponseWriter, r request, message string) {
	if r.Header.Get("X-Amz-Target") != "" {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(map[string]string{"__type": "AccessDeniedException", "message": message})
		return
	}
	answer := "<Error><Code>AccessDenied</Code><Message>" + html.EscapeString(message) + "</Message></Error>"
	if r.service != "s3" {
		answer = "<ErrorResponse>" + answer + "</ErrorResponse>"
	}
	w.WriteHeader(http.StatusForbidden)
	fmt.Fprint(w, answer)
}

var accessKey = regexp.MustCompile(`<AccessKeyId>([^<]+)<`)

// assumeRole learns the key that moto issues, by which moto also selects the account.
func (g *Gate) assumeRole(w http.ResponseWriter, r request) {
	session := principal{role: r.form.Get("RoleArn")}
	if r.form.Has("Policy") {
		statements, err := parsePolicy(r.form.Get("Policy"))
		if err != nil {
			deny(w, r, err.Error())
			return
		}
		session.policy = append(policy{}, statements...)
	}
	answer := httptest.NewRecorder()
	r.Header.Del("Accept-Encoding")
	g.next.ServeHTTP(answer, r.Request)
	match := accessKey.FindSubmatch(answer.Body.Bytes())
	if match != nil {
		g.mu.Lock()
		g.sessions[string(match[1])] = session
		g.mu.Unlock()
	}
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w) // the client reports a failure
}

// logIn answers in place of moto, whose token is a constant.
func (g *Gate) logIn(w http.ResponseWriter, caller principal) {
	password := rand.Text()
	g.mu.Lock()
	g.logins[password] = caller
	g.mu.Unlock()
	token := base64.StdEncoding.EncodeToString([]byte("AWS:" + password))
	fmt.Fprintf(w, `{"authorizationData":[{"authorizationToken":%q,"expiresAt":1.9E9}]}`, token)
}

var registryPath = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs/uploads|blobs)/`)

// registryActions maps the calls of the registry protocol to actions.
var registryActions = map[string]string{
	"GET manifests": "BatchGetImage", "HEAD manifests": "BatchGetImage", "PUT manifests": "PutImage",
	"GET blobs": "GetDownloadUrlForLayer", "HEAD blobs": "BatchCheckLayerAvailability",
	"POST blobs/uploads": "InitiateLayerUpload", "PATCH blobs/uploads": "UploadLayerPart", "PUT blobs/uploads": "CompleteLayerUpload",
}

// Registry guards a container registry as ECR does. The ARNs of its repositories start with arnPrefix.
func (g *Gate) Registry(next http.Handler, arnPrefix string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var needs []permission
		match := registryPath.FindStringSubmatch(r.URL.Path)
		if match != nil {
			needs = append(needs, permission{action: "ecr:" + registryActions[r.Method+" "+match[2]], resource: arnPrefix + match[1]})
		}
		user, password, _ := r.BasicAuth()
		denial := ""
		g.mu.Lock()
		caller, known := g.logins[password]
		if known {
			denial = g.check(caller, needs)
		}
		g.mu.Unlock()
		switch {
		case !known || user != "AWS":
			w.Header().Set("Www-Authenticate", `Basic realm="ecr",service="ecr.amazonaws.com"`)
			http.Error(w, "Not Authorized", http.StatusUnauthorized)
		case denial != "":
			http.Error(w, fmt.Sprintf(`{"errors":[{"code":"DENIED","message":%q}]}`, denial), http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}
