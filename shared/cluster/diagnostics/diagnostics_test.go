package diagnostics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var plainSources = Sources{
	Status:  func(context.Context) (any, error) { return "fine", nil },
	Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "up 1") }),
}

func TestRedact(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, text, want string }{
		{"plain error", "dial tcp 10.0.0.1:7071: connection refused", "dial tcp 10.0.0.1:7071: connection refused"},
		{"ID", "attempt 01mbfybcpgpgnm443r1xehjm6v is lost", "attempt 01mbfybcpgpgnm443r1xehjm6v is lost"},
		{"URL with a password", "through http://ada:hunter2@proxy:3128, twice", "through http://proxy:3128, twice"},
		{"password with a slash", "http://ada:123/abc@proxy:3128", "http://[omitted]"},
		{"password with an at sign", "http://ada:a@b@proxy", "http://proxy"},
		{"login without a scheme", "via ada:hunter2@proxy:3128", "via [omitted]@proxy:3128"},
		{"webhook", `Post "https://chat.example.com/hooks/T1/abc": EOF`, `Post "https://chat.example.com/[omitted]": EOF`},
		{"presigned URL", "GET https://[::1]:9000?X-Amz-Signature=abc failed", "GET https://[::1]:9000/[omitted] failed"},
		{"quoted value", `cannot use output "a \"b\" c": too long`, "cannot use output [omitted]: too long"},
		{"quoted value that starts with a URL", `got "https://example.com hunter2"`, "got [omitted]"},
		{"cut quotation", `cannot parse "hunter2 and`, "cannot parse [omitted]"},
		{"token", "swt_" + strings.Repeat("aB3-", 11) + " is unknown", "[omitted] is unknown"},
		{"arguments in a stack", "main.f({0x6b6579, 0x3})", "main.f({[omitted], [omitted]})"},
		{"failed driver", "group a: `cloud start h1` failed: exit status 1: + login hunter2", "group a: `cloud start h1` failed: exit status 1: [omitted]"},
		{"killed driver", "`cloud list` failed: signal: killed: hunter2", "`cloud list` failed: [omitted]"},
		{"slow driver", "`cloud list` did not finish in time: hunter2", "`cloud list` did not finish in time: [omitted]"},
		{"health command", "agent a: health_command failed (exit status 1): hunter2", "agent a: health_command failed (exit status 1): [omitted]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			got := Redact(c.text)
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestSettingsAreSecretUnlessListed(t *testing.T) {
	t.Parallel()
	var file struct {
		Zone    string        `key:"zone"`
		Slots   int           `key:"slots"`
		Idle    time.Duration `key:"idle"`
		Unset   string        `key:"unset"`
		Command []string      `key:"command"`
		Network struct {
			Proxy   string            `key:"proxy"`
			Headers map[string]string `key:"headers"`
		} `key:"network"`
	}
	file.Zone, file.Slots, file.Idle, file.Command = "z1", 4, time.Minute, []string{"hunter2"}
	file.Network.Proxy = "http://ada:hunter3@proxy:3128"
	file.Network.Headers = map[string]string{"authorization": "Bearer opensesame"}
	recorder, log := New(Describe(&file, []string{"zone", "network.proxy"}), slog.New(slog.DiscardHandler))
	log.Warn("export failed", "error", errors.New("opensesame and hunter2 are refused"))

	report := recorder.Collect(t.Context(), plainSources)
	const want = `{"command":["[omitted]"],"idle":"1m0s","network.headers":{"authorization":"[omitted]"},` +
		`"network.proxy":"http://proxy:3128","slots":4,"unset":"","zone":"z1"}`
	got := strings.Join(strings.Fields(report.Settings), "")
	if got != want {
		t.Errorf("settings:\n%s\nwant:\n%s", got, want)
	}
	if !strings.HasSuffix(report.Log, ` WARN "export failed" error="[omitted] and [omitted] are refused"`+"\n") {
		t.Errorf("log: %s", report.Log)
	}
}

func TestLogShowsOnlyListedAttributes(t *testing.T) {
	t.Parallel()
	var own bytes.Buffer
	recorder, log := New(Settings{}, slog.New(slog.NewTextHandler(&own, &slog.HandlerOptions{Level: slog.LevelDebug})))
	log.Debug("request", "path", "/step/data")
	log.With("attempt", "a1", "answer", "body").Info("finished", "line", "step output", "bytes", 7, "error", "key rotated-key")
	recorder.Hide("rotated-key")

	_, got, _ := strings.Cut(recorder.Collect(t.Context(), plainSources).Log, " ")
	const want = `INFO finished attempt=a1 answer=[omitted] line=[omitted] bytes=7 error="key [omitted]"` + "\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	if !strings.Contains(own.String(), "/step/data") || !strings.Contains(own.String(), "step output") {
		t.Errorf("the node's own log has changed: %s", &own)
	}
}

func TestLogKeepsItsEnd(t *testing.T) {
	t.Parallel()
	recorder, log := New(Settings{}, slog.New(slog.DiscardHandler))
	for i := range 20_000 {
		log.Info("tick", "n", i)
	}
	log.Info("long", "error", strings.Repeat("word ", maxValue))
	text := recorder.Collect(t.Context(), plainSources).Log
	if len(text) > maxLog || strings.Contains(text, "n=0\n") || !strings.Contains(text, "n=19999\n") {
		t.Errorf("the log has %d bytes, and starts with %.80s", len(text), text)
	}
	if !strings.HasSuffix(text, "word [omitted]\"\n") {
		t.Errorf("the long value is not cut between words: %s", text[len(text)-80:])
	}
}

func TestCollectSurvivesItsParts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		metrics func(w http.ResponseWriter, release <-chan struct{})
		want    string
	}{
		{"hang", func(_ http.ResponseWriter, release <-chan struct{}) { <-release }, "metrics: no result within 6s"},
		{"panic", func(http.ResponseWriter, <-chan struct{}) { panic("no state") }, "metrics: panic: no state"},
		{"size", func(w http.ResponseWriter, _ <-chan struct{}) { fmt.Fprint(w, strings.Repeat("up 1\n", maxPart)) }, "metrics: cut after 2 MiB"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				release := make(chan struct{})
				defer close(release)
				recorder, _ := New(Settings{}, slog.New(slog.DiscardHandler))
				report := recorder.Collect(t.Context(), Sources{
					Status:  plainSources.Status,
					Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { c.metrics(w, release) }),
				})
				if !slices.Equal(report.Problems, []string{c.want}) || len(report.Metrics) > maxPart {
					t.Errorf("problems %q, and %d bytes of metrics", report.Problems, len(report.Metrics))
				}
				if report.Status != "\"fine\"\n" || !strings.Contains(report.Goroutines, "TestCollectSurvivesItsParts") {
					t.Errorf("another part is missing: status %q, goroutines %.200q", report.Status, report.Goroutines)
				}
			})
		})
	}
}
