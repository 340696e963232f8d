package cli

import (
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
)

// Link holds the flags that select a linked repository.
type Link struct{ repo, Path string }

// LinkFlags adds --repo and --path to a command.
func LinkFlags(cmd *cobra.Command, usage string) *Link {
	l := &Link{}
	cmd.Flags().StringVar(&l.repo, "repo", "", usage)
	cmd.Flags().StringVar(&l.Path, "path", "", "linked `DIR` of --repo, if it has several")
	return l
}

// Repo returns --repo, with a relative path such as "." made absolute.
func (l *Link) Repo() string {
	absolute, err := filepath.Abs(l.repo)
	if err != nil || !strings.HasPrefix(l.repo, ".") {
		return l.repo
	}
	return absolute
}
