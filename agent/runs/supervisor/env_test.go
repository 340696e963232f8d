package supervisor

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"
)

var update = flag.Bool("update", false, "rewrite testdata")

func fullInput() envInput {
	a := assignment(func(a *wire.Assignment) {
		a.Number, a.RunState = 2, ci.RunFailed
		a.Params = map[string]string{"suite": "full", "dry-run": "true"}
		a.Outputs = map[string]string{"STEP_IMAGE_DIGEST": "sha256:1"}
		a.Source = ci.Source{Repo: "https://git/pay", SHA: "abc", Ref: "refs/heads/main", Branch: "main"}
		a.Step.Env = map[string]string{"CI": "1", "GOPROXY": "off", "AWS_REGION": "mine", "LOG_PATH": "/evil", "SLIPWAY_FENCE": "0", "SLIPWAY_OWN": "kept"}
	})
	return envInput{
		Assignment: &a, StepEnv: map[string]string{"GOPROXY": "http://proxy", "HTTP_PROXY": "http://p", "PARAM_SUITE": "x"},
		URL: "unix:///.slipway/api.sock", Token: "token", ReportDir: "/a/report",
		Workspace: Workspace{Dir: "/w/unit", Mirror: "/m/pay"},
		S3:        S3Grant{AccessKey: "AK", SecretKey: "SK", Endpoint: "http://10.0.0.1:9000", Region: "us-east-1"},
	}
}

func TestEnvironmentGolden(t *testing.T) {
	t.Parallel()
	env, refused := environment(fullInput())
	if diff := cmp.Diff([]string{"LOG_PATH", "SLIPWAY_FENCE"}, refused); diff != "" {
		t.Error(diff)
	}
	got := strings.Join(env, "\n") + "\n"
	if *update {
		if err := os.WriteFile("testdata/env.golden", []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile("testdata/env.golden")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Error(diff)
	}
}

func TestEnvironmentLeavesOut(t *testing.T) {
	t.Parallel()
	in := fullInput()
	in.S3, in.URL, in.Workspace.Mirror, in.RunState, in.Step.Env = S3Grant{}, "", "", "", nil
	env, refused := environment(in)
	if refused != nil {
		t.Errorf("refused %v", refused)
	}
	for _, kv := range env {
		for _, prefix := range []string{"AWS_", "SLIPWAY_URL", "SLIPWAY_TOKEN", "GIT_CONFIG", "RUN_STATE"} {
			if strings.HasPrefix(kv, prefix) {
				t.Errorf("%s is there", kv)
			}
		}
	}
}

// Steps with the same ID in different workspaces get different Compose projects.
func TestComposeProject(t *testing.T) {
	t.Parallel()
	project := func(dir string, mode ci.DockerMode) string {
		in := fullInput()
		in.Step.ID, in.Step.Docker, in.Workspace.Dir = "Test.unit", mode, dir
		env, _ := environment(in)
		for _, kv := range env {
			if name, ok := strings.CutPrefix(kv, "COMPOSE_PROJECT_NAME="); ok {
				return name
			}
		}
		return ""
	}
	a, b := project("/a/test", ci.DockerHost), project("/b/test", ci.DockerRaw)
	if a == b || !strings.HasPrefix(a, "test-unit-") || a != project("/a/test", ci.DockerHost) || project("/a/test", ci.DockerNone) != "" {
		t.Errorf("projects are %q and %q", a, b)
	}
}

func TestNoProxyForTheHost(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		env          map[string]string
		upper, lower string
	}{
		{map[string]string{}, "", ""},
		{map[string]string{"http_proxy": ""}, "", ""},
		{map[string]string{"HTTP_PROXY": "p"}, "10.0.0.1,host.docker.internal,localhost,127.0.0.1", "10.0.0.1,host.docker.internal,localhost,127.0.0.1"},
		{map[string]string{"all_proxy": "p", "NO_PROXY": "corp"}, "corp,10.0.0.1,host.docker.internal,localhost,127.0.0.1", "corp,10.0.0.1,host.docker.internal,localhost,127.0.0.1"},
		{map[string]string{"https_proxy": "p", "NO_PROXY": "a", "no_proxy": "localhost,b"}, "a,10.0.0.1,host.docker.internal,localhost,127.0.0.1", "localhost,b,10.0.0.1,host.docker.internal,127.0.0.1"},
		{map[string]string{"HTTP_PROXY": "p", "no_proxy": "*"}, "*", "*"},
	} {
		noProxy(c.env, "http://10.0.0.1:9000")
		if c.env["NO_PROXY"] != c.upper || c.env["no_proxy"] != c.lower {
			t.Errorf("%v, not %s and %s", c.env, c.upper, c.lower)
		}
	}
}

func TestSpec(t *testing.T) {
	t.Parallel()
	e := &Entry{
		Assignment: assignment(func(a *wire.Assignment) {
			a.Step = ci.Step{ID: "unit", Image: "golang", Docker: ci.DockerRaw, Run: "make", CancelSignal: "SIGINT", Resources: ci.Resources{Memory: 1}}
		}),
		Workspace: Workspace{Dir: "/w", Mirror: "/m"},
		Caches:    []CacheLease{{Source: "/h/1", Target: "/go/pkg"}, {Source: "/h/2", Target: "node_modules"}},
	}
	got := specOf(e, "/a", "/a/report", Opened{Folder: "/run/api"}, []string{"A=b"})
	want := runtime.Spec{
		Attempt: "01attempt", Tenant: "pay", Run: "01run", Step: "unit", Image: "golang", Script: "make",
		Env: []string{"A=b"}, WorkDir: "/w", Resources: ci.Resources{Memory: 1}, StopSignal: "SIGINT", Dir: "/a",
		Mounts: []runtime.Mount{
			{Source: "/w", Target: "/w"},
			{Source: "/a/report", Target: "/a/report"},
			{Source: "/m", Target: "/m", ReadOnly: true},
			{Source: "/h/1", Target: "/go/pkg"},
			{Source: "/h/2", Target: "/w/node_modules"},
			{Source: "/run/api", Target: "/.slipway", ReadOnly: true},
			{Source: "/var/run/docker.sock", Target: "/var/run/docker.sock"},
		},
		Writable: []string{"/w"}, Workspace: "/w", Shared: []string{"/h/1", "/h/2"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	e.Assignment.Step.Run = ""
	if got := specOf(e, "/a", "/a/report", Opened{}, nil); got.WorkDir != "" {
		t.Errorf("the image's own entry point works in %s", got.WorkDir)
	}
	e.Assignment.Step.Image, e.Assignment.Step.Command = "", []string{"make"}
	got = specOf(e, "/a", "/a/report", Opened{Folder: "/run/api"}, nil)
	if len(got.Mounts) != 5 || got.WorkDir != "/w" {
		t.Errorf("a process gets %+v in %s", got.Mounts, got.WorkDir)
	}
	e.Assignment.Step.Image, e.Assignment.Step.Docker = "golang", ci.DockerHost
	got = specOf(e, "/a", "/a/report", Opened{Folder: "/run/api", Docker: "/run/api/docker.sock"}, nil)
	if want := (runtime.Mount{Source: "/run/api/docker.sock", Target: "/var/run/docker.sock"}); got.Mounts[len(got.Mounts)-1] != want {
		t.Errorf("docker: host gets %+v", got.Mounts)
	}
	if dockerURL(ci.ExecutorProcess, "/run/d.sock") != "unix:///run/d.sock" || dockerURL(ci.ExecutorDocker, "/run/d.sock") != "" || dockerURL(ci.ExecutorProcess, "") != "" {
		t.Error("DOCKER_HOST is another")
	}
	if apiURL(ci.ExecutorProcess, "/run/api") != "unix:///run/api/api.sock" || apiURL(ci.ExecutorDocker, "/run/api") != "unix:///.slipway/api.sock" {
		t.Error("the step API is elsewhere")
	}
}

func TestJestNamesItsFilesInAShard(t *testing.T) {
	t.Parallel()
	const variable = "JEST_JUNIT_ADD_FILE_ATTRIBUTE"
	w, problems := spec.Parse([]byte("steps: [{run: jest, executor: process, tests: junit.xml}]"), spec.Options{})
	if w == nil {
		t.Fatal(problems)
	}
	reports := w.Steps[0].Artifacts
	shard := map[string]string{"SHARD_COUNT": "2"} // as the coordinator sends it
	for name, tt := range map[string]struct {
		step ci.Step
		want bool
	}{
		"a shard with reports": {ci.Step{Env: shard, Artifacts: reports}, true},
		"no reports":           {ci.Step{Env: shard}, false},
		"no shards":            {ci.Step{Artifacts: reports}, false},
		"turned off":           {ci.Step{Env: map[string]string{"SHARD_COUNT": "2", variable: "false"}, Artifacts: reports}, false},
	} {
		in := fullInput()
		in.Step = tt.step
		env, _ := environment(in)
		if slices.Contains(env, variable+"=true") != tt.want {
			t.Errorf("%s: the environment is %v", name, env)
		}
	}
}
