package spec

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// These cases join the tables of service files, so they also check the schema and seed the fuzzer.
func init() {
	const job = "\njobs: { a: { command: x, "
	serviceSpellings = append(serviceSpellings, [][2]string{
		{`args: "--name 'a b'"`, `args: [--name, a b]`},
		{`before: { args: a b, user: root, volumes: false }`, `before: { args: [a, b], user: root }`},
		{"before: { args: [] }\nenvironments: { e: { before: x } }", "before: x"},
		{"before: { args: [], user: a, volumes: true }, volumes: [a:/a]\nenvironments: { e: { before: none } }", "volumes: [a:/a]"},
		{`workdir: /a/b/`, `workdir: /a/b`},
		{`files: { /a//b: ./c }`, `files: { /a/b: c }`},
		{`env: { A: "x${{secrets.a}}" }`, `env: ["A=x${{ secrets.a }}"]`},
		{"\nprocesses: { a: run it }", "\nprocesses: { a: { command: [run, it], replicas: 1, health: none, stop: { grace: 10s } } }"},
		{job + "schedule: '@midnight' } }", job + "schedule: '@daily', timeout: 1h } }"},
		{"\npeers: [{ name: a, as: a }]", "\npeers: [a]"},
		{"\npeers: { a: { as: b } }", "\npeers: [{ name: a, as: b }]"},
		{"files: { /a: a, /b: b }\nenvironments: { e: { files: { /b: { secret: s } } } }", "files: { /a: a, /b: { secret: s } }"},
		{"env: { A: '${{ secrets.a }}' }\nenvironments: { d: { env: { B: '${{ secrets.b }}' } }, e: { env: { A: 1 } } }", "env: { A: 1 }"},
		{
			"\nprocesses: { a: { command: x, env: { A: 1 } }, b: y }\n" +
				"environments: { d: { processes: { a: { env: { D: 1 } } } }, e: { processes: { a: { replicas: 3 }, b: none } } }",
			"\nprocesses: { a: { command: x, replicas: 3, env: { A: 1 } } }",
		},
		{job + "schedule: '@daily' } }\nenvironments: { e: { jobs: { a: { schedule: none } } } }", "\njobs: { a: x }"},
		{"\njobs: { a: x }\nnotify: { slack: '#a' }\nenvironments: { e: { jobs: none, notify: none } }", ""},
		{"args: [a]\njobs: { a: x }\nenvironments: { e: { workflow: ship } }", "workflow: ship"},
	}...)
	for keys, want := range map[string]string{
		`args: "$PORT"`:                                          "no shell reads it",
		`command: "a && b", args: [c]`:                           "args cannot follow",
		`before: { command: a, args: b }`:                        "both command and args",
		`before: { args: b, volumes: true }`:                     "the service has none",
		`temporary: [cache]`:                                     "not an absolute path",
		`temporary: /a/b, volumes: "a:/a"`:                       "is temporary, and on volume a",
		"\nresources: { a: { type: s3, shared: blog } }":         "must be true or false",
		`workdir: app`:                                           "not an absolute path",
		`files: { /a: ../b }`:                                    "not a file below",
		`files: { /a: /etc/passwd }`:                             "not a file below",
		`files: { /a/: b }`:                                      "is a directory",
		`files: { /a: b, /a/c: d }`:                              "conflicts",
		`files: { /etc/hosts: b }`:                               "manages /etc/hosts",
		`files: { /a: {} }`:                                      "has no source",
		`files: { /d/a: b }, volumes: ["d:/d"]`:                  "would overwrite data",
		`env: { A: "${{ secrets.a }" }`:                          "except for secrets",
		`env: { A: "${{ secrets.a || 'b' }}" }`:                  "except for secrets",
		"\nprocesses: { a: { replicas: 2 } }":                    "a has no command",
		"\nprocesses: { run: x }":                                "cannot be called run",
		"\nprocesses: { a: x }\njobs: { a: x }":                  "both a process and a job",
		"\nprocesses: { a: { args: x, port: 1 }}":                "only deploy has traffic",
		"\nprocesses: { a: { args: x, health: /up } }":           "needs a port",
		"\nprocesses: { a: { args: x, update: { canary: 1 } } }": "canary",
		job + "replicas: 2 } }":                                  "a job runs one container",
		job + "schedule: '0 3 * *' } }":                          "needs 5",
		job + "schedule: '0 0 30 2 *' } }":                       "no date matches",
		job + "schedule: '@every 1s' } }":                        "from 5s to 24h",
		job + "schedule: '@daily', tz: Mars } }":                 "not a time zone",
		job + "tz: UTC } }":                                      "tz has no effect",
		job + "timeout: 200h } }":                                "at most 168h",
		"\nenvironments: { e: { jobs: { a: none } } }":           "no job a to turn off",
		"workflow: ship\njobs: { a: x }":                         "jobs has no effect",
		"\npeers: [{ name: a, as: api }]":                        "cannot be its own peer",
		"\npeers: [b, { name: a, as: b }]":                       "has b twice",
		"\nnotify: { slack: '#a', events: run.finished }":        "job.failed",
	} {
		serviceErrors[keys] = want
	}
}

func TestProcessesInheritFromDeploy(t *testing.T) {
	t.Parallel()
	c := mustParseService(t, `service: shop
deploy:
  port: 80
  args: [serve]
  before: migrate
  volumes: ["data:/data"]
  resources: { cpu: 1, memory: 64Mi }
  env: { A: a, URL: "db://${{ urlencode(secrets.pw) }}@db", MODE: web }
  secrets: { KEY: key }
  files: { /a: a.toml, /b: b.toml }
jobs:
  clean:
    command: clean
    timeout: 5m
    resources: { memory: 128Mi }
    env: { KEY: plain }
    secrets: { MODE: mode }
    files: { /b: { secret: cert } }
`).Default.Config
	job := c.For("clean")
	got := fmt.Sprint(job.Command, job.Args, job.Before, job.Volumes, job.Port, job.Env, job.Secrets, job.Composed, job.Files)
	if want := "[clean] [] [] [] 0 map[A:a KEY:plain] map[MODE:mode] map[URL:db://${{ urlencode(secrets.pw) }}@db] " +
		"[{/a a.toml } {/b  cert}]"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if r := job.Resources; r.MilliCPU != 1000 || r.Memory != 128<<20 || job.Update.BeforeTimeout != 5*time.Minute || job.Exclusive() {
		t.Errorf("%+v", job)
	}
	if all, own := fmt.Sprint(c.SecretNames()), fmt.Sprint(job.SecretNames()); all != "[cert key mode pw]" || own != "[cert mode pw]" {
		t.Errorf("the service has the secrets %s, and the job %s", all, own)
	}
	if url := job.Composed["URL"].Render(map[string][]byte{"pw": []byte("a b@/+")}); url != "db://a%20b%40%2F%2B@db" {
		t.Errorf("URL=%s", url)
	}
}

func TestPeerAlias(t *testing.T) {
	t.Parallel()
	c := mustParseService(t, serviceWith("\npeers: [{ name: bank/billing-v2@shared, as: billing }]")).Default.Config
	route := service.Route{Key: service.Key{Environment: "beta", Service: "api"}, Peers: c.Peers}
	key, _, _, _ := route.Resolve("billing")
	_, _, _, byName := route.Resolve("billing-v2")
	if key.String() != "shared/billing-v2" || byName || c.Related()[0].Name != "billing-v2" {
		t.Errorf("billing is %s, and the configuration is %+v", key, c)
	}
}

func TestLoadContents(t *testing.T) {
	t.Parallel()
	const keys = "files: { /a: a }\njobs: { j: { args: x, files: { /b: b } } }\nenvironments: { e: { files: { /c: c } } }"
	f := mustParseService(t, serviceWith(keys))
	for want, sizes := range map[string]map[string]int{
		"":                                {"a": 0, "b": service.MaxContentSize, "c": service.MaxContentSize},
		"no regular file c":               {"a": 1, "b": 1},
		"b is larger than 64 KiB":         {"a": 1, "b": service.MaxContentSize + 1, "c": 1},
		"release are larger than 128 KiB": {"a": 1, "b": service.MaxContentSize, "c": service.MaxContentSize},
	} {
		err := f.LoadContents(func(source string) ([]byte, error) {
			if size, ok := sizes[source]; ok {
				return make([]byte, size), nil
			}
			return nil, nil
		})
		if want == "" && (err != nil || len(f.Contents) != 3) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func FuzzSplitSecrets(f *testing.F) {
	for _, text := range []string{"a${{ secrets.b }}c", "${{urlencode( secrets.a/b )}}${{secrets.c}}", "$${{", "${{ secrets. }}", "${ {a}}"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		value, bad := splitSecrets(text)
		if bad >= 0 {
			if !strings.HasPrefix(text[bad:], "${{") {
				t.Fatalf("%q: no expression at %d", text, bad)
			}
			return
		}
		if again, _ := splitSecrets(value.String()); !reflect.DeepEqual(again, value) {
			t.Fatalf("%q is %#v, and after printing %#v", text, value, again)
		}
		if !strings.Contains(text, "${{") && value.Render(nil) != text {
			t.Fatalf("%q became %q", text, value.Render(nil))
		}
	})
}
