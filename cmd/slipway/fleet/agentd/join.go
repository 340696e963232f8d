package agentd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// joinOptions are the flags of `slipway agent join`.
type joinOptions struct {
	token, data, name, zone string
	queues                  []string
	tags                    map[string]string
	force                   bool
}

// matchesConfig reports whether the agent.yaml in dir has all values of the flags.
func (o *joinOptions) matchesConfig(dir string) bool {
	var s Settings
	if err := settings.Load(settings.Source{File: filepath.Join(dir, agentFile), Optional: true}, &s); err != nil {
		return false
	}
	return (o.name == "" || o.name == s.Name) && (o.zone == "" || o.zone == s.Zone) &&
		(len(o.queues) == 0 || slices.Equal(o.queues, s.Queues)) && (len(o.tags) == 0 || maps.Equal(o.tags, s.Tags))
}

// JoinCommand returns `slipway agent join`.
func JoinCommand(env *cli.Env) *cobra.Command {
	var o joinOptions
	cmd := &cobra.Command{
		Use:   "join HOST:PORT...",
		Short: "Join this host to a cluster as an agent",
		Long: `Join this host to a cluster. HOST:PORT is the node port of any coordinator. An admin
creates the token with "slipway agent token create". Afterwards, start the agent with
"slipway agent run"; see "slipway docs operate/agent". With several addresses, the
command uses the first coordinator that is available.

The private key is generated on this host and never leaves it. The node credentials
and an initial agent.yaml are saved in the data directory, so the token is needed only
once. A proxy and a private CA in the usual variables are added to agent.yaml, unless it
has them; see "slipway docs operate/network".

If the directory already belongs to a matching agent of that cluster, the command
changes nothing else and does not use up the token. If that agent's certificate has expired,
it rejoins with the same identity, and becomes a new agent only if the cluster refuses.
The command refuses to replace any other agent unless you pass --force.`,
		Example: `  slipway agent join ci-1.example.com:7071 --token TOKEN --zone a --tag gpu=true`,
		Args:    cli.AtLeast(1, "the HOST:PORT of a coordinator's node port"),
		RunE:    func(cmd *cobra.Command, args []string) error { return joinAgent(cmd.Context(), env, args, o) },
	}
	f := cmd.Flags()
	f.StringVar(&o.token, "token", "", "join `TOKEN` (default $SLIPWAY_JOIN_TOKEN, which keeps it out of the process list)")
	f.StringVar(&o.data, "data", "", "use the data directory `DIR` (default /var/lib/slipway/agent for root, otherwise $XDG_STATE_HOME/slipway/agent)")
	f.StringVar(&o.name, "name", "", "`NAME` of the agent (default the host name)")
	f.StringVar(&o.zone, "zone", "", "`ZONE` of this host; the agent prefers coordinators in the same zone")
	f.StringSliceVar(&o.queues, "queue", nil, "take steps from `QUEUE` (repeatable; default \"default\")")
	f.StringToStringVar(&o.tags, "tag", nil, "add a `KEY=VALUE` tag that steps can require (repeatable)")
	f.BoolVar(&o.force, "force", false, "join as a new agent even if the directory belongs to an existing one")
	return cmd
}

func joinAgent(ctx context.Context, env *cli.Env, addresses []string, o joinOptions) error {
	for _, address := range addresses {
		_, _, err := net.SplitHostPort(address)
		if err != nil {
			return cli.Usagef("cannot join at %q: it must be the HOST:PORT of a coordinator's node port", address)
		}
	}
	token, err := pki.ParseJoinToken(cmp.Or(o.token, os.Getenv("SLIPWAY_JOIN_TOKEN")))
	if err != nil {
		return err
	}
	if token.Role != pki.RoleAgent {
		return cli.Usagef("cannot join as an agent with a token for a %s: create an agent token with slipway agent token create", token.Role)
	}
	if _, err := detectNetwork(""); err != nil { // before the token is used up
		return err
	}
	dir, err := filepath.Abs(cmp.Or(o.data, agentData()))
	if err != nil {
		return fmt.Errorf("cannot use the data directory: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("cannot create the data directory: %w", err)
	}
	if kit := alreadyJoined(dir, token, o); kit != nil { // without the lock, which a running agent holds
		return finishJoin(env, dir, kit, kit)
	}
	lock, err := dirlock.Take(filepath.Join(dir, "lock"))
	if errors.Is(err, dirlock.ErrHeld) {
		if _, err := mayJoin(dir, o); err != nil {
			return err // stopping the agent would not help
		}
		return ci.Errorf(ci.Conflict, "cannot join over %s: an agent runs there; stop it first, or choose another directory with --data", dir)
	}
	if err != nil {
		return fmt.Errorf("cannot use the data directory: %w", err)
	}
	defer func() { _ = lock.Release() }() // the lock also ends with the process
	old, err := mayJoin(dir, o)
	if err != nil {
		return err
	}
	if mayRejoin(dir, old, token, o) {
		kit, err := rejoin(ctx, env, dir, addresses, old)
		if err == nil {
			return finishJoin(env, dir, kit, kit)
		}
		if ci.KindOf(err) != ci.Forbidden {
			return fmt.Errorf("%w (--force joins as a new agent)", err)
		}
		fmt.Fprintf(env.Err, "joining as a new agent: %v\n", err)
	}
	kit, address, err := fetchCredentials(ctx, env, dir, addresses, token, o)
	if err != nil {
		return err
	}
	err = addressbook.Open(dir, kit.Cluster).SaveJoined(address)
	if err != nil {
		return err
	}
	if err := saveJoined(dir, kit, old, o); err != nil {
		return err
	}
	return finishJoin(env, dir, kit, old)
}

// alreadyJoined returns the node credentials in dir if they are those of the requested agent: the token's cluster, a
// valid certificate and a matching configuration. Otherwise it returns nil.
func alreadyJoined(dir string, token pki.JoinToken, o joinOptions) *join.Kit {
	kit, err := loadCredentials(dir)
	if err != nil || o.force || !o.matchesConfig(dir) {
		return nil // mayJoin reports the problem
	}
	if identity, err := pki.NewSource(kit.Bundle); err != nil || identity.Pin() != token.Pin {
		return nil
	}
	return kit
}

// mayJoin refuses to overwrite an existing agent, unless its certificate has expired, in which case the cluster may
// refuse it. It returns the node credentials to be replaced, or nil.
func mayJoin(dir string, o joinOptions) (*join.Kit, error) {
	old, err := join.Load(filepath.Join(dir, CredentialsFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		old = nil
	case err != nil && !o.force:
		return nil, fmt.Errorf("%w (--force joins again)", err)
	case err != nil:
		old = &join.Kit{} // the old identity is unreadable
	case !o.force && !isExpired(old) && !o.matchesConfig(dir):
		return nil, ci.Errorf(ci.Conflict, "cannot join over %s: it is agent %s of cluster %s already, with other settings; "+
			"to change its name, zone, queues or tags, edit %s and restart the agent (--force joins it as a new agent instead)",
			dir, old.NodeID, old.Cluster, filepath.Join(dir, agentFile))
	case !o.force && !isExpired(old):
		return nil, ci.Errorf(ci.Conflict, "cannot join over %s: it is agent %s of cluster %s already; run it with: slipway agent run --data %s; --force joins it as a new agent", dir, old.NodeID, old.Cluster, dir)
	}
	configured, err := localfile.Exists(filepath.Join(dir, agentFile))
	if err == nil && configured && !o.matchesConfig(dir) && !o.force {
		err = ci.Errorf(ci.Conflict, "cannot write %s: it already exists; set name, zone, queues and tags in it and omit the flags, or replace it with --force", filepath.Join(dir, agentFile))
	}
	return old, err
}

func isExpired(k *join.Kit) bool {
	identity, err := pki.NewSource(k.Bundle)
	return err == nil && time.Now().After(identity.NotAfter())
}

// mayRejoin reports whether old, which mayJoin returned, is the requested agent except for its
// expired certificate.
func mayRejoin(dir string, old *join.Kit, token pki.JoinToken, o joinOptions) bool {
	if old == nil || old.Role != pki.RoleAgent || o.force || !o.matchesConfig(dir) {
		return false
	}
	identity, err := pki.NewSource(old.Bundle)
	return err == nil && identity.Pin() == token.Pin
}

// rejoin replaces and saves the expired node credentials in dir.
func rejoin(ctx context.Context, env *cli.Env, dir string, addresses []string, old *join.Kit) (*join.Kit, error) {
	identity, err := pki.NewSource(old.Bundle)
	if err != nil {
		return nil, err
	}
	kit, address, err := retryJoin(ctx, env, addresses, func(address string) (*join.Kit, error) { return join.Rejoin(ctx, address, identity) })
	if err == nil {
		err = addressbook.Open(dir, kit.Cluster).SaveJoined(address)
	}
	if err != nil {
		return nil, err
	}
	if err := identity.Replace(kit.Bundle); err != nil {
		return nil, err
	}
	if err := kit.Save(filepath.Join(dir, CredentialsFile)); err != nil {
		return nil, err
	}
	if err := join.Confirm(ctx, address, identity); err != nil {
		fmt.Fprintf(env.Err, "warning: the expired certificate can rejoin until the next renewal: %v\n", err)
	}
	return kit, nil
}

// joinTries limits the attempts to reach an unavailable coordinator.
const joinTries = 5

// fetchCredentials exchanges the token for node credentials. It also returns the address that responded.
func fetchCredentials(ctx context.Context, env *cli.Env, dir string, addresses []string, token pki.JoinToken, o joinOptions) (*join.Kit, string, error) {
	req, err := daemon.JoinRequest(dir)
	if err != nil {
		return nil, "", err
	}
	name := o.name
	if name == "" {
		if name, err = os.Hostname(); err != nil {
			return nil, "", fmt.Errorf("cannot read the host's name, give one with --name: %w", err)
		}
	}
	return retryJoin(ctx, env, addresses, func(address string) (*join.Kit, error) {
		return join.Join(ctx, join.Ask{Address: address, Token: token, Request: req, Name: name})
	})
}

// retryJoin asks the coordinators in turn while they are unavailable. It also returns the address that has answered.
func retryJoin(ctx context.Context, env *cli.Env, addresses []string, ask func(address string) (*join.Kit, error)) (*join.Kit, string, error) {
	for try := 1; ; try++ {
		for i, address := range addresses {
			kit, err := ask(address)
			if err == nil {
				return kit, address, nil
			}
			last := try == joinTries && i == len(addresses)-1
			if ci.KindOf(err) != ci.Unavailable || last {
				return nil, "", err
			}
			if !env.Quiet {
				fmt.Fprintf(env.Err, "trying again: %v\n", err)
			}
		}
		if !retry.Pause(ctx, time.Duration(try)*time.Second) {
			return nil, "", ctx.Err()
		}
	}
}

// saveJoined saves the result of a join. It writes the node credentials last, because they mark the directory as an
// agent's.
func saveJoined(dir string, kit, old *join.Kit, o joinOptions) error {
	if old != nil && old.NodeID != kit.NodeID {
		// The journal has another agent's attempts, and positions in another cluster's log.
		journal := filepath.Join(dir, "journal")
		if err := os.Rename(journal, journal+"."+cmp.Or(old.NodeID, "before")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot move the old agent's journal aside: %w", err)
		}
	}
	path := filepath.Join(dir, agentFile)
	configured, err := localfile.Exists(path)
	if err != nil {
		return err
	}
	if !configured || !o.matchesConfig(dir) {
		text, err := agentYAML(dir, o)
		if err != nil {
			return err
		}
		if err := localfile.Write(path, text, 0o600); err != nil {
			return err
		}
	}
	if err := agent.ForgetStoreCredentials(dir); err != nil { // they may be of another pool
		return err
	}
	if err := kit.Save(filepath.Join(dir, CredentialsFile)); err != nil {
		return err
	}
	return os.Remove(filepath.Join(dir, daemon.JoinKey))
}

// agentYAML returns the initial configuration file.
func agentYAML(dir string, o joinOptions) ([]byte, error) {
	body, err := yaml.Marshal(struct {
		DataDir string            `yaml:"data_dir"`
		Name    string            `yaml:"name,omitempty"`
		Zone    string            `yaml:"zone,omitempty"`
		Queues  []string          `yaml:"queues,omitempty"`
		Tags    map[string]string `yaml:"tags,omitempty"`
	}{dir, o.name, o.zone, o.queues, o.tags})
	if err != nil {
		return nil, fmt.Errorf("cannot write the configuration: %w", err)
	}
	return append([]byte("# The agent of this host; `slipway docs reference/configuration` describes every key.\n"), body...), nil
}

// showJoined prints the new and the previous identity. old equals kit if nothing has changed.
func showJoined(env *cli.Env, dir string, kit, old *join.Kit) error {
	next := "slipway agent run --config " + filepath.Join(dir, agentFile)
	switch env.Output {
	case "table":
		already := ""
		if old == kit {
			already = " already"
		}
		fmt.Fprintf(env.Out, "this host is agent %s of cluster %s%s, in the pool %s; its certificate expires %s and is renewed automatically\n",
			kit.NodeID, kit.Cluster, already, cmp.Or(kit.Pool.Name, "default"), kit.NotAfter.Local().Format(time.DateTime))
		if old == kit {
			fmt.Fprintln(env.Out, "the token was not used; if the cluster has removed or refuses this agent, repeat the command with --force")
		}
		if old != nil && old != kit && old.NodeID != "" {
			fmt.Fprintf(env.Out, "to list any containers of this host's previous agent: docker ps -a --filter label=io.slipway.agent=%s\n", old.NodeID)
		}
		_, err := fmt.Fprintf(env.Out, "next:  %s\n", next)
		return err
	case "name":
		_, err := fmt.Fprintln(env.Out, kit.NodeID)
		return err
	}
	raw, err := json.Marshal(map[string]any{
		"id": kit.NodeID, "cluster": kit.Cluster, "pool": kit.Pool.Name, "tenant": kit.Pool.Tenant,
		"not_after": kit.NotAfter.UTC().Format(time.RFC3339), "data": dir, "config": filepath.Join(dir, agentFile), "next": next,
	})
	if err != nil {
		return err
	}
	return env.PrintRaw(raw)
}
