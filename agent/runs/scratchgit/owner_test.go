package scratchgit

import (
	"os/exec"
	"strings"
	"testing"
)

func TestSetOwner(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"sha1", "sha256"} {
		workspace := t.TempDir()
		shell := func(script string) string {
			cmd := exec.Command("sh", "-ec", script)
			cmd.Dir = workspace
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v\n%s", script, err, out)
			}
			return string(out)
		}
		// The names have each length of padding, and a file that is only intended has extended flags.
		shell("git init -q --object-format=" + format + " app; cd app; touch 1 12 123 1234 12345 123456 1234567 12345678; git add .; touch 0; git add -N 0")
		before := shell("git -C app ls-files --stage")
		if err := SetOwner(workspace, "app", 1234, 5678); err != nil {
			t.Fatal(err)
		}
		entries := shell("git -C app fsck; git -C app ls-files --debug")
		if strings.Count(entries, "uid: 1234\tgid: 5678") != 9 || shell("git -C app ls-files --stage") != before {
			t.Errorf("the index of a repository with %s has:\n%s", format, entries)
		}
	}
}

func FuzzSetOwner(f *testing.F) {
	f.Add([]byte("DIRC\x00\x00\x00\x02\x00\x00\x00\x01"+strings.Repeat("\x00", 62)+"a\x00"+strings.Repeat("\x00", 20)), false)
	f.Fuzz(func(t *testing.T, index []byte, hasSHA256 bool) {
		if setOwner(index, hasSHA256, 1, 2) != nil {
			return
		}
		once := string(index)
		if err := setOwner(index, hasSHA256, 1, 2); err != nil || string(index) != once {
			t.Errorf("a second call changes the index: %v", err)
		}
	})
}
