package reuse

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const header = "name: ci\ntimeout: 1h\nskip_if_passed: true\ndefaults: { image: go }\n"

const oneStep = header + "steps: [{ id: test, run: test, sources: [a] }]"

const pipeline = header + `
params: { suite: { default: fast } }
steps:
  - { id: build, run: build 0, sources: [a], artifacts: [{ paths: [out] }] }
  - { id: plan, needs: [], run: plan, sources: [b], env: { REGION: "${{ vars.REGION }}" }, outputs: { seen: seen } }
  - { id: unit, needs: [], inputs: [build], run: unit, sources: [c], services: [{ id: db, image: db }] }
  - { id: deep, needs: [plan], run: deep, sources: [c], shards: 2 }
  - { id: lint, needs: [], run: lint }
  - { id: branch, needs: [], run: echo $SLIPWAY_REF, sources: [c] }
  - { id: private, needs: [], run: private, sources: [c], secrets: [TOKEN] }
`

// TestResultsEqualThoseWithoutCache draws from few values, so that inputs often return to earlier ones.
func TestResultsEqualThoseWithoutCache(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	inWorld(t, pipeline, func(w *world) {
		value := func() string { return fmt.Sprint(rnd.IntN(2)) }
		path := func() string { return []string{"a/x", "b/x", "c/x", "c/y", "ab/x"}[rnd.IntN(5)] }
		changes := []func(){
			func() { w.files[path()] = value() },
			func() { delete(w.files, path()) },
			func() { w.vars["REGION"] = value() },
			func() { w.params["suite"] = value() },
			func() { w.setSecret(value()) },
			func() { w.images["go"] = "sha256:" + value() },
			func() { w.images["db"] = "sha256:" + value() },
			func() { w.yaml = strings.Replace(pipeline, "build 0", "build "+value(), 1) },
			func() { w.stop(); w.lead() },
		}
		callers := []runOption{
			trusted(ci.TrustProtected, "refs/heads/main"), trusted(ci.TrustMember, "refs/heads/topic"),
			trusted(ci.TrustUntrusted, "refs/pull/1/head"), trusted(ci.TrustUntrusted, "refs/pull/2/head"),
		}
		w.vars["REGION"] = "eu"
		w.params["suite"] = "fast"
		w.setSecret("first")
		hits := 0
		for range 40 {
			changes[rnd.IntN(len(changes))]()
			caller := callers[rnd.IntN(len(callers))]
			got, want := w.run(caller), w.run(caller, noCache)
			for i, s := range got.Steps {
				judge := want.Steps[i]
				if s.State != judge.State || !maps.Equal(s.Outputs, judge.Outputs) || !slices.Equal(s.Last().Artifacts, judge.Last().Artifacts) {
					t.Fatalf("step %s is %s with %v from %+v; without the cache, it is %s with %v", s.ID, s.State, s.Outputs, s.ReusedFrom(), judge.State, judge.Outputs)
				}
				if judge.ReusedFrom() != nil {
					t.Fatalf("step %s has reused a result despite --no-cache", s.ID)
				}
				if s.ReusedFrom() == nil {
					continue
				}
				hits++
				from := w.view().Run(s.ReusedFrom().Run)
				allowed := from.Trust == ci.TrustProtected || from.Source.Ref == got.Source.Ref ||
					(from.Trust == ci.TrustMember && got.Trust == ci.TrustUntrusted)
				if !allowed {
					t.Fatalf("%s has supplied step %s of %s", from.Source.Ref, s.ID, got.Source.Ref)
				}
			}
		}
		if hits == 0 {
			t.Error("no result was reused")
		}
	})
}

func TestMissNamesTheInput(t *testing.T) {
	t.Parallel()
	inWorld(t, pipeline, func(w *world) {
		w.vars["REGION"] = "eu"
		w.params["suite"] = "fast"
		w.setSecret("first")
		first := w.run()
		w.wantMiss(first, "build", "no earlier result")
		second := w.run()
		for _, s := range second.Steps {
			w.wantHit(second, s.ID, first)
		}
		if got := second.TimeSaved(); got != 80*time.Second {
			t.Errorf("the run has saved %s", got)
		}
		for _, c := range []struct {
			change    func()
			step, why string
		}{
			{func() { w.files["a/main"] = "2" }, "build", "file a/main has changed"},
			{func() { w.files["a/\x1b"] = "1" }, "build", `file "a/\x1b" is new`},
			{func() { delete(w.files, "a/main") }, "unit", "the input from step build has changed"},
			{func() { w.vars["REGION"] = "us" }, "plan", "variable REGION has changed"},
			{func() { w.vars["REGION"] = "ap" }, "deep-1", "variable STEP_PLAN_SEEN has changed"},
			{func() { w.params["suite"] = "full" }, "lint", "variable PARAM_SUITE has changed"},
			{func() { w.setSecret("second") }, "private", "secret TOKEN has changed"},
			{func() { w.images["db"] = "sha256:3" }, "unit", "the image of service db has changed"},
			{func() { w.images["go"] = "sha256:4" }, "lint", "the image has changed"},
			{func() { w.yaml = strings.Replace(w.yaml, "run: lint", "run: vet", 1) }, "lint", "the key run has changed"},
		} {
			c.change()
			w.wantMiss(w.run(), c.step, c.why)
		}
		w.wantMiss(w.run(trusted(ci.TrustMember, "refs/heads/topic")), "branch", "variable SLIPWAY_REF has changed")
		w.wantMiss(w.run(trusted(ci.TrustProtected, "refs/heads/main")), "lint", "a protected run reuses only protected results")
		w.wantMiss(w.run(func(r *ci.Run) { r.Trigger.Repo = "other" }), "lint", "no earlier result")
		w.wantMiss(w.run(func(r *ci.Run) { r.Trigger = nil }), "lint", "no earlier result")
	})
}

func TestMissInALargeTreeNamesTheDirectory(t *testing.T) {
	t.Parallel()
	inWorld(t, oneStep, func(w *world) {
		for i := range maxOutlined + 1 {
			w.files[fmt.Sprintf("a/%d/%d", i%10, i)] = "1"
		}
		w.run()
		w.files["a/7/7"] = "2"
		w.wantMiss(w.run(), "test", "directory a/7 has changed")
	})
}

func TestFailureHidesAnEarlierPass(t *testing.T) {
	t.Parallel()
	inWorld(t, oneStep, func(w *world) {
		main := w.run(trusted(ci.TrustProtected, "refs/heads/main"))
		reused := w.run()
		w.wantHit(reused, "test", main)
		w.fails["test"] = true
		w.must(&state.RetryRun{Run: reused.ID, Mode: state.RetrySteps, Steps: []string{"test"}})
		w.wantMiss(w.finish(reused.ID), "test", "a retry always executes")
		w.fails["test"] = false
		again := w.run()
		w.wantMiss(again, "test", "failed with the same inputs")
		w.wantHit(w.run(), "test", again)
		// The branch's pass does not restore the protected result.
		w.wantMiss(w.run(trusted(ci.TrustProtected, "refs/heads/main")), "test", "failed with the same inputs")
	})
}

func TestWhichFailuresInvalidateAPass(t *testing.T) {
	t.Parallel()
	main := trusted(ci.TrustProtected, "refs/heads/main")
	branch := trusted(ci.TrustMember, "refs/heads/topic")
	fork := trusted(ci.TrustUntrusted, ci.PullRef(1))
	const withLFS = header + `steps: [{ id: test, run: x, checkout: { lfs: true } }]`
	for name, tt := range map[string]struct {
		workflow      string
		passes, fails runOption
		invalidates   bool
	}{
		"a branch for main":          {oneStep, main, branch, true},
		"main for a branch":          {oneStep, branch, main, true},
		"a branch for a fork":        {oneStep, fork, branch, true},
		"main for a branch with LFS": {withLFS, branch, main, true},
		"main for a fork with LFS":   {withLFS, fork, main, true},
		"a fork for itself":          {oneStep, fork, fork, true},
		"a fork for main":            {oneStep, main, fork, false},
		"a fork for a branch":        {oneStep, branch, fork, false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, tt.workflow, func(w *world) {
				passed := w.run(tt.passes)
				w.fails["test"] = true
				w.run(tt.fails, noCache)
				w.fails["test"] = false
				if tt.invalidates {
					passed = w.run(tt.passes)
					w.wantMiss(passed, "test", "failed with the same inputs")
				}
				w.wantHit(w.run(tt.passes), "test", passed)
			})
		})
	}
}

func TestFreeTextOfAMemberSuppliesNoProtectedRun(t *testing.T) {
	t.Parallel()
	inWorld(t, oneStep, func(w *world) {
		main := trusted(ci.TrustProtected, "refs/heads/main")
		w.run(main, func(r *ci.Run) { r.Manual = []ci.ManualInput{{Kind: ci.InputParams, FreeText: true}} })
		w.wantMiss(w.run(main), "test", "only protected results")
	})
}

func TestVerificationAlwaysExecutes(t *testing.T) {
	t.Parallel()
	inWorld(t, oneStep, func(w *world) {
		verifies := func(r *ci.Run) { r.Target = &ci.Target{Environment: "beta", Service: "api"} }
		w.run(verifies)
		w.wantMiss(w.run(), "test", "no earlier result")
		w.wantMiss(w.run(verifies), "test", "verifies a service")
	})
}

func TestProcessAlwaysExecutes(t *testing.T) {
	t.Parallel()
	inWorld(t, header+`steps: [{ id: test, run: x, executor: "${{ 'process' }}" }]`, func(w *world) {
		w.run()
		w.wantMiss(w.run(), "test", "host access")
	})
}

func TestMissingArtifactIsAMiss(t *testing.T) {
	t.Parallel()
	inWorld(t, header+"steps: [{ id: build, run: x, artifacts: [{ paths: [out], expire: 1h }] }]", func(w *world) {
		first := w.run()
		w.wantHit(w.run(), "build", first)
		w.advance(time.Hour)
		second := w.run()
		w.wantMiss(second, "build", "artifact out of run "+string(first.ID)+" has expired")
		err := w.bucket.Delete(t.Context(), logpath.Of(root, second, "build", second.Steps[0].Last()).Artifact("out"))
		if err != nil {
			t.Fatal(err)
		}
		w.wantMiss(w.run(), "build", "no longer in the bucket")
	})
}

func TestShardsAreReusedTogether(t *testing.T) {
	t.Parallel()
	inWorld(t, header+"steps: [{ id: test, run: x, shards: 2, matrix: { axes: { db: [pg, my] }, max_parallel: 1 } }]", func(w *world) {
		w.fails["test-pg-1"] = true
		first := w.run()
		clear(w.fails)
		second := w.run()
		w.wantMiss(second, "test-pg-0", "failed with the same inputs")
		w.wantHit(second, "test-my-0", first)
		w.wantHit(second, "test-my-1", first)
		w.wantMiss(w.run(func(r *ci.Run) { r.Skip = []string{"test-my-1"} }), "test-my-0", "another is skipped")
		last := w.run()
		w.wantMiss(last, "test-my-1", "from different runs")
		w.wantHit(last, "test-pg-1", second)
	})
}

func TestFirstStepWithASnapshotExecutes(t *testing.T) {
	t.Parallel()
	const steps = `steps:
- { id: install, run: x, cache: &deps { path: deps, key: k, mode: snapshot } }
- { id: lint, run: x, cache: *deps }
- { id: test, run: x, cache: *deps }`
	inWorld(t, header+steps, func(w *world) {
		first, second := w.run(), w.run()
		w.wantMiss(second, "install", "step lint starts with the files that it leaves in the cache deps")
		w.wantHit(second, "lint", first)
		w.wantHit(second, "test", first)
	})
}

func TestReusedShardsKeepTheirPlan(t *testing.T) {
	t.Parallel()
	inWorld(t, header+"steps: [{ id: test, run: x, shards: 2 }]", func(w *world) {
		w.during = func(r *ci.Run, step string) {
			w.must(&state.SplitTests{Run: r.ID, Step: step, Attempt: r.Step(step).Last().ID, Split: ci.TestSplit{Digest: string(r.ID)}})
		}
		first, second := w.run(), w.run()
		w.wantHit(second, "test-1", first)
		w.must(&state.RetryRun{Run: second.ID, Mode: state.RetrySteps, Steps: []string{"test-1"}})
		split, _ := state.SplitOf(w.finish(second.ID), "test-1")
		if split.Digest != string(first.ID) {
			w.t.Errorf("the retry has the plan of %s", split.Digest)
		}
	})
}

func TestInputThatChangesDuringTheStep(t *testing.T) {
	t.Parallel()
	inWorld(t, header+"steps: [{ id: test, run: x, secrets: [TOKEN] }]", func(w *world) {
		w.setSecret("old")
		w.during = func(*ci.Run, string) {
			w.setSecret("new")
			w.images["go"] = "sha256:9"
		}
		w.run()
		w.during = nil
		w.wantMiss(w.run(), "test", "secret TOKEN has changed, the image has changed")
	})
}

func TestResultIsNotSavedAfterARetryOfItsInput(t *testing.T) {
	t.Parallel()
	steps := `steps: [{ id: plan, run: x, outputs: { seen: seen } }, { id: between, needs: [plan], run: x }, { id: test, needs: [between], run: x }]`
	inWorld(t, header+steps, func(w *world) {
		w.during = func(r *ci.Run, step string) {
			if step != "test" {
				return
			}
			w.must(&state.RetryRun{Run: r.ID, Mode: state.RetrySteps, Steps: []string{"plan"}})
		}
		r := w.run()
		if got := r.Step("test").Reuse; !got.Saved || !strings.Contains(got.NotSaved, "retried") {
			w.t.Errorf("the step has %+v", got)
		}
	})
}

func TestOutageOfTheBucket(t *testing.T) {
	t.Parallel()
	inWorld(t, oneStep, func(w *world) {
		w.bucket.Down(true)
		first := w.run()
		w.wantMiss(first, "test", "the S3 bucket is unavailable")
		w.stop()
		w.bucket.Down(false)
		w.lead()
		w.wantHit(w.run(), "test", first)
	})
}

func TestCopiedEntryIsIgnored(t *testing.T) {
	t.Parallel()
	inWorld(t, oneStep, func(w *world) {
		w.run()
		for _, key := range w.bucket.Keys() {
			object, err := w.bucket.Get(t.Context(), key, 0, -1)
			if err != nil {
				t.Fatal(err)
			}
			data, err := io.ReadAll(object)
			if err != nil {
				t.Fatal(err)
			}
			w.put(strings.Replace(key, "/member-", "/protected-", 1), data)
		}
		w.wantMiss(w.run(trusted(ci.TrustProtected, "refs/heads/main")), "test", "only protected results")
	})
}

func TestSelectFiles(t *testing.T) {
	t.Parallel()
	all := []File{
		{Path: ".gitattributes"},
		{Path: ".gitmodules"},
		{Path: "a/x"},
		{Path: "a/x.md"},
		{Path: "ab/.gitattributes"},
		{Path: "ab/x"},
		{Path: "vendor/lib", Submodule: true},
	}
	for name, c := range map[string]struct {
		sources    ci.Filter
		submodules bool
		want       string
	}{
		"a directory":                {ci.Filter{"a"}, false, ".gitattributes a/x a/x.md"},
		"an exclusion":               {ci.Filter{"a", "!**/*.md"}, false, ".gitattributes a/x"},
		"nested attributes":          {ci.Filter{"ab/x"}, false, ".gitattributes ab/.gitattributes ab/x"},
		"inside a submodule":         {ci.Filter{"vendor/lib/src"}, true, ".gitattributes .gitmodules vendor/lib"},
		"a wildcard and a submodule": {ci.Filter{"**/*.c"}, true, ".gitattributes .gitmodules vendor/lib"},
		"beside a submodule":         {ci.Filter{"a/x"}, true, ".gitattributes .gitmodules a/x"},
	} {
		var got []string
		for _, f := range selectFiles(all, &ci.Step{Sources: c.sources, Checkout: ci.Checkout{Submodules: c.submodules}}) {
			got = append(got, f.Path)
		}
		slices.Sort(got)
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func TestOptionalSecretSeparatesResults(t *testing.T) {
	t.Parallel()
	inWorld(t, header+"steps: [{ id: test, run: test, secrets: [{ name: TOKEN, optional: true }] }]", func(w *world) {
		main := trusted(ci.TrustProtected, "refs/heads/main")
		without := w.run(main)
		w.wantHit(w.run(main), "test", without)
		w.setSecret("value")
		with := w.run(main)
		w.wantMiss(with, "test", "TOKEN")
		w.wantHit(w.run(main), "test", with)
		w.wantHit(w.run(trusted(ci.TrustUntrusted, "refs/pull/1/head")), "test", without)
	})
}
