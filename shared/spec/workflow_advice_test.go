package spec

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// oneWarning checks that problems are a single warning that contains want, or none if want is empty.
func oneWarning(t *testing.T, src string, problems Problems, want string) {
	t.Helper()
	for i := range problems {
		problems[i].Excerpt = ""
	}
	if got := problems.Error(); problems.failed() || len(problems) != min(len(want), 1) || !strings.Contains(got, want) {
		t.Errorf("%s\ngot:  %s\nwant: %s", src, got, want)
	}
}

func warns(t *testing.T, src, want string) {
	t.Helper()
	_, problems := Parse([]byte(preamble+src), Options{})
	oneWarning(t, src, problems, want)
}

const justAStep = "\nsteps: [{run: make}]"

func TestWarningsOfConditions(t *testing.T) {
	t.Parallel()
	const head = "on: {push: [main, 'release/*'], pull_request: }\n" +
		"params: {size: {options: [small, large], default: small}, go: {default: '1.9'}}\n" +
		"environments: [dev, prod]\nsteps:\n- {id: build, run: make, outputs: [n]}\n"
	for condition, want := range map[string]string{
		`steps.build.state == "success"`:                     `if: steps.build.state is never "success" here (did you mean passed?)`,
		`steps.build.state == "failed"`:                      "move it to finally",
		`"failed" != steps["build"].state`:                   "move it to finally",
		`steps.build.state in ["passed", "skiped"]`:          "did you mean skipped?",
		`run.state == "failed"`:                              "move the step to finally",
		`run.event == "workflow_dispatch"`:                   "did you mean dispatch?",
		`run.event not in ["pr"]`:                            "did you mean pull_request?",
		`ref.branch == "refs/heads/main"`:                    "use ref.full",
		`ref.tag startsWith "refs/tags/"`:                    "never starts with",
		`hasPrefix(ref.full, "v")`:                           "it starts with refs/",
		`ref.full == "main"`:                                 "it starts with refs/",
		`ref.branch == "release/*"`:                          "no wildcards",
		`ref.branch matches "/^release/"`:                    "without the slashes",
		`params.size == "lage"`:                              "did you mean large?",
		`environment.name == "production"`:                   "there is dev, prod",
		`ref.tag != nil`:                                     `write ref.tag != ""`,
		`(steps.build.outputs.n ?? "1") == "1"`:              "after ?? never applies",
		`params.go >= "1.10"`:                                "compared by character",
		`ref.branch == "a" && ref.branch == "b"`:             "is never true: no value",
		`ref.branch != "a" || ref.branch != "b"`:             "is always true",
		`run.event == "schedule"`:                            "never true for the events",
		`run.event == "push" && ref.tag != ""`:               "the event of a pushed tag is tag",
		`run.event == "push" && ref.branch == "master"`:      "never true for the events",
		`ref.tag matches "^v"`:                               "never true for the branches and tags",
		`run.event == "push" && ref.branch == "release/1"`:   "",
		`run.event == "push" && ref.name startsWith "rel"`:   "",
		`run.event == "dispatch" && ref.tag != ""`:           "",
		`run.event != "schedule"`:                            "",
		`run.event in ["push", "schedule"]`:                  "",
		`run.event == "promotion"`:                           "",
		`ref.branch == "any" || ref.tag != ""`:               "",
		`ref.full startsWith "refs/" && ref.full != ""`:      "",
		`ref.branch contains "/" && ref.name endsWith "-rc"`: "",
		`steps.build.state != "skipped"`:                     "",
		`int(split(params.go, ".")[1]) >= 10`:                "",
		`environment.name == "" && params.size != "small"`:   "",
	} {
		warns(t, head+"- run: make\n  if: '"+condition+"'", want)
	}
}

func TestWarningPointsAtTheValue(t *testing.T) {
	t.Parallel()
	_, problems := Parse([]byte("timeout: 1m\nsteps:\n- image: a:1\n  if: run.event == \"cron\""), Options{})
	oneWarning(t, "", problems, "workflow.yaml:4:20: warning:")
}

func TestWarningsOfExpressionsElsewhere(t *testing.T) {
	t.Parallel()
	for src, want := range map[string]string{
		`on: {push: [main]}` + "\n" + `steps: [{run: x, if: ref.branch == "master"}]`:                       "branches and tags under on",
		`on: {push: [main]}` + "\n" + `steps: [{run: x, if: ref.full startsWith "refs/tags/"}]`:             "branches and tags under on",
		`on: {tag: "v[0-9]+"}` + "\n" + `steps: [{run: x, if: ref.tag == "v12"}]`:                           "",
		`on: {push: , dispatch: false}` + "\n" + `steps: [{run: x, if: run.event == "dispatch"}]`:           "never true for the events",
		`steps: [{run: x, if: run.event == "push"}]`:                                                        "never true for the events",
		`steps: [{run: x, if: ref.branch == "main"}]`:                                                       "",
		`steps: [{run: x, env: {V: "${{ ref.tag ?? 'nightly' }}"}}]`:                                        "?? never applies",
		`finally: [{run: x, if: run.state == "failed"}]` + justAStep:                                        "",
		`finally: [{run: x, if: run.state == "failure"}]` + justAStep:                                       "did you mean failed?",
		`finally: [{run: x, if: steps.step-1.state == "running"}]` + justAStep:                              `is never "running"`,
		`notify: {slack: a, if: run.state == "failed" || run.fixed}` + justAStep:                            "times out",
		`notify: {slack: a, if: 'run.state in ["failed", "timed_out"]'}` + justAStep:                        "",
		`notify: {slack: a, if: run.state == "blocked"}` + justAStep:                                        "add the event",
		`notify: {slack: a, events: run.blocked, if: run.state == "blocked"}` + justAStep:                   "",
		`notify: {slack: a, events: step.failed, if: run.fixed}` + justAStep:                                "add run.finished",
		`steps: [{run: x, matrix: {py: ["3.9", "3.10"]}, if: matrix.py >= "3.10"}]`:                         "compared by character",
		`steps: [{run: x, matrix: {py: ["3.9", "3.10"]}, soft_fail: "${{ matrix.py > '3.10' }}"}]`:          "compared by character",
		`steps: [{run: x, matrix: {py: ["3.10", "3.11"]}, if: matrix.py >= "3.11"}]`:                        "",
		`steps: [{run: x, matrix: {host-os: [linux, mac]}, if: matrix.host-os == "linxu"}]`:                 "did you mean linux?",
		`steps: [{run: x, matrix: {os: [linux, mac]}, if: matrix.os == "linux" && ref.name == "main"}]`:     "",
		`steps: [{run: x, matrix: {n: [1, 2]}, if: matrix.n == 3}]`:                                         "is never 3",
		`steps: [{run: x, matrix: [{a: x}, {a: y, b: z}], if: matrix.b == ""}]`:                             "",
		`steps: [{run: x, cache: {path: c, key: "${{ hash('^go.sum') }}"}}]`:                                "regular expression",
		`steps: [{run: x, cache: {path: c, key: 'v1-{{ checksum "go.sum" }}'}}]`:                            "never changes",
		`steps: [{run: x, cache: {path: c, key: "v1-${{ hash('./go.sum') }}", restore: "v1-$BRANCH"}}]`:     "$BRANCH in a cache key",
		`steps: [{run: x, artifacts: "out/$MATRIX_OS/*"}]`:                                                  "has a variable",
		`steps: [{run: x, artifacts: ["./out//${{ run.id }}/", "!**.map"]}]`:                                "",
		`steps: [{run: x, artifacts: "!*.map"}]`:                                                            "only excludes",
		`steps: [{run: 'echo a=1 >> "$GITHUB_OUTPUT"'}]`:                                                    "$SLIPWAY_REPORT_DIR/outputs",
		`steps: [{run: [make, 'echo "::set-output name=a::1"']}]`:                                           "sets nothing",
		`steps: [{run: 'echo "::add-mask::$T"'}]`:                                                           "prints the value",
		`steps: [{run: 'make V=$TRAVIS_TAG'}]`:                                                              "$SLIPWAY_TAG",
		`steps: [{run: 'make V=$DRONE_COMMIT'}]`:                                                            "$SLIPWAY_SHA",
		`steps: [{run: 'make V=$BITBUCKET_BRANCH'}]`:                                                        "$SLIPWAY_BRANCH",
		`steps: [{run: 'echo ${GITHUB_SHA:-none} $GITHUB_TOKEN $CIRCLE_TAG', env: {CIRCLE_TAG: v1}}]`:       "",
		`steps: [{run: x, services: ["postgres:17"], env: {PGHOST: localhost}}]`:                            "use the host name postgres",
		`steps: [{run: "curl localhost:81", services: [{id: web, image: "w:1", ready: {tcp: 81}}]}]`:        "use the host name web",
		`env: {URL: "redis://127.0.0.1:6379"}` + "\n" + `steps: [{run: x, services: ["redis:8"]}]`:          "use the host name redis",
		`steps: [{run: "curl localhost:3000", services: ["redis:8"], env: {APP_URL: "http://localhost/"}}]`: "",
	} {
		warns(t, src, want)
	}
}

func TestServicePortsAreOnLocalhost(t *testing.T) {
	t.Parallel()
	const warning = "use the host name postgres"
	for name, c := range map[string]struct{ step, ports, want string }{
		"in a script":            {step: `run: "psql -h localhost:5432"`, ports: "5432"},
		"in a URL":               {step: `run: x, env: {URL: "postgres://127.0.0.1:5432"}`, ports: "5432"},
		"without a port":         {step: `run: x, env: {PGHOST: localhost}`, ports: "5432"},
		"with the port apart":    {step: `run: x, env: {PGHOST: localhost, PGPORT: "15432"}`, ports: `"15432:5432"`},
		"at another local port":  {step: `run: "psql -h localhost:5432"`, ports: `"15432:5432"`, want: warning},
		"only another is listed": {step: `run: "psql -h localhost:5432"`, ports: "8008", want: warning},
	} {
		t.Run(name, func(t *testing.T) {
			warns(t, `steps: [{`+c.step+`, services: [{image: "postgres:17", ports: [`+c.ports+`]}]}]`, c.want)
		})
	}
	t.Run("of another service", func(t *testing.T) {
		warns(t, `steps: [{run: "psql -h localhost:5432", services: ["postgres:17", {image: "pgbouncer:1", ports: ["5432:6432"]}]}]`, "")
	})
}

func TestBareBooleanIsACondition(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(preamble+`params: {p: {type: boolean, default: true}}
templates: {check: {params: {on: {type: boolean, default: true}}, step: {if: with.on, run: x}}}
steps:
- {matrix: {slow: [true, false]}, if: matrix.slow, run: x}
- {uses: check}
- {uses: check, with: {on: "${{ params.p }}"}}
- {matrix: [{slow: true}, {os: a}], if: "${{ matrix.slow }}", run: x}`), Options{})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	var got []string
	for _, s := range w.Steps {
		got = append(got, s.If)
	}
	if d := cmp.Diff([]string{"true", "false", "true", "( params.p )", "true", "false"}, got); d != "" {
		t.Error(d)
	}
	refused(t, oneStep("matrix: {os: [a]}, if: matrix.os, run: x"), Options{}, "the condition is text")
}

func TestWarningsOfFilters(t *testing.T) {
	t.Parallel()
	for on, want := range map[string]string{
		`push: ["^release-.*"]`:                             "regular expression",
		`push: [origin/main]`:                               "short names",
		`push: {paths: ['src\**']}`:                         "backslash",
		`push: {paths: ["!docs/**", "**"]}`:                 "!docs/** excludes nothing",
		`push: {paths: ["docs/api/**", "!docs/**"]}`:        "docs/api/** matches is excluded again",
		`push: {paths: ["**.md"], paths-ignore: ["**.md"]}`: "excluded again",
		`push: {paths: [README.md, src, "!*.md"]}`:          "README.md matches is excluded again",
		`push: {branches: [main], branches-ignore: ["*"]}`:  "excluded again",
		`push: {paths: ["!**"]}`:                            "paths excludes everything",
		`push: {tags-ignore: ["**"]}`:                       "tags excludes everything",
		`push: {branches-ignore: ["**"], tags: ["v*"]}`:     "",
		`push: {paths: ["!docs/**"]}`:                       "",
		`push: {paths: [src, "!src/*.md", "!*"]}`:           "",
		`push: {paths: ["**", "!docs/**", "docs/api/**"]}`:  "",
		`push: {paths: [./go.mod, /go.sum, ./, "My App/"]}`: "",
		`tag: ["v[0-9]+", "!v1", "!v[0-9]"]`:                "",
	} {
		warns(t, "on: {"+on+"}"+justAStep, want)
	}
}

func TestSpacesSeparateRefPatterns(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(preamble+`on: {push: {branches: "main !stage/prod stage/*", paths: "a b"}}`+justAStep), Options{})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	if d := cmp.Diff(&ci.RefTrigger{Names: ci.Filter{"main", "stage/*", "!stage/prod"}, Paths: ci.Filter{"a b"}}, w.On.Push); d != "" {
		t.Error(d)
	}
}

type fileList []string

func (l fileList) ListFiles() []string { return l }

func TestPathsThatMatchNoFile(t *testing.T) {
	t.Parallel()
	files := fileList{"go.mod", "src/cart/cart.go"}
	for keys, want := range map[string]string{
		`if_changed: ["scr/**"]`:                  "scr/** matches no file of the repository (did you mean src/**?)",
		`if_changed: [src/crat]`:                  "did you mean src/cart?",
		`if_changed: ["*.go"], matrix: [a, b]`:    "did you mean src/cart/*.go?",
		`if_changed: ["^src"]`:                    "regular expression",
		`if_changed: [src, "**.go", "!docs", ./]`: "",
	} {
		_, problems := Parse([]byte(oneStep("run: x, "+keys)), Options{Files: files})
		oneWarning(t, keys, problems, want)
	}
	src := []byte(preamble + "on: {pull_request: {paths: [go.sum]}}" + justAStep)
	_, problems := Parse(src, Options{Files: files})
	oneWarning(t, "known files", problems, "paths: go.sum matches no file")
	_, problems = Parse(src, Options{Files: fileList{}})
	oneWarning(t, "unknown files", problems, "")
}

func TestWarningOfSkippedGates(t *testing.T) {
	t.Parallel()
	const onMain = `if: ref.branch == "main"`
	for steps, want := range map[string]string{
		`{id: a, run: x, ` + onMain + `}, {id: deploy, run: x, needs: a}`:                            "add skip_with: [a]",
		`{id: a, run: x, ` + onMain + `}, {id: b, run: x, needs: a}, {run: ./deploy.sh, needs: b}`:   "add skip_with: [a]",
		`{id: ok, block: true, ` + onMain + `}, {deploy: prod}`:                                      "",
		`{id: a, run: x, artifacts: [a], ` + onMain + `}, {id: deploy, run: x, needs: a, inputs: a}`: "",
		`{id: main-only, run: x, ` + onMain + `}, {id: publish, run: x}`:                             "add skip_with: [main-only]",
		`{id: a, run: x, ` + onMain + `}, {id: deploy, run: x}`:                                      "",
		`{id: a, run: x, ` + onMain + `}, {id: test, run: x, needs: a}`:                              "",
		`{id: a, run: x, ` + onMain + `}, {id: deploy, run: x, needs: a, ` + onMain + `}`:            "",
		`{id: a, run: x, ` + onMain + `}, {id: deploy, run: x, needs: a, skip_with: a}`:              "",
		`{id: a, run: x, ` + onMain + `}, {id: deploy, run: x, needs: a, skip_with: []}`:             "",
		`{id: ok, block: true, if: environment.name == "prod"}, {deploy: prod}`:                      "",
	} {
		warns(t, "steps: ["+steps+"]", want)
	}
}

func TestSkipWith(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(preamble+`steps:
- {id: gate, run: x}
- {id: test, run: x, shards: 2}
- {id: last, deploy: prod, needs: [], skip_with: [gate, test], if: 'ref.tag == "a" || ref.tag == "" // or none'}`), Options{})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	last := w.Step("last")
	if d := cmp.Diff([]string{"gate", "test-0", "test-1"}, last.Needs); d != "" {
		t.Error(d)
	}
	for states, want := range map[string]bool{
		"passed passed passed": true, "soft_failed skipped passed": true, "skipped passed passed": false, "passed skipped skipped": false,
	} {
		run := &ci.Run{Workflow: w}
		for i, state := range strings.Fields(states) {
			run.Steps = append(run.Steps, &ci.StepRun{ID: w.Steps[i].ID, State: ci.StepState(state)})
		}
		if got, err := expr.Eval(last.If, expr.ForRun(run, "last")); got != want || err != nil {
			t.Errorf("%s: got %t, %v", states, got, err)
		}
	}
	for steps, want := range map[string]string{
		`{id: gate, run: x}, {run: x, skip_with: gaet}`:            "did you mean gate?",
		`{id: a, run: x, skip_with: a}`:                            "names itself",
		`{run: x, skip_with: b}, {id: b, run: x}`:                  "runs in series",
		`{id: a, run: x, shards: 41}, {run: x, skip_with: a}`:      "more than 40 steps",
		`{id: a, run: x}, {block: {allow: [admin]}, skip_with: a}`: "without an approval",
	} {
		refused(t, preamble+"steps: ["+steps+"]", Options{}, want)
	}
	warns(t, `steps: [{id: a, run: x, shards: 40}, {run: x, skip_with: a}]`, "")
}

var serverNames = Names{
	Tenants: []string{"shop"}, Services: []string{"api", "web-eu"}, Repos: []string{"acme/api"},
	Environments: map[string]service.Tier{"prod": service.TierProduction, "beta": service.TierStaging},
}

func TestWarningsOfPolicies(t *testing.T) {
	t.Parallel()
	deny := func(when string) string { return "promote: {deny: [{when: '" + when + "'}]}" }
	for src, want := range map[string]string{
		"applies: {tenant: shpo}\npromote: {}":                             "no tenant matches shpo (did you mean shop?)",
		"applies: {environment: production}\npromote: {}":                  "there is beta, prod",
		"applies: {service: [api, wbe-*]}\npromote: {}":                    "no service matches wbe-*",
		"applies: {environment: Prod}\npromote: {}":                        "matches no valid name",
		"applies: {service: 'api|web'}\npromote: {}":                       "matches no valid name",
		"applies: {tier: production, environment: beta}\npromote: {}":      "beta is staging",
		"applies: {tier: production, service: 'web-*'}\npromote: {}":       "",
		"applies: {repo: acme/api.git}\nreview: {}":                        "without a host or .git",
		"applies: {repo: acme/apo}\nreview: {}":                            "did you mean acme/api?",
		"applies: {repo: Acme/*, branch: [refs/heads/main]}\nreview: {}":   "",
		"applies: {branch: ^main}\nreview: {}":                             "regular expression",
		"applies: {branch: 'v[0-9]+'}\nreview: {}":                         "",
		"applies: {branch: 'v[0-9]+'}\nreview: {auto_merge: true}":         "literally",
		"applies: {branch: [main, 'rel/**']}\nreview: {auto_merge: true}":  "",
		"promote: {from: bta}":                                             "did you mean beta?",
		"promote: {from: 'beta-*'}":                                        "never opens",
		deny(`now.weekday == "friday"`):                                    `is never "friday"`,
		deny(`tier == "prod"`):                                             `tier is never "prod"`,
		deny(`environment in ["prod", "bata"]`):                            "did you mean beta?",
		deny(`now.hour >= 22 && now.hour < 6`):                             "never true",
		deny(`release.ref != "main"`):                                      "starts with refs/",
		deny(`"db/**" in release.files`):                                   "no wildcards",
		deny(`any(release.files, hasPrefix(#, "/db"))`):                    "no leading /",
		deny(`any(release.files, hasPrefix(#, "db/")) && now.hour >= 15`):  "",
		deny(`any(release.files, # == "a") && any(release.files, #=="b")`): "",
		deny(`(now.hour >= 22 || now.hour < 6) && now.date > "2027-01"`):   "",
	} {
		_, problems := ParsePolicy([]byte("policy: p\n"+src), "p.yaml", &serverNames)
		oneWarning(t, src, problems, want)
	}
	_, problems := ParsePolicy([]byte("policy: p\napplies: {tenant: any}\n"+deny(`service == "any"`)), "p.yaml", nil)
	oneWarning(t, "without a server", problems, "")
}

func TestWarningsOfServiceNames(t *testing.T) {
	t.Parallel()
	for src, want := range map[string]string{
		"environments: {production: {replicas: 3}}":                       "there is no environment production (did you mean prod?)",
		"environments: [prod, {bta: {replicas: 3}}]":                      "did you mean beta?",
		"pipeline: [beta, prd]":                                           "did you mean prod?",
		"environments: [prod, prod2, dev]":                                "",
		"allow: [web-ue, billing]":                                        "did you mean web-eu?",
		"environments: {beta: {allow: api@prd}}":                          "did you mean prod?",
		"environments: {dev: {from: pull_request, peers_from: bet}}":      "did you mean beta?",
		"environments: {dev: {from: pull_request, allow_tenants: ['*']}}": "no wildcards",
	} {
		oneWarning(t, src, CheckServiceNames([]byte("service: api\ndeploy: {}\n"+src), "service.yaml", serverNames), want)
	}
}

func FuzzAdvice(f *testing.F) {
	for _, src := range []string{`ref.tag in []`, `# matches 1`, `matrix.a-b < "1.2"`, `hash(1, "[")`, `nil ?? nil`, `steps.a == steps`} {
		f.Add(src)
	}
	f.Fuzz(func(t *testing.T, src string) {
		quoted := "'" + strings.ReplaceAll(src, "'", "''") + "'"
		file := oneStep("run: x, matrix: {a-b: [x]}, if: " + quoted + ", if_changed: [a, " + quoted + "]")
		_, problems := Parse([]byte(file), Options{Files: fileList{"a"}})
		for _, p := range problems {
			if p.Code == codeInternal {
				t.Fatal(p)
			}
		}
	})
}
