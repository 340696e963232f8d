package installer

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
)

// contextSuffix is the number of characters of the cluster's ID in the default name of its context.
const contextSuffix = 6

// useRootsContexts makes root use its own context file. After `sudo -E`, HOME is another user's, who could
// no longer read a file that root has replaced. Under cloud-init, there is no HOME.
func useRootsContexts() error {
	if os.Geteuid() != 0 {
		return nil
	}
	dir := filepath.Dir(cli.ContextPath())
	for !exists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	info, err := os.Stat(dir)
	located := os.Getenv("HOME") != "" || os.Getenv("XDG_CONFIG_HOME") != ""
	if err == nil && located && ownedByRoot(info) {
		return nil
	}
	root, err := user.LookupId("0")
	if err != nil {
		return fmt.Errorf("cannot find root's home directory; set HOME: %w", err)
	}
	return os.Setenv("XDG_CONFIG_HOME", filepath.Join(root.HomeDir, ".config"))
}

// checkContextName refuses a --context that names another server's context.
func (in *installation) checkContextName() error {
	file, err := cli.LoadContexts()
	if err != nil {
		return err
	}
	taken := file.Find(in.env.Context)
	if taken != nil && taken.TokenFile != in.dataFile("token") {
		return ci.Errorf(ci.Conflict, "the context %s already exists for %s: pass another name with --context", taken.Name, taken.URL)
	}
	return nil
}

// saveContext adds a context for this coordinator, unless there is one. It refers to the token
// and the CA certificate in the data directory, so it survives their replacement.
func (in *installation) saveContext(res *result) error {
	file, err := cli.LoadContexts()
	if err != nil {
		return err
	}
	own := cli.NamedContext{
		Name: cmp.Or(in.env.Context, "cluster-"+res.Cluster[len(res.Cluster)-contextSuffix:]),
		URL:  in.contextURLs(firstAddress()), TokenFile: in.dataFile("token"), CAFile: in.caFile(), Members: res.memberURLs,
	}
	name, changed := addContext(&file, own, in.env.Context != "")
	if changed {
		err = cli.SaveContexts(file)
		if err != nil {
			return err
		}
		in.host.changed = true
	}
	res.Context = name
	res.contextCurrent = file.Current == name
	return nil
}

// contextURLs returns localURL, followed by the API's network address if it has one. With loopback
// alone, `slipway run` would assume that the agents can read this host's work trees.
func (in *installation) contextURLs(ip netip.Addr) string {
	s := in.settings
	local := in.localURL()
	if isLoopback(hostOf(s.Listen)) || !ip.IsValid() {
		return local
	}
	network := cmp.Or(s.APIAdvertise, "https://"+concrete(s.Listen, ip))
	if network == local || s.TLS.CertFile != "" {
		return local
	}
	return local + "," + network
}

// addContext returns the name of the context that reaches own's coordinator. It never replaces
// the current context. With exactName, a context of another name does not count.
func addContext(file *cli.ContextFile, own cli.NamedContext, exactName bool) (name string, changed bool) {
	local := cli.Servers(own.URL)[0]
	for _, c := range file.Contexts {
		same := c.TokenFile == own.TokenFile && slices.Contains(cli.Servers(c.URL), local)
		if same && (!exactName || c.Name == own.Name) {
			return c.Name, false
		}
	}
	existing := file.Find(own.Name)
	switch {
	case existing == nil:
		file.Contexts = append(file.Contexts, own)
	case slices.Contains(cli.Servers(existing.URL), local):
		return own.Name, false
	default:
		existing.URL += "," + own.URL // another coordinator of the cluster on this machine
	}
	file.Current = cmp.Or(file.Current, own.Name)
	return own.Name, true
}
