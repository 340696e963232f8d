package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The poll intervals.
const (
	DefaultPoll     = 30 * time.Second // without a webhook
	DefaultBackstop = 5 * time.Minute  // with one
	minPoll         = time.Second
	// minTenantPoll keeps one tenant from occupying the leader or a forge's shared rate limit.
	minTenantPoll = 10 * time.Second
	maxPoll       = 24 * time.Hour
)

const (
	maxList = 20 // protected patterns, and upstream tenants
	// readyTimeout is how long Link waits for the leader to record the existing refs.
	readyTimeout = 15 * time.Second
)

// LinkRequest describes a link to create or update.
type LinkRequest struct {
	Actor  ci.Actor
	Tenant ci.TenantID
	// ClusterAdmin says that the caller administers the whole cluster. Any other caller
	// proves with ForgeToken that they administer the repository.
	ClusterAdmin bool
	ForgeToken   string
	URL          string
	Forge        string // a name, PlainGit, or empty to choose by the URL
	Dir          string
	Protected    []string // globs of branch names or of full refs
	Upstreams    []ci.TenantID
	Poll         time.Duration // 0 is the default
	NoWebhook    bool
	// Actions is ci.Repo.Actions. If it is nil, an existing link keeps its setting.
	Actions *bool
	// LeaveOutUnsupported is the same for that setting.
	LeaveOutUnsupported *bool
	// ToolCache is the same for that setting.
	ToolCache *[]string
	// LeaveOut is the same for that setting.
	LeaveOut *[]string
	// Check, if set, can refuse the link r before anything changes. old is the link that r would replace, or nil.
	Check func(r, old *ci.Repo) error
}

// Link checks that the caller may link a repository, installs its webhook and stores the
// link. It waits briefly for the link to be Ready; every push after that starts its runs.
func (s *Service) Link(ctx context.Context, req LinkRequest) (*ci.Repo, error) {
	r, err := s.Locate(req.Tenant, req.URL, req.Forge, req.ClusterAdmin)
	if err != nil {
		return nil, err
	}
	f := s.cfg.Store.View().Forge(r.Forge)
	if f != nil && unreachable(s.URL(), f.URL) {
		req.NoWebhook = true
	}
	err = req.settings(r)
	if err != nil {
		return nil, err
	}
	client, err := s.Client(ctx, r)
	if err != nil {
		return nil, Explain("url", err)
	}
	// This comes first, or errors would reveal which private repositories Slipway can see.
	if err := s.mayLink(ctx, client, r, req); err != nil {
		return nil, err
	}
	info, err := client.Repository(ctx, r.Name)
	if err != nil {
		hint := "check the URL; for a private repository, store a credential with `slipway credential`"
		if r.Forge != "" {
			hint = "check the URL, and that Slipway's account or App has access to the repository"
		}
		return nil, ci.FieldErrorf(ci.Invalid, "url", "cannot read %s: %w; %s", r.Name, err, hint)
	}
	r.ID, r.Name, r.ForgeID = ci.RepoID(id.New()), info.Name, info.ID
	r.URL, r.WebURL, r.DefaultBranch = info.CloneURL, info.WebURL, info.DefaultBranch
	if err := s.followRenames(ctx, client, r, info); err != nil {
		return nil, err
	}
	old := s.cfg.Store.View().SameRepo(r)
	if req.Check != nil {
		err = req.Check(r, old)
		if err != nil {
			return nil, err
		}
	}
	err = req.actionsSettings(r, old)
	if err != nil {
		return nil, err
	}
	if check, ok := client.(forge.PermissionCheck); ok && req.NoWebhook { // installing a webhook checks this too
		if err := check.CheckPermissions(ctx, r.Name); err != nil {
			return nil, Explain("url", err)
		}
	}
	if r.Forge != "" && !req.NoWebhook {
		if r.Webhook, err = s.install(ctx, r); err != nil {
			return nil, ci.Errorf(ci.Invalid, "cannot install the webhook of %s: %w; give Slipway's account admin access to the repository, or link with --no-webhook", r.Name, err)
		}
	}
	r.OwnCaches = true
	if err := s.save(ctx, req.Actor, &state.LinkRepo{Repo: *r}); err != nil {
		return nil, err
	}
	if old != nil {
		s.logUninstall(ctx, old)
	}
	return s.awaitReady(ctx, r)
}

// Draft validates a request as Link does, and returns the link that it would add to v. It does not contact the
// repository, so the link has no webhook, and only an existing one has the forge's details.
func (s *Service) Draft(ctx context.Context, v *state.View, req LinkRequest) (*ci.Repo, error) {
	r, err := s.Locate(req.Tenant, req.URL, req.Forge, req.ClusterAdmin)
	if err != nil {
		return nil, err
	}
	err = req.settings(r)
	if err != nil {
		return nil, err
	}
	if r.Forge == "" {
		client, err := s.Client(ctx, r)
		if err == nil {
			_, err = client.CloneCredentials(ctx, r.Name) // plain git only checks the URL
		}
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, "url", "cannot read %s: %w", r.Name, err)
		}
	}
	r.ID = ci.RepoID(id.New())
	old := v.SameRepo(r)
	if old != nil {
		r.ForgeID = old.ForgeID
	}
	return r, req.actionsSettings(r, old)
}

// Locate returns an unstored link with the forge and the name that a URL refers to.
func (s *Service) Locate(tenant ci.TenantID, url, forgeName string, clusterAdmin bool) (*ci.Repo, error) {
	if _, login := ci.SplitRepoLogin(url); login != "" {
		return nil, ci.FieldErrorf(ci.Invalid, "url", "the URL contains a password or token: remove it, and store it with `slipway credential`")
	}
	v, r := s.cfg.Store.View(), &ci.Repo{Tenant: tenant, Name: url, URL: url}
	if forgeName != "" && forgeName != PlainGit && v.Forge(forgeName) == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "forge", "there is no forge %q; `slipway forge ls` lists them", forgeName)
	}
	for _, f := range v.Forges() {
		name, ok := forge.RepoFromURL(f.URL, url)
		if _, _, err := forge.SplitRepo(url); err == nil && f.Name == forgeName {
			name, ok = url, true
		}
		switch {
		case forgeName != "" && f.Name != forgeName:
		case ok && r.Forge != "":
			return nil, ci.FieldErrorf(ci.Invalid, "forge", "the forges %s and %s both serve %s: choose one with --forge", r.Forge, f.Name, url)
		case ok:
			r.Forge, r.Name = f.Name, name
		case forgeName != "":
			return nil, ci.FieldErrorf(ci.Invalid, "url", "%s is not a repository on %s, the server of forge %s", url, f.URL, f.Name)
		}
	}
	if IsLocal(url) && !clusterAdmin {
		return nil, ci.FieldErrorf(ci.Forbidden, "url", "%s is a path on the coordinator's host, and the caller is limited to tenant %s: name the repository by its URL", url, tenant)
	}
	return r, nil
}

// Matches reports whether a user's name for a repository means a link: its ID, its
// owner/name, or any of its URLs.
func Matches(v *state.View, r *ci.Repo, name string) bool {
	if f := v.Forge(r.Forge); f != nil {
		if repo, ok := forge.RepoFromURL(f.URL, name); ok && strings.EqualFold(repo, r.Name) || strings.EqualFold(name, r.Name) {
			return true
		}
	}
	url := ci.CanonicalRepo(name)
	return name == string(r.ID) || name == r.URL || url != "" && url == ci.CanonicalRepo(r.URL)
}

// CleanDir returns a directory of a repository in the form that links store.
func CleanDir(dir string) (string, error) {
	if len(dir) > 200 || strings.ContainsFunc(dir, unicode.IsControl) || slices.Contains(strings.Split(dir, "/"), "..") {
		return "", ci.FieldErrorf(ci.Invalid, "path", "%q is not a directory inside the repository, of at most 200 bytes", ci.Cut(dir, 80))
	}
	return strings.TrimPrefix(path.Clean("/"+dir), "/"), nil
}

// settings validates the request's settings and copies them to r.
func (req LinkRequest) settings(r *ci.Repo) (err error) {
	if r.Dir, err = CleanDir(req.Dir); err != nil {
		return err
	}
	r.Upstreams, r.Poll = req.Upstreams, cmp.Or(req.Poll, DefaultPoll)
	if req.Poll == 0 && r.Forge != "" && !req.NoWebhook {
		r.Poll = DefaultBackstop
	}
	switch {
	case r.Poll < minPoll || r.Poll > maxPoll:
		return ci.FieldErrorf(ci.Invalid, "poll", "the poll interval must be between %s and %s, not %s", minPoll, maxPoll, r.Poll)
	case r.Poll < minTenantPoll && !req.ClusterAdmin:
		return ci.FieldErrorf(ci.Forbidden, "poll", "only an administrator of the cluster may poll more often than every %s", minTenantPoll)
	case max(len(req.Protected), len(req.Upstreams)) > maxList:
		return ci.Errorf(ci.Invalid, "a link has at most %d protected patterns and %[1]d upstream tenants", maxList)
	}
	for _, pattern := range req.Protected {
		if err := checkProtected(pattern); err != nil {
			return err
		}
		if !strings.HasPrefix(pattern, "refs/") {
			pattern = forge.BranchPrefix + pattern
		}
		r.Protected = append(r.Protected, pattern)
	}
	return nil
}

// actionsSettings does the same for the settings of GitHub Actions. old is the link that r replaces, or nil.
func (req LinkRequest) actionsSettings(r, old *ci.Repo) (err error) {
	if r.Actions = old != nil && old.Actions; req.Actions != nil {
		r.Actions = *req.Actions
	}
	r.LeaveOutUnsupported = r.Actions && old != nil && old.LeaveOutUnsupported
	if req.LeaveOutUnsupported != nil {
		r.LeaveOutUnsupported = *req.LeaveOutUnsupported
	}
	r.ToolCache, err = toolCacheOf(req, r, old)
	if err != nil {
		return err
	}
	r.LeaveOut, err = leaveOutOf(req, r, old)
	if err != nil {
		return err
	}
	if r.LeaveOutUnsupported && !r.Actions {
		return ci.FieldErrorf(ci.Invalid, "leave_out_unsupported", "only a link that runs GitHub Actions workflows can leave out jobs; add --actions")
	}
	return nil
}

// checkProtected refuses a pattern that would silently protect nothing. These patterns give access
// to secrets, so they have only the shell reading; see glob.Grants.
func checkProtected(pattern string) error {
	if !glob.Valid(pattern) || pattern[0] == '!' || len(pattern) > 200 || strings.Contains(pattern, "{") {
		return ci.FieldErrorf(ci.Invalid, "protected", "%q is not a pattern such as release/* or refs/tags/v*", ci.Cut(pattern, 80))
	}
	name := pattern
	if rest, full := strings.CutPrefix(pattern, "refs/"); full {
		var kind string
		if kind, name, _ = strings.Cut(rest, "/"); !glob.Grants([]string{kind}, "heads") && !glob.Grants([]string{kind}, "tags") {
			return ci.FieldErrorf(ci.Invalid, "protected", "%q protects nothing: start it with refs/heads/ or refs/tags/", pattern)
		} else if rest == "**" {
			return nil
		}
	}
	problem, _ := glob.Mistake(glob.Refs, name)
	switch {
	case problem != "":
	case strings.Contains(name, "]+"):
		problem = "has a +, which does not repeat in a protected pattern"
	case glob.Clean(name) != name:
		problem = "matches no name that git allows"
	default:
		return nil
	}
	return ci.FieldErrorf(ci.Invalid, "protected", "%q %s; write a pattern such as release/* or refs/tags/v[0-9]*", pattern, problem)
}

// mayLink keeps a tenant from reading, through the forge's shared credentials, a
// repository that is not its own. Plain git uses only the tenant's credentials.
func (s *Service) mayLink(ctx context.Context, client forge.Forge, r *ci.Repo, req LinkRequest) error {
	access, hosted := client.(forge.Hosted)
	switch {
	case !hosted || req.ClusterAdmin && req.ForgeToken == "":
		return nil
	case req.ForgeToken == "":
		return ci.FieldErrorf(ci.Forbidden, "forge_token",
			"to link %s, prove that you administer it: pass your own access token for %s with --token-file. Slipway uses it once and does not store it", r.Name, r.Forge)
	}
	_, err := access.VerifyAdmin(ctx, r.Name, req.ForgeToken)
	if errors.Is(err, forge.ErrDenied) {
		return ci.FieldErrorf(ci.Forbidden, "forge_token", "cannot link %s: the token's owner does not administer it", r.Name)
	}
	return Explain("forge_token", err)
}

func (s *Service) awaitReady(ctx context.Context, want *ci.Repo) (*ci.Repo, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	watch := s.cfg.Store.Watch()
	defer watch.Close()
	for {
		r := s.cfg.Store.View().SameRepo(want)
		if r == nil {
			return nil, ci.Errorf(ci.Conflict, "%s was unlinked meanwhile", want)
		}
		if r.Ready || r.ReadError != "" {
			return r, nil
		}
		select {
		case <-ctx.Done():
			return r, nil
		case <-watch.C():
			watch.Changed()
		}
	}
}

// Unlink removes a link. warning says why its webhook is still installed, if it is.
func (s *Service) Unlink(ctx context.Context, by ci.Actor, r *ci.Repo) (warning string, _ error) {
	if err := s.propose(ctx, by, &state.UnlinkRepo{ID: r.ID}); err != nil {
		return "", err
	}
	return s.RemoveWebhook(ctx, r), nil
}

// RemoveWebhook removes the webhook of a former link unless a current link uses it. warning says why that has failed, if it has.
func (s *Service) RemoveWebhook(ctx context.Context, old *ci.Repo) (warning string) {
	if err := s.uninstall(ctx, old); err != nil {
		return fmt.Sprintf("cannot remove the webhook %s: %v; delete it in the repository's settings", old.Webhook, err)
	}
	return ""
}

func (s *Service) install(ctx context.Context, r *ci.Repo) (url string, _ error) {
	o, err := s.Open(ctx, r.Forge)
	if err != nil {
		return "", err
	}
	url = s.HookURL(r.Forge)
	return url, o.InstallWebhook(ctx, r.Name, url, o.WebhookSecret)
}

// uninstall removes the webhook of a former link unless a current link uses it.
func (s *Service) uninstall(ctx context.Context, old *ci.Repo) error {
	used := slices.ContainsFunc(s.cfg.Store.View().ReposNamed(old.Forge, old.Name), func(r *ci.Repo) bool { return r.Webhook == old.Webhook })
	if old.Webhook == "" || used {
		return nil
	}
	o, err := s.Open(ctx, old.Forge)
	if err != nil {
		return err
	}
	return o.RemoveWebhook(ctx, old.Name, old.Webhook)
}

// logUninstall is for a webhook that was replaced; if it stays, it only sends duplicates.
func (s *Service) logUninstall(ctx context.Context, old *ci.Repo) {
	if err := s.uninstall(ctx, old); err != nil {
		s.cfg.Log.WarnContext(ctx, "cannot remove a replaced webhook", "repo", old.Name, "url", old.Webhook, "error", err)
	}
}

// RepairWebhook installs a link's webhook again after the public URL or the secret changed.
func (s *Service) RepairWebhook(ctx context.Context, r *ci.Repo) error {
	moved := s.cfg.PublicURL != "" && r.Webhook != s.HookURL(r.Forge)
	if r.Webhook == "" || !moved && !r.WebhookStale {
		return nil
	}
	url, err := s.install(ctx, r)
	if err == nil {
		err = s.propose(ctx, ci.System, &state.SetWebhook{ID: r.ID, URL: url})
	}
	if err != nil {
		return fmt.Errorf("cannot update the webhook: %w", err)
	}
	s.logUninstall(ctx, r)
	return nil
}
