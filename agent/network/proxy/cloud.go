package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

var (
	credentialsAddress = netip.AddrPortFrom(netip.MustParseAddr(service.CredentialsAddress), httpPort)
	storeAddress       = netip.AddrPortFrom(netip.MustParseAddr(service.StoreAddress), httpPort)
)

// credentialsPoll is how often a waiting request checks for credentials.
const credentialsPoll = 20 * time.Millisecond

// cloudEntry is what cloudFile holds for one service. The file's keys are service.Key strings.
type cloudEntry struct {
	Credentials *service.CloudCredentials `json:",omitempty"`
	// Problem is why the last attempt to fetch credentials failed.
	Problem string `json:",omitempty"`
}

func (s *server) reloadCredentials() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries := map[string]cloudEntry{}
	if err := readJSON(s.dir, cloudFile, &entries); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.cloud.Store(&entries)
	return nil
}

// credentials returns those for a service's current access. The agent fetches them when the
// service's network appears or its access changes, so a new container may have to wait.
func (s *server) credentials(ctx context.Context, key service.Key) (c *service.CloudCredentials, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.hold)
	defer cancel()
	_ = poll(ctx, credentialsPoll, func() bool {
		r := s.routes.Load().byKey[key]
		if r == nil || r.CloudAccess == "" {
			c, err = nil, failf(denied, "%s has no resources, and no role is bound to its tenant", key)
			return true
		}
		entry := (*s.cloud.Load())[key.String()]
		if c, err = entry.Credentials, nil; c != nil && c.Access == r.CloudAccess && time.Now().Before(c.Expiration) {
			return true
		}
		if entry.Problem == "" {
			entry.Problem = "the agent has not received any from a coordinator"
		}
		c, err = nil, failf(undelivered, "%s has no valid cloud credentials: %s", key, entry.Problem)
		return false
	})
	return c, err
}

// serveCredentials implements the container credentials endpoint of the AWS SDKs.
func (s *server) serveCredentials(w http.ResponseWriter, req *http.Request, caller service.Key) {
	if req.Method != http.MethodGet || req.URL.Path != service.CredentialsPath {
		http.Error(w, "slipway: this address serves only GET "+service.CredentialsPath, http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	var body map[string]string
	if c, err := s.credentials(req.Context(), caller); err != nil {
		f := asFailure(err)
		s.logFailure(f)
		w.WriteHeader(f.status())
		body = map[string]string{"code": "CredentialsUnavailable", "message": f.message}
	} else {
		body = map[string]string{
			"AccessKeyId": c.AccessKeyID, "SecretAccessKey": c.SecretAccessKey, "Token": c.SessionToken,
			"Expiration": c.Expiration.UTC().Format(time.RFC3339),
		}
	}
	_ = json.NewEncoder(w).Encode(body) // the client has gone
}

// tunnelStore connects a service to a store on the host's loopback interface. Signatures
// cover headers, so the bytes pass unchanged.
func (s *server) tunnelStore(ctx context.Context, client net.Conn, caller service.Key) {
	c, err := s.credentials(ctx, caller)
	if err == nil && c.LocalStore == "" {
		err = failf(denied, "%s may not connect to the link-local address %s", caller, service.StoreAddress)
	}
	if err != nil {
		s.refuse(client, err)
		return
	}
	upstream, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", c.LocalStore)
	if err != nil {
		s.refuse(client, &failure{kind: undelivered, message: "cannot connect to the object store", cause: err})
		return
	}
	splice(ctx, client, upstream)
}
