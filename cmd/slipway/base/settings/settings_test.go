package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

type disk struct {
	Refuse float64         `key:"refuse"`
	Free   Size            `key:"min_free"`
	Fresh  time.Duration   `key:"fresh"`
	Caps   map[string]Size `key:"caps"`
}

type config struct {
	DataDir string            `key:"data_dir"`
	Queues  []string          `key:"queues"`
	Tags    map[string]string `key:"tags"`
	Slots   int               `key:"slots"`
	Quiet   bool              `key:"quiet"`
	Disk    disk              `key:"disk"`
	Other   string
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "agent.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoad(t *testing.T) {
	t.Parallel()
	path := write(t, `
data_dir: /var/lib/slipway
queues: [linux, big]
tags: {ssd: "true", rack: 7}
slots: 3
disk:
  refuse: 92.5
  min_free: 4Gi
  fresh: 30m
  caps: {cache: 20Gi}
`)
	got := config{Quiet: true, Other: "kept"}
	err := Load(Source{
		File: path,
		Env:  []string{"SLIPWAY_SLOTS=4", "SLIPWAY_DISK_CAPS=cache=1Gi,log=2Gi", "SLIPWAY_QUEUES=small", "SLIPWAY_OTHER=x", "HOME=/"},
		Set:  []string{"slots=5", "tags=a=b"},
	}, &got)
	if err != nil {
		t.Fatal(err)
	}
	want := config{
		DataDir: "/var/lib/slipway", Queues: []string{"small"}, Tags: map[string]string{"a": "b"}, Slots: 5, Quiet: true, Other: "kept",
		Disk: disk{Refuse: 92.5, Free: 4 << 30, Fresh: 30 * time.Minute, Caps: map[string]Size{"cache": 1 << 30, "log": 2 << 30}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	all := []string{"data_dir", "queues", "tags", "slots", "quiet", "disk.refuse", "disk.min_free", "disk.fresh", "disk.caps"}
	if diff := cmp.Diff(all, Keys(&got)); diff != "" {
		t.Error(diff)
	}
}

// Every fault is told at once, each with its place.
func TestFaults(t *testing.T) {
	t.Parallel()
	path := write(t, `data_dirr: x
queues: linux
slots: many
slots: 4
quiet: yes
disk:
  refuse:
  fresh: 30
  caps: {cache: big}
`)
	err := Load(Source{
		File: path, Env: []string{"SLIPWAY_DISK_MIN_FREE=lots"}, Set: []string{"slot=1", "tags=x", "quiet"},
	}, &config{})
	if ci.KindOf(err) != ci.Invalid {
		t.Fatalf("error %v", err)
	}
	for _, want := range []string{
		"agent.yaml:1:1: unknown key data_dirr (did you mean data_dir?)",
		"agent.yaml:2:9: queues must be a list",
		`agent.yaml:3:8: slots: "many" must be a whole number`,
		"agent.yaml:4:1: the key slots is already set in line 3",
		`agent.yaml:5:8: quiet: "yes" must be true or false`,
		"agent.yaml:7:3: disk.refuse has no value",
		`agent.yaml:8:10: disk.fresh: "30" is not a duration`,
		`agent.yaml:9:17: disk.caps.cache: "big" is not a size`,
		`SLIPWAY_DISK_MIN_FREE: "lots" is not a size`,
		"--set slot: unknown key (did you mean slots?)",
		"--set tags:", "--set quiet: it must look like key=value",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("missing %q in\n%v", want, err)
		}
	}
}

func TestFiles(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "none.yaml")
	if err := Load(Source{File: missing}, &config{}); err == nil || !strings.Contains(err.Error(), missing) {
		t.Errorf("a file that is not there: %v", err)
	}
	if err := Load(Source{File: missing, Optional: true}, &config{}); err != nil {
		t.Errorf("an optional file: %v", err)
	}
	for text, want := range map[string]string{
		"": "", "# nothing\n": "", "- a\n": ":1:1: the file must be a mapping", "---\nslots: 1\n": "", "slots: 1\n---\nslots: 2\n": "a second document", "a: [\n": "agent.yaml",
		"quiet: FALSE\n": "", "disk:\n\tfresh: 1m\n": "tab", "slots:\u00a01\n": "no-break space",
	} {
		err := Load(Source{File: write(t, text)}, &config{})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestMillis(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{"": 0, "2": 2000, "0.5": 500, "250m": 250} {
		if got, err := Millis(text); got != want || err != nil {
			t.Errorf("%s: %d %v", text, got, err)
		}
	}
	for _, text := range []string{"x", "0", "-1", "1e9"} {
		if _, err := Millis(text); err == nil {
			t.Errorf("%s is read", text)
		}
	}
}
