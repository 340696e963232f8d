package links

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// AppPath is the page of the web UI to which GitHub returns the browser.
	AppPath = "/admin/github"
	// appFlowTTL is the time that GitHub allows for the flow.
	appFlowTTL = time.Hour
	// maxAppName is GitHub's limit.
	maxAppName = 34
)

var (
	organizationName = lazyregexp.New(`^[A-Za-z0-9][\w-]{0,99}$`)
	appCode          = lazyregexp.New(`^[\w-]{1,200}$`)
)

// AppRequest describes a GitHub App to register.
type AppRequest struct {
	Name, URL    string // as in ForgeRequest
	Organization string // empty is the user's own account
	MergeQueue   bool
	// Actions also asks for what the key permissions can grant to a job's token.
	Actions bool
	// Runners also asks for what the forge's own runners need.
	Runners bool
}

// AppReturn is what the browser brings back from GitHub.
type AppReturn struct {
	Actor       ci.Actor
	Code, State string
	CACert      string
}

// appFlow is a registration in progress. It travels in the state parameter, so any coordinator can finish it.
type appFlow struct {
	Name    string `json:"n"`
	URL     string `json:"u"`
	Expires int64  `json:"e"`
}

func signFlow(payload, key string) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte("github app " + payload))
	return payload + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

func openFlow(state, key string, now time.Time) (flow appFlow, _ error) {
	payload, _, _ := strings.Cut(state, ".")
	raw, err := base64.RawURLEncoding.DecodeString(payload)
	switch {
	case !hmac.Equal([]byte(signFlow(payload, key)), []byte(state)) || err != nil || json.Unmarshal(raw, &flow) != nil:
		return flow, ci.FieldErrorf(ci.Forbidden, "state", "this browser session did not start the registration; start it again here")
	case now.Unix() > flow.Expires:
		return flow, ci.FieldErrorf(ci.Conflict, "state", "the registration took more than an hour; delete the App on GitHub and retry")
	}
	return flow, nil
}

// checkUnused keeps a new App from replacing the credentials of a forge whose repositories it cannot read.
func (s *Service) checkUnused(name string) error {
	if s.cfg.Store.View().Forge(name) != nil {
		return ci.FieldErrorf(ci.Conflict, "name", "there is already a forge %q; remove it, or choose another name", name)
	}
	return nil
}

// StartApp returns the address to which the browser posts the manifest of a new GitHub App.
// key is a secret of the caller's session, which FinishApp needs again.
func (s *Service) StartApp(req AppRequest, key string, now time.Time) (action, manifest string, _ error) {
	f, err := ForgeRequest{Name: req.Name, Kind: string(forge.GitHub), URL: req.URL, Credential: "none yet"}.check()
	if err == nil {
		err = s.checkUnused(f.Name)
	}
	if err != nil {
		return "", "", err
	}
	action = f.URL
	if req.Organization != "" {
		if !organizationName.MatchString(req.Organization) {
			return "", "", ci.FieldErrorf(ci.Invalid, "organization",
				"%q is not the login of an organization, such as acme", ci.Cut(req.Organization, 100))
		}
		action += "/organizations/" + req.Organization
	}
	payload, _ := json.Marshal(appFlow{f.Name, f.URL, now.Add(appFlowTTL).Unix()}) // plain data cannot fail
	text, _ := json.Marshal(appManifest(s.URL(), f, req))
	return action + "/settings/apps/new?state=" + signFlow(base64.RawURLEncoding.EncodeToString(payload), key), string(text), nil
}

// appManifest asks for what docs/ci/forges.md#github lists.
func appManifest(public string, f ci.Forge, req AppRequest) map[string]any {
	permissions := map[string]string{
		"checks": "write", "contents": "read", "issues": "read", "metadata": "read", "pull_requests": "write",
	}
	if req.MergeQueue {
		permissions["contents"], permissions["workflows"] = "write", "write"
		permissions["members"] = "read"
		permissions["statuses"] = "write" // a ruleset accepts an App as the source of a required check only with this
	}
	events := []string{"push", "pull_request", "pull_request_review", "issue_comment"}
	if req.Actions {
		maps.Copy(permissions, map[string]string{"contents": "write", "issues": "write", "statuses": "write"})
		events = append(events, "release")
	}
	if req.Runners {
		permissions["actions"], permissions["administration"] = "read", "write" // a repository's runners need the latter
		if req.Organization != "" {
			permissions["organization_self_hosted_runners"] = "write"
		}
		events = append(events, "workflow_job")
	}
	name := "Slipway " + hostName(public)
	manifest := map[string]any{
		"name": name[:min(len(name), maxAppName)], "url": public, "redirect_url": public + AppPath, "setup_url": public + "/new-service",
		"public": false, "default_permissions": permissions,
	}
	// GitHub refuses a webhook on localhost, and events without a webhook.
	local := isLoopback(hostName(public)) && !isLoopback(hostName(f.URL))
	if !local && !unreachable(public, f.URL) {
		manifest["hook_attributes"] = map[string]any{"url": public + HookPath + f.Name, "active": true}
		manifest["default_events"] = events
	}
	return manifest
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// FinishApp fetches the new App's private key from GitHub and stores the forge. It returns
// the page on which an owner installs the App.
func (s *Service) FinishApp(ctx context.Context, back AppReturn, key string, now time.Time) (_ *ci.Forge, install string, _ error) {
	flow, err := openFlow(back.State, key, now)
	if err == nil {
		err = s.checkUnused(flow.Name)
	}
	switch {
	case err != nil:
		return nil, "", err
	case !appCode.MatchString(back.Code):
		return nil, "", ci.FieldErrorf(ci.Invalid, "code", "GitHub has sent no valid code; start the registration again")
	case s.cfg.ConvertManifest == nil:
		return nil, "", ci.Errorf(ci.Unsupported, "this coordinator cannot register GitHub Apps")
	}
	// GitHub sends the key once, so a browser that leaves must not interrupt storing it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	app, err := s.cfg.ConvertManifest(ctx, forge.Config{Kind: forge.GitHub, URL: flow.URL, CACert: back.CACert}, back.Code)
	if errors.Is(err, forge.ErrNotFound) {
		return nil, "", ci.FieldErrorf(ci.Conflict, "code",
			"GitHub's code has expired or was already used; delete the App on GitHub, and start again")
	} else if err != nil {
		return nil, "", Explain("code", err)
	}
	f, err := s.AddForge(ctx, ForgeRequest{
		Actor: back.Actor, Name: flow.Name, Kind: string(forge.GitHub), URL: flow.URL, CACert: back.CACert,
		AppID: app.ID, Credential: app.Key, WebhookSecret: app.WebhookSecret,
	})
	if err != nil {
		return nil, "", ci.Errorf(ci.Conflict,
			"GitHub has registered App %d, but it cannot be stored: %v; generate a private key in its settings, and connect it by its ID",
			app.ID, err)
	}
	if strings.HasPrefix(app.WebURL, flow.URL+"/") { // it becomes a link
		install = app.WebURL + "/installations/new"
	}
	return f, install, nil
}
