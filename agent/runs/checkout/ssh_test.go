package checkout

import (
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func newKey(t *testing.T) (signer ssh.Signer, private string) {
	t.Helper()
	_, key, _ := ed25519.GenerateKey(nil)
	block, err := ssh.MarshalPrivateKey(key, "")
	if err == nil {
		signer, err = ssh.NewSignerFromKey(key)
	}
	if err != nil {
		t.Fatal(err)
	}
	return signer, string(pem.EncodeToMemory(block))
}

// serveSSH serves the repositories below root as a forge does: each key opens one of them.
func serveSSH(t *testing.T, root string, keys map[string]ssh.Signer) (address, knownHosts string) {
	t.Helper()
	config := &ssh.ServerConfig{PublicKeyCallback: func(_ ssh.ConnMetadata, offered ssh.PublicKey) (*ssh.Permissions, error) {
		for repo, key := range keys {
			if ssh.FingerprintSHA256(key.PublicKey()) == ssh.FingerprintSHA256(offered) {
				return &ssh.Permissions{Extensions: map[string]string{"repo": repo}}, nil
			}
		}
		return nil, errors.New("unknown key")
	}}
	host, _ := newKey(t)
	config.AddHostKey(host)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wg.Go(func() { serveSSHConn(t.Context(), conn, config, root) })
		}
	})
	return l.Addr().String(), knownhosts.Line([]string{l.Addr().String()}, host.PublicKey())
}

func serveSSHConn(ctx context.Context, conn net.Conn, config *ssh.ServerConfig, root string) {
	defer conn.Close()
	server, sessions, _, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	repo := server.Permissions.Extensions["repo"]
	for session := range sessions {
		channel, requests, err := session.Accept()
		if err != nil {
			return
		}
		for r := range requests {
			if _ = r.Reply(r.Type == "exec", nil); r.Type != "exec" {
				continue
			}
			status := struct{ Code uint32 }{1}
			cmd := exec.CommandContext(ctx, "git", "upload-pack", filepath.Join(root, repo))
			cmd.Stdin, cmd.Stdout = channel, channel
			if strings.HasSuffix(string(r.Payload), "git-upload-pack '/"+repo+"'") && cmd.Run() == nil {
				status.Code = 0
			}
			_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(status))
			_ = channel.Close()
		}
	}
}

func TestSSHKeys(t *testing.T) {
	t.Parallel()
	needs.Program(t, "ssh")
	root, sha := privateRepositories(t)
	appSigner, appKey := newKey(t)
	libSigner, libKey := newKey(t)
	address, known := serveSSH(t, root, map[string]ssh.Signer{"acme/app.git": appSigner, "acme/lib.git": libSigner})
	base := "ssh://git@" + address
	app := ci.GitCredential{URL: base + "/acme/app.git", SSHKey: strings.ReplaceAll(strings.TrimSpace(appKey), "\n", "\r\n"), KnownHosts: known}
	lib := ci.GitCredential{URL: base, SSHKey: libKey, KnownHosts: known}
	unknownHost := app
	unknownHost.KnownHosts = ""

	// The host's own login opens the submodule.
	home := t.TempDir()
	write(t, filepath.Join(home, "known"), known)
	if err := os.WriteFile(filepath.Join(home, "key"), []byte(libKey), 0o600); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(home, ".gitconfig"), "[core]\n\tsshCommand = ssh -F /dev/null -o IdentitiesOnly=yes -i "+home+"/key -o UserKnownHostsFile="+home+"/known\n")

	for name, c := range map[string]struct {
		access Access
		fails  string
	}{
		"a key for each":         {Access{Restricted: true, Credentials: []ci.GitCredential{app, lib}}, ""},
		"the host's for one":     {Access{Credentials: []ci.GitCredential{app}}, ""},
		"restricted to its own":  {Access{Restricted: true, Credentials: []ci.GitCredential{app}}, "may not use the host's SSH keys"},
		"server is not verified": {Access{Credentials: []ci.GitCredential{unknownHost}}, "Host key verification failed"},
	} {
		dir := t.TempDir()
		c.access.KeyDir = filepath.Join(dir, "it's keys")
		ws, err := New(Config{Dir: dir, Env: []string{"HOME=" + home}}).Prepare(t.Context(), request(base+"/acme/app.git", sha, c.access), quiet)
		switch {
		case c.fails != "":
			if err == nil || !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: got %v, want %q", name, err, c.fails)
			}
		case err != nil:
			t.Errorf("%s: %v", name, err)
		case read(t, filepath.Join(ws.Dir, "lib", "a.txt")) != "two\n":
			t.Errorf("%s: the submodule is missing", name)
		}
		absent(t, dir, "PRIVATE KEY")
	}
}

func TestSSHTarget(t *testing.T) {
	t.Parallel()
	for prefix, want := range map[string]string{
		"git@GitHub.com:acme/api.git": "github.com 22/acme/api/",
		"ssh://git@host:2222":         "host 2222/",
		"ssh://[::1]/acme/":           "::1 22/acme/",
	} {
		if got := sshTarget(prefix); got != want {
			t.Errorf("%s: got %q, want %q", prefix, got, want)
		}
	}
}
