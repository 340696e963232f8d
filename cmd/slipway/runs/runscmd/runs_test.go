package runscmd

import (
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

func TestHintRepeatsTheFilters(t *testing.T) {
	t.Parallel()
	cmd := listCommand(&cli.Env{})
	err := cmd.ParseFlags([]string{"--before", "ci#3", "--label", "order=1", "--label", "note=a b", "--branch", "main"})
	if err != nil {
		t.Fatal(err)
	}
	const want = " --branch 'main' --label 'order=1' --label 'note=a b'"
	if got := repeatedFlags(cmd.LocalFlags()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
