package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[LinkRepo](3)
	addOp[UnlinkRepo](3)
	addOp[RefreshRepo](3)
	addOp[SetWebhook](3)
	addOp[SetRepoError](3)
}

// MaxRepos is the maximum number of links of one tenant.
const MaxRepos = 100

// ReposTable names the linked repositories in Changes.Tables.
const ReposTable = "repo"

// The indexes of the repos table.
const (
	reposByTenant   = 0 // tenant, canonical URL
	reposByName     = 1 // forge, name
	reposByUpstream = 2 // tenant, workflow
)

var repoTable = register(tableSpec[ci.RepoID, *ci.Repo]{
	name: ReposTable, field: func(t *tables) **table[ci.RepoID, *ci.Repo] { return &t.repos },
	less: cmp.Less[ci.RepoID], key: func(r *ci.Repo) ci.RepoID { return r.ID }, watched: true,
	indexes: indexed(
		func(r *ci.Repo, emit func(string)) {
			emit(join(string(r.Tenant), ci.CanonicalRepo(r.URL), string(r.ID)))
		},
		func(r *ci.Repo, emit func(string)) { emit(join(r.Forge, r.Name, string(r.ID))) },
		func(r *ci.Repo, emit func(string)) {
			for _, l := range r.Listeners {
				emit(join(string(l.On.Tenant), l.On.Workflow, string(r.ID)))
			}
		},
	),
})

// LinkRepo links a repository to a tenant. If the tenant has linked the same directory
// of it before, only the settings change: Protected, Upstreams, Poll, Webhook and Actions.
type LinkRepo struct{ Repo ci.Repo }

// Name returns "repo.link".
func (*LinkRepo) Name() string { return "repo.link" }

func (o *LinkRepo) apply(x *tx) error {
	r, v := o.Repo, &View{t: *x.t}
	if err := checkID("repository", string(r.ID)); err != nil {
		return err
	}
	switch {
	case v.Tenant(r.Tenant) == nil:
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", r.Tenant)
	case r.Forge != "" && v.Forge(r.Forge) == nil:
		return ci.FieldErrorf(ci.NotFound, "forge", "there is no forge %q", r.Forge)
	}
	entry := ci.AuditEntry{Tenant: r.Tenant}
	switch old := v.SameRepo(&r); {
	case old != nil && old.ForgeID != r.ForgeID:
		return ci.Errorf(ci.Conflict, "%s is not the repository that was linked under that name: unlink it first", r.Name)
	case old != nil:
		r, entry.Before = *old, describeRepo(old)
		r.Protected, r.Upstreams, r.Poll, r.Webhook = o.Repo.Protected, o.Repo.Upstreams, o.Repo.Poll, o.Repo.Webhook
		r.Actions = o.Repo.Actions
		r.LeaveOutUnsupported = o.Repo.LeaveOutUnsupported
		r.LeaveOut = o.Repo.LeaveOut
		r.ToolCache = o.Repo.ToolCache
	case v.Repo(r.ID) != nil:
		return ci.Errorf(ci.Conflict, "there is another link %s already", r.ID)
	case len(v.ReposOf(r.Tenant)) >= MaxRepos:
		return ci.Errorf(ci.Invalid, "cannot link %s: tenant %s has reached the limit of %d links; unlink one first", &r, r.Tenant, MaxRepos)
	default:
		r.CreatedBy, r.CreatedAt = x.actor, x.stamp.Wall
	}
	x.t.repos.put(r.ID, &r)
	entry.After = describeRepo(&r)
	x.record(entry, false)
	return nil
}

func describeRepo(r *ci.Repo) string {
	text := fmt.Sprintf("%s on %s, protected: %s", r, cmp.Or(r.Forge, "plain git"), strings.Join(append([]string{r.DefaultBranch}, r.Protected...), " "))
	if len(r.Upstreams) > 0 {
		text += fmt.Sprintf(", upstream tenants: %v", r.Upstreams)
	}
	if r.Actions {
		text += ", with GitHub Actions workflows"
	}
	if len(r.ToolCache) > 0 {
		text += ", tool caches: " + strings.Join(r.ToolCache, " ")
	}
	if r.LeaveOutUnsupported {
		text += ", leaving out jobs for other systems"
	}
	if len(r.LeaveOut) > 0 {
		text += ", leaving out " + strings.Join(r.LeaveOut, " ")
	}
	return text
}

// UnlinkRepo removes a link with its deliveries and unsent reports. Its runs stay.
type UnlinkRepo struct{ ID ci.RepoID }

// Name returns "repo.unlink".
func (*UnlinkRepo) Name() string { return "repo.unlink" }

func (o *UnlinkRepo) apply(x *tx) error {
	r, err := x.repo(o.ID)
	if err != nil {
		return err
	}
	for _, name := range x.view().ServiceNames(r.Tenant) {
		x.storeSource(name)
	}
	x.t.repos.delete(r.ID)
	deleteOf(x.t.heads, r.ID)
	deleteOf(x.t.deliveries, r.ID)
	deleteOf(x.t.reports, r.ID)
	deleteOf(x.t.badges, r.ID)
	deleteOf(x.t.passes, r.ID)
	x.dropPulls(r)
	x.removeSandboxesOf(r.ID)
	x.record(ci.AuditEntry{Tenant: r.Tenant, Before: describeRepo(r)}, false)
	return nil
}

// RefreshRepo records what the forge now says about a repository.
type RefreshRepo struct {
	ID                                   ci.RepoID
	RepoName, URL, WebURL, DefaultBranch string
}

const maxFormerNames = 100

// Name returns "repo.refresh".
func (*RefreshRepo) Name() string { return "repo.refresh" }

func (o *RefreshRepo) apply(x *tx) error {
	old, err := x.repo(o.ID)
	if err != nil {
		return err
	}
	r := *old
	r.Name, r.URL, r.WebURL, r.DefaultBranch = o.RepoName, o.URL, o.WebURL, o.DefaultBranch
	if x.t.level.Level >= 4 && r.Name != old.Name && !slices.Contains(old.FormerNames, old.Name) && len(old.FormerNames) < maxFormerNames {
		r.FormerNames = append(slices.Clone(old.FormerNames), old.Name)
	}
	x.t.repos.put(r.ID, &r)
	if r.Name != old.Name || r.DefaultBranch != old.DefaultBranch { // it changes what is protected
		x.record(ci.AuditEntry{Tenant: r.Tenant, Before: describeRepo(old), After: describeRepo(&r)}, true)
	}
	return nil
}

// SetWebhook records that a link's webhook was installed again, with the current secret.
type SetWebhook struct {
	ID  ci.RepoID
	URL string
}

// Name returns "repo.webhook".
func (*SetWebhook) Name() string { return "repo.webhook" }

func (o *SetWebhook) apply(x *tx) error {
	old, err := x.repo(o.ID)
	if err != nil {
		return err
	}
	r := *old
	r.Webhook, r.WebhookStale = o.URL, false
	x.t.repos.put(r.ID, &r)
	return nil
}

// SetRepoError sets or clears a link's ReadError, with Report its ReportError, or with Merges its MergesError.
type SetRepoError struct {
	ID     ci.RepoID
	Report bool
	Text   string
	Merges bool `json:",omitempty"`
}

// Name returns "repo.error".
func (*SetRepoError) Name() string { return "repo.error" }

func (o *SetRepoError) apply(x *tx) error {
	old, err := x.repo(o.ID)
	if err != nil {
		return err
	}
	r := *old
	switch {
	case o.Merges:
		r.MergesError = ci.Cut(o.Text, maxLine)
	case o.Report:
		r.ReportError = ci.Cut(o.Text, maxLine)
	default:
		r.ReadError = ci.Cut(o.Text, maxLine)
	}
	x.t.repos.put(r.ID, &r)
	return nil
}

func (x *tx) repo(id ci.RepoID) (*ci.Repo, error) {
	r, ok := x.t.repos.get(id)
	if !ok {
		return nil, ci.FieldErrorf(ci.NotFound, "repo", "there is no linked repository %s", id)
	}
	return r, nil
}

// Repo returns a link, or nil.
func (v *View) Repo(id ci.RepoID) *ci.Repo {
	r, _ := v.t.repos.get(id)
	return r
}

// Repos returns all links, oldest first.
func (v *View) Repos() []*ci.Repo { return rowsOf(v.t.repos) }

// ReposOf returns a tenant's links by URL.
func (v *View) ReposOf(tenant ci.TenantID) []*ci.Repo {
	return v.t.reposBy(reposByTenant, string(tenant))
}

// ReposNamed returns the links of all tenants to one repository.
func (v *View) ReposNamed(forge, name string) []*ci.Repo {
	return v.t.reposBy(reposByName, forge, name)
}

// ForgeRepoOf returns the link through which a run may use a forge's clone credentials:
// one of the run's own tenant, to the URL that the run checks out. It may be nil.
func (v *View) ForgeRepoOf(run *ci.Run) *ci.Repo {
	if v.t.forges.len() == 0 {
		return nil
	}
	url := ci.CanonicalRepo(run.Source.Repo)
	for _, r := range v.t.reposBy(reposByTenant, string(run.Tenant), url) {
		if r.Forge != "" && url != "" {
			return r
		}
	}
	return nil
}

// SameRepo returns the link with r's tenant, repository and directory, or nil.
func (v *View) SameRepo(r *ci.Repo) *ci.Repo {
	links := v.ReposNamed(r.Forge, r.Name)
	if i := slices.IndexFunc(links, func(o *ci.Repo) bool { return o.Tenant == r.Tenant && o.Dir == r.Dir }); i >= 0 {
		return links[i]
	}
	return nil
}

func (t *tables) reposBy(index int, prefix ...string) (found []*ci.Repo) {
	t.repos.indexes[index].ascend(join(prefix...)+sep, func(s string) bool {
		r, _ := t.repos.get(ci.RepoID(s[strings.LastIndex(s, sep)+1:]))
		found = append(found, r)
		return true
	})
	return found
}

// repoRows returns the rows of a link in a table whose keys start with the link's ID.
func repoRows[V any](t *table[string, V], id ci.RepoID) (keys []string, rows []V) {
	prefix := string(id) + sep
	t.ascend(prefix, func(k string, v V) bool {
		if !strings.HasPrefix(k, prefix) {
			return false
		}
		keys, rows = append(keys, k), append(rows, v)
		return true
	})
	return keys, rows
}

func deleteOf[V any](t *table[string, V], id ci.RepoID) {
	keys, _ := repoRows(t, id)
	for _, k := range keys {
		t.delete(k)
	}
}

// afterTime returns the row key in an index entry of the form time, key.
func afterTime(entry string) string {
	_, key, _ := strings.Cut(entry, sep)
	return key
}
