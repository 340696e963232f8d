package provider

import (
	"context"
	"net/url"
	"path"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The server's default intervals between polls.
const (
	pollSecondsWithWebhook    = 300
	pollSecondsWithoutWebhook = 30
)

// plainGit is the forge of a link that has none.
const plainGit = "git"

type repository struct {
	ID                  string   `tfsdk:"id"`
	ClusterID           string   `tfsdk:"cluster_id" json:"-"`
	Tenant              string   `tfsdk:"tenant"`
	URL                 string   `tfsdk:"url"`
	Path                string   `tfsdk:"path"`
	Forge               string   `tfsdk:"forge"`
	Webhook             bool     `tfsdk:"webhook"`
	PollSeconds         float64  `tfsdk:"poll_seconds"`
	Protected           []string `tfsdk:"protected"`
	Upstreams           []string `tfsdk:"upstreams"`
	Actions             bool     `tfsdk:"actions"`
	LeaveOut            []string `tfsdk:"leave_out"`
	LeaveOutUnsupported bool     `tfsdk:"leave_out_unsupported"`
	ToolCache           []string `tfsdk:"tool_cache"`
	LinkID              string   `tfsdk:"-"`
}

func newRepository() resource.Resource {
	return &managed[repository]{
		name:        "repository",
		description: "The link between a repository, or one directory of it, and a tenant. Destroying it removes the webhook and the link's sandboxes.",
		attributes: map[string]schema.Attribute{
			"tenant":                immutable(requiredString("The tenant that runs the workflows.")),
			"url":                   immutable(requiredString("The repository's URL.")),
			"path":                  immutable(optionalString("", "The directory of a monorepo that holds `.slipway`.")),
			"forge":                 immutable(optionalString("", "The forge's name, or `git` for plain git. Empty selects it by the URL.")),
			"webhook":               optionalBool(true, "Install a webhook if the repository is on a forge."),
			"poll_seconds":          optionalFloat(0, "The interval between polls. 0 is 300 with a webhook, and otherwise 30."),
			"protected":             optionalSet(nil, "Patterns of protected refs besides the default branch, such as `release/*` or `refs/tags/v*`."),
			"upstreams":             optionalSet(nil, "Other tenants that may start its workflows."),
			"actions":               optionalBool(false, "Also run GitHub Actions workflows."),
			"leave_out":             optionalSet(nil, "Actions jobs to skip, each as `JOB`, `FILE` or `FILE:JOB`."),
			"leave_out_unsupported": optionalBool(false, "Skip Actions jobs for other systems, and run the rest."),
			"tool_cache":            optionalSet(nil, "The tools whose caches Actions jobs get, such as `go`."),
		},
		identity:  identity{required: []string{"tenant", "url"}, optional: []string{"path", "forge"}},
		exampleID: "tenant=shop,url=https://git.example.com/acme/shop.git",
		fields:    map[string]string{"poll": "poll_seconds", "protect": "protected"},
		read:      readRepository,
		write:     writeRepository,
		remove:    removeRepository,
		planning: planning[repository]{
			planWrite:  planRepository,
			planRemove: planRepositoryRemoval,
			provides:   func(m repository) reference { return linksRef(m.Tenant) },
			needs:      repository.needs,
			canonical:  func(m repository) string { return m.LinkID },
			gateRemedy: "`slipway repo link` or `slipway repo unlink`",
		},
	}
}

// findLink returns a tenant's link to a directory of a repository, which a URL or OWNER/NAME names. A known ID also
// finds the link after the repository was renamed.
func findLink(ctx context.Context, c *cluster, key repository) (*pb.Repo, error) {
	res, err := c.repos.ListRepos(ctx, &pb.ListReposRequest{Tenant: key.Tenant})
	if err != nil {
		return nil, err
	}
	for _, link := range res.GetRepos() {
		sameForge := key.Forge == "" || key.Forge == link.GetForge()
		sameLink := namesRepo(key.URL, link) && sameForge && cleanDir(key.Path) == link.GetPath()
		if sameLink || key.LinkID == link.GetId() {
			return link, nil
		}
	}
	return nil, ci.FieldErrorf(ci.NotFound, "repo", "tenant %s has no link to the directory ./%s of %s; `slipway repo ls` lists the links",
		key.Tenant, cleanDir(key.Path), ci.RedactRepo(key.URL))
}

// namesRepo reports whether name is a URL or the OWNER/NAME of a link's repository.
func namesRepo(name string, link *pb.Repo) bool {
	canonical := ci.CanonicalRepo(name)
	linked := ci.CanonicalRepo(link.GetUrl())
	if link.GetForge() == plainGit {
		return name == link.GetUrl() || (canonical != "" && canonical == linked)
	}
	// A forge ignores case, and its link has the HTTP URL even if it was created with the SSH URL.
	if strings.HasPrefix(canonical, "ssh://") {
		host, repo := splitURL(canonical)
		linkedHost, _ := splitURL(linked)
		return host == linkedHost && strings.EqualFold(repo, link.GetName())
	}
	return strings.EqualFold(name, link.GetName()) || (canonical != "" && strings.EqualFold(canonical, linked))
}

// splitURL returns the host name and the path of a canonical URL, or nothing if it is invalid.
func splitURL(canonical string) (host, repo string) {
	u, err := url.Parse(canonical)
	if err != nil {
		return "", ""
	}
	return u.Hostname(), strings.TrimPrefix(u.Path, "/")
}

func cleanDir(dir string) string { return strings.TrimPrefix(path.Clean("/"+dir), "/") }

func readRepository(ctx context.Context, c *cluster, key repository) (repository, error) {
	link, err := findLink(ctx, c, key)
	if err != nil {
		return repository{}, err
	}
	hasWebhook := link.GetWebhookUrl() != ""
	m := repository{
		Tenant:              key.Tenant,
		URL:                 key.URL,
		Path:                key.Path,
		Forge:               key.Forge,
		Webhook:             hasWebhook || link.GetForge() == plainGit,
		PollSeconds:         link.GetPollSeconds(),
		Upstreams:           link.GetUpstreams(),
		Actions:             link.GetActions(),
		LeaveOut:            link.GetLeaveOut(),
		LeaveOutUnsupported: link.GetLeaveOutUnsupported(),
		ToolCache:           link.GetToolCache(),
		LinkID:              link.GetId(),
	}
	defaultPoll := float64(pollSecondsWithoutWebhook)
	if hasWebhook {
		defaultPoll = pollSecondsWithWebhook
	}
	if m.PollSeconds == defaultPoll {
		m.PollSeconds = 0
	}
	for _, pattern := range link.GetProtected() {
		m.Protected = append(m.Protected, strings.TrimPrefix(pattern, "refs/heads/"))
	}
	return m, nil
}

func (m repository) request() *pb.LinkRepoRequest {
	return &pb.LinkRepoRequest{
		Tenant:              m.Tenant,
		Url:                 m.URL,
		Path:                m.Path,
		Forge:               m.Forge,
		NoWebhook:           !m.Webhook,
		PollSeconds:         m.PollSeconds,
		Protected:           m.Protected,
		Upstreams:           m.Upstreams,
		Actions:             &m.Actions,
		LeaveOut:            &pb.LeaveOutSetting{Jobs: m.LeaveOut},
		LeaveOutUnsupported: &m.LeaveOutUnsupported,
		ToolCache:           &pb.ToolCacheSetting{Tools: m.ToolCache},
	}
}

func writeRepository(ctx context.Context, c *cluster, m *repository, _ repository) ([]string, error) {
	res, err := c.repos.LinkRepo(ctx, m.request())
	if err != nil {
		return nil, err
	}
	m.LinkID = res.GetRepo().GetId()
	return res.GetWarnings(), nil
}

func removeRepository(ctx context.Context, c *cluster, m repository) ([]string, error) {
	res, err := c.repos.UnlinkRepo(ctx, &pb.UnlinkRepoRequest{Tenant: m.Tenant, Repo: m.LinkID})
	return res.GetWarnings(), err
}

func planRepository(_ context.Context, _ *cluster, m repository, _ *repository) (changes, error) {
	return changes{{Change: &pb.PlannedChange_LinkRepo{LinkRepo: m.request()}}}, nil
}

func planRepositoryRemoval(_ context.Context, _ *cluster, m repository) (changes, error) {
	return changes{{Change: &pb.PlannedChange_UnlinkRepo{UnlinkRepo: &pb.UnlinkRepoRequest{Tenant: m.Tenant, Repo: m.LinkID}}}}, nil
}

func (m repository) needs() []reference {
	refs := []reference{tenantRef(m.Tenant)}
	for _, name := range m.Upstreams {
		refs = append(refs, tenantRef(name))
	}
	return refs
}
