package docker

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"
	"github.com/docker/docker/api/types/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

const (
	dockerHub = "docker.io"
	// hubConfigKey is how Docker's configuration names Docker Hub.
	hubConfigKey = "https://index.docker.io/v1/"
	// helperTimeout bounds a credential helper, which may wait for a desktop session.
	helperTimeout = 30 * time.Second
)

// login is what a pull presents to a registry.
type login struct {
	encoded string // in the engine's RegistryAuth format; empty is anonymous
	user    string
	tenant  bool   // it is the tenant's, or the step may use no other
	problem string // why the host's login could not be read
}

// loginFor returns the step's own login for a registry, else the host's if the step may use it.
func loginFor(ctx context.Context, s runtime.Spec, domain string) login {
	if l := tenantLogin(s, domain); l.encoded != "" || s.Restricted {
		return l
	}
	dir := os.Getenv("DOCKER_CONFIG")
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return login{}
		}
		dir = filepath.Join(home, ".docker")
	}
	// The library cannot cancel a helper, so one that hangs is left behind.
	found := make(chan login, 1)
	new(sync.WaitGroup).Go(func() { found <- hostLogin(dir, domain) })
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	select {
	case l := <-found:
		return l
	case <-ctx.Done():
		return login{problem: fmt.Sprintf("its credential helper did not answer within %s", helperTimeout)}
	}
}

func tenantLogin(s runtime.Spec, domain string) login {
	var l login
	for _, r := range s.Registries {
		if r.Registry == domain {
			l = encodeLogin(types.AuthConfig{Username: r.Username, Password: r.Password}, domain)
			break
		}
	}
	l.tenant = true
	return l
}

// hostLogin reads a login from the Docker configuration in dir, or from the credential helper
// that it names.
func hostLogin(dir, domain string) login {
	// A file with one bad entry still yields others.
	file, loadErr := config.Load(dir)
	auth, err := file.GetAuthConfig(domain)
	l := encodeLogin(auth, domain)
	keys := []string{domain}
	if domain == dockerHub {
		keys = append(keys, hubConfigKey)
	}
	// The file may hold a login although it names a helper, and may call Docker Hub docker.io.
	for _, key := range keys {
		if auth, err := credentials.NewFileStore(file).Get(key); err == nil && l.encoded == "" {
			l = encodeLogin(auth, domain)
		}
	}
	if err = cmp.Or(loadErr, err); err != nil && l.encoded == "" {
		l.problem = err.Error()
	}
	return l
}

func encodeLogin(a types.AuthConfig, domain string) login {
	if a.Password == "" && a.IdentityToken == "" && a.RegistryToken == "" {
		return login{}
	}
	encoded, err := registry.EncodeAuthConfig(registry.AuthConfig{
		Username: a.Username, Password: a.Password, IdentityToken: a.IdentityToken, RegistryToken: a.RegistryToken, ServerAddress: domain,
	})
	if err != nil {
		return login{problem: err.Error()}
	}
	return login{encoded: encoded, user: a.Username}
}
