// Package join is how a host becomes a node: it trades a join token for a kit.
// Whoever has a kit is a member, so it is kept like a private key.
package join

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Kit is what makes a node a member. A renewal brings all of it anew.
type Kit struct {
	Cluster      string
	NodeID       string
	Role         pki.Role
	Bundle       pki.Bundle // the node's own key and certificate, and whom to trust
	NotAfter     time.Time  // of the certificate
	GossipKey    []byte
	OtherKey     []byte    `json:",omitempty"` // of the gossip, too, while one replaces the other
	Keys         uint64    `json:",omitempty"` // revision of the keys
	Seeds        []string  // gossip addresses
	Coordinators []Address // as far as they are known now
	Store        Store
	Pool         ci.Pool           // agents: where they belong
	Tags         map[string]string // agents: those of the token, which stand above their own
	Secret       []byte            // coordinators: the secret of the cluster
}

// Address is where a coordinator's node port is.
type Address struct {
	NodeID  string
	Address string // host:port
	Zone    string
}

// Store is the bucket. Without keys a node uses credentials of its own.
type Store struct {
	Endpoint, Region, Bucket, Prefix   string
	PathStyle                          bool
	AccessKey, SecretKey, SessionToken string
	// Temporary has an agent fetch temporary credentials from the coordinators. It is
	// omitted when false, so that Mark equals that of released nodes.
	Temporary bool `json:",omitempty"`
}

// Mark tells one store, and one set of keys for it, from another without naming them.
func (s Store) Mark() string {
	raw, _ := json.Marshal(s) // texts and a bool
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:8])
}

// FromMessage checks a kit that came over the wire against the key it was asked
// for with.
func FromMessage(m *pb.Kit, req *pki.Request) (*Kit, error) {
	bundle, err := req.Bundle(m.GetCertificate(), m.GetRoots())
	if err != nil {
		return nil, err
	}
	k := &Kit{
		Cluster: m.GetCluster(), NodeID: m.GetNodeId(), Role: pki.Role(m.GetRole()),
		Bundle: bundle, NotAfter: m.GetNotAfter().AsTime(),
		GossipKey: m.GetGossipKey(), OtherKey: m.GetOtherGossipKey(), Keys: m.GetKeys(), Seeds: m.GetSeeds(),
		Store: Store{
			Endpoint: m.GetStore().GetEndpoint(), Region: m.GetStore().GetRegion(),
			Bucket: m.GetStore().GetBucket(), Prefix: m.GetStore().GetPrefix(), PathStyle: m.GetStore().GetPathStyle(),
			AccessKey: m.GetStore().GetAccessKey(), SecretKey: m.GetStore().GetSecretKey(), SessionToken: m.GetStore().GetSessionToken(),
			Temporary: m.GetStore().GetTemporary(),
		},
		Pool: PoolFrom(m.GetPool()), Tags: m.GetTags(), Secret: m.GetSecret(),
	}
	for _, c := range m.GetCoordinators() {
		k.Coordinators = append(k.Coordinators, Address{NodeID: c.GetNodeId(), Address: c.GetAddress(), Zone: c.GetZone()})
	}
	who, err := bundle.Identity()
	if err != nil {
		return nil, err
	}
	if want := (pki.Identity{Cluster: k.Cluster, Role: k.Role, NodeID: k.NodeID}); who != want {
		return nil, ci.Errorf(ci.Invalid, "cannot use the received node credentials: their certificate is for %s, and the credentials for %s", who, want)
	}
	return k, nil
}

// Message is the reverse of FromMessage: what a coordinator hands out, with the
// certificate it has signed. The key of k's bundle never travels.
func Message(k *Kit, certPEM []byte) *pb.Kit {
	m := &pb.Kit{
		Cluster: k.Cluster, NodeId: k.NodeID, Role: string(k.Role),
		Certificate: certPEM, Roots: k.Bundle.Roots, NotAfter: timestamppb.New(k.NotAfter),
		GossipKey: k.GossipKey, OtherGossipKey: k.OtherKey, Keys: k.Keys, Seeds: k.Seeds,
		Store: &pb.KitStore{
			Endpoint: k.Store.Endpoint, Region: k.Store.Region, Bucket: k.Store.Bucket, Prefix: k.Store.Prefix, PathStyle: k.Store.PathStyle,
			AccessKey: k.Store.AccessKey, SecretKey: k.Store.SecretKey, SessionToken: k.Store.SessionToken, Temporary: k.Store.Temporary,
		},
		Pool: PoolMessage(k.Pool), Tags: k.Tags, Secret: k.Secret,
	}
	for _, c := range k.Coordinators {
		m.Coordinators = append(m.Coordinators, &pb.NodeAddress{NodeId: c.NodeID, Address: c.Address, Zone: c.Zone})
	}
	return m
}

// PoolMessage renders a pool; the zero pool stays nil.
func PoolMessage(p ci.Pool) *pb.PoolInfo {
	if p == (ci.Pool{}) {
		return nil
	}
	return &pb.PoolInfo{Name: p.Name, Tenant: string(p.Tenant), Shared: p.Shared}
}

// PoolFrom is the reverse of PoolMessage.
func PoolFrom(m *pb.PoolInfo) ci.Pool {
	return ci.Pool{Name: m.GetName(), Tenant: ci.TenantID(m.GetTenant()), Shared: m.GetShared()}
}
