package stepmask_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/runs/stepmask"
)

// reportDir returns a report directory as an agent prepares it.
func reportDir(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, stepmask.File), nil, 0o666); err != nil {
		t.Fatal(err)
	}
	return dir
}

func add(dir, value string, args ...string) error {
	return stepmask.Add(args, strings.NewReader(value), func(string) string { return dir })
}

func TestRefusalsDoNotQuoteTheValue(t *testing.T) {
	full := reportDir(t)
	for _, letter := range []string{"a", "b"} {
		if err := add(full, strings.Repeat(letter, stepmask.MaxValue)); err != nil {
			t.Fatal(err)
		}
	}
	for want, err := range map[string]error{
		"standard input":     add(reportDir(t), "", "hunter2"),
		"only inside a step": add("", "hunter2"),
		"upgrade it":         add(t.TempDir(), "hunter2"),
		"is empty":           add(reportDir(t), " \n"),
		"more than 64 KiB":   add(reportDir(t), strings.Repeat("hunter2", stepmask.MaxValue)),
		"at most 192 KiB":    add(full, strings.Repeat("c", stepmask.MaxValue)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestDigestDependsOnlyOnTheValues(t *testing.T) {
	digest := func(values ...string) string {
		dir := reportDir(t)
		for _, value := range values {
			if err := add(dir, value); err != nil {
				t.Fatal(err)
			}
		}
		return stepmask.Digest(dir)
	}
	if digest() != "" || digest("a", "b") != digest("b", "a", "b") || digest("a") == digest("b") {
		t.Errorf("digests: %q, %q, %q, %q, %q", digest(), digest("a", "b"), digest("b", "a", "b"), digest("a"), digest("b"))
	}
}

func FuzzValuesArriveUnchanged(f *testing.F) {
	f.Add([]byte("two\r\nlines\x00\xff\n"))
	f.Fuzz(func(t *testing.T, value []byte) {
		_, _ = stepmask.Parse(value) // a step can write anything into the file
		dir := reportDir(t)
		if add(dir, string(value)) != nil {
			if len(bytes.TrimSpace(value)) > 0 && len(value) <= stepmask.MaxValue {
				t.Fatal("a valid value was refused")
			}
			return
		}
		data, err := os.ReadFile(filepath.Join(dir, stepmask.File))
		if err != nil {
			t.Fatal(err)
		}
		values, err := stepmask.Parse(append(data, "an unfinished line"...))
		if err != nil || !slices.Equal(values, []string{string(value)}) {
			t.Errorf("got %q, %v", values, err)
		}
	})
}
