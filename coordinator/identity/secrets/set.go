package secrets

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Set validates, encrypts and stores a new version of a secret, unless the current one is equal.
func (v *Vault) Set(ctx context.Context, by ci.Actor, in ci.SecretInput) (ci.SecretID, error) {
	op, plaintext, err := v.prepare(ctx, in)
	if err != nil {
		return op.ID, err
	}
	if op.Value, err = v.Seal(ctx, in.Tenant, op.ID.String(), plaintext); err != nil {
		return op.ID, err
	}
	if v.isCurrent(ctx, op) {
		return op.ID, nil
	}
	return op.ID, v.propose(ctx, by, op)
}

// Draft validates a secret as Set does, and returns its op without a value. It reads no stored secret.
func (v *Vault) Draft(ctx context.Context, in ci.SecretInput) (*state.SetSecret, error) {
	op, _, err := v.prepare(ctx, in)
	return op, err
}

// prepare returns the op that stores a secret, even with an error, and the bytes to encrypt for it.
func (v *Vault) prepare(ctx context.Context, in ci.SecretInput) (op *state.SetSecret, plaintext []byte, err error) {
	op = &state.SetSecret{ID: ci.SecretID{Tenant: in.Tenant, Kind: ci.SecretValue, Name: in.Name}, Protected: in.Protected}
	if err := ci.CheckSecretName(in.Name); err != nil {
		return op, nil, err
	}
	plaintext = in.Value
	switch {
	case in.RegistryRole != "" && in.Registry == nil:
		err = ci.FieldErrorf(ci.Invalid, "registry_role", "only a registry credential can name a role")
	case in.Link != nil && (in.Git != nil || in.Registry != nil):
		err = ci.FieldErrorf(ci.Invalid, "repo", "a credential cannot be limited to a repository")
	case in.Link != nil && in.Environment != "":
		err = ci.FieldErrorf(ci.Invalid, "repo", "limit a secret to either a repository or an environment, where its service's gates protect it")
	case in.Link != nil:
		op.ID.Kind = ci.LinkSecret(in.Link.Key())
		op.Repo = in.Link.String()
	case in.Environment != "" && (in.Git != nil || in.Registry != nil):
		err = ci.FieldErrorf(ci.Invalid, "environment", "a credential cannot be limited to an environment")
	case in.Environment != "":
		op.ID.Kind = ci.EnvironmentSecret(in.Environment)
	case in.Git != nil:
		op.ID.Kind = ci.SecretGit
		op.Target, plaintext, err = encodeGit(*in.Git)
	case in.RegistryRole != "":
		op.ID.Kind, op.Role = ci.SecretRegistry, in.RegistryRole
		op.Target, plaintext, err = v.encodeRegistryRole(ctx, in)
	case in.Registry != nil:
		op.ID.Kind = ci.SecretRegistry
		op.Target, plaintext, err = encodeRegistry(*in.Registry)
	}
	switch {
	case err != nil:
		return op, nil, err
	case len(plaintext) == 0:
		return op, nil, ci.FieldErrorf(ci.Invalid, "value", "the value of %s is empty", op.ID)
	case len(plaintext) > ci.MaxSecretSize:
		return op, nil, ci.FieldErrorf(ci.Invalid, "value", "the value of %s has %d bytes; the maximum is %d", op.ID, len(plaintext), ci.MaxSecretSize)
	}
	return op, plaintext, nil
}

// isCurrent reports whether op repeats the current version. A new one would discard reused results and tool caches.
func (v *Vault) isCurrent(ctx context.Context, op *state.SetSecret) bool {
	current := v.cfg.Store.View().Secret(op.ID)
	if current == nil {
		return false
	}
	sameProtection := op.Protected == nil || *op.Protected == current.Protected
	sameUse := op.Target == current.Target && op.Repo == current.Repo && op.Role == current.Role
	return sameProtection && sameUse && reseal.Keep(ctx, v, op.ID.Tenant, op.ID.String(), &current.Value, &op.Value)
}

// maxTarget bounds the URL of a git credential in bytes.
const maxTarget = 1024

func encodeGit(c ci.GitCredential) (target string, plaintext []byte, err error) {
	if _, login := ci.SplitRepoLogin(c.URL); login != "" {
		return "", nil, ci.FieldErrorf(ci.Invalid, "url", "the URL contains a password or token; pass it separately")
	}
	c.URL = ci.CanonicalRepo(c.URL)
	scheme, _, _ := strings.Cut(c.URL, "://")
	switch {
	case len(c.URL) > maxTarget || scheme != "https" && scheme != "http" && scheme != "ssh":
		err = ci.FieldErrorf(ci.Invalid, "url", "a git credential needs a URL such as https://github.com/acme or git@github.com:acme")
	case scheme == "ssh" && (c.SSHKey == "" || c.Password != ""):
		err = ci.FieldErrorf(ci.Invalid, "ssh_key", "an SSH URL needs an SSH key, not a password")
	case scheme == "ssh":
		c.SSHKey = strings.TrimSpace(strings.ReplaceAll(c.SSHKey, "\r\n", "\n")) + "\n" // OpenSSH insists on both
		err = checkSSH(c)
	case c.Password == "" || c.SSHKey != "" || c.KnownHosts != "":
		err = ci.FieldErrorf(ci.Invalid, "password", "an HTTP URL needs a password or token, not an SSH key or known hosts")
	case strings.ContainsAny(c.Username+c.Password, "\r\n\x00"):
		err = ci.FieldErrorf(ci.Invalid, "password", "the user name and the password must each be one line")
	case c.Username == "":
		c.Username = "x-access-token" // GitHub, GitLab and Gitea accept a token with this name
	}
	if err != nil {
		return "", nil, err
	}
	plaintext, err = json.Marshal(c)
	return c.URL, plaintext, err
}

func checkSSH(c ci.GitCredential) error {
	_, err := ssh.ParseRawPrivateKey([]byte(c.SSHKey))
	if _, encrypted := errors.AsType[*ssh.PassphraseMissingError](err); encrypted {
		return ci.FieldErrorf(ci.Invalid, "ssh_key", "the SSH key has a passphrase; use a deploy key without one")
	}
	if err != nil {
		return ci.FieldErrorf(ci.Invalid, "ssh_key", "the SSH key is not a private key in PEM or OpenSSH format: %w", err)
	}
	hosts := 0
	for i, line := range strings.Split(c.KnownHosts, "\n") {
		switch _, _, _, _, _, err := ssh.ParseKnownHosts([]byte(line)); {
		case err == nil:
			hosts++
		case !errors.Is(err, io.EOF): // not a blank line or a comment
			return ci.FieldErrorf(ci.Invalid, "known_hosts", "line %d of the known hosts: %w", i+1, err)
		}
	}
	if hosts == 0 {
		return ci.FieldErrorf(ci.Invalid, "known_hosts", "an SSH key needs the server's host keys, as `ssh-keyscan HOST` prints them")
	}
	return nil
}

var registryHost = lazyregexp.New(`^([a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?|\[[0-9a-f:]+\])(:[0-9]{1,5})?$`)

// registryName accepts what `docker login` accepts: a URL, or a host with a path.
func registryName(address string) (string, error) {
	address = strings.ToLower(address)
	if !strings.Contains(address, "://") {
		address = "https://" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.User != nil || !registryHost.MatchString(u.Host) {
		return "", ci.FieldErrorf(ci.Invalid, "registry", "the registry must be a host such as ghcr.io or registry.example.com:5000")
	}
	if u.Host == "index.docker.io" || u.Host == "registry-1.docker.io" {
		return "docker.io", nil
	}
	return u.Host, nil
}

func encodeRegistry(c ci.RegistryLogin) (target string, plaintext []byte, err error) {
	c.Registry, err = registryName(c.Registry)
	if err != nil {
		return "", nil, err
	}
	if c.Username == "" || c.Password == "" {
		return "", nil, ci.FieldErrorf(ci.Invalid, "username", "a registry credential needs a user name and a password or token")
	}
	plaintext, err = json.Marshal(c)
	return c.Registry, plaintext, err
}
