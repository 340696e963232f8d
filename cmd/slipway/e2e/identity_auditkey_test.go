//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

//test:once
func TestE2EAuditKeyRotation(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	export := func(name string) string { return f.write(name, f.must("audit", "export").stdout) }
	first, firstKey := export("first.jsonl"), strings.TrimSpace(f.must("audit", "key").stdout)
	if status := f.must("cluster", "status", "-o", "json").stdout; strings.Contains(status, "audit signing key") {
		t.Errorf("a new cluster asks for a rotation:\n%s", status)
	}

	secondKey := strings.TrimSpace(f.must("audit", "rotate-key", "--yes").stdout)
	f.must("secret", "rotate-key", "--yes")
	f.restart()
	if now := strings.TrimSpace(f.must("audit", "key").stdout); now != secondKey || now == firstKey {
		t.Fatalf("the key was %s, the rotation printed %s, and it is %s", firstKey, secondKey, now)
	}
	second := export("second.jsonl")
	f.must("audit", "verify", first, "--key", firstKey)
	f.must("audit", "verify", second, "--key", secondKey, "--previous", first, "--previous-key", firstKey)
	f.code(2, []string{"--previous-key"}, "audit", "verify", second, "--key", secondKey, "--previous", first)
	for file, key := range map[string]string{first: secondKey, second: firstKey} {
		if res := f.do("audit", "verify", file, "--key", key); res.code != 1 || !strings.Contains(res.stdout, "rotated") {
			t.Errorf("an export with the other key: %s", res)
		}
	}

	f.stop()
	keyFiles, _ := filepath.Glob(filepath.Join(f.DataDir, "*", "secrets.keys"))
	if len(keyFiles) != 1 || os.Remove(keyFiles[0]) != nil {
		t.Fatalf("cannot remove the key file: found %v", keyFiles)
	}
	f.start()
	if res := f.do("audit", "export"); res.code == 0 || res.stdout != "" || !strings.Contains(res.stderr, "slipway audit rotate-key") {
		t.Errorf("an export without the key file: %s", res)
	}
	thirdKey := strings.TrimSpace(f.must("audit", "rotate-key", "--yes").stdout)
	f.must("audit", "verify", export("third.jsonl"), "--key", thirdKey, "--previous", second, "--previous-key", secondKey)
}
