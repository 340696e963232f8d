package serviceview

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestContentsStayInsideTheProject(t *testing.T) {
	outside := t.TempDir()
	project := filepath.Join(outside, "project")
	err := errors.Join(
		os.MkdirAll(filepath.Join(project, "conf"), 0o755),
		os.WriteFile(filepath.Join(outside, "private"), []byte("private"), 0o600),
		os.WriteFile(filepath.Join(project, "conf", "empty"), nil, 0o600),
		os.Symlink("conf/empty", filepath.Join(project, "inner")),
		os.Symlink("../private", filepath.Join(project, "outer")),
	)
	if err != nil {
		t.Fatal(err)
	}
	for source, want := range map[string]string{
		"conf/empty": "", "inner": "", "outer": "escapes", "conf": "no regular file", "missing": "no regular file",
	} {
		file := &service.File{Default: service.Settings{Config: service.Config{Files: []service.ContainerFile{{Path: "/a", Source: source}}}}}
		got, err := Contents(filepath.Join(project, ".slipway", "service.yaml"), file)
		if want == "" && (err != nil || got[source] == nil) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %q and %v, want %q", source, got, err, want)
		}
	}
}
