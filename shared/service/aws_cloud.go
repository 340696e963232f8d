package service

import (
	"crypto/sha256"
	"encoding/base32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Addresses at which a container reaches its host's proxy.
const (
	// CredentialsAddress is where AWS SDKs look for CredentialsVariable's path.
	CredentialsAddress  = "169.254.170.2"
	CredentialsPath     = "/v1/credentials"
	CredentialsVariable = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	// StoreAddress leads to an object store that listens on the host's loopback interface.
	StoreAddress = "169.254.170.3"
)

// MaxBuckets is the maximum number of buckets of a tenant, in all environments.
const MaxBuckets = 100

// Bucket is an S3 bucket that exists for a resource of a tenant in an environment. Slipway never deletes it.
type Bucket struct {
	Name        string
	Tenant      ci.TenantID
	Environment string
	Resource    string
	CreatedAt   time.Time
	Location    AWSLocation `json:",omitzero"`
	// Services get the bucket when they declare the resource without `shared: true`. A new bucket has one such service,
	// or none if it is Shared. A bucket of 0.8.0 lists only those users whose deployments have been deleted.
	Services []string `json:",omitempty" level:"10"`
	// Shared says that the bucket was created for `shared: true`.
	Shared bool `json:",omitempty" level:"10"`
}

func digest(length int, parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:]))[:length]
}

// BucketPrefix starts the names of a tenant's buckets in an environment, and no others.
// It is a hash because names with hyphens would make prefixes ambiguous in IAM policies.
func BucketPrefix(cluster string, tenant ci.TenantID, environment string) string {
	return "slipway-svc-" + digest(16, cluster, string(tenant), environment) + "-"
}

// serviceSeparator ends a ServiceBucketPrefix. No resource name contains it, so no shared bucket has such a prefix.
const serviceSeparator = "--"

// ServiceBucketPrefix extends a BucketPrefix for the buckets of one service. The name gets a further
// generation each time that its buckets have been handed over.
func ServiceBucketPrefix(prefix, service string, generation int) string {
	return prefix + digest(8, service, strconv.Itoa(generation)) + serviceSeparator
}

// CutServiceBucketPrefix returns the ServiceBucketPrefix of a bucket's name. A shared bucket has none.
func CutServiceBucketPrefix(name string) (prefix string, found bool) {
	prefix, _, found = strings.Cut(name, serviceSeparator)
	return prefix + serviceSeparator, found
}

// reservedBucketSuffixes are those that S3 refuses.
var reservedBucketSuffixes = []string{"-s3alias", "-an", "--ol-s3", "--x-s3", "--table-s3"}

// BucketName returns the name of a resource's bucket. Data is found by it, so it must never change.
func BucketName(prefix, resource string) string {
	const maxLength, hashLength = 63, 8
	name := prefix + resource
	hasSuffix := func(suffix string) bool { return strings.HasSuffix(name, suffix) }
	if len(name) <= maxLength && !slices.ContainsFunc(reservedBucketSuffixes, hasSuffix) {
		return name
	}
	return name[:min(len(name), maxLength-hashLength)] + digest(hashLength, resource)
}

// BucketVariable returns the variable that holds the name of a resource's bucket.
func BucketVariable(resource string) string {
	return "SLIPWAY_BUCKET_" + strings.ToUpper(strings.ReplaceAll(resource, "-", "_"))
}

// CloudAccess is what a service's cloud credentials may do.
type CloudAccess struct {
	Key     Key
	Tenant  ci.TenantID
	Role    string   `json:",omitempty"` // bound by an administrator
	Buckets []string `json:",omitempty"` // sorted names
	// Grants are the policies of the service's stacks; see MergeGrants.
	Grants []Grant `json:",omitempty"`
	// Account is the environment's account.
	Account AWSAccount `json:",omitzero"`
	// ExternalID is set if Role is the service's own.
	ExternalID string `json:",omitempty"`
}

// Digest identifies the access in routes without revealing it. It is empty if there is none.
func (a *CloudAccess) Digest() string {
	if a.Role == "" && len(a.Buckets)+len(a.Grants) == 0 {
		return ""
	}
	parts := append([]string{string(a.Tenant), a.Role}, a.Buckets...)
	for _, g := range a.Grants {
		parts = append(append(parts, g.Actions...), g.Resources...)
	}
	if a.Account.Role != "" || a.ExternalID != "" {
		parts = append(parts, a.Account.Role, a.ExternalID)
	}
	return digest(16, parts...)
}

// CloudCredentials are temporary AWS credentials of a service.
type CloudCredentials struct {
	Access string // the CloudAccess.Digest that they are for

	AccessKeyID, SecretAccessKey, SessionToken string
	Expiration                                 time.Time
	// LocalStore is the HOST:PORT behind StoreAddress, if the store is on loopback.
	LocalStore string `json:",omitempty"`
}
