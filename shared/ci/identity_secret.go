package ci

import (
	"strings"
	"time"
)

// MaxSecretSize is the maximum size of a secret's value in bytes.
const MaxSecretSize = 64 << 10

// MinMaskedSize is the size in bytes below which a value is not masked in logs.
const MinMaskedSize = 4

// SecretKind says what a stored secret is used for.
type SecretKind string

// The kinds of secret.
const (
	SecretValue      SecretKind = "secret"      // named by a step's secrets
	SecretGit        SecretKind = "git"         // used by checkouts below Target
	SecretRegistry   SecretKind = "registry"    // named by a step's registry_auth
	SecretSigningKey SecretKind = "signing_key" // signs ID tokens; has no tenant
)

const environmentKind = "environment:"

// EnvironmentSecret returns the kind of the secrets that only an environment's
// deployments receive.
func EnvironmentSecret(environment string) SecretKind {
	return SecretKind(environmentKind + environment)
}

// Environment returns the environment of a kind made by EnvironmentSecret.
func (k SecretKind) Environment() (name string, ok bool) {
	return strings.CutPrefix(string(k), environmentKind)
}

const linkKind = "link:"

// LinkSecret returns the kind of the secrets that only the runs and releases of one link receive.
func LinkSecret(link LinkKey) SecretKind { return linkKind + SecretKind(link) }

// Link returns the link of a kind made by LinkSecret.
func (k SecretKind) Link() (link LinkKey, ok bool) {
	rest, ok := strings.CutPrefix(string(k), linkKind)
	return LinkKey(rest), ok
}

// SecretID names a secret across its versions.
type SecretID struct {
	Tenant TenantID
	Kind   SecretKind
	Name   string
}

// String describes the secret within its tenant, as in "git credential github".
func (id SecretID) String() string {
	switch id.Kind {
	case SecretGit, SecretRegistry:
		return string(id.Kind) + " credential " + id.Name
	case SecretSigningKey:
		return "signing key " + id.Name
	default:
		if environment, ok := id.Kind.Environment(); ok {
			return "secret " + id.Name + " of environment " + environment
		}
		if link, ok := id.Kind.Link(); ok {
			return "secret " + id.Name + " of repository " + strings.TrimSuffix(string(link), linkKeySeparator)
		}
		return "secret " + id.Name
	}
}

// Secret is one version of a secret.
type Secret struct {
	ID      SecretID
	Version int
	// Target is the URL prefix of a git credential, the host of a registry
	// credential, or the public half of a signing key.
	Target    string
	Protected bool // released to protected runs only
	Value     Sealed
	SetBy     Actor
	SetAt     time.Time
	Retired   ClusterTime // when it was replaced or removed; 0 for the current version
	// Repo names the link of a LinkSecret for display.
	Repo string `json:",omitempty"`
	// Role is the IAM role of a registry credential that has no password.
	Role string `json:",omitempty"`
	// Revoked is set on a retired version that no new deployment may use.
	Revoked bool `json:",omitempty"`
}

// Sealed is a value that coordinator/identity/secrets has encrypted.
type Sealed struct {
	Key  string // ID of the DataKey
	Data []byte
}

// DataKey encrypts one tenant's values. It is stored encrypted with a wrapping
// key, which never enters the replicated state.
type DataKey struct {
	ID        string
	Tenant    TenantID // empty for values of the cluster itself
	WrappedBy string   // ID of the wrapping key
	Wrapped   []byte
	Retired   bool // only decrypts; set by a key rotation
}

// SecretInput is a new version of a secret. One of Value, Git and Registry is set.
type SecretInput struct {
	Tenant    TenantID
	Name      string
	Protected *bool // nil keeps the current setting
	Value     []byte
	Git       *GitCredential
	Registry  *RegistryLogin
	// Environment limits a Value to that environment's deployments.
	Environment string
	// Link limits a Value to the runs and releases of a linked repository.
	Link *Repo
	// RegistryRole is an IAM role that replaces the user name and password of Registry.
	RegistryRole string
}

// KeyRotation is the result of replacing the wrapping key.
type KeyRotation struct {
	KeyID     string // of the new wrapping key
	Rewrapped int    // number of data keys
	KeyFile   string
}

// maxSecretName is the maximum length of a secret's name in bytes.
const maxSecretName = 128

// CheckSecretName returns an error for an invalid name. The error does not quote
// the name, which may be a value that was given by mistake.
func CheckSecretName(name string) error {
	valid := name != "" && len(name) <= maxSecretName
	for i, r := range name {
		word := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '_'
		valid = valid && (word || i > 0 && (r == '-' || r == '.' || r == '/'))
	}
	if !valid {
		return FieldErrorf(Invalid, "name", "a name has 1 to %d letters, digits and _ - . /, and starts with a letter, digit or _", maxSecretName)
	}
	return nil
}

// RepoLoginPurpose is the purpose with which Run.RepoLogin is sealed. It ties the
// login to its repository.
func RepoLoginPurpose(repo string) string { return "the login of " + repo }
