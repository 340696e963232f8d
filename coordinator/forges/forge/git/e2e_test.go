//go:build e2e

package git_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

func keyPair(t *testing.T) (private, public string) {
	path := filepath.Join(t.TempDir(), "key")
	if out, err := exec.Command(needs.Program(t, "ssh-keygen"), "-q", "-t", "ed25519", "-N", "", "-f", path).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v\n%s", err, out)
	}
	key, err := os.ReadFile(path)
	pub, pubErr := os.ReadFile(path + ".pub")
	if err := errors.Join(err, pubErr); err != nil {
		t.Fatal(err)
	}
	return string(key), string(pub)
}

// Gitea serves as the SSH server here.
func TestE2EGitOverSSH(t *testing.T) {
	t.Parallel()
	server := giteatest.Start(t, giteatest.Options{SSH: true})
	name := server.CreateRepo(t, "repo")
	key, public := keyPair(t)
	server.Call(t, forgetest.Reader, "POST /user/keys", map[string]string{"title": "slipway", "key": public}, nil)
	knownHosts, err := exec.Command(needs.Program(t, "ssh-keyscan"), "-T", "60", "-p", fmt.Sprint(server.SSHPort), "127.0.0.1").Output()
	if err != nil {
		t.Fatal(err)
	}
	base := fmt.Sprintf("ssh://git@127.0.0.1:%d/", server.SSHPort)
	repo := base + name + ".git"
	// A key that was pasted through a web form has CRLF line ends and no final one.
	pasted := strings.ReplaceAll(strings.TrimSpace(key), "\n", "\r\n")
	forgetest.Conformance(t, open(t, forge.Config{SSHKey: pasted, KnownHosts: string(knownHosts)}), repo, server.GitURL(name, forgetest.Writer), base+"owner/missing.git")

	otherKey, otherPublic := keyPair(t)
	for want, cfg := range map[string]forge.Config{
		"Permission denied":            {SSHKey: otherKey, KnownHosts: string(knownHosts)},
		"Host key verification failed": {SSHKey: key, KnownHosts: "other.example.com " + otherPublic},
	} {
		if _, err := open(t, cfg).Refs(t.Context(), repo); !errors.Is(err, forge.ErrDenied) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a denial with %q", err, want)
		}
	}
}
