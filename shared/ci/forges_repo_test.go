package ci

import "testing"

func TestPullNumber(t *testing.T) {
	for ref, want := range map[string]string{PullRef(12): "12", "refs/heads/pull/12/head": "", "refs/pull/x/head": "", "12": "", "": ""} {
		if got := PullNumber(ref); got != want {
			t.Errorf("PullNumber(%q) = %q, want %q", ref, got, want)
		}
	}
}
