package secrets

import (
	"bytes"
	"crypto/ed25519"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestNeitherValuesNorWrappingKeysAreReplicated(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(ci.SecretInput{Name: "A", Value: []byte("canary-value")})
	c.set(ci.SecretInput{Name: "g", Git: &ci.GitCredential{URL: "https://example.com", Password: "canary-git"}})
	c.set(ci.SecretInput{Name: "r", Registry: &ci.RegistryLogin{Registry: "example.com", Username: "u", Password: "canary-registry"}})
	stored := c.stored()
	if !bytes.Contains(stored, []byte("example.com")) || bytes.Contains(stored, []byte("canary")) {
		t.Error("the log or the snapshot holds a value, or was not searched")
	}
	for i, v := range c.vaults {
		if len(v.keyring.file.keys) != 1 {
			t.Errorf("coordinator %d has %d wrapping keys", i, len(v.keyring.file.keys))
		}
		for _, key := range v.keyring.file.keys {
			if bytes.Contains(stored, key) {
				t.Error("the log or the snapshot holds the wrapping key")
			}
		}
		if info, err := os.Stat(v.cfg.KeyFile); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("key file: %v, %v", info, err)
		}
	}
}

func TestSealedValueOpensOnlyInItsPlace(t *testing.T) {
	t.Parallel()
	v := newCluster(t).vaults[0]
	sealed, err := v.Seal(t.Context(), "shop", "one", []byte("value"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := v.Open(t.Context(), "shop", "one", sealed); err != nil || string(got) != "value" {
		t.Errorf("got %q, %v", got, err)
	}
	for _, place := range [][2]string{{"bank", "one"}, {"shop", "two"}} {
		if _, err := v.Open(t.Context(), ci.TenantID(place[0]), place[1], sealed); err == nil {
			t.Errorf("the value opened as %v", place)
		}
	}
}

func TestWrappingKeyNeedsAMajority(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.down["1"], c.down["2"] = true, true
	if _, err := c.vaults[0].Seal(t.Context(), "shop", "p", []byte("v")); ci.KindOf(err) != ci.Unavailable || len(c.store.View().DataKeys()) > 0 {
		t.Fatalf("with one of three coordinators: %v", err)
	}
	c.down["2"] = false
	c.set(ci.SecretInput{Name: "A", Value: []byte("value")})
	// Coordinator 1 missed the key, and the one that created it is gone.
	c.down["0"], c.down["1"] = true, false
	if len(c.vaults[1].MissingKeys()) != 1 {
		t.Error("the missing key is not reported")
	}
	if got := c.mustRelease(c.start(ci.Run{}, uses("A"))); string(got.Secrets["A"]) != "value" || len(c.vaults[1].MissingKeys()) != 0 {
		t.Errorf("got %q, missing %v", got.Secrets, c.vaults[1].MissingKeys())
	}
}

func TestLostKeyFile(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(ci.SecretInput{Name: "A", Value: []byte("old")})
	backup, err := os.ReadFile(c.vaults[0].cfg.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	for i := range c.vaults {
		c.replace(i)
	}
	run := c.start(ci.Run{}, uses("A"))
	if _, err := c.release(run); err == nil || !strings.Contains(err.Error(), "secrets.keys from its backup") {
		t.Errorf("without the key: %v", err)
	}
	c.set(ci.SecretInput{Name: "B", Value: []byte("new")})
	if got := c.mustRelease(c.start(ci.Run{}, uses("B"))); string(got.Secrets["B"]) != "new" {
		t.Errorf("a secret that was set after the loss: %q", got.Secrets)
	}
	if err := os.WriteFile(c.vaults[2].cfg.KeyFile, bytes.ReplaceAll(backup, []byte("\n"), []byte("\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := c.mustRelease(run); string(got.Secrets["A"]) != "old" {
		t.Errorf("after restoring the file on one coordinator: %q", got.Secrets)
	}
}

func TestRestoredKeyFileKeepsNewerSecrets(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	sealed := map[string]ci.Sealed{}
	seal := func(value string) {
		s, err := c.vaults[0].Seal(t.Context(), "shop", "p", []byte(value))
		if err != nil {
			t.Fatal(err)
		}
		sealed[value] = s
	}
	seal("before the loss")
	backup, err := os.ReadFile(c.vaults[0].cfg.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	for i := range c.vaults {
		c.replace(i)
	}
	seal("after the loss")
	if err := os.WriteFile(c.vaults[0].cfg.KeyFile, backup, 0o600); err != nil {
		t.Fatal(err)
	}
	c.down["1"] = true
	c.down["2"] = true
	restarted := NewVault(c.vaults[0].cfg)
	for want, s := range sealed {
		got, err := restarted.Open(t.Context(), "shop", "p", s)
		if string(got) != want {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
	if len(restarted.MissingKeys()) > 0 {
		t.Error("the key file lacks a key, so its next backup would too")
	}
}

func TestRotationAndRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.set(ci.SecretInput{Name: "A", Value: []byte("value")})
	before, oldKey := c.snapshot(), c.store.View().DataKeys()[0].ID
	rotation, err := c.vaults[0].Rotate(t.Context(), admin)
	if err != nil || rotation.Rewrapped != 1 {
		t.Fatalf("%+v, %v", rotation, err)
	}
	c.set(ci.SecretInput{Name: "B", Value: []byte("later")})
	if c.store.View().Secret(ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "B"}).Value.Key == oldKey {
		t.Error("a new value uses the data key from before the rotation")
	}
	// Keep only the new wrapping key, then restore the snapshot from before it.
	key, _ := c.vaults[0].keyring.file.get(rotation.KeyID)
	for i := range c.vaults {
		if err := c.replace(i).keyring.file.add(key); err != nil {
			t.Fatal(err)
		}
	}
	rebased, _, err := c.store.View().Rebase(bytes.NewReader(before), admin, state.Stamp{})
	var b bytes.Buffer
	if err == nil {
		err = rebased.Persist(&b)
	}
	if err == nil {
		err = c.store.Restore(&b)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := c.mustRelease(c.start(ci.Run{}, uses("A"))); string(got.Secrets["A"]) != "value" {
		t.Errorf("got %q", got.Secrets)
	}
}

func TestSetRefusesBadInput(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	public, private, _ := ed25519.GenerateKey(nil)
	block, _ := ssh.MarshalPrivateKey(private, "")
	locked, _ := ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte("pass"))
	hostKey, _ := ssh.NewPublicKey(public)
	key, hosts := string(pem.EncodeToMemory(block)), "# comment\nexample.com "+string(ssh.MarshalAuthorizedKey(hostKey))
	c.set(ci.SecretInput{Name: "ok", Git: &ci.GitCredential{URL: "git@example.com:acme", SSHKey: strings.ReplaceAll(key, "\n", "\r\n"), KnownHosts: hosts}})
	for want, in := range map[string]ci.SecretInput{
		"a name has":        {Name: "A=hunter2", Value: []byte("v")},
		"is empty":          {Name: "A"},
		"the maximum is":    {Name: "A", Value: make([]byte, ci.MaxSecretSize+1)},
		"needs a URL":       {Name: "g", Git: &ci.GitCredential{URL: "github.com/acme", Password: "p"}},
		"contains a pass":   {Name: "g", Git: &ci.GitCredential{URL: "https://u:hunter2@example.com", Password: "p"}},
		"one line":          {Name: "g", Git: &ci.GitCredential{URL: "https://example.com", Password: "p\nhost=other"}},
		"needs an SSH key":  {Name: "g", Git: &ci.GitCredential{URL: "git@example.com:a", Password: "p"}},
		"not a private key": {Name: "g", Git: &ci.GitCredential{URL: "git@example.com:a", SSHKey: "hunter2", KnownHosts: hosts}},
		"has a passphrase":  {Name: "g", Git: &ci.GitCredential{URL: "git@example.com:a", SSHKey: string(pem.EncodeToMemory(locked)), KnownHosts: hosts}},
		"ssh-keyscan":       {Name: "g", Git: &ci.GitCredential{URL: "git@example.com:a", SSHKey: key}},
		"line 3 of":         {Name: "g", Git: &ci.GitCredential{URL: "git@example.com:a", SSHKey: key, KnownHosts: hosts + "not a host key"}},
		"must be a host":    {Name: "r", Registry: &ci.RegistryLogin{Registry: "u:hunter2@example.com", Username: "u", Password: "p"}},
	} {
		in.Tenant = "shop"
		_, err := c.vaults[0].Set(t.Context(), admin, in)
		if ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzParseKeyFile(f *testing.F) {
	f.Add(keyFileHeader + "0011223344556677 AAAA\n")
	f.Fuzz(func(t *testing.T, text string) {
		keys, _ := parseKeyFile(text)
		for id, key := range keys {
			if len(key) != keySize || wrappingKeyID(key) != id {
				t.Errorf("key %s was accepted", id)
			}
		}
	})
}
