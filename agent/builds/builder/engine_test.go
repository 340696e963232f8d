package builder

import "testing"

func TestImageNotFrom(t *testing.T) {
	t.Parallel()
	const digest = "@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	for name, c := range map[string]struct {
		image image
		want  bool
	}{
		"built":                       {image{}, true},
		"pulled":                      {image{RepoDigests: []string{"team/base" + digest}}, false},
		"pushed under another name":   {image{RepoDigests: []string{"example.com/copy" + digest}}, true},
		"built with a derived digest": {image{RepoDigests: []string{"team/base" + digest}, Identity: &struct{ Pull []struct{} }{}}, true},
	} {
		got := c.image.notFrom("docker.io/team/base")
		if got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
