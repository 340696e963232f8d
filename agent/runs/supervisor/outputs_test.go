package supervisor

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/stepmask"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestOutputIsExactOrFailsItsStep(t *testing.T) {
	t.Parallel()
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	for name, c := range map[string]struct {
		secret, line, report string
		// masked is given to `slipway step mask` after the agent has read the report.
		masked string
		// hidden must appear nowhere. It is empty if the step passes.
		hidden string
	}{
		"no secret in it":       {secret: `{"project":"shop","password":"sesame"}`, line: "a=shop"},
		"a secret":              {secret: "acme", line: "url=https://acme.example.com", hidden: "acme"},
		"a URL's password":      {secret: "postgres://app:sesame@db/app", line: "db=postgres://app:sesame@db/test", hidden: "sesame"},
		"an encoded secret":     {secret: "open-sesame!", line: "a=" + encode("open-sesame!"), hidden: encode("open-sesame!")},
		"a secret as the name":  {secret: "sesame", line: "sesame=1", hidden: "sesame"},
		"a secret as the line":  {secret: "s3same==", line: "s3same==", hidden: "s3same"},
		"a secret in a report":  {secret: "sesame", report: `"a":"sesame"`, hidden: "sesame"},
		"a name in a report":    {secret: "sesame", report: `"sesame":1`, hidden: "sesame"},
		"a short masked value":  {secret: "sesame", line: "version=7.4.2", masked: "7", hidden: ".4.2"},
		"masked after a report": {secret: "sesame", report: `"a":"fetched"`, masked: "fetched", hidden: "fetched"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSecretFixture(t, func(p *proc) {
					p.report(outputsName, "kept=yes\n"+c.line)
					p.report("report.json", `{"state":"succeeded","outputs":{`+c.report+`}}`)
					p.sleep(time.Minute)
					if c.masked != "" {
						p.report(stepmask.File, encode(c.masked)+"\n")
					}
					p.end(runtime.Exit{})
				}, func(a *wire.Assignment) { a.Step.Completion = ci.CompletionExit })
				w.creds.Secrets["token"] = []byte(c.secret)
				w.runAgent()
				r, status := w.final(wire.PhaseFinal), w.status(t)
				if c.hidden == "" {
					if r.Outcome != ci.AttemptSucceeded || fmt.Sprint(status.Outputs) != "map[a:shop kept:yes]" {
						t.Errorf("%+v has the outputs %v", r, status.Outputs)
					}
					return
				}
				if r.Outcome != ci.AttemptFailed || !strings.Contains(r.Message, "contains a secret or a masked value") {
					t.Errorf("the result is %+v", r)
				}
				if fmt.Sprint(status.Outputs) != "map[kept:yes]" {
					t.Errorf("the outputs are %v", status.Outputs)
				}
				path, _ := logpath.Parse(assignment().LogPath)
				shown := fmt.Sprint(r.Message, w.log(t), string(w.object(t, path.Report())))
				if strings.Contains(shown, c.hidden) {
					t.Errorf("%q is in %s", c.hidden, shown)
				}
			})
		})
	}
}

func TestStatusConfirmsAnAttemptWithoutSecrets(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ hasSecret, masks, want bool }{
		"nothing to mask": {want: true},
		"a masked value":  {masks: true},
		"a secret":        {hasSecret: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSecretFixture(t, func(p *proc) {
					if c.masks {
						p.report(stepmask.File, base64.StdEncoding.EncodeToString([]byte("fetched"))+"\n")
					}
					p.end(runtime.Exit{})
				}, func(a *wire.Assignment) {
					if !c.hasSecret {
						a.Step.Secrets = nil
						a.Credentials = false
					}
				})
				w.runAgent()
				w.final(wire.PhaseFinal)
				got := w.status(t).WithoutSecrets
				if got != c.want {
					t.Errorf("without_secrets is %t, want %t", got, c.want)
				}
			})
		})
	}
}

func TestUnusableReportFailsItsStep(t *testing.T) {
	t.Parallel()
	for completion, want := range map[ci.Completion]ci.AttemptState{ci.CompletionAuto: ci.AttemptFailed, ci.CompletionExit: ci.AttemptSucceeded} {
		synctest.Test(t, func(t *testing.T) {
			w := newSecretFixture(t, func(p *proc) {
				p.report("report.json", `{"state":"failed","message":"3 "tests" failed"}`)
				p.end(runtime.Exit{})
			}, func(a *wire.Assignment) { a.Step.Completion = completion })
			w.runAgent()
			r := w.final(wire.PhaseFinal)
			if r.Outcome != want || !strings.Contains(w.log(t), "report.json is not used") {
				t.Errorf("completion %s: %+v, with the log %q", completion, r, w.log(t))
			}
		})
	}
}

func TestBrokenPipeIsExplained(t *testing.T) {
	t.Parallel()
	o := exitOutcome(runtime.Exit{Code: 141}, ci.CompletionAuto, nil)
	if o.State != ci.AttemptFailed || !strings.HasPrefix(o.Message, "exit code 141: a command wrote to a pipe") {
		t.Errorf("%+v", o)
	}
}
