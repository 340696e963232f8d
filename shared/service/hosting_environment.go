package service

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Tier classifies an environment for policies and placement.
type Tier string

// The tiers.
const (
	TierDevelopment Tier = "development"
	TierStaging     Tier = "staging"
	// TierProduction protects its hosts; see Environment.Shields.
	TierProduction Tier = "production"
)

// Environment is a cluster-wide place to run services. Its hosts are the
// agents of its pools.
type Environment struct {
	Name  string
	Tier  Tier
	Pools []string
	// Reserved keeps other environments and ordinary steps off the pools.
	Reserved bool `json:",omitempty"`
	// Domain is the suffix of the services' host names. It defaults to NAME.localhost.
	Domain      string
	Certificate *Certificate `json:",omitempty"`
	// ExternalTLS says that a load balancer terminates TLS for all host names, with its own certificates.
	ExternalTLS bool `json:",omitempty"`
	// Roles maps a tenant to the ARN of the IAM role that its instances may assume.
	Roles     map[ci.TenantID]string `json:",omitempty"`
	CreatedAt time.Time
	// AWS is the account of its buckets, stacks and identities.
	AWS AWSAccount `json:",omitzero"`
	// ServiceRoles maps a ServiceRoleKey to the ARN of that service's own IAM role.
	ServiceRoles map[string]string `json:",omitempty"`
}

// Certificate is the TLS certificate of an environment's host names.
type Certificate struct {
	Chain    string    // PEM
	Key      ci.Sealed // PEM, sealed without a tenant for CertificatePurpose
	Names    []string
	NotAfter time.Time
}

// CertificatePurpose is the purpose with which Certificate.Key is sealed.
func CertificatePurpose(environment string) string { return "TLS key of environment " + environment }

// HasPool reports whether the agents of a pool are hosts of the environment.
func (e *Environment) HasPool(pool string) bool {
	if pool == "" {
		pool = ci.DefaultPool
	}
	return slices.Contains(e.Pools, pool)
}

// Shields reports whether the environment keeps steps with host access off one of
// its pools. The default pool is exempt, because builds would have nowhere to run;
// `cluster status` warns about a production environment there.
func (e *Environment) Shields(pool string) bool {
	return e.Tier == TierProduction && pool != ci.DefaultPool && pool != ""
}

// HostName returns the default host name of a service or sandbox.
func (e *Environment) HostName(k Key) string {
	if k.Sandbox != "" {
		return k.Service + "--" + k.Sandbox + "." + e.Domain
	}
	return k.Service + "." + e.Domain
}

// Host is the proxy of an agent, as that agent reported it.
type Host struct {
	Agent ci.AgentID
	// Address is the HOST:PORT at which other proxies reach this one.
	Address string
	// Fingerprint is the hex SHA-256 of the proxy's public key. Proxies pin each
	// other's keys, so their traffic does not depend on node certificates.
	Fingerprint string
	HTTPPort    int
	HTTPSPort   int
	// AwaitedUntil is set from a restore until the host's next report. Hosting waits for
	// that report until this time.
	AwaitedUntil ci.ClusterTime `json:",omitempty"`
	// Leaving says that the host is about to be terminated, so its instances and volumes must move.
	Leaving bool `json:",omitempty"`
	// ShortNotice says that a move may not finish before the termination, so a backup comes first.
	ShortNotice bool `json:",omitempty"`
	// Closing says that the host waits for no more moves. Its remaining volumes get their last backup.
	Closing bool `json:",omitempty"`
	// ClosingSince is when the state recorded Closing, in Unix nanoseconds. Agents do not set it.
	ClosingSince int64 `json:",omitempty"`
}
