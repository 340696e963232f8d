package newservice

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

type files map[string]string

var errOutage = errors.New("the forge is unavailable")

func (f files) Files() ([]string, error) { return slices.Sorted(maps.Keys(f)), nil }

func (f files) Read(name string) ([]byte, error) {
	switch text, ok := f[name]; {
	case text == "OUTAGE":
		return nil, errOutage
	case ok:
		return append([]byte{}, text...), nil
	}
	return nil, nil
}

const (
	serviceFile = ".slipway/service.yaml"
	dockerfile  = "FROM base\nEXPOSE 9000\n"
	goServer    = "package main\nimport \"net/http\"\nfunc main() { http.ListenAndServe(\":7000\", nil) }\n"
)

// summary lists the files, generated ones with a +, and then what builds them.
func summary(p *Plan) string {
	if p.Refusal != "" {
		return "refused: " + p.Refusal
	}
	text := fmt.Sprintf("%s:%d", p.Name, p.Service.Default.Config.Port)
	for _, f := range p.Files {
		text += " " + map[bool]string{true: "+"}[f.Generated] + f.Path
	}
	if p.Build == nil {
		return text + "; workflow " + p.Service.Release.Workflow
	}
	b := p.Build.Steps[0].Build
	return fmt.Sprintf("%s; build %s %s %t %t", text, b.Context, b.Dockerfile, b.GeneratedDockerfile != "", b.GeneratedIgnore != "")
}

func TestPlan(t *testing.T) {
	own := "service: api\nbuild: .\ndeploy: { port: 80 }\n"
	for name, c := range map[string]struct {
		files   files
		dir     string
		options Options
		want    string
	}{
		"own files": {
			files: files{serviceFile: own, "Dockerfile": dockerfile},
			want:  "api:80 .slipway/service.yaml Dockerfile; workflow build-api",
		},
		"release workflow": {
			files: files{serviceFile: "service: api\nrelease: { workflow: ci, image: base }\ndeploy: { port: 80 }\n"},
			want:  "api:80 .slipway/service.yaml; workflow ci",
		},
		"no build key": {
			files: files{serviceFile: "service: api\ndeploy: { port: 80 }\n", "Containerfile": dockerfile},
			want:  "api:80 .slipway/service.yaml Containerfile; build . Containerfile false false",
		},
		"only a Dockerfile": {
			files: files{"Dockerfile": dockerfile},
			want:  "my-shop:9000 +.slipway/service.yaml Dockerfile; build .  false false",
		},
		"choices":           {files: files{"Dockerfile": dockerfile}, options: Options{Service: "web", Port: 81}, want: "web:81 "},
		"port of the image": {files: files{"Dockerfile": "FROM base"}, options: Options{Exposed: "22,3000"}, want: "my-shop:3000 "},
		"Go in a monorepo": {
			files: files{"Dockerfile": dockerfile, "apps/pay/go.mod": "module pay\ngo 1.24\n", "apps/pay/main.go": goServer},
			dir:   "apps/pay",
			want:  "pay:7000 +apps/pay/.slipway/service.yaml +apps/pay/Dockerfile +apps/pay/.dockerignore; build apps/pay  true true",
		},
		"own ignore file": {
			files: files{serviceFile: own, "go.mod": "module api\ngo 1.24\n", "main.go": goServer, ".dockerignore": ""},
			want:  "api:80 .slipway/service.yaml +Dockerfile; build .  true false",
		},
		"nothing to build": {files: files{"README.md": ""}, want: "refused: cannot build my-shop: it has no Dockerfile"},
		"invalid file":     {files: files{serviceFile: "service: api\ndeploy: { prot: 80 }\n"}, want: "service.yaml:2:11"},
		"misnamed file":    {files: files{".slipway/service.yml": own}, want: "rename it"},
		"missing Dockerfile": {
			files: files{serviceFile: "service: api\nbuild: { dockerfile: x/Dockerfile }\ndeploy: {}\n"}, want: "has no file x/Dockerfile",
		},
		"invalid name": {files: files{"Dockerfile": dockerfile}, options: Options{Service: "a\nverify: x"}, want: "refused: "},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := New(c.files, "https://git.test/acme/My_Shop.git", c.dir, c.options)
			if err != nil || !strings.Contains(summary(p), c.want) {
				t.Errorf("got %s, %v; want %s", summary(p), err, c.want)
			}
		})
	}
}

func TestOutageIsNotAnEmptyFile(t *testing.T) {
	if p, err := New(files{"Dockerfile": dockerfile, "Procfile": "OUTAGE"}, "shop", "", Options{}); !errors.Is(err, errOutage) {
		t.Errorf("got %s, %v", summary(p), err)
	}
}

func TestReadsAreLimited(t *testing.T) {
	repo := files{"go.mod": "module big\ngo 1.24\n", "main.go": goServer}
	for i := range maxReads {
		repo[fmt.Sprintf("p%d/a.go", i)] = "package p"
	}
	if p, err := New(repo, "big", "", Options{}); err != nil || !strings.Contains(p.Refusal, "slipway init") {
		t.Errorf("got %s, %v", summary(p), err)
	}
}
