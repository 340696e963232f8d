package ci

import (
	"slices"
	"strings"
	"time"
)

// SecretRef gives a step one of its tenant's secrets.
type SecretRef struct {
	Name string // of the secret
	Env  string // the variable that receives it
	// File puts the value into a file, and the file's path into Env.
	File bool
	// Optional lets the step run without the secret. Agents never see it; see Step.WithoutSecrets.
	Optional bool `json:",omitempty"`
}

// WithoutSecrets returns the step as an attempt with these MissingSecrets has it: its other optional
// secrets are required. It returns s itself if no secret is optional.
func (s *Step) WithoutSecrets(missing []string) *Step {
	if !slices.ContainsFunc(s.AllSecrets(), func(ref SecretRef) bool { return ref.Optional }) {
		return s
	}
	lacks := func(ref SecretRef) bool { return ref.Optional && slices.Contains(missing, ref.Name) }
	settle := func(refs []SecretRef) (kept []SecretRef) {
		for _, ref := range refs {
			if !lacks(ref) {
				ref.Optional = false
				kept = append(kept, ref)
			}
		}
		return kept
	}
	out := *s
	out.Secrets = settle(s.Secrets)
	out.Services = slices.Clone(s.Services)
	for i := range out.Services {
		out.Services[i].Secrets = settle(out.Services[i].Secrets)
	}
	// The credentials for LOG_PATH must not pass for the missing ones.
	if slices.ContainsFunc(s.Secrets, func(ref SecretRef) bool { return lacks(ref) && strings.HasPrefix(ref.Env, "AWS_") }) {
		out.S3 = false
	}
	return &out
}

// MaxIDTokenTTL is the longest lifetime of an ID token.
const MaxIDTokenTTL = 12 * time.Hour

// IDToken gives a step an OIDC ID token.
type IDToken struct {
	Env      string // the variable that receives it
	Audience string
	TTL      time.Duration
	// File puts the token into a file, and the file's path into Env.
	File bool
	// RepoSubject makes the subject name the repository instead of the workflow.
	RepoSubject bool `json:",omitempty"`
}

// Credentials are the plaintext values that an agent fetches for one attempt.
// They are held in memory only. Fetching them again while the attempt is live
// returns the same Secrets, IDTokens and Registries, even if they were changed
// or removed in the meantime, so a restarted agent can resume masking.
// Only the temporary login of a registry credential with a role can differ.
type Credentials struct {
	Secrets    map[string][]byte // by SecretRef.Name
	IDTokens   map[string]string // by IDToken.Env
	Git        []GitCredential   // longest URL first; never visible to the step
	Registries []RegistryLogin
}

// GitCredential authenticates to the repositories below a URL; see
// RepoHasPrefix. It holds either a password or an SSH key.
type GitCredential struct {
	URL        string
	Username   string
	Password   string
	SSHKey     string // PEM, without a passphrase
	KnownHosts string // in the format of OpenSSH's known_hosts
}

// RegistryLogin authenticates to a container registry.
type RegistryLogin struct {
	Registry string // host and optional port; docker.io for Docker Hub
	Username string
	Password string
}

// FieldSecret is the field of the error that says that a credential is missing
// or not available to the run. The attempt then fails with ReasonSecretMissing.
const FieldSecret = "secret"
