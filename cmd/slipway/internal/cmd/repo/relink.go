package repo

import (
	"cmp"
	"context"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// LinkRepo replaces a link's settings, so `repo link` repeats those that its flags do not name.

const (
	plainGit = "git"
	// The server's poll intervals in seconds, without and with a webhook.
	defaultPoll        = 30
	defaultWebhookPoll = 300
)

// existingLink returns the link that req would replace, or nil.
func existingLink(ctx context.Context, env *cli.Env, repos slipwayv1connect.RepoServiceClient, req *pb.LinkRepoRequest) (*pb.Repo, error) {
	list, err := repos.ListRepos(ctx, &pb.ListReposRequest{Tenant: req.GetTenant()})
	if err != nil || len(list.GetRepos()) == 0 {
		return nil, err
	}
	if req.GetTenant() != "" {
		return findLink(list.GetRepos(), req.GetTenant(), req), nil
	}
	client, err := env.Client()
	if err != nil {
		return nil, err
	}
	caller, err := client.Info(ctx)
	if err != nil {
		return nil, err
	}
	return findLink(list.GetRepos(), cmp.Or(caller.GetTenant(), string(ci.DefaultTenant)), req), nil
}

// findLink returns a tenant's link to the repository and directory of req, or nil. Like the server, it prefers a forge to plain git.
func findLink(links []*pb.Repo, tenant string, req *pb.LinkRepoRequest) (found *pb.Repo) {
	dir := strings.TrimPrefix(path.Clean("/"+req.GetPath()), "/")
	for _, link := range links {
		otherForge := req.GetForge() != "" && req.GetForge() != link.GetForge()
		switch {
		case otherForge || link.GetTenant() != tenant || link.GetPath() != dir:
		case link.GetForge() != plainGit && namesForgeRepo(req.GetUrl(), link):
			return link
		case sameURL(req.GetUrl(), link.GetUrl()):
			found = link
		}
	}
	return found
}

func sameURL(a, b string) bool {
	return cmp.Or(ci.CanonicalRepo(a), a) == cmp.Or(ci.CanonicalRepo(b), b)
}

// namesForgeRepo reports whether address is the OWNER/NAME of a link on a forge, or its URL for HTTP or SSH.
func namesForgeRepo(address string, link *pb.Repo) bool {
	if strings.EqualFold(address, link.GetName()) {
		return true
	}
	given, err := url.Parse(ci.CanonicalRepo(address))
	if err != nil {
		return false
	}
	linked, err := url.Parse(ci.CanonicalRepo(link.GetUrl()))
	if err != nil {
		return false
	}
	if given.Scheme == "ssh" {
		return given.Hostname() == linked.Hostname() && strings.EqualFold(given.Path, "/"+link.GetName())
	}
	return given.Host == linked.Host && strings.EqualFold(given.Path, linked.Path)
}

// keepSettings copies to req the settings of old whose flags are not given, and returns those flags.
// old may be nil. An empty value clears a list.
func keepSettings(req *pb.LinkRepoRequest, old *pb.Repo, given func(flag string) bool) (kept []string) {
	empty := func(value string) bool { return value == "" }
	req.Protected = slices.DeleteFunc(req.Protected, empty)
	req.Upstreams = slices.DeleteFunc(req.Upstreams, empty)
	if old == nil {
		return nil
	}
	usualPoll := float64(defaultPoll)
	if old.GetWebhookUrl() != "" {
		usualPoll = defaultWebhookPoll
	}
	if !given("poll") && old.GetPollSeconds() != usualPoll { // the default follows --no-webhook
		req.PollSeconds = old.GetPollSeconds()
		kept = append(kept, "--poll")
	}
	if !given("no-webhook") && old.GetForge() != plainGit && old.GetWebhookUrl() == "" {
		req.NoWebhook = true
		kept = append(kept, "--no-webhook")
	}
	if !given("protect") && len(old.GetProtected()) > 0 {
		req.Protected = old.GetProtected()
		kept = append(kept, "--protect")
	}
	if !given("upstream") && len(old.GetUpstreams()) > 0 {
		req.Upstreams = old.GetUpstreams()
		kept = append(kept, "--upstream")
	}
	return kept
}
