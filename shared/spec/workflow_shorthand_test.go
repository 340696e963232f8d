package spec

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const preamble = "timeout: 1h\ndefaults: { image: 'a:1' }\n"

// oneStep returns a workflow whose only step has the given flow-style keys.
func oneStep(keys string) string { return preamble + "steps:\n  - { " + keys + " }\n" }

// refused checks that src has an error whose rendering contains want.
func refused(t *testing.T, src string, opt Options, want string) {
	t.Helper()
	if w, problems := Parse([]byte(src), opt); w != nil || !strings.Contains(problems.Errors().Error(), want) {
		t.Errorf("%.300s\nwant an error with %q, got:\n%.1500s", src, want, problems.Error())
	}
}

func TestShorthandEqualsLongForm(t *testing.T) {
	t.Parallel()
	for short, long := range map[string]string{
		`run: [make, [make test, true]]`:                 `run: "make\nmake test\ntrue"`,
		`env: [A=1.20, B=x=y, C=, {D: d}]`:               `env: {A: "1.20", B: x=y, C: "", D: d}`,
		`artifacts: dist/app`:                            `artifacts: [{paths: [dist/app]}]`,
		`artifacts: [a, b, {paths: c, when: always}, d]`: `artifacts: [{paths: [a, b]}, {paths: [c], when: always}, {paths: [d]}]`,
		`artifacts: {paths: a}`:                          `artifacts: [{paths: [a]}]`,
		`cache: {path: a, key: k}`:                       `cache: [{path: a, key: k}]`,
		`retry: "0", shards: "2"`:                        `retry: [], shards: 2`,
		`retry: 0`:                                       `retry: []`,
		`retry: false`:                                   `retry: []`,
		`retry: {exit_codes: 3}`:                         `retry: [{exit_codes: [3]}]`,
		`retry: 3`: `retry: [{on: [agent_lost, agent_shutdown]}, {on: [infra, docker_restarted, self_fenced]},
		 {on: [exit_code, oom, timeout, no_report, reported_failure], limit: 3}]`,
		`resources: {memory: 512m, disk: 2gb}`:      `resources: {memory: 512M, disk: 2GB}`,
		`resources: {memory: 4gi, disk: 2 gib}`:     `resources: {memory: 4Gi, disk: 2Gi}`,
		`timeout: 30 minutes, queue_timeout: 1 Day`: `timeout: 30m, queue_timeout: 24h`,
		`timeout: 1 hour 30 min`:                    `timeout: 90m`,
		`timeout: 1d 2h 90seconds`:                  `timeout: 26h90s`,
	} {
		if d := cmp.Diff(parse(t, oneStep(long)), parse(t, oneStep(short))); d != "" {
			t.Errorf("%s (-long +short):\n%s", short, d)
		}
	}
}

func TestAmbiguousShorthandIsRefused(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`timeout: 30`:                    "give it a unit",
		`timeout: 1M`:                    "not a duration",
		`timeout: 1 month`:               "not a duration",
		`timeout: 1 30 min`:              "not a duration",
		`retry: true`:                    "as in retry: 2",
		`retry: 21`:                      "from 0 to 20",
		`env: [HOME]`:                    "must be NAME=VALUE",
		`env: [A=1, A=2]`:                "already set",
		`env: ["A=${{ params.no }}"]`:    "no parameters",
		`run: [echo a: b]`:               "quote a command",
		`run: []`:                        "run is empty",
		`run: [a, "b ${{ run.sha }}"]`:   "use $SLIPWAY_SHA",
		`artifacts: [/etc/passwd]`:       "must be relative",
		`cache: [node_modules]`:          "key: NAME",
		`cache: {path: "~", key: k}`:     "a dedicated directory",
		`cache: {path: ~root/x, key: k}`: "cannot start with ~",
		`cache: {path: ~/../x, key: k}`:  "cannot contain ..",
		`x-note: 1`:                      "unknown key",
		`executor: process, run: x, cache: {path: ~/x, key: k}`: "cannot be mounted",
	} {
		refused(t, oneStep(keys), Options{}, want)
	}
}

func TestPastedTextNamesItsCause(t *testing.T) {
	t.Parallel()
	refused(t, "timeout:\u00a01h\nsteps: []", Options{}, "line 1 has a no-break space")
	refused(t, "steps:\n  -\u00a0run: x", Options{}, "line 2 has a no-break space")
	refused(t, "```yaml\nsteps: []\n```", Options{}, "Markdown code fence")
}

func TestExtensionKeysHoldAnchors(t *testing.T) {
	t.Parallel()
	s := parse(t, "x-npm: &npm { cache: { path: ~/.npm, key: npm } }\n"+oneStep("<<: *npm")).Steps[0]
	if s.Caches[0].Path != "~/.npm" || !s.Caches[0].InHome() {
		t.Errorf("caches %v", s.Caches)
	}
}
