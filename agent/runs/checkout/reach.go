package checkout

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Reach asks the request's repository for its HEAD, as its checkout would but without a
// password in the URL. It changes nothing on the host.
func (m *Manager) Reach(ctx context.Context, req Request) error {
	req.Source.Repo, _ = ci.SplitRepoLogin(req.Source.Repo)
	origin, err := m.openRemote(req)
	if err != nil {
		return err
	}
	if origin.access.Restricted && schemeOf(origin.repo) == "ssh" && origin.credential() == nil {
		err = reachSSH(ctx, origin.repo) // without a key, git would not connect
	} else {
		err = origin.git(ctx, "/", "ls-remote", origin.repo, "HEAD")
	}
	return errors.Join(err, origin.close())
}

// reachSSH waits for the first byte of an SSH server's greeting.
func reachSSH(ctx context.Context, repo string) error {
	host, rest, _ := strings.Cut(sshTarget(repo), " ")
	port, _, _ := strings.Cut(rest, "/")
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, err = conn.Read(make([]byte, 1))
	if err != nil {
		return fmt.Errorf("no greeting from the SSH server: %w", err)
	}
	return nil
}

// Directories returns the directories that the request's checkout writes to. They need not exist.
// They include every mirror with the repository's name, because credentials select among those.
func (m *Manager) Directories(req Request) []string {
	mirrors := filepath.Join(m.cfg.Dir, "mirrors", string(req.Tenant))
	dirs := []string{filepath.Dir(m.workspacePath(req, 1)), mirrors}
	name := safeName(strings.TrimSuffix(filepath.Base(req.Source.Repo), ".git"))
	found, _ := filepath.Glob(filepath.Join(mirrors, name+"-*.git")) // name has no special characters
	for _, mirror := range found {
		dirs = append(dirs, mirror, filepath.Join(mirror, "objects", "pack"))
	}
	return dirs
}
