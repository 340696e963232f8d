//go:build e2e && compat

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// keptRuns is retention.max_runs. It exceeds the number of runs that finish during the
// upgrade, so that the newest runs of the release stay in the replicated state.
const keptRuns = 30

// buildWorkflow uses most of what a process step can store.
func buildWorkflow(agent string) string {
	return fmt.Sprintf(`name: build
timeout: 5m
params: { who: { type: string, default: world } }
env: { WHO: "${{ params.who }}" }
defaults: { executor: process, tags: { host: %s }, cancel: { grace: 2s } }
steps:
- id: build
  run: |
    seq 500; echo warning >&2
    mkdir -p out; echo "app for $WHO" >out/app
    echo version=1.2 >>"$SLIPWAY_REPORT_DIR/outputs"
  outputs: [version]
  artifacts: [{ paths: [out/app], expire: 30d }]
  cache: [{ path: deps, key: deps }]
- { id: lint, needs: [], run: exit 42, soft_fail: { exit_codes: [42] } }
- { id: never, if: params.who == "nobody", run: exit 1 }
- { id: test, run: 'test "$STEP_BUILD_VERSION" = 1.2', on_disconnect: stop, retry: [{ exit_codes: [75], limit: 1 }] }
finally:
- { id: report, run: echo $RUN_STATE }
`, agent)
}

const failingWorkflow = "name: failing\n" + head + `steps: [{ id: check, tags: { host: h1 }, run: 'echo checking; test "$OK" = yes' }]`

// releaseData is what the release stored, as its own CLI printed it.
type releaseData struct {
	answers          []answer
	passed           string   // a run submitted with the idempotency key "once"
	failed           []string // an archived run and one in the state
	member, revoked  string   // API tokens of the tenant shop
	ownRun, otherRun string   // a run of that tenant, and one of another
}

// answer is a read-only command with its output.
type answer struct {
	args []string
	out  string
}

// populate stores data with the release: in the archive, in a Raft snapshot on each
// coordinator's disk, and in the log after that snapshot.
func (u *upgrade) populate() *releaseData {
	u.t.Helper()
	f := u.cli(u.release, u.c.seats[0])
	d := &releaseData{}
	archived := f.passes(buildWorkflow("h1"))
	d.failed = append(d.failed, f.run(failingWorkflow).ID)
	var filler *runJSON
	for range keptRuns {
		filler = f.submit(on("h2", "true"))
	}
	f.wait(filler.ID)
	// A new leader applies the retention policy immediately.
	u.lead(without(u.c.seats, u.healthy())[0])
	for _, id := range []string{archived.ID, d.failed[0]} {
		f.eventually("run "+id+" is archived", func() bool { // only its full id finds it then
			return f.do("runs", "show", id[1:]).code == 5
		})
	}

	f.must("tenant", "create", "shop", "--max-queued", "500", "--grant", "docker_raw")
	f.must("pool", "create", "shop-hosts", "--tenant", "shop")
	f.must("agent", "token", "create", "--pool", "shop-hosts", "--uses", "3", "--tag", "disk=nvme")
	token := func(user string) string {
		return strings.TrimSpace(f.must("token", "create", "--user", user, "--tenant", "shop", "--ttl", "24h", "--quiet").stdout)
	}
	d.member = token("ada")
	d.passed = f.passes(buildWorkflow("h2"), "--idempotency-key", "once").ID

	// Restoring is the quickest way to make Raft write a snapshot.
	saved := filepath.Join(u.c.home, "early.snapshot")
	f.must("cluster", "snapshot", "save", saved)
	f.must("cluster", "snapshot", "restore", saved, "--yes")
	u.healthy()

	d.revoked = token("bob")
	var list struct{ Tokens []struct{ ID, User string } }
	f.must("token", "ls", "-o", "json").decode(u.t, &list)
	for _, t := range list.Tokens {
		if t.User == "bob" {
			f.must("token", "revoke", t.ID)
		}
	}
	d.failed = append(d.failed, f.run(failingWorkflow).ID)
	shop := *f
	shop.token = d.member
	d.ownRun, d.otherRun = shop.passes(buildWorkflow("h1")).ID, d.passed

	record := func(args ...string) { d.answers = append(d.answers, answer{args, f.must(args...).stdout}) }
	for _, noun := range [][]string{{"token"}, {"tenant"}, {"pool"}, {"agent", "token"}} {
		record(append(noun, "ls", "-o", "json")...)
	}
	record("runs", "ls", "--workflow", "failing", "-o", "json")
	for _, id := range []string{archived.ID, d.passed} {
		record("runs", "show", id, "-o", "json")
		record("step", "show", id+"/lint", "-o", "json")
		record("logs", id+"/build", "--raw")
		record("artifact", "ls", id, "-o", "json")
		record("artifact", "get", id, "out/app", "--to", "-")
		record("audit", "ls", "--run", id, "-o", "json")
		record("events", "--run", id, "-o", "jsonl")
	}
	record("runs", "show", d.ownRun, "--tenant", "shop", "-o", "json")
	return d
}

// verifyJoinTokensExpired checks the one answer that a restore into a new cluster changes,
// and removes it from the recorded ones: the join tokens are still listed, but expired.
func (d *releaseData) verifyJoinTokensExpired(f *fleet) {
	f.t.Helper()
	type joinToken struct {
		ID      string
		Expired bool
	}
	var before, after struct {
		Tokens []joinToken `json:"join_tokens"`
	}
	i := slices.IndexFunc(d.answers, func(a answer) bool { return a.args[0] == "agent" })
	if err := json.Unmarshal([]byte(d.answers[i].out), &before); err != nil || len(before.Tokens) == 0 {
		f.t.Fatalf("the release listed no join tokens: %v", err)
	}
	f.must(d.answers[i].args...).decode(f.t, &after)
	for _, token := range before.Tokens {
		if !slices.Contains(after.Tokens, joinToken{token.ID, true}) {
			f.t.Errorf("join token %s is not listed as expired: %+v", token.ID, after.Tokens)
		}
	}
	d.answers = slices.Delete(d.answers, i, i+1)
}

// verify checks that a coordinator gives both CLIs the answers that the release gave.
func (d *releaseData) verify(u *upgrade, s *seat) {
	u.t.Helper()
	for _, bin := range []string{u.release, u.current} {
		f := u.cli(bin, s)
		for _, a := range d.answers {
			if lost := lostOutput(a.out, f.must(a.args...).stdout); lost != "" {
				u.t.Errorf("%s %s: %s", bin, strings.Join(a.args, " "), lost)
			}
		}
		if again := f.submit(buildWorkflow("h2"), "--idempotency-key", "once"); again.ID != d.passed {
			u.t.Errorf("the idempotency key of run %s created run %s", d.passed, again.ID)
		}
		f.token = d.member
		f.must("runs", "show", d.ownRun)
		f.code(5, nil, "runs", "show", d.otherRun)
		f.token = d.revoked
		f.code(6, nil, "runs", "ls")
	}
}

// retry reruns the runs that failed under the release.
func (d *releaseData) retry(f *fleet) {
	f.t.Helper()
	for _, id := range d.failed {
		f.must("runs", "retry", id, "--env", "OK=yes")
		r := f.wait(id)
		r.ends(f.t, 0, "check=passed")
		if first := f.rawLog(id + "/check#1"); r.tries() != "check=2" || first != "checking\n" {
			f.t.Errorf("run %s has the attempts %s, and the first one's log is %q", id, r.tries(), first)
		}
	}
}

// lostOutput describes what now lacks of the output was, or returns "". JSON output may
// gain fields and list elements, and JSON Lines may gain fields; other output must be identical.
func lostOutput(was, now string) string {
	var a, b any
	if json.Unmarshal([]byte(was), &a) == nil && json.Unmarshal([]byte(now), &b) == nil {
		return lostValue("", a, b)
	}
	before, after := jsonLines(was), jsonLines(now)
	if len(before) > 0 && len(before) == len(after) {
		return lostValue("", before, after)
	}
	if was != now {
		return fmt.Sprintf("the output was %.300q and is %.300q", was, now)
	}
	return ""
}

// jsonLines returns nil unless each line is a JSON object.
func jsonLines(text string) (objects []any) {
	for line := range strings.Lines(text) {
		var object map[string]any
		if json.Unmarshal([]byte(line), &object) != nil {
			return nil
		}
		objects = append(objects, object)
	}
	return objects
}

func lostValue(path string, was, now any) string {
	switch was := was.(type) {
	case map[string]any:
		now, ok := now.(map[string]any)
		if !ok {
			return path + " is no longer an object"
		}
		for _, key := range slices.Sorted(maps.Keys(was)) {
			value, ok := now[key]
			if !ok {
				return path + "." + key + " is gone"
			}
			if key == "hint" || key == "remedy" { // advice for people, which each version writes itself
				continue
			}
			if _, text := value.(string); text && path == "" && key == "version" { // the token of a long poll
				continue
			}
			if lost := lostValue(path+"."+key, was[key], value); lost != "" {
				return lost
			}
		}
	case []any:
		rest, _ := now.([]any)
		for i, item := range was {
			here := fmt.Sprintf("%s[%d]", path, i)
			at := slices.IndexFunc(rest, func(v any) bool { return lostValue(here, item, v) == "" })
			switch {
			case len(rest) == 0:
				return here + " is gone"
			case at < 0:
				return lostValue(here, item, rest[0])
			}
			rest = rest[at+1:]
		}
	default:
		if was != now {
			return fmt.Sprintf("%s was %v and is %v", path, was, now)
		}
	}
	return ""
}

// TestE2ECompatComparison checks that the comparison notices lost data.
//
//test:suite e2e compat
func TestE2ECompatComparison(t *testing.T) {
	t.Parallel()
	const was = `{"id": "a", "steps": [{"n": 1}, {"n": 2}]}`
	for now, want := range map[string]string{
		`{"id": "a", "new": 1, "steps": [{"n": 0}, {"n": 1, "new": 1}, {"n": 2}]}`: "",
		`{"id": "b", "steps": [{"n": 1}, {"n": 2}]}`:                               ".id was a and is b",
		`{"steps": [{"n": 1}, {"n": 2}]}`:                                          ".id is gone",
		`{"id": "a", "steps": [{"n": 2}, {"n": 1}]}`:                               ".steps[1] is gone",
		`{"id": "a", "steps": [{"n": 1}, {"n": "3"}]}`:                             ".steps[1].n was 2 and is 3",
	} {
		if got := lostOutput(was, now); got != want {
			t.Errorf("%s: got %q, want %q", now, got, want)
		}
	}
	if lostOutput("1\n2\n", "1\n") == "" {
		t.Error("a shortened log went unnoticed")
	}
	const lines = `{"n": 1}` + "\n" + `{"n": 2}`
	for name, test := range map[string]struct {
		now  string
		lost bool
	}{
		"a new field":     {`{"n": 1, "new": 1}` + "\n" + `{"n": 2}`, false},
		"a changed value": {`{"n": 1}` + "\n" + `{"n": 3}`, true},
		"a missing line":  {`{"n": 1}`, true},
		"a repeated line": {lines + "\n" + `{"n": 2}`, true},
	} {
		got := lostOutput(lines, test.now)
		if (got != "") != test.lost {
			t.Errorf("JSON Lines with %s: got %q", name, got)
		}
	}
}
