// Package alias makes the verbs and flags of all commands interchangeable where they mean the same.
// It only adds names: a name that a command defines itself always wins.
package alias

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var removal = []string{"rm", "remove", "delete"}

// verbs lists the other names of a verb. A key with a noun applies only below that noun:
// `token revoke` removes a token, but `tenant revoke` does not remove a tenant.
var verbs = map[string][]string{
	"ls": {"list"}, "show": {"view"}, "create": {"add"}, "add": {"create"}, "rm": removal, "remove": removal,
	"token revoke": removal, "invitation revoke": removal,
	"repo link": {"add"}, "repo unlink": removal, "domain reserve": {"add"}, "domain release": removal,
}

// nouns lists the other names of a noun that the plural does not cover.
var nouns = map[string][]string{
	"env": {"envs", "environment", "environments"}, "policy": {"policies"}, "sandbox": {"sandboxes"}, "runs": {},
	"repo": {"repos", "repository", "repositories"}, "step": {"steps"}, "audit": {},
}

// flags gives the other name of a flag. It is one-way where that name has another meaning elsewhere, as in `runs retry --env`.
var flags = map[string]string{
	"message": "reason", "reason": "message", "data": "data-dir", "data-dir": "data", "print": "no-browser",
	"environment": "env", "sha": "commit", "plan": "dry-run",
}

// Add gives every command below root its aliases, and returns root.
func Add(root *cobra.Command) *cobra.Command {
	for _, cmd := range root.Commands() {
		for _, name := range otherNames(cmd) {
			if child(root, name) == nil {
				cmd.Aliases = append(cmd.Aliases, name)
			}
		}
		addFlags(cmd.Flags())
		Add(cmd)
	}
	return root
}

func otherNames(cmd *cobra.Command) []string {
	if !cmd.HasSubCommands() {
		return slices.Concat(verbs[cmd.Name()], verbs[cmd.Parent().Name()+" "+cmd.Name()])
	}
	if names, ok := nouns[cmd.Name()]; ok || child(cmd, "ls") == nil {
		return names
	}
	return []string{cmd.Name() + "s"}
}

// child returns the subcommand with a name or alias, or nil.
func child(parent *cobra.Command, name string) *cobra.Command {
	for _, cmd := range parent.Commands() {
		if cmd.Name() == name || cmd.HasAlias(name) {
			return cmd
		}
	}
	return nil
}

// addFlags maps each alias to its flag, so that Changed and required flags see both spellings.
func addFlags(set *pflag.FlagSet) {
	names := map[string]string{}
	set.VisitAll(func(f *pflag.Flag) {
		if other := flags[f.Name]; other != "" && set.Lookup(other) == nil {
			names[other] = f.Name
			f.Usage = strings.TrimSpace(f.Usage + "; alias --" + other)
		}
	})
	if len(names) == 0 {
		return
	}
	set.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if flag, ok := names[name]; ok {
			name = flag
		}
		return pflag.NormalizedName(name)
	})
}
