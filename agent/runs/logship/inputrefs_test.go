package logship

import (
	"path"
	"strings"
	"testing"
)

func FuzzPortableRefs(f *testing.F) {
	f.Add("# pack-refs with: peeled\na refs/heads/main\nb refs/tags/v1\n^a\na refs/heads/../../config\n")
	f.Fuzz(func(t *testing.T, text string) {
		refs, _ := portableRefs(text)
		for name := range refs {
			if !strings.HasPrefix(path.Clean(name), "refs/") {
				t.Errorf("%q is outside refs", name)
			}
		}
	})
}
