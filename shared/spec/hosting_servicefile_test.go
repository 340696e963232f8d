package spec

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// serviceWith returns a file with the given keys in deploy, followed by more top-level lines.
func serviceWith(keys string) string {
	deploy, top, _ := strings.Cut(keys, "\n")
	return "service: api\ndeploy: { " + deploy + " }\n" + top
}

func mustParseService(t *testing.T, src string) *service.File {
	t.Helper()
	f, problems := ParseService([]byte(src), Options{})
	if len(problems) > 0 {
		t.Fatalf("%s\n%v", src, problems)
	}
	return f
}

func TestServiceExample(t *testing.T) {
	t.Parallel()
	f := mustParseService(t, docExamples(t, "reference/service-file.md")[1])
	want := service.Settings{
		Verify: &service.Verify{Workflow: "smoke"}, Approvals: &service.Approvals{Count: 1},
		Config: service.Config{
			Command: []string{"/api", "-listen", ":8080"}, Before: []string{"/api", "migrate"},
			Env: map[string]string{"LOG": "info"}, Secrets: map[string]string{"DB_URL": "db-url"},
			Replicas: 4, Spread: service.SpreadZone, Port: 8080, Protocol: service.ProtocolHTTP, Public: true,
			Health: service.Health{HTTP: "/healthz", Interval: 2 * time.Second, Timeout: 2 * time.Second, HealthyAfter: 10 * time.Second, Deadline: 2 * time.Minute},
			Update: service.Update{MaxParallel: 1, Canary: 1, CanaryWait: 30 * time.Second, BeforeTimeout: 10 * time.Minute},
			Stop:   service.Stop{Drain: 30 * time.Second, Grace: 10 * time.Second},
			Peers:  []service.Peer{{Name: "billing"}, {Name: "monolith"}}, Allow: []string{"storefront"}, Buckets: []string{"uploads"},
		},
	}
	if got := f.For("prod"); !reflect.DeepEqual(got, want) {
		t.Errorf("prod:\n got %+v\nwant %+v", got, want)
	}
	if s := f.For("sandbox"); s.Sandbox.TTL != 72*time.Hour || s.Config.PeersFrom != "beta" {
		t.Errorf("sandbox: %+v", s)
	}
	if f.For("unlisted").Config.Replicas != 1 || f.Release.Workflow != "test" || fmt.Sprint(f.Pipeline) != "[beta prod]" {
		t.Errorf("%+v", f)
	}
}

const withRelease = "release: { workflow: build, image: 'app:1' }\n"

// serviceSpellings maps keys as people type them to an explicit form. Both are compared in environment e.
var serviceSpellings = [][2]string{
	{`command: /api -v  --name 'a b' x"y z"`, `command: [/api, -v, --name, a b, xy z]`},
	{`command: "sh -c 'echo $A'\n"`, `command: [sh, -c, "echo $A"]`},
	{`command: [/api, 8080, 0.5, true, ""]`, `command: [/api, "8080", "0.5", "true", ""]`},
	{`before: up`, `before: { command: [up], timeout: 10 minutes }`},
	{`env: [A=1, B=x=y, C=, LOG_PATH=/l]`, `env: { A: 1, B: x=y, C: "", LOG_PATH: /l }`},
	{`secrets: [db-url, KEY]`, `secrets: { DB_URL: db-url, KEY: }`},
	{`volumes: "data:/d/"`, `volumes: [{ name: data, path: /d }], update: { order: stop-first }`},
	{`volumes: [data: /d, "b:/e:rw"]`, `volumes: { data: /d, b: /e }`},
	{`resources: { cpu: 500m, memory: 256 mi }`, `resources: { cpu: 0.5, memory: 268435456 }`},
	{`port: "80"`, `port: 80, protocol: HTTP, public: true, replicas: 1, spread: zone`},
	{`port: 80, protocol: grpc`, `port: 80, protocol: http2`},
	{`port: 80, protocol: tcp`, `port: 80, protocol: tcp, public: false`},
	{`port: 80, health: /up`, `port: 80, health: { http: /up, healthy_after: 2s, deadline: 2m }`},
	{`port: 80, health: none`, `port: 80, health: { tcp: false, healthy_after: 5s }`},
	{`health: { healthy_after: 5m }`, `health: { healthy_after: 5m, deadline: 7m2s }`},
	{`health: { deadline: 2s }`, `health: { deadline: 2s, healthy_after: 1s }`},
	{`health: image`, `health: { image: true, timeout: 30s, healthy_after: 2s }`},
	{`health: { port: 81 }`, `health: { port: 81, healthy_after: 2s }`},
	{`health: { http: /, port: 81, status: [2xx, 401] }`, `health: { http: /, port: "81", status: [200-299, 401-401] }`},
	{`port: 80, health: { http: /, headers: { x-key: 1 } }`, `port: 80, health: { http: /, headers: { X-Key: "1" } }`},
	{`shm: 1Gi`, `shm: 1024Mi`},
	{`port: 80, hosts: Shop.Example.com.`, `port: 80, hosts: [shop.example.com, shop.example.com]`},
	{`stop: { signal: 28 }`, `stop: { signal: SIGWINCH }`},
	{`env: [discovery.type=single-node]`, `env: { discovery.type: single-node }`},
	{`stop: { signal: quit }`, `stop: { signal: SIGQUIT, drain: 30s, grace: 10s }`},
	{"\npeers: [a, b@beta, c: 'https://X.example/v1/']", "\npeers: { a: , b: { environment: beta }, c: { url: 'https://x.example/v1' } }"},
	{"\npeers: a\nallow: b@c", "\npeers: [{ name: a }]\nallow: [b@c]"},
	{"\nresources: { b: s3, a: s3 }\nverify: .slipway/smoke.yaml", "\nresources: { a: { type: s3 }, b: { type: s3 } }\nverify: { workflow: smoke }"},
	{"\nenvironments: [d, e: { approvals: 1 }]", "\nenvironments: { e: { approvals: { count: 1 } } }"},

	// Overrides.
	{"health: { http: /, port: 81, host: a, status: 200 }\nenvironments: { e: { health: none } }", "health: none"},
	{
		"port: 80, health: { http: /, headers: { a: 1, b: 1 } }\n" +
			"environments: { d: { health: { headers: { c: 1 } } }, e: { health: { headers: { B: 2 } } } }",
		"port: 80, health: { http: /, headers: { a: 1, b: 2 } }",
	},
	{"env: { A: 1, B: 1, C: 1 }\nenvironments: { e: { env: { B: 2 }, secrets: [C] } }", "env: { A: 1, B: 2 }, secrets: [C]"},
	{"secrets: [A], before: up\nverify: v\nenvironments: { e: { secrets: [], before: none, verify: none } }", ""},
	{"port: 80, health: { http: /, interval: 1s }\nenvironments: { e: { deploy: { health: tcp } } }", "port: 80, health: { tcp: true, interval: 1s }"},
	{"\npeers: [a, b]\nenvironments: { e: { peers: { b: 'tcp://h:1' } } }", "\npeers: [a, b: 'tcp://h:1']"},
	{"\nverify: { workflow: v, params: { a: 1, b: 1 } }\nenvironments: { e: { verify: { params: { b: 2 } } } }", "\nverify: { workflow: v, params: { a: 1, b: 2 } }"},
	{"env: { A: 1 }\nenvironments: { d: { env: { A: 2 } }, e: }", "env: { A: 1 }"},
	{"port: 80, hosts: a.example\nenvironments: { e: { public: false } }", "port: 80, public: false"},
	{"port: 80, env: { A: 1 }\nenvironments: { e: { workflow: ship } }", "workflow: ship, env: { A: 1 }"},
	{
		"port: 80, hosts: a.example, replicas: 3, update: { canary: 1 }\n" + withRelease + "environments: { e: { from: pull_request } }",
		"port: 80\n" + withRelease + "environments: { e: { from: pull_request, ttl: 3 days } }",
	},
}

func TestServiceSpellings(t *testing.T) {
	t.Parallel()
	for _, c := range serviceSpellings {
		if got, want := mustParseService(t, serviceWith(c[0])).For("e"), mustParseService(t, serviceWith(c[1])).For("e"); !reflect.DeepEqual(got, want) {
			t.Errorf("%s\n got %+v\nwant %+v", c[0], got, want)
		}
	}
}

var serviceErrors = map[string]string{
	"prot: 80":                            "2:11: error: unknown key prot in deploy (did you mean port?)",
	"image: a":                            "slipway deploy --image",
	"peers: [a]":                          "it belongs at the top of the file",
	"\nreplicas: 2":                       "it belongs in deploy",
	"\nresources: { cpu: 1 }":             "belong in deploy.resources",
	"\nresources: { q: a/b }":             "resource type",
	`command: "/api 'x"`:                  "never closed",
	"command: /api\u00a0-v":               "no-break space",
	`command: ["/api -v"]`:                "is not the name of a program",
	"env: { A: '${{ run.sha }}' }":        "A is not templated",
	"env: { V: 1.10 }":                    `write "1.10"`,
	"env: { SLIPWAY_X: 1 }":               "reserved",
	"env: { A: 1 }, secrets: [A]":         "set more than once",
	"secrets: { A: { file: true } }":      "as variables",
	"resources: { memory: 512 }":          "give it a unit",
	"volumes: ['./data:/d']":              "host path",
	"volumes: ['pg_data:/d']":             "did you mean pg-data?",
	"volumes: ['a:/d:ro']":                "mount options",
	"volumes: ['a:d']":                    "absolute path",
	"volumes: ['a:/d', 'b:/d/']":          "another volume",
	"volumes: [/d]":                       "needs a name and a path",
	"volumes: 'a:/d', replicas: 2":        "cannot have 2 replicas",
	"port: '80:8080'":                     "only the container's port",
	"port: 70000, health: /":              "from 1 to 65535",
	"health: /up":                         "this health check needs a port",
	"port: 1, health: healthz":            "must be a path",
	"port: 1, health: { http: 'a b' }":    "not the path of a URL",
	"health: { interval: 5 }":             "give it a unit",
	"port: 1, public_port: 20000":         "only a TCP service",
	"port: 1, hosts: 'https://a.example'": "not a host name",
	"update: { canary_wait: 1m }":         "without a canary",
	"replicas: 1, update: { canary: 2 }":  "cannot exceed",
	"workflow: w, replicas: 2":            "replicas has no effect",
	"\npeers: [api]":                      "its own peer",
	"\npeers: [a, a@b]":                   "a twice",
	"\npeers: { a: 'https://u:p@h' }":     "user name or password",
	"\npeers: { a: 'tcp://h' }":           "needs a port",
	"\npeers: { a: 'https://h/?v=1' }":    "query or fragment",
	"\npeers: ['https://h']":              "needs a name",
	"\npipeline: [a, a]":                  "a twice",
	"\nrelease: build":                    "which image",

	"shm: 256":                                              "give it a unit",
	"port: 1, health: { status: 200 }":                      "2:30: error: health.status needs an HTTP check",
	"health: { command: a, port: 1 }":                       "needs an HTTP or TCP check",
	"health: { command: a, image: true }":                   "both command and image",
	"health: { http: /, port: 0 }":                          "from 1 to 65535",
	"port: 1, health: { http: /, status: ok }":              "from 200 to 599",
	"port: 1, health: { http: /, status: [] }":              "no response would pass",
	"port: 1, health: { http: /, status: 299-200 }":         "did you mean 200-299?",
	"port: 1, health: { http: /, host: 'https://a' }":       "not a host name",
	"port: 1, health: { http: /, headers: { host: a } }":    "use health.host",
	"port: 1, health: { http: /, headers: { 'a b': c } }":   "not the name of a header",
	"port: 1, health: { http: /, headers: { a: 1, A: 2 } }": "more than once",
	`port: 1, health: { http: /, headers: { a: "b\nc" } }`:  "line break",

	"volumes: 'a:/d', update: { canary: 1 }":                                           "cannot have a canary",
	"volumes: 'a:/d'\nenvironments: { e: { replicas: 2 } }":                            "3:22: error: a service with volumes",
	"port: 1, health: { http: /, tcp: true }":                                          "both http and tcp",
	"health: { healthy_after: 1m, deadline: 30s }":                                     "must be shorter than deadline",
	"port: 1, protocol: tcp, public: true":                                             "needs public_port",
	"port: 1, hosts: a.example\nenvironments: [a, b]":                                  "a and b would both serve a.example",
	"\nbuild: .\nenvironments: { e: { from: pull_request, peers_from: [dev, beta] } }": "must be e, which holds",
	"\nbuild: .\nenvironments: { e: { from: pull_request, peers_from: [e, e] } }":      "runs the stable peers",
	"\nbuild: .\nenvironments: { e: { from: pull_request, peers_from: [e, a, b] } }":   "one or two environments",
	"\nbuild: .\nenvironments: { e: { from: pull_request, peers_from: [] } }":          "one or two environments",
	"\nenvironments: { e: { peers_from: beta } }":                                      "only to sandboxes",
	"\nenvironments: { e: { from: pull_request } }":                                    "need a release",
	"\nenvironments: { e: { replicas: 1, deploy: { replicas: 2 } } }":                  "already set",
	"\nenvironments: { e: { verify: { params: { a: 1 } } } }":                          "does not name a workflow",
	"\nrelease: { workflow: b, image: '${{ step.a.outputs.b }}' }":                     "did you mean steps?",
	"\n" + withRelease + "environments: { e: { from: pull_request } }\npipeline: e":    "not promoted",
}

func TestServiceErrors(t *testing.T) {
	t.Parallel()
	for keys, want := range serviceErrors {
		f, problems := ParseService([]byte(serviceWith(keys)), Options{})
		if f != nil || len(problems) != 1 || !strings.Contains(problems.Error(), want) {
			t.Errorf("%s\ngot %v\nwant one error with %q", keys, problems, want)
		}
	}
	for src, want := range map[string]string{
		"":           "needs at least service and deploy",
		"service: a": "no deploy section",
		"deploy: {}": "does not name its service",
		serviceWith("prot: 1, replicas: x\npeers: A"):                                                          "invalid peer name",
		strings.Repeat("#", service.MaxFileSize+1):                                                             "larger than 64 KiB",
		"x-a: &a " + strings.Repeat("a", 50_000) + "\n" + serviceWith("command: [*a, *a, *a]"):                 "with its aliases",
		serviceWith("env: { A: " + strings.Repeat("a", 50_000) + " }\nenvironments: [a, b, c, d, e, f, g, h]"): "more than 256 KiB",
	} {
		if f, problems := ParseService([]byte(src), Options{}); f != nil || !strings.Contains(problems.Error(), want) {
			t.Errorf("%.80s\ngot %v\nwant %q", src, problems, want)
		}
	}
}

func TestLintServiceChecksWorkflows(t *testing.T) {
	t.Parallel()
	build := parse(t, preamble+"params: { n: { type: integer, default: 1 } }\nsteps: [{ id: image, run: make, outputs: [ref] }]")
	for top, want := range map[string]string{
		"release: { workflow: build, image: '${{ steps.image.outputs.ref }}' }": "",
		"release: { workflow: other, image: '${{ steps.any.outputs.ref }}' }":   "",
		"release: { workflow: build, image: '${{ steps.image.outputs.rf }}' }":  "did you mean ref?",
		"release: { workflow: build, image: 'a:1', artifacts: imag }":           "did you mean image?",
		"verify: biuld": "did you mean build?",
		"verify: { workflow: build, params: { n: x } }": "parameter n",
	} {
		got := LintService([]byte(serviceWith("\n"+top)), Options{}, map[string]*ci.Workflow{"build": build, "other": nil}).Error()
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s\ngot %s\nwant %q", top, got, want)
		}
	}
}

func TestIsService(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, src string
		want      bool
	}{
		{"-", "service: a", true},
		{"service.yaml", "service: [", true},
		{"service.yaml", "steps: []", false},
		{"build.yaml", "steps: []\ndeploy: x", false},
		{"build.yaml", "steps: [", false},
	} {
		if IsService(c.name, []byte(c.src)) != c.want {
			t.Errorf("%s with %q: want %t", c.name, c.src, c.want)
		}
	}
}

func TestServiceReferenceAndSchema(t *testing.T) {
	t.Parallel()
	page := docPage(t, "reference/service-file.md")
	for _, set := range []keySet{
		serviceFileKeys, releaseKeys, bucketKeys, stackKeys, stackOverrideKeys, targetKeys, limitKeys, beforeKeys, healthKeys, updateKeys, stopKeys, mountKeys, peerKeys, verifyKeys, approvalsKeys,
		serviceBuildKeys, autoscaleKeys,
	} {
		for _, key := range set.known {
			if !strings.Contains(page, "`"+key+"`") {
				t.Errorf("reference/service-file.md does not mention %s of %s", key, set.what)
			}
		}
	}
	compiler := jsonschema.NewCompiler()
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(ServiceSchema()))
	if err != nil || compiler.AddResource("service.json", doc) != nil {
		t.Fatal("cannot load the schema:", err)
	}
	schema := compiler.MustCompile("service.json")
	validate := func(src string) error {
		var file any
		if err := yaml.Load([]byte(src), &file); err != nil {
			t.Fatalf("%s\n%v", src, err)
		}
		return schema.Validate(file)
	}
	valid := docExamples(t, "reference/service-file.md")
	for _, c := range serviceSpellings {
		valid = append(valid, serviceWith(c[0]), serviceWith(c[1]))
	}
	for _, src := range valid {
		mustParseService(t, src)
		if err := validate(src); err != nil {
			t.Errorf("the schema refuses a valid file:\n%s\n%v", src, err)
		}
	}
	for _, keys := range []string{"prot: 1", "replicas: many", "\nenvironments: { e: { from: push } }"} {
		if validate(serviceWith(keys)) == nil {
			t.Errorf("the schema accepts %s", keys)
		}
	}
}

func FuzzParseService(f *testing.F) {
	for _, c := range serviceSpellings {
		f.Add([]byte(serviceWith(c[0])))
	}
	for keys := range serviceErrors {
		f.Add([]byte(serviceWith(keys)))
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		file, problems := ParseService(src, Options{})
		for _, p := range problems {
			if p.Code == codeInternal {
				t.Fatal(p)
			}
		}
		if (file == nil) != problems.failed() {
			t.Fatalf("file %v with problems %v", file, problems)
		}
		if file == nil {
			return
		}
		all := []service.Settings{file.Default}
		for _, s := range file.Environments {
			all = append(all, s)
		}
		for _, s := range all {
			c := s.Config
			if c.Workflow == "" && (c.Health.HealthyAfter >= c.Health.Deadline || c.Update.MaxParallel < 1 || (c.Port == 0) != (c.Protocol == "") ||
				len(c.Volumes) > 0 && (c.Replicas > 1 || c.Update.Canary > 0 || !c.Update.StopFirst) || c.PeersFrom != "" && s.Sandbox == nil) {
				t.Fatalf("contradictory settings: %+v", s)
			}
		}
	})
}
