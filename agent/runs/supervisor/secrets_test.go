package supervisor

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

const canary = "canary-5f1d8c0e7b3a9246-d41f0b6c8e2a7395-0c7e4b1a9d3f8265-6a2e9c4f"

func (w *fixture) credentials(ctx context.Context, _ ci.AttemptID, _ uint64) (creds *ci.Credentials, err error) {
	err = w.call(ctx, "Credentials", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.down {
			return ci.Errorf(ci.Unavailable, "no coordinator")
		}
		creds = w.creds
		return w.credsErr
	})
	return creds, err
}

// secretWorld has a step with the secret canary in the variable TOKEN.
func newSecretFixture(t *testing.T, program func(p *proc), changes ...func(a *wire.Assignment)) *fixture {
	t.Helper()
	w := newFixture(t, program)
	w.creds = &ci.Credentials{Secrets: map[string][]byte{"token": []byte(canary)}}
	w.set = []wire.Assignment{assignment(func(a *wire.Assignment) {
		a.Credentials, a.Step.Secrets = true, []ci.SecretRef{{Name: "token", Env: "TOKEN"}}
		for _, change := range changes {
			change(a)
		}
	})}
	return w
}

// printPart prints the beginning of a line.
func (p *proc) printPart(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, runtime.Record{Time: time.Now(), Partial: true, Data: []byte(text), Cursor: runtime.Cursor(fmt.Sprint(len(p.log) + 1))})
	close(p.more)
	p.more = make(chan struct{})
}

// noCanary checks what the agent has stored and sent for either end of the canary.
func (w *fixture) noCanary(t *testing.T) {
	t.Helper()
	w.mu.Lock()
	reports, _ := json.Marshal(w.reports)
	w.mu.Unlock()
	places := map[string]string{"reports": string(reports)}
	for _, dir := range []string{"journal", "attempts/01attempt/log"} {
		_ = filepath.WalkDir(filepath.Join(w.dir, "agent", dir), func(path string, _ fs.DirEntry, _ error) error {
			data, _ := os.ReadFile(path)
			places[path] = string(data)
			return nil
		})
	}
	for place, text := range places {
		if strings.Contains(text, canary[:10]) || strings.Contains(text, canary[len(canary)-10:]) {
			t.Errorf("the secret is in %s: %s", place, text)
		}
	}
}

// Wherever the agent is killed, the log, outputs and report are masked and otherwise complete.
func TestSecretsAreMaskedWhereverTheAgentIsKilled(t *testing.T) {
	t.Parallel()
	for n, calls := -1, 0; n < calls; n++ {
		for _, after := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w := newSecretFixture(t, func(p *proc) {
					p.printPart("key=" + canary[:20])
					p.sleep(time.Second)
					p.print("%s;", canary[20:])
					p.report(outputsName, "url=https://u:"+canary+"@host\nhost=db\n")
					p.report("report.json", `{"state":"failed","message":"bad `+canary+`"}`)
					p.printPart("can")
					p.end(runtime.Exit{Code: 1})
				})
				w.killAt, w.after = n, after
				for w.runAgent() {
					w.noCanary(t)
				}
				w.checkClean()
				w.noCanary(t)
				calls = max(calls, len(w.calls))
				r := w.final(wire.PhaseFinal)
				status := w.status(t)
				if r.Message != "bad ***" || fmt.Sprint(status.Outputs) != "map[host:db]" {
					t.Errorf("killed at call %d: %+v, %+v", n, r, status)
				}
				if log := w.log(t); !strings.Contains(log, "key=\n***;\ncan\n") || strings.Contains(log, "canary") {
					t.Errorf("killed at call %d: the log is %q", n, log)
				}
				path, _ := logpath.Parse(assignment().LogPath)
				if stored, err := logpath.ParseReport(w.object(t, path.Report())); err != nil || stored.Message != "bad ***" {
					t.Errorf("killed at call %d: the stored report is %+v, %v", n, stored, err)
				}
			})
		}
	}
}

// The agent restarts in the middle of a secret, while no coordinator can supply its value.
func TestOutputWaitsUntilItCanBeMasked(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refusal error
		want    string
	}{
		"the coordinator returns": {nil, "key=\n***;\nagain ***\n"},
		"the attempt has ended":   {ci.Errorf(ci.Conflict, "it has ended"), "key=\nthe rest of the output is withheld"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var w *fixture
			w = newSecretFixture(t, func(p *proc) {
				p.printPart("key=" + canary[:20])
				p.sleep(time.Second)
				w.mu.Lock()
				w.down, w.credsErr = true, c.refusal
				w.kill()
				w.mu.Unlock()
				p.sleep(time.Second)
				p.print("%s;", canary[20:])
				p.print("again %s", canary)
				p.report("report.json", `{"state":"running","message":"`+canary+`"}`)
				p.report(outputsName, "key=value")
				p.sleep(time.Minute)
				p.end(runtime.Exit{})
				time.Sleep(10 * time.Minute) // longer than a log may stall
				w.noCanary(t)
				w.mu.Lock()
				sup := w.sup
				w.mu.Unlock()
				if progress := fmt.Sprint(sup.Progress()); strings.Contains(progress, "canary") {
					t.Errorf("%s: heartbeats carry %s", name, progress)
				}
				w.setDown(false)
			})
			for w.runAgent() {
				w.noCanary(t)
			}
			w.checkClean()
			w.noCanary(t)
			if log := w.log(t); !strings.Contains(log, c.want) || strings.Contains(log, "canary") {
				t.Errorf("%s: the log is %q", name, log)
			}
			// A step whose outputs had to be withheld must not pass.
			if r := w.final(wire.PhaseFinal); (r.Outcome == ci.AttemptSucceeded) != (c.refusal == nil) || r.Log.Truncated != (c.refusal != nil) {
				t.Errorf("%s: %+v", name, r)
			}
		})
	}
}

func TestMalformedOutputNamesItsLine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSecretFixture(t, func(p *proc) {
			p.report(outputsName, "a="+canary+"\nb<<E\nx\nE\nstray\n")
			p.end(runtime.Exit{})
		})
		w.runAgent()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptFailed || !strings.Contains(r.Message, `line 5, "stray"`) {
			t.Errorf("%+v", r)
		}
	})
}

// Errors quote a shortened piece of what they cannot parse.
func TestParseErrorsDoNotQuoteSecrets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSecretFixture(t, func(p *proc) {
			p.report("complete", canary)
			p.report(outputsName, canary+"\n")
			p.end(runtime.Exit{})
		})
		w.runAgent()
		w.noCanary(t)
		if log := w.log(t); strings.Contains(log, "canary") || !strings.Contains(log, `cannot use report "***"`) {
			t.Errorf("the log is %q", log)
		}
	})
}

func TestStepsThatMustNotStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(w *fixture, a *wire.Assignment)
		reason ci.Reason
		text   string
	}{
		"refused secret": {func(w *fixture, _ *wire.Assignment) {
			w.credsErr = ci.FieldErrorf(ci.NotFound, ci.FieldSecret, "there is no secret token")
		}, ci.ReasonSecretMissing, "no secret token"},
		"omitted secret": {func(w *fixture, _ *wire.Assignment) { clear(w.creds.Secrets) }, ci.ReasonSecretMissing, "secret token is not available"},
		"binary secret":  {func(w *fixture, _ *wire.Assignment) { w.creds.Secrets["token"] = []byte{0} }, ci.ReasonSecretMissing, "as a file"},
		"docker: host":   {func(_ *fixture, a *wire.Assignment) { a.Restricted, a.Step.Docker = true, ci.DockerHost }, ci.ReasonPolicy, "docker: host needs host access"},
		"docker: raw":    {func(_ *fixture, a *wire.Assignment) { a.Restricted, a.Step.Docker = true, ci.DockerRaw }, ci.ReasonPolicy, "docker: raw needs host access"},
		"process":        {func(_ *fixture, a *wire.Assignment) { a.Restricted, a.Step.Executor = true, "" }, ci.ReasonPolicy, "without an image needs host access"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newSecretFixture(t, func(*proc) { t.Errorf("%s: user code ran", name) })
			c.change(w, &w.set[0])
			w.runAgent()
			w.checkClean()
			if r := w.final(wire.PhaseRejected); r.Reason != c.reason || !strings.Contains(r.Message, c.text) {
				t.Errorf("%s: %+v", name, r)
			}
		})
	}
}

func TestDelivery(t *testing.T) {
	t.Parallel()
	dir := secretsDir(filepath.Join(t.TempDir(), "secrets-a"))
	step := &ci.Step{
		Image: "image", RegistryAuth: []string{"hub"},
		Secrets:  []ci.SecretRef{{Name: "a", Env: "A"}, {Name: "key", Env: "KEY", File: true}},
		IDTokens: []ci.IDToken{{Env: "JWT"}, {Env: "AWS_WEB_IDENTITY_TOKEN_FILE", File: true}},
	}
	got, err := dir.deliver(step, &ci.Credentials{
		Secrets:    map[string][]byte{"a": []byte("x=1\ny"), "key": {0, 1}},
		IDTokens:   map[string]string{"JWT": "e.y.j", "AWS_WEB_IDENTITY_TOKEN_FILE": "a.w.s"},
		Registries: []ci.RegistryLogin{{Registry: "docker.io", Username: "u", Password: "p"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if env, err := stepinit.AddEnv([]string{"A=plain", "B=b"}, got.envFile); !slices.Equal(env, []string{"B=b", "A=x=1\ny", "JWT=e.y.j"}) {
		t.Errorf("the environment is %q, %v", env, err)
	}
	for variable, want := range map[string]string{
		"KEY": "\x00\x01", "AWS_WEB_IDENTITY_TOKEN_FILE": "a.w.s",
		"DOCKER_CONFIG": `{"auths":{"https://index.docker.io/v1/":{"auth":"dTpw"}}}`,
	} {
		path := got.paths[variable]
		for _, m := range got.mounts {
			path = strings.Replace(path, m.Target, m.Source, 1)
		}
		if variable == "DOCKER_CONFIG" {
			path += "/config.json"
		}
		if data, err := os.ReadFile(path); string(data) != want {
			t.Errorf("%s: %q, %v; want %q", variable, data, err, want)
		}
	}
	if info, err := os.Stat(string(dir)); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("other users may enter the directory: %v, %v", info, err)
	}
	if awsIdentityVar(step) == "" {
		t.Error("the step's own AWS identity would be mixed with the keys for LOG_PATH")
	}
}

// An older coordinator assigns a URL with its password. Only the checkout may see that.
func TestPasswordInRepositoryURL(t *testing.T) {
	t.Parallel()
	const repo = "https://user:" + canary + "@git.example/r.git"
	for _, killAt := range []int{-1, 1, 2} {
		synctest.Test(t, func(t *testing.T) {
			var w *fixture
			w = newFixture(t, func(p *proc) {
				if got := p.env("SLIPWAY_REPO"); got != "https://git.example/r.git" {
					t.Errorf("SLIPWAY_REPO is %s", got)
				}
				w.noCanary(t)
				p.end(runtime.Exit{})
			})
			w.killAt, w.set = killAt, []wire.Assignment{assignment(func(a *wire.Assignment) { a.Source.Repo = repo })}
			for w.runAgent() {
				w.noCanary(t)
			}
			if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded || w.checkedOut != repo {
				t.Errorf("checked out %s: %+v", w.checkedOut, r)
			}
		})
	}
}
