package complete

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

func offer(t *testing.T, s source, typed string) []string {
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	got, _ := s.completion(&cli.Env{})(cmd, nil, typed)
	return got
}

func TestOnlyPlainWordsAreOffered(t *testing.T) {
	t.Parallel()
	hostile := words("a$(id)", "a`id`", "a;b", "a b", "a\nb", "a*", "a/ü#1\tfix\x1b[2J it\n:0\tnow", "a/ü#1", "b", "")
	if got, want := offer(t, hostile, "a"), []string{"a/ü#1\tfix it :0 now"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSourcesShareOneTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hang := func(r *request) []string {
			<-r.ctx.Done()
			return nil
		}
		began := time.Now()
		if got := offer(t, all(hang, hang, words("a")), ""); !slices.Equal(got, []string{"a"}) || time.Since(began) != timeout {
			t.Errorf("got %q after %s", got, time.Since(began))
		}
	})
}
