package upcmd

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// write creates files. The text "-> TARGET" stands for a symbolic link.
func write(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(root, name)
		err := os.MkdirAll(filepath.Dir(file), 0o755)
		if target, ok := strings.CutPrefix(text, "-> "); ok {
			err = errors.Join(err, os.Symlink(target, file))
		} else {
			err = errors.Join(err, os.WriteFile(file, []byte(text), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func git(t *testing.T, dir string, args ...string) {
	t.Helper()
	config := []string{"-c", "user.name=t", "-c", "user.email=t@example.invalid", "-c", "commit.gpgsign=false"}
	if _, err := worktree.Git(t.Context(), dir, append(config, args...)...); err != nil {
		t.Fatal(err)
	}
}

func TestPlan(t *testing.T) {
	const web, serviceFile = "FROM a\nEXPOSE 80", "service: api\ndeploy: {}\n"
	for name, c := range map[string]struct {
		files   map[string]string
		git     bool
		in      string
		options options
		want    string // the service and the upload, or a part of the error
	}{
		"outside of git": {
			files: map[string]string{"Dockerfile": web, ".gitignore": "*.key", "a.key": "", ".env": "", "node_modules/a": "", "b/.env": ""},
			want:  "my-app: .gitignore Dockerfile",
		},
		"no commit": {
			files: map[string]string{"Dockerfile": web, ".gitignore": ".env", ".env": ""}, git: true,
			want: "my-app: .gitignore Dockerfile",
		},
		"a project in a monorepo": {
			files: map[string]string{".slipway/service.yaml": serviceFile, ".gitignore": ".env", "web/Dockerfile": web, "web/.env": "", "web2": ""},
			git:   true, in: "web", want: "web: web/Dockerfile",
		},
		"below a project": {
			files: map[string]string{".slipway/service.yaml": serviceFile, "Dockerfile": web, "src/a": ""}, git: true, in: "src",
			want: "api: .slipway/service.yaml Dockerfile src/a",
		},
		"a Dockerfile that links within the work tree": {
			files: map[string]string{"web/Dockerfile": "-> ../link/web", "link": "-> docker", "docker/web": web, "docker/other": ""},
			git:   true, in: "web", want: "web: docker/web link web/Dockerfile",
		},
		"a context that is a link": {
			files: map[string]string{".slipway/service.yaml": serviceFile + "build: src", "src": "-> v2", "v2/Dockerfile": web},
			want:  "api: src v2/Dockerfile",
		},
		"a link to outside": {
			files: map[string]string{"Dockerfile": "-> ../Dockerfile", "../Dockerfile": web},
			want:  "Dockerfile is a symbolic link that leads outside",
		},
		"an absolute link": {files: map[string]string{"Containerfile": "-> /absent/a"}, want: "link to the absolute path /absent/a"},
		"a link to itself": {files: map[string]string{"Dockerfile": "-> Dockerfile"}, want: "loop of symbolic links"},
		"a link to an ignored file": {
			files: map[string]string{"Dockerfile": "-> a", "a": web, ".gitignore": "a"}, want: "a does not exist or git ignores it",
		},
		"a context elsewhere": {
			files: map[string]string{
				"api/.slipway/service.yaml": serviceFile + "build: { context: ../src, dockerfile: ../api/Dockerfile }",
				"api/Dockerfile":            web, "api/notes": "", "src/a": "",
			},
			git: true, in: "api", want: "api: api/Dockerfile src/a",
		},
		"the build of a release workflow": {
			files: map[string]string{
				"api/.slipway/service.yaml": serviceFile + "release: { workflow: ci, image: '${{ steps.b.outputs.ref }}' }",
				"api/.slipway/ci.yaml":      "timeout: 1m\nsteps: [{ id: b, build: { context: ., dockerfile: api/Dockerfile } }]",
				"api/Dockerfile":            web, "libs/a": "",
			},
			git: true, in: "api", want: "api: api/.slipway/ci.yaml api/.slipway/service.yaml api/Dockerfile libs/a",
		},
		"a directory that git ignores": {
			files: map[string]string{".gitignore": "try", "try/Dockerfile": web}, git: true, in: "try", want: "try: Dockerfile",
		},
		"a generated Dockerfile": {
			files: map[string]string{"go.mod": "module a", "main.go": "package main"}, options: options{service: "b"},
			want: "b: .dockerignore Dockerfile go.mod main.go",
		},
		"nothing to build":      {files: map[string]string{"a": ""}, want: "it has no Dockerfile"},
		"an ignored Dockerfile": {files: map[string]string{"Dockerfile": web, ".gitignore": "Dockerfile"}, want: "git ignores its Dockerfile"},
		"a context outside":     {files: map[string]string{".slipway/service.yaml": serviceFile + "build: .."}, want: "service.yaml:3"},
		"two ports":             {files: map[string]string{".slipway/service.yaml": serviceFile}, options: options{port: 1}, want: "deploy.port"},
		"service.yml":           {files: map[string]string{"Dockerfile": web, ".slipway/service.yml": serviceFile}, want: "rename it"},
		"an invalid name":       {files: map[string]string{"Dockerfile": web}, options: options{service: "A"}, want: "invalid service name"},
	} {
		t.Run(name, func(t *testing.T) {
			root := filepath.Join(t.TempDir(), "My App")
			write(t, root, c.files)
			if c.git {
				git(t, root, "init", "--quiet")
			}
			t.Chdir(filepath.Join(root, c.in))
			p, err := onlyPlan(t, c.options)
			if err != nil {
				if !strings.Contains(err.Error(), c.want) {
					t.Fatalf("got %v, want %q", err, c.want)
				}
				return
			}
			files := slices.AppendSeq(p.upload.Files, maps.Keys(p.upload.Generated))
			got := p.name + ": " + strings.Join(slices.Sorted(slices.Values(files)), " ")
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestDefaultEnvironment(t *testing.T) {
	t.Parallel()
	dev, lab := &pb.Environment{Name: "dev", Tier: "development"}, &pb.Environment{Name: "lab", Tier: "development"}
	prod := &pb.Environment{Name: "prod", Tier: "production"}
	if name, err := defaultEnvironment([]*pb.Environment{lab, prod}); name != "lab" || err != nil {
		t.Errorf("got %q, %v", name, err)
	}
	for want, all := range map[string][]*pb.Environment{"one of dev, lab": {dev, lab, prod}, "one of prod": {prod}, "env create": nil} {
		if _, err := defaultEnvironment(all); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCheckGuessedName(t *testing.T) {
	t.Parallel()
	if err := errors.Join(checkGuessedName(nil), checkGuessedName([]*pb.Pipeline{{Service: "api"}})); err != nil {
		t.Errorf("a service without a link: %v", err)
	}
	err := checkGuessedName([]*pb.Pipeline{{Service: "api", Source: "acme/shop"}})
	if err == nil || !strings.Contains(err.Error(), "acme/shop") || !strings.Contains(err.Error(), "--service api") {
		t.Errorf("got %v", err)
	}
}
