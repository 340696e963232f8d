package supervisor

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

// exits is a program that prints, works for a second and exits.
func exits(code int) func(p *proc) {
	return func(p *proc) {
		p.print("hello")
		if p.sleep(time.Second) {
			p.print("bye")
			p.end(runtime.Exit{Code: code})
		}
	}
}

// hangs is a program that reports and then ignores every signal.
func hangs(name, text string) func(p *proc) {
	return func(p *proc) {
		p.sleep(time.Second)
		p.report(name, text)
		p.sleep(1000 * time.Hour)
	}
}

// exitsOnSignal is a program that runs until it receives the stop signal.
func exitsOnSignal(p *proc) {
	select {
	case s := <-p.term:
		p.print("told %s", s)
		p.end(runtime.Exit{Code: 143})
	case <-p.exited:
	}
}

// withoutKeys is a program that checks that it has no variables for the agent's S3 endpoint.
func withoutKeys(p *proc) {
	for _, kv := range p.spec.Env {
		if strings.HasPrefix(kv, "AWS_") && kv != "AWS_PROFILE=deploy" {
			p.rt.w.t.Errorf("it has %s", kv)
		}
	}
	p.end(runtime.Exit{})
}

func dockerHost(a *wire.Assignment) { a.Step.Docker = ci.DockerHost }
func loseEngine(w *fixture)         { w.engineLost = true }

type loopbackRegistry struct{ runtime.Registry }

func (loopbackRegistry) Login() ci.RegistryLogin {
	return ci.RegistryLogin{Registry: "localhost", Username: "attempt", Password: "registry-password"}
}

// withBuilder gives the agent what a build step needs.
func withBuilder(w *fixture) {
	w.adjust = func(d *Deps) {
		d.Builder = func() (Builder, error) { return Builder{}, nil }
		d.Registry = func(ci.AttemptID) runtime.Registry { return loopbackRegistry{} }
		d.JobEndpoint = func(ci.AttemptID) (token, dir string) { return "token", w.dir }
	}
}

// reportBuild writes a report to the path in the builder's job file.
func reportBuild(p *proc, text string) {
	mount := slices.IndexFunc(p.spec.Mounts, func(m runtime.Mount) bool { return m.Target == jobTarget })
	data, readErr := os.ReadFile(filepath.Join(p.spec.Mounts[mount].Source, "job.json"))
	var job buildjob.Job
	decodeErr := json.Unmarshal(data, &job)
	err := errors.Join(readErr, decodeErr, os.WriteFile(job.Report, []byte(text), 0o600))
	if err != nil {
		p.rt.w.t.Error(err)
		p.end(runtime.Exit{Code: 1})
	}
}

type scenario struct {
	name    string
	program func(p *proc)
	step    func(a *wire.Assignment)
	setup   func(w *fixture)
	during  func(w *fixture) // runs concurrently with the agent
	want    Outcome          // Outputs, FinishedAt and Message left out
	within  time.Duration    // of virtual time
	text    string           // expected in the log
}

var scenarios = []scenario{
	{name: "passes", program: exits(0), want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 2 * time.Second},
	{name: "fails", program: exits(3), want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Exited: true, ExitCode: 3}, within: 2 * time.Second, text: "exit code 3"},
	{
		name: "cannot start its command", program: func(p *proc) { p.end(runtime.Exit{Code: 127, Message: "cannot start it"}) },
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Exited: true, ExitCode: 127}, within: 2 * time.Second, text: "exit code 127: cannot start it",
	},
	{
		name: "out of memory", program: func(p *proc) { p.end(runtime.Exit{Code: 137, Reason: ci.ReasonOOM, Message: "out of memory"}) },
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonOOM, Exited: true, ExitCode: 137}, within: time.Second,
	},
	{
		name: "engine restarted", program: func(p *proc) { p.end(runtime.Exit{Code: 137, Reason: ci.ReasonDockerRestarted}) },
		want: Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted}, within: time.Second,
	},
	{
		name: "engine restarted under its Docker requests", program: exits(1), step: dockerHost, setup: loseEngine,
		want: Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted}, within: 2 * time.Second, text: "the Docker engine was restarted",
	},
	{
		name: "engine restarted under its Docker requests, which it has done again", program: exits(0), step: dockerHost, setup: loseEngine,
		want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 2 * time.Second,
	},
	{
		name: "engine restarted under its Docker requests, and it reports a failure", program: func(p *proc) { p.report("complete", "FAILURE"); p.end(runtime.Exit{Code: 1}) },
		step: dockerHost, setup: loseEngine, want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonReportedFailure, Exited: true, ExitCode: 1}, within: time.Second,
	},
	{
		name: "fails, and the gateway does not say whether its engine was lost", program: exits(1), step: dockerHost, setup: func(w *fixture) { w.muteGateway = true },
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Exited: true, ExitCode: 1}, within: 2 * time.Second,
	},
	{
		name: "reports success and hangs", program: hangs("complete", "SUCCESS\n"),
		want: Outcome{State: ci.AttemptSucceeded, Exited: true, ExitCode: 137}, within: 3 * time.Second,
	},
	{
		name: "reports failure and hangs", program: hangs("report.json", `{"state":"failed","message":"broken"}`),
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonReportedFailure, Exited: true, ExitCode: 137}, within: 3 * time.Second,
	},
	{
		name: "reports an unreachable base, and is stopped before its exit is seen", setup: withBuilder,
		step: func(a *wire.Assignment) { a.Step.Build = &ci.Build{}; a.Step.S3 = false },
		program: func(p *proc) {
			reportBuild(p, `{"state":"failed","message":"connection refused"}`)
			select {
			case <-p.term:
				p.end(runtime.Exit{Code: buildjob.ExitBaseUnavailable})
			case <-p.exited:
			}
		},
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonImagePull, Exited: true, ExitCode: buildjob.ExitBaseUnavailable}, within: 2 * time.Second,
	},
	{
		name: "failure beats exit 0", program: func(p *proc) { p.report("complete", "FAILURE"); p.end(runtime.Exit{}) },
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonReportedFailure, Exited: true}, within: time.Second,
	},
	{
		name: "reports ignored", program: func(p *proc) { p.report("complete", "FAILURE"); p.sleep(time.Minute); p.end(runtime.Exit{}) },
		step: func(a *wire.Assignment) { a.Step.Completion = ci.CompletionExit }, want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 61 * time.Second,
	},
	{
		name: "no report", program: exits(0), step: func(a *wire.Assignment) { a.Step.Completion = ci.CompletionReport },
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonNoReport, Exited: true}, within: 2 * time.Second,
	},
	{
		name: "report awaited", program: hangs("complete", "SUCCESS"), step: func(a *wire.Assignment) { a.Step.Completion = ci.CompletionReport },
		want: Outcome{State: ci.AttemptSucceeded, Exited: true, ExitCode: 137}, within: 3 * time.Second,
	},
	{
		name: "step timeout", program: exitsOnSignal, step: func(a *wire.Assignment) { a.Step.Timeout = 5 * time.Second; a.Step.CancelSignal = "SIGINT" },
		want: Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Exited: true, ExitCode: 143}, within: 6 * time.Second, text: "timeout of 5s expired",
	},
	{
		name: "silent for too long", program: exitsOnSignal, step: func(a *wire.Assignment) { a.Step.SilenceTimeout = 5 * time.Second },
		want: Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Exited: true, ExitCode: 143}, within: 6 * time.Second, text: "5s without output",
	},
	{
		name: "slow, but never silent for too long", step: func(a *wire.Assignment) { a.Step.SilenceTimeout = 5 * time.Second },
		program: func(p *proc) {
			for range 3 {
				p.sleep(4900 * time.Millisecond)
				p.print("working")
			}
			p.end(runtime.Exit{})
		},
		want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 16 * time.Second,
	},
	{
		name: "after reports success for a failed command", step: func(a *wire.Assignment) { a.Step.After = &ci.AfterScript{} },
		program: func(p *proc) {
			p.report(afterRecord, "")
			p.report("complete", "SUCCESS")
			p.sleep(30 * time.Second)
			p.end(runtime.Exit{Code: 3})
		},
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Exited: true, ExitCode: 3}, within: 31 * time.Second,
	},
	{
		name: "over the disk limit", program: func(p *proc) { p.fill(8 << 10); exitsOnSignal(p) },
		step: func(a *wire.Assignment) { a.Step.Resources.Disk = 4 << 10 }, text: "resources.disk",
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonQuota, Exited: true, ExitCode: 143}, within: 3 * time.Second,
	},
	{
		name: "within the disk limit", program: func(p *proc) { p.fill(8 << 10); p.sleep(5 * time.Second); p.end(runtime.Exit{}) },
		step: func(a *wire.Assignment) { a.Step.Resources.Disk = 8 << 10 },
		want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 6 * time.Second,
	},
	{
		name: "step timeout, deaf", program: hangs("x", ""), step: func(a *wire.Assignment) { a.Step.Timeout = 5 * time.Second; a.Step.CancelGrace = 3 * time.Second },
		want: Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Exited: true, ExitCode: 137}, within: 9 * time.Second,
	},
	{
		name: "canceled", program: exitsOnSignal, during: func(w *fixture) { time.Sleep(3 * time.Second); w.setWant(ci.WantCancel, ci.ReasonCanceledUser) },
		want: Outcome{State: ci.AttemptCanceled, Reason: ci.ReasonCanceledUser, Exited: true, ExitCode: 143}, within: 4 * time.Second,
	},
	{
		name: "run timeout", program: exitsOnSignal, during: func(w *fixture) { time.Sleep(3 * time.Second); w.setWant(ci.WantTimeout, ci.ReasonTimeout) },
		want: Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Exited: true, ExitCode: 143}, within: 4 * time.Second,
	},
	{
		name: "canceled before it starts", program: exits(0), setup: func(w *fixture) { w.rt.prepareDelay = time.Hour },
		during: func(w *fixture) { time.Sleep(3 * time.Second); w.setWant(ci.WantCancel, ci.ReasonCanceledUser) },
		want:   Outcome{State: ci.AttemptCanceled, Reason: ci.ReasonCanceledUser}, within: 4 * time.Second,
	},
	{
		name: "canceled when it comes", program: exits(0), step: func(a *wire.Assignment) { a.Want = ci.WantCancel; a.WantReason = ci.ReasonFailFast },
		want: Outcome{State: ci.AttemptCanceled, Reason: ci.ReasonFailFast}, within: time.Second,
	},
	{name: "taken back", program: exitsOnSignal, during: func(w *fixture) {
		time.Sleep(3 * time.Second)
		w.mu.Lock()
		w.set = nil
		w.mu.Unlock()
		w.send()
	}, want: Outcome{State: ci.AttemptCanceled, Reason: ci.ReasonSuperseded, Exited: true, ExitCode: 143}, within: 4 * time.Second},
	{name: "image missing", program: exits(0), setup: func(w *fixture) {
		w.rt.prepareErr = &runtime.Problem{Reason: ci.ReasonImagePull, Err: fmt.Errorf("no such image")}
	}, want: Outcome{State: ci.AttemptRejected, Reason: ci.ReasonImagePull}, within: time.Second, text: "no such image"},
	{
		name: "bad repository", program: exits(0), step: func(a *wire.Assignment) { a.Source.Repo = "bad" },
		want: Outcome{State: ci.AttemptRejected, Reason: ci.ReasonCheckout}, within: time.Second, text: "no such repository",
	},
	{
		name: "cannot start", program: exits(0), setup: func(w *fixture) { w.rt.startErr = fmt.Errorf("no such file") },
		want: Outcome{State: ci.AttemptRejected, Reason: ci.ReasonInfra}, within: time.Second, text: "no such file",
	},
	{
		name: "no executor", program: exits(0), step: func(a *wire.Assignment) { a.Step.Executor = "vm" },
		want: Outcome{State: ci.AttemptRejected, Reason: ci.ReasonInfra}, within: time.Second, text: `no executor "vm"`,
	},
	{name: "coordinator away in the middle", program: exits(0), during: func(w *fixture) {
		time.Sleep(500 * time.Millisecond)
		w.setDown(true)
		time.Sleep(10 * time.Minute)
		w.setDown(false)
	}, want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 11 * time.Minute},
	{name: "store away", program: exits(0), setup: func(w *fixture) { w.bucket.Down(true) }, during: func(w *fixture) {
		time.Sleep(10 * time.Minute)
		w.bucket.Down(false)
	}, want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 11 * time.Minute},
	{name: "report through S3", program: func(p *proc) {
		p.sleep(time.Second)
		p.rt.w.put("complete", "SUCCESS")
		p.sleep(1000 * time.Hour)
	}, want: Outcome{State: ci.AttemptSucceeded, Exited: true, ExitCode: 137}, within: 3 * time.Second},
	{name: "report through S3, which gives nothing back", program: func(p *proc) {
		p.sleep(time.Second)
		p.rt.w.put("complete", "SUCCESS")
		p.sleep(1000 * time.Hour)
	}, setup: func(w *fixture) { w.storeHangs = true }, want: Outcome{State: ci.AttemptSucceeded, Exited: true, ExitCode: 137}, within: 3 * time.Second},
	{name: "report through S3 whose body the gateway lacks", program: func(p *proc) {
		p.sleep(time.Second)
		p.rt.w.put("complete", "SUCCESS")
		p.sleep(1000 * time.Hour)
	}, setup: func(w *fixture) { w.muteGateway = true }, want: Outcome{State: ci.AttemptSucceeded, Exited: true, ExitCode: 137}, within: 3 * time.Second},
	{
		name: "on a network of another host", program: withoutKeys, setup: func(w *fixture) { w.remote = true },
		want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: time.Second, text: "no S3 endpoint",
	},
	{
		name: "somebody of its own at AWS", program: withoutKeys, step: func(a *wire.Assignment) { a.Step.Env = map[string]string{"AWS_PROFILE": "deploy"} },
		want: Outcome{State: ci.AttemptSucceeded, Exited: true}, within: time.Second, text: "AWS_PROFILE is set",
	},
	{name: "failure through S3, exit 0", program: func(p *proc) {
		p.rt.w.put("report.json", `{"state":"failed"}`)
		p.end(runtime.Exit{})
	}, want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonReportedFailure, Exited: true}, within: time.Second},
	{name: "failure through S3, the hint is late", program: func(p *proc) {
		p.rt.w.putWithoutHint("complete", "FAILURE")
		p.end(runtime.Exit{})
	}, want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonReportedFailure, Exited: true}, within: time.Second},
	{
		name: "bad outputs", program: func(p *proc) { p.report("outputs", "nonsense"); p.end(runtime.Exit{}) },
		want: Outcome{State: ci.AttemptFailed, Reason: ci.ReasonReportedFailure, Exited: true}, within: time.Second, text: "nonsense",
	},
}

func (w *fixture) setDown(down bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = down
}

// put simulates the step's upload of a report through the S3 endpoint.
func (w *fixture) put(name, text string) {
	w.putWithoutHint(name, text)
	w.mu.Lock()
	sup, body := w.sup, w.puts[name]
	w.mu.Unlock()
	if sup != nil {
		sup.Hint("01attempt", name, body)
	}
}

// putWithoutHint is like put, but does not notify the agent.
func (w *fixture) putWithoutHint(name, text string) {
	p, err := logpath.Parse(assignment().LogPath)
	if err == nil {
		_, err = w.bucket.Put(w.t.Context(), p.Key(name), strings.NewReader(text), -1, objectstore.PutOptions{})
	}
	if err != nil {
		w.t.Error(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.puts[name] = []byte(text); w.muteGateway {
		w.puts[name] = nil
	}
}

func (c scenario) start(t *testing.T) *fixture {
	t.Helper()
	w := newFixture(t, c.program)
	a := assignment()
	if c.step != nil {
		c.step(&a)
	}
	if c.setup != nil {
		c.setup(w)
	}
	w.set = []wire.Assignment{a}
	if c.during != nil {
		w.programs.Go("during", func(contextT) { c.during(w) })
	}
	return w
}

func TestPaths(t *testing.T) {
	t.Parallel()
	for _, c := range scenarios {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := c.start(t)
				if w.runAgent() {
					t.Fatal("the agent died")
				}
				if took := time.Since(w.began); took > c.within {
					t.Errorf("took %s of %s", took, c.within)
				}
				c.check(t, w)
			})
		})
	}
}

// check compares the coordinator's reports and the bucket's contents with the scenario's expectations.
func (c scenario) check(t *testing.T, w *fixture) {
	t.Helper()
	w.checkClean()
	phase := wire.PhaseFinal
	if c.want.State == ci.AttemptRejected {
		phase = wire.PhaseRejected
	}
	r := w.final(phase)
	want := c.want
	if phase == wire.PhaseRejected {
		want.State = 0
	}
	got := Outcome{State: r.Outcome, Reason: r.Reason, Exited: r.Exited, ExitCode: r.ExitCode}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (message %q)", diff, r.Message)
	}
	status := w.status(t)
	if status.State != c.want.State.String() || status.Reason != c.want.Reason || status.Attempt != r.Attempt || status.Fence != r.Fence {
		t.Errorf("status.json %+v", status)
	}
	if phase == wire.PhaseFinal {
		early := w.final(wire.PhaseExited)
		if early.Outcome != r.Outcome {
			t.Errorf("exited says %v, final %v", early.Outcome, r.Outcome)
		}
		if status.Log.Manifest() != r.Log {
			t.Errorf("log of status.json %+v, of the report %+v", status.Log, r.Log)
		}
	}
	if log := w.log(t); !strings.Contains(log, c.text) {
		t.Errorf("the log does not say %q:\n%s", c.text, log)
	}
	if w.passed != nil && *w.passed != (c.want.State == ci.AttemptSucceeded) {
		t.Errorf("caches are told passed=%v", *w.passed)
	}
}

func (w *fixture) object(t *testing.T, key string) []byte {
	t.Helper()
	r, err := w.bucket.Get(t.Context(), key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	var buf bytes.Buffer
	if _, err := buf.ReadFrom(r); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

func (w *fixture) status(t *testing.T) logpath.Status {
	t.Helper()
	p, err := logpath.Parse(assignment().LogPath)
	if err != nil {
		t.Fatal(err)
	}
	var s logpath.Status
	if err := json.Unmarshal(w.object(t, p.Status()), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEverythingTravels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			if got := p.spec.WorkDir; got != p.env("SLIPWAY_WORKSPACE") {
				p.print("work dir %s", got)
			}
			if err := os.WriteFile(filepath.Join(p.spec.WorkDir, "out.txt"), []byte("made"), 0o600); err != nil {
				p.print("%v", err)
			}
			p.report("report.json", `{"state":"running","progress":0.5,"message":"half","outputs":{"digest":"x"}}`)
			p.sleep(5 * time.Second)
			p.report("outputs", "digest=old\nsize=3\n")
			p.end(runtime.Exit{})
		})
		a := assignment()
		a.Step.Artifacts = []ci.ArtifactSpec{{Paths: []string{"out.txt"}}, {When: "failed", Paths: []string{"gone"}}}
		w.set = []wire.Assignment{a}
		w.programs.Go("watch", func(contextT) {
			time.Sleep(3 * time.Second)
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			want := []wire.Progress{{Attempt: "01attempt", Fence: 7, State: ci.AttemptRunning, StartedAt: w.began, Progress: 0.5, Note: "half", ImageDigest: "img@sha256:1"}}
			if diff := cmp.Diff(want, sup.Progress()); diff != "" {
				t.Error(diff)
			}
			var s logpath.State
			if err := json.Unmarshal(w.object(t, "c/t/pay/r/01run/unit/1-7/state.json"), &s); err != nil || s.Progress != 0.5 || s.State != "running" {
				t.Errorf("live state %+v, %v", s, err)
			}
		})
		w.runAgent()
		w.checkClean()
		r := w.final(wire.PhaseFinal)
		if diff := cmp.Diff(map[string]string{"digest": "x", "size": "3"}, w.final(wire.PhaseExited).Outputs); diff != "" || r.Outputs != nil {
			t.Errorf("%s; said again: %v", diff, r.Outputs)
		}
		if len(r.Artifacts) != 1 || r.Artifacts[0].Path != "out.txt" || len(w.status(t).Artifacts) != 1 {
			t.Errorf("artifacts %+v", r.Artifacts)
		}
		if string(w.object(t, "c/t/pay/r/01run/unit/1-7/artifacts/out.txt")) != "made" {
			t.Error("the artifact is another")
		}
		if len(w.final(wire.PhaseExited).Artifacts) != 0 {
			t.Error("the exit waited for artifacts")
		}
	})
}
