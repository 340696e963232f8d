package testsplit

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestPipeNeedsPipefail(t *testing.T) {
	t.Parallel()
	_, err := runListing(t.Context(), []string{"false"}, "ls | cat", io.Discard)
	if err == nil || !strings.Contains(err.Error(), "install bash") {
		t.Errorf("with a pipe: %v", err)
	}
	_, err = listingCommand(t.Context(), []string{"false"}, "ls a || ls b")
	if err != nil {
		t.Errorf("without a pipe: %v", err)
	}
}

func TestFindFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"t/a.js": {}, "t/[id]/b.js": {}, "t/dir.js/c.ts": {}, "t/up": {Mode: os.ModeSymlink, Data: []byte("..")},
		"bad/loop": {Mode: os.ModeSymlink, Data: []byte("loop")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct{ pattern, want, wantErr string }{
		"any depth":               {pattern: "t/**/*.js", want: "t/[id]/b.js t/a.js"},
		"one level":               {pattern: "t/*/*.ts", want: "t/dir.js/c.ts"},
		"everything":              {pattern: "t/**", want: "t/[id]/b.js t/a.js t/dir.js/c.ts"},
		"a negated class":         {pattern: "t/**/[!a].js", want: "t/[id]/b.js"},
		"an absent directory":     {pattern: "u/*"},
		"an unreadable directory": {pattern: "bad/*/*.js", wantErr: "symbolic links"},
		"braces":                  {pattern: "t/*.{js,ts}", wantErr: "repeat --glob"},
		"** within a segment":     {pattern: "t/**.js", wantErr: "complete segment"},
		"an open class":           {pattern: "t/[a", wantErr: "syntax error"},
	} {
		t.Run(name, func(t *testing.T) {
			files, err := findFiles(dir + "/" + tt.pattern)
			slices.Sort(files)
			got := strings.ReplaceAll(strings.Join(files, " "), dir+"/", "")
			wantsErr := tt.wantErr != ""
			if got != tt.want || wantsErr != (err != nil) || (wantsErr && !strings.Contains(err.Error(), tt.wantErr)) {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
}
