package registryproxy

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file is the job endpoint of GitHub Actions jobs. It shares the registry's port, which
// every private engine reaches, and its connections to the coordinators.

// jobClaims is the payload of a job's token. GitHub's artifact client needs scp, and BuildKit's
// cache client ac, nbf and exp. Only sub has a meaning here: the token ends with its attempt.
type jobClaims struct {
	Attempt   ci.AttemptID `json:"sub"`
	Scope     string       `json:"scp"`
	Caches    string       `json:"ac"`
	NotBefore int64        `json:"nbf"`
	Expiry    int64        `json:"exp"`
}

const year2100 = 4102444800

// JobToken returns an attempt's token for the job endpoint, which stays the same across restarts.
func (e *Endpoint) JobToken(id ci.AttemptID) string {
	encode := base64.RawURLEncoding.EncodeToString
	payload, _ := json.Marshal(jobClaims{ // cannot fail for this type
		Attempt: id, Scope: fmt.Sprintf("Actions.Results:%s:%[1]s", id), Caches: `[{"Scope":"job","Permission":3}]`, Expiry: year2100,
	})
	signed := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode(payload)
	mac := hmac.New(sha256.New, e.key)
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}

// authenticateJob returns the attempt whose token a request has.
func (e *Endpoint) authenticateJob(r *http.Request) (ci.AttemptID, bool) {
	_, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if _, password, basic := r.BasicAuth(); basic {
		token = password
	} else if token == "" {
		token = r.URL.Query().Get(jobendpoint.TokenParameter)
	}
	parts := strings.SplitN(token, ".", 4)
	if len(parts) != 3 {
		return "", false
	}
	var claims jobClaims
	if payload, err := base64.RawURLEncoding.DecodeString(parts[1]); err != nil || json.Unmarshal(payload, &claims) != nil {
		return "", false
	}
	return claims.Attempt, hmac.Equal([]byte(token), []byte(e.JobToken(claims.Attempt)))
}

// forJob tells the job endpoint's requests from the registry's by the name that the client used.
func forJob(r *http.Request) bool {
	host := (&url.URL{Host: r.Host}).Hostname()
	return host != ci.RegistryHost && host != "localhost" && !net.ParseIP(host).IsLoopback()
}

func (e *Endpoint) jobHandler(log *slog.Logger) http.Handler {
	proxy := &httputil.ReverseProxy{
		Rewrite: e.rewriteJob, Transport: e.upstream, BufferPool: &buffers{},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuseJob(w, http.StatusServiceUnavailable, fmt.Sprintf("no coordinator is available: %v", cause(err)))
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Older cache clients leave responses unread, and Node.js then exits only when the connection ends.
		w.Header().Set("Connection", "close")
		_, known := e.authenticateJob(r)
		switch p := r.URL.Path; {
		case !known:
			w.Header().Set("WWW-Authenticate", `Basic realm="slipway"`)
			refuseJob(w, http.StatusUnauthorized, "the job endpoint needs the token in ACTIONS_RUNTIME_TOKEN")
		case !strings.HasPrefix(p, "/") || path.Clean(p) != strings.TrimSuffix(p, "/"):
			// The request carries the agent's certificate, so it must stay below the prefix.
			refuseJob(w, http.StatusNotFound, "the job endpoint has no such path")
		default:
			e.awaitCoordinators(r)
			reverseproxy.Serve(proxy, w, r)
		}
	})
}

func cause(err error) error {
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

// awaitCoordinators holds a request until a restarted agent has found the cluster again.
func (e *Endpoint) awaitCoordinators(r *http.Request) {
	for deadline := time.Now().Add(jobendpoint.RestartWait); len(e.upstream.coordinators()) == 0 && time.Now().Before(deadline); {
		if !retry.Pause(r.Context(), 100*time.Millisecond) {
			return
		}
	}
}

func (e *Endpoint) rewriteJob(pr *httputil.ProxyRequest) {
	id, _ := e.authenticateJob(pr.In)
	query := pr.Out.URL.Query()
	query.Del(jobendpoint.TokenParameter)
	pr.Out.URL = &url.URL{
		Path: jobendpoint.Prefix + pr.In.URL.Path, RawPath: jobendpoint.Prefix + pr.In.URL.EscapedPath(), RawQuery: query.Encode(),
	}
	pr.Out.Trailer = nil
	for name := range pr.Out.Header {
		if strings.HasPrefix(name, "Slipway-") {
			delete(pr.Out.Header, name)
		}
	}
	for _, name := range []string{"Authorization", "Cookie", "Connection", "Upgrade"} {
		pr.Out.Header.Del(name)
	}
	pr.Out.Header.Set(jobendpoint.HeaderAttempt, string(id))
	pr.Out.Header.Set(jobendpoint.HeaderToken, e.JobToken(id))
}

func refuseJob(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"msg": message, "message": message}) // the client may be gone
}

// listenForRunners opens the job endpoint's socket. Runners mount its directory, so they also
// find the socket of a restarted agent.
func listenForRunners(dir string) (net.Listener, error) {
	socket := filepath.Join(dir, jobendpoint.SocketName)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// The directory's path may be longer than a socket's address can be.
	opened, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer opened.Close()
	short := fmt.Sprintf("/proc/self/fd/%d/%s", opened.Fd(), jobendpoint.SocketName)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: short})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err := errors.Join(os.Chmod(dir, 0o755), os.Chmod(socket, 0o666)); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
