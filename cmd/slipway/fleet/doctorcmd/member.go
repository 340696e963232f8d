package doctorcmd

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/doctor"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// checkMember checks a coordinator's clock, its certificate and its contact with the cluster.
func checkMember(ctx context.Context, s *coordinatord.Settings) []doctor.Finding {
	found := doctor.BucketClock(ctx, s.Config().Bucket)
	if s.TLS.CertFile != "" {
		found = append(found, checkAPICertificate(s.TLS.CertFile, s.TLS.KeyFile, time.Now()))
	}
	identity, err := memberIdentity(s)
	switch {
	case errors.Is(err, fs.ErrNotExist): // it has never started
		return found
	case err != nil:
		return append(found, doctor.Finding{Check: "cluster", State: doctor.Warn, Found: "not checked: " + err.Error(), Do: "run doctor as root"})
	}
	nodeTLS := identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP)
	peers := savedCoordinators(s.DataDir, &join.Kit{Cluster: identity.Identity().Cluster})
	if wasRemoved(ctx, identity.Identity().NodeID, peers, nodeTLS) {
		return append(found, removedMember)
	}
	members, err := addressbook.FetchMembers(ctx, s.NodeListen, nodeTLS)
	if err == nil {
		peers = slices.DeleteFunc(peers, func(p join.Address) bool { return !slices.Contains(members, p.NodeID) })
	}
	found = append(found, checkCoordinators(ctx, peers, nodeTLS)...)
	if errors.Is(err, syscall.ECONNREFUSED) { // it is not running
		return found
	}
	f := result("cluster", err, "this coordinator has a leader", "start a majority of the coordinators, and open the node ports between them")
	if err != nil {
		f.Found = "this coordinator has no leader: " + f.Found
	}
	return append(found, f)
}

// memberIdentity issues a brief certificate in the coordinator's name, so that the others treat doctor as they treat it.
func memberIdentity(s *coordinatord.Settings) (*pki.Source, error) {
	node, err := os.ReadFile(filepath.Join(s.DataDir, "raft", "node-id"))
	if err != nil {
		return nil, err
	}
	secret, err := pki.OpenSecret(s.SecretFile)
	if err != nil {
		return nil, err
	}
	bundle, err := secret.Authority.Issue(pki.RoleCoordinator, strings.TrimSpace(string(node)), nil, time.Hour)
	if err != nil {
		return nil, err
	}
	return pki.NewSource(bundle)
}

func checkAPICertificate(certFile, keyFile string, now time.Time) doctor.Finding {
	const check = "API certificate"
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return result(check, err, "", "correct tls.cert_file and tls.key_file")
	}
	c := memberhealth.APICertificate(certFile, pair.Certificate)
	switch {
	case now.After(c.NotAfter):
		return doctor.Finding{Check: check, State: doctor.Fail, Found: c.Describe(now), Do: c.Remedy}
	case c.Due(now):
		return doctor.Finding{Check: check, State: doctor.Warn, Found: c.Describe(now), Do: c.Remedy}
	default:
		return doctor.Finding{Check: check, State: doctor.OK, Found: c.Describe(now)}
	}
}
