package installer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clusterid"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// installation is one run of the command.
type installation struct {
	env  *cli.Env
	o    options
	host *host
	// installed is the existing configuration, or nil.
	installed *coordinatord.Settings
	// settings is the configuration after the installation.
	settings *coordinatord.Settings
	// secret is nil until this host has created or joined a cluster.
	secret *pki.Secret
	// token is the join token of --join.
	token    pki.JoinToken
	warnings []string
	// ca has the certificates of a new installation's private CA. scratch is the directory in which the checks find them.
	ca      []byte
	scratch string
}

func install(ctx context.Context, env *cli.Env, o options) error {
	in := &installation{env: env, o: o}
	defer func() { _ = os.RemoveAll(in.scratch) }()
	err := in.inspect()
	if err != nil {
		return err
	}
	complete := in.installed != nil && in.secret != nil
	if complete {
		err = in.compare()
	} else {
		err = in.create(ctx)
	}
	if err != nil {
		return err
	}
	res, err := in.finish(ctx)
	if err != nil {
		return err
	}
	return res.print(env)
}

// inspect reads what is already on the host.
func (in *installation) inspect() (err error) {
	if in.o.join != "" {
		in.token, err = in.o.joinToken()
		if err != nil {
			return err
		}
	}
	in.host, err = findHost(in.o.dir)
	if err != nil {
		return err
	}
	in.installed, err = in.host.loadSettings()
	if err != nil {
		return err
	}
	in.settings = coordinatord.Defaults()
	in.settings.DataDir = in.host.dataDir
	if in.installed != nil {
		*in.settings = *in.installed
	}
	in.secret, err = pki.OpenSecret(in.secretFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if in.o.join != "" && in.secret != nil && !in.secret.Authority.Trusts(in.token.Pin) {
		return ci.Errorf(ci.Conflict,
			"%s belongs to cluster %s, and the token is for another cluster or an earlier CA; to replace this coordinator, stop it and delete that directory and %s",
			in.settings.DataDir, in.secret.Authority.Cluster(), in.host.configFile)
	}
	err = useRootsContexts()
	if err != nil {
		return err
	}
	return in.checkContextName()
}

func (in *installation) secretFile() string {
	return cmp.Or(in.settings.SecretFile, in.dataFile("cluster.secret"))
}

func (in *installation) dataFile(name string) string { return filepath.Join(in.settings.DataDir, name) }

func (in *installation) progress(format string, args ...any) {
	if !in.env.Quiet {
		fmt.Fprintf(in.env.Err, format+"\n", args...)
	}
}

// compare refuses a command that asks for other settings than those of the installed coordinator.
func (in *installation) compare() error {
	wouldCreate := in.installed.BootstrapExpect == 1 && !exists(in.dataFile("raft/wal"))
	if in.o.join != "" && wouldCreate {
		return ci.Errorf(ci.Conflict, "this host has lost its Raft log, and is configured to create the cluster, not to join it: delete %s and everything in %s, and repeat the command",
			in.host.configFile, in.settings.DataDir)
	}
	store := &in.settings.Store
	accessKey := os.Getenv("AWS_ACCESS_KEY_ID")
	if in.o.bucket != "" && store.AccessKey != "" && accessKey != "" {
		store.AccessKey = accessKey
		store.SecretKey = os.Getenv("AWS_SECRET_ACCESS_KEY")
	}
	err := in.o.apply(in.settings)
	if err != nil {
		return err
	}
	err = in.checkConflict()
	if err != nil {
		return err
	}
	return in.checkCluster()
}

// checkCluster refuses to give a host with cluster_id the secret of another cluster, or a new one.
func (in *installation) checkCluster() error {
	host := clusterid.Host{Configured: in.settings.ClusterID, Secret: in.secretFile()}
	if in.secret != nil {
		host.Found = in.secret.Authority.Cluster()
	}
	return host.Check()
}

func (in *installation) checkConflict() error {
	if in.installed == nil {
		return nil
	}
	in.compareNetwork()
	differences := in.installed.Differences(in.settings)
	if len(differences) == 0 {
		return nil
	}
	return ci.Errorf(ci.Conflict, "this command conflicts with %s:\n  %s\nto change a setting, edit that file and restart the coordinator",
		in.host.configFile, strings.Join(differences, "\n  "))
}

// create runs all checks, and then writes the cluster secret and the configuration.
func (in *installation) create(ctx context.Context) error {
	err := in.host.checkProgram()
	if err != nil {
		return err
	}
	if in.o.join == "" {
		err = in.checkFirst(ctx)
	} else {
		err = in.checkJoin(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w\nnothing was installed", err)
	}
	err = in.host.prepare(ctx, in.settings.DataDir)
	if err != nil {
		return err
	}
	if in.o.join != "" && in.secret == nil {
		return in.join(ctx)
	}
	if in.secret == nil {
		in.secret, err = pki.CreateSecret(in.secretFile())
		if err != nil {
			return err
		}
	}
	in.settings.ClusterID = in.secret.Authority.Cluster()
	return in.writeSettings()
}

// join saves the secret last: with it, a repeated command needs neither the token nor the cluster.
func (in *installation) join(ctx context.Context) error {
	in.progress("joining at %s", in.o.join)
	kit, err := coordinatord.Admit(ctx, in.settings.DataDir, in.o.join, in.token)
	if err != nil {
		return err
	}
	in.settings.ClusterID = kit.Cluster
	err = in.writeSettings()
	if err != nil {
		return err
	}
	err = coordinatord.SaveJoined(in.settings.DataDir, in.secretFile(), in.o.join, kit)
	if err != nil {
		return err
	}
	in.secret, err = pki.OpenSecret(in.secretFile())
	return err
}

// checkFirst completes and checks the settings of a new cluster's first coordinator.
func (in *installation) checkFirst(ctx context.Context) error {
	in.settings.BootstrapExpect = 1
	err := in.plan(firstAddress())
	if err != nil {
		return err
	}
	err = in.checkCluster()
	if err != nil {
		return err
	}
	err = in.checkSettings()
	if err != nil {
		return err
	}
	bucket, err := in.openBucket(ctx)
	if err != nil {
		return err
	}
	defer bucket.Close()
	return in.checkFirstBucket(ctx, bucket)
}

// checkJoin completes and checks the settings of a further coordinator.
func (in *installation) checkJoin(ctx context.Context) error {
	in.progress("checking the cluster at %s", in.o.join)
	local, err := reach(ctx, in.o.join)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "this host cannot reach the coordinator at TCP %s (%w): check that it runs, and open its node port", in.o.join, err)
	}
	cluster, err := in.call(ctx, in.o.join, nil)
	if err != nil {
		return err
	}
	err = adopt(in.settings, cluster)
	if err != nil {
		return err
	}
	if in.settings.BootstrapExpect <= 1 {
		in.settings.BootstrapExpect = 0
	}
	if in.installed == nil {
		for _, peer := range cluster.Coordinators {
			in.settings.Seeds = append(in.settings.Seeds, peer.Gossip)
		}
	}
	err = in.plan(local)
	if err != nil {
		return err
	}
	err = clusterid.Host{Configured: in.settings.ClusterID, Found: cluster.Cluster, Secret: "the coordinator at " + in.o.join}.Check()
	if err != nil {
		return err
	}
	err = in.checkSettings()
	if err != nil {
		return err
	}
	err = in.checkNetwork(ctx, cluster, local)
	if err != nil {
		return err
	}
	bucket, err := in.openBucket(ctx)
	if err != nil {
		return err
	}
	defer bucket.Close()
	return in.checkJoinedBucket(ctx, bucket, cluster.Cluster)
}

func (in *installation) checkSettings() error {
	err := in.checkConflict()
	if err != nil {
		return err
	}
	err = in.settings.Validate()
	if err != nil {
		return err
	}
	if files := in.settings.TLS; files.CertFile != "" || files.KeyFile != "" {
		_, err = tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
		if err != nil {
			return ci.Errorf(ci.Invalid, "cannot use tls.cert_file and tls.key_file: %w", err)
		}
	}
	return checkPorts(in.settings, in.host.systemd)
}
