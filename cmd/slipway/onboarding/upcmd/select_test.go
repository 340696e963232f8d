package upcmd

import (
	"path/filepath"
	"strings"
	"testing"
)

// onlyPlan returns the plan of a working directory with one service.
func onlyPlan(t *testing.T, o options) (*plan, error) {
	s, err := selectPlans(t.Context(), o)
	if err != nil {
		return nil, err
	}
	return s.plans[0], nil
}

func TestSelection(t *testing.T) {
	const (
		server   = "package main\nimport \"net/http\"\nfunc main() { http.ListenAndServe(\":80\", nil) }"
		fromRoot = "\nbuild: ../..\ndeploy: { port: 80, public: false }\n"
	)
	monorepo := map[string]string{
		"go.mod": "module shop", "libs/money/money.go": "package money",
		"services/front/.slipway/service.yaml":  "service: front\ndeploy: { port: 80 }\npeers: [orders]",
		"services/front/index.html":             "",
		"services/orders/.slipway/service.yaml": "service: orders" + fromRoot + "peers: [front, { name: users, as: accounts }]",
		"services/orders/main.go":               server,
		"services/users/.slipway/service.yaml":  "service: users" + fromRoot,
		"services/users/main.go":                server,
		"examples/demo/.slipway/service.yaml":   "service: demo\ndeploy: {}",
	}
	nested := map[string]string{
		".slipway/service.yaml": "service: api\ndeploy: {}", "Dockerfile": "FROM a", "site/index.html": "", "chat/mix.exs": "",
		"admin/Gemfile": "gem 'puma'", "admin/config.ru": "", "docs/.slipway/service.yaml": "service: docs\ndeploy: {}", "docs/index.html": "",
	}
	for name, c := range map[string]struct {
		files         map[string]string
		in            string
		options       options
		want, refusal string
	}{
		"the root of a monorepo":   {files: monorepo, want: "users, orders, front"},
		"a directory of services":  {files: monorepo, in: "services", want: "users, orders, front"},
		"a service's directory":    {files: monorepo, in: "services/orders", want: "orders"},
		"one service by name":      {files: monorepo, options: options{service: "users"}, want: "users"},
		"an unknown name":          {files: monorepo, options: options{service: "user"}, refusal: "front, orders, users"},
		"a library":                {files: monorepo, in: "libs/money", refusal: "no Dockerfile"},
		"a root that is a service": {files: nested, want: "api"},
		"the root and those below": {files: nested, options: options{all: true}, want: "docs, api"},
		"another language below":   {files: nested, in: "admin", want: "admin"},
		"no recipe below":          {files: nested, in: "chat", refusal: "Elixir"},
		"a page below":             {files: nested, in: "site", refusal: "cannot tell which project"},
		"a package that needs its workspace": {
			files: map[string]string{
				"package.json": `{"workspaces": ["*"]}`, "lib/package.json": `{"name": "lib"}`,
				"api/package.json": `{"scripts": {"start": "node ."}, "dependencies": {"lib": "*"}}`,
			},
			in: "api", refusal: "needs others of its workspace",
		},
		"Compose before init": {files: map[string]string{"compose.yaml": "", "a/Dockerfile": ""}, refusal: "run `slipway init`"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			write(t, root, c.files)
			git(t, root, "init", "--quiet")
			t.Chdir(filepath.Join(root, c.in))
			s, err := selectPlans(t.Context(), c.options)
			if err != nil {
				if c.refusal == "" || !strings.Contains(err.Error(), c.refusal) {
					t.Fatal(err)
				}
				return
			}
			if got := names(inOrder(s.plans, "dev")); got != c.want {
				t.Errorf("got %q, want %q", got, c.want+c.refusal)
			}
		})
	}
}
