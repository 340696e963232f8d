package stepupload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUpload(t *testing.T) {
	t.Parallel()
	env := map[string]string{}
	try := func(text, want string) {
		t.Helper()
		err := Upload("", strings.NewReader(text), func(name string) string { return env[name] })
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	try("steps: []", "only inside a step")
	env["SLIPWAY_REPORT_DIR"] = t.TempDir()
	try("steps: []", "upgrade it")
	env[ToolsEnv] = "tools"
	try("\n", "is empty")
	try(strings.Repeat("x", MaxBytes+1), "more than")
	try("steps: []", "")
	try("steps: [other]", "already uploaded")
	if got, err := os.ReadFile(filepath.Join(env["SLIPWAY_REPORT_DIR"], FileName)); err != nil || string(got) != "steps: []" {
		t.Errorf("got %q, %v", got, err)
	}
}
