package repo

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestFindLink(t *testing.T) {
	t.Parallel()
	const address = "https://git.test/acme/api.git"
	links := []*pb.Repo{
		{Id: "foreign", Tenant: "other", Forge: "hub", Name: "acme/api", Url: address},
		{Id: "plain", Tenant: "shop", Forge: plainGit, Name: address, Url: address},
		{Id: "root", Tenant: "shop", Forge: "hub", Name: "acme/api", Url: address},
		{Id: "web", Tenant: "shop", Forge: "hub", Name: "acme/api", Url: address, Path: "web"},
		{Id: "local", Tenant: "shop", Forge: plainGit, Name: "/src/api", Url: "/src/api"},
	}
	for name, c := range map[string]struct{ url, forge, path, want string }{
		"web URL":        {url: "https://git.test/Acme/api", want: "root"},
		"SSH":            {url: "git@git.test:acme/api.git", want: "root"},
		"name":           {url: "acme/api", forge: "hub", want: "root"},
		"directory":      {url: address, path: "./web/", want: "web"},
		"plain git":      {url: address, forge: plainGit, want: "plain"},
		"local path":     {url: "/src/api", want: "local"},
		"another path":   {url: "/src/web"},
		"another server": {url: "https://git.test:3000/acme/api"},
	} {
		t.Run(name, func(t *testing.T) {
			got := findLink(links, "shop", &pb.LinkRepoRequest{Url: c.url, Forge: c.forge, Path: c.path}).GetId()
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestKeepSettings(t *testing.T) {
	t.Parallel()
	custom := &pb.Repo{Forge: "hub", PollSeconds: 2, Protected: []string{"refs/tags/v*"}, Upstreams: []string{"base"}}
	for name, c := range map[string]struct {
		old       *pb.Repo
		given     []string
		req, want *pb.LinkRepoRequest
	}{
		"a new link": {req: &pb.LinkRepoRequest{}, want: &pb.LinkRepoRequest{}},
		"no flags": {
			old: custom, req: &pb.LinkRepoRequest{},
			want: &pb.LinkRepoRequest{PollSeconds: 2, NoWebhook: true, Protected: custom.Protected, Upstreams: custom.Upstreams},
		},
		"all flags": {
			old: custom, given: []string{"poll", "no-webhook", "protect", "upstream"},
			req:  &pb.LinkRepoRequest{PollSeconds: 60, Protected: []string{""}, Upstreams: []string{"next"}},
			want: &pb.LinkRepoRequest{PollSeconds: 60, Upstreams: []string{"next"}},
		},
		"the default interval follows the webhook": {
			old: &pb.Repo{Forge: "hub", PollSeconds: 300, WebhookUrl: "https://ci.test/hook"}, given: []string{"no-webhook"},
			req: &pb.LinkRepoRequest{NoWebhook: true}, want: &pb.LinkRepoRequest{NoWebhook: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			keepSettings(c.req, c.old, func(flag string) bool { return slices.Contains(c.given, flag) })
			if !proto.Equal(c.req, c.want) {
				t.Errorf("got %v, want %v", c.req, c.want)
			}
		})
	}
}
