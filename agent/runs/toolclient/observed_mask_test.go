package toolclient

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/runs/stepenv"
	"github.com/slipway-ci/slipway/shared/runs/stepmask"
)

func TestMaskedValuesAreSecretConditions(t *testing.T) {
	dir := t.TempDir()
	scratch := filepath.Join(dir, ".toolcache")
	if err := os.WriteFile(filepath.Join(dir, stepmask.File), nil, 0o666); err != nil {
		t.Fatal(err)
	}
	if observed := readObserved(scratch); len(observed) != 0 {
		t.Errorf("a step without masks has the conditions %v", observed)
	}
	if err := stepmask.Add(nil, strings.NewReader("hunter2"), func(string) string { return dir }); err != nil {
		t.Fatal(err)
	}
	if observed := readObserved(scratch); observed[maskCondition] == "" || !strings.HasPrefix(maskCondition, stepenv.SecretPrefix) {
		t.Errorf("the conditions %v lack a secret", observed)
	}
}
