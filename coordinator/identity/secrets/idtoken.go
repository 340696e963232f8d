package secrets

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The paths that relying parties read, without a token.
const (
	DiscoveryPath = "/.well-known/openid-configuration"
	JWKSPath      = "/.well-known/jwks.json"
)

// clockSkew is how far nbf lies before iat, in seconds.
const clockSkew = 60

var signingKeyID = ci.SecretID{Kind: ci.SecretSigningKey, Name: "id-tokens"}

// Issuer signs the OIDC ID tokens of steps and publishes the keys that verify them.
type Issuer struct {
	Vault *Vault
	// URL returns the issuer, the address under which relying parties reach the API.
	URL func() string
}

// claims is the payload of an ID token. Repository, ref and commit are verified
// facts only when trust is "protected".
type claims struct {
	Issuer     string `json:"iss"`
	Subject    string `json:"sub"`
	Audience   string `json:"aud"`
	IssuedAt   int64  `json:"iat"`
	NotBefore  int64  `json:"nbf"`
	Expiry     int64  `json:"exp"`
	ID         string `json:"jti"`
	Tenant     string `json:"tenant"`
	Trust      string `json:"trust"`
	Repository string `json:"repository"`
	Ref        string `json:"ref"`
	SHA        string `json:"sha"`
	Workflow   string `json:"workflow"`
	Run        string `json:"run"`
	Step       string `json:"step"`
	Attempt    int    `json:"attempt"`
	// Environment is set for a job that has passed its gates.
	Environment string `json:"environment,omitempty"`
}

// issue returns an attempt's token. The claims come from the state and RS256 is
// deterministic, so a restarted agent receives the token that it has to mask.
func (i *Issuer) issue(ctx context.Context, r *ci.Run, step string, at *ci.Attempt, want ci.IDToken) (string, error) {
	key, err := i.signingKey(ctx, at.AssignedAt)
	if err != nil {
		return "", err
	}
	payload, err := json.Marshal(claims{
		Issuer:   i.URL(),
		Subject:  subject(r, at.Trust, want),
		Audience: want.Audience, IssuedAt: at.IssuedAt, NotBefore: at.IssuedAt - clockSkew, Expiry: at.IssuedAt + int64(want.TTL.Seconds()),
		ID: string(at.ID) + "/" + want.Env, Tenant: string(r.Tenant), Trust: at.Trust.String(),
		Repository: ci.RedactRepo(r.Source.Repo), Ref: r.Source.Ref, SHA: r.Source.SHA,
		Workflow: r.Workflow.Name, Run: string(r.ID), Step: step, Attempt: at.Number, Environment: r.JobEnvironment(step),
	})
	if err != nil {
		return "", err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, new(jose.SignerOptions).WithType("JWT"))
	if err != nil {
		return "", err
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

func subject(r *ci.Run, trust ci.Trust, want ci.IDToken) string {
	// A caller's text must not be able to imitate the fields before it.
	escape := strings.NewReplacer("%", "%25", ":", "%3A").Replace
	if !want.RepoSubject {
		return fmt.Sprintf("tenant:%s:trust:%s:ref:%s:workflow:%s", r.Tenant, trust, escape(r.Source.Ref), escape(r.Workflow.Name))
	}
	repo := r.Source.Repo
	if _, rest, remote := strings.Cut(ci.CanonicalRepo(repo), "://"); remote {
		repo = rest
	}
	return fmt.Sprintf("tenant:%s:trust:%s:repo:%s:ref:%s", r.Tenant, trust, escape(repo), escape(r.Source.Ref))
}

// signingKey returns the key of attempts assigned at the given time.
func (i *Issuer) signingKey(ctx context.Context, at ci.ClusterTime) (jose.JSONWebKey, error) {
	secret := i.Vault.cfg.Store.View().SecretAt(signingKeyID, at)
	if secret == nil {
		if err := i.createKey(ctx); err != nil {
			return jose.JSONWebKey{}, err
		}
		if secret = i.Vault.cfg.Store.View().SecretAt(signingKeyID, at); secret == nil {
			return jose.JSONWebKey{}, ci.Errorf(ci.Unavailable, "the key that signs ID tokens is being rotated; try again")
		}
	}
	der, err := i.Vault.open(ctx, secret)
	if err != nil {
		return jose.JSONWebKey{}, err
	}
	key, err := x509.ParsePKCS1PrivateKey(der)
	return jose.JSONWebKey{Key: key, KeyID: keyID(secret)}, err
}

func (i *Issuer) createKey(ctx context.Context) error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	sealed, err := i.Vault.Seal(ctx, "", signingKeyID.String(), x509.MarshalPKCS1PrivateKey(key))
	if err != nil {
		return err
	}
	public := base64.StdEncoding.EncodeToString(x509.MarshalPKCS1PublicKey(&key.PublicKey))
	return i.Vault.propose(ctx, ci.System, &state.SetSecret{ID: signingKeyID, Target: public, Value: sealed, IfAbsent: true})
}

func keyID(s *ci.Secret) string {
	sum := sha256.Sum256([]byte(s.Target))
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// ServeHTTP serves DiscoveryPath and JWKSPath.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body any = map[string]any{
		"issuer":                                i.URL(),
		"jwks_uri":                              i.URL() + JWKSPath,
		"response_types_supported":              []string{"id_token"},
		"subject_types_supported":               []string{"public"},
		"id_token_signing_alg_values_supported": []jose.SignatureAlgorithm{jose.RS256},
		"claims_supported":                      strings.Fields("iss sub aud iat nbf exp jti tenant trust repository ref sha workflow run step attempt environment"),
	}
	if r.URL.Path == JWKSPath {
		keys, err := i.publicKeys()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		body = keys
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}

// publicKeys returns the current signing key and the retired ones whose tokens may be valid.
func (i *Issuer) publicKeys() (jose.JSONWebKeySet, error) {
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
	for _, s := range i.Vault.cfg.Store.View().SecretVersions(signingKeyID) {
		der, err := base64.StdEncoding.DecodeString(s.Target)
		if err != nil {
			return set, err
		}
		key, err := x509.ParsePKCS1PublicKey(der)
		if err != nil {
			return set, err
		}
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: key, KeyID: keyID(s), Algorithm: string(jose.RS256), Use: "sig"})
	}
	return set, nil
}
