package cli

import (
	"context"
	"crypto/md5"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// storeConnections is how many connections to the bucket stay open for concurrent downloads.
const storeConnections = 32

// StoreClient returns a client for the bucket's presigned URLs. Call it after Client. It trusts the server's CA file and
// the usual CA variables beside the system's roots. It does not decompress, so a file that was stored with a
// Content-Encoding keeps its bytes.
func (env *Env) StoreClient() *http.Client {
	return &http.Client{Transport: storeTransport{plain: newStoreTransport(), secure: sync.OnceValue(env.secureStoreTransport)}}
}

func newStoreTransport() *http.Transport {
	transport := httptransport.New(http.DefaultTransport.(*http.Transport).Clone())
	transport.MaxIdleConnsPerHost = storeConnections
	transport.DisableCompression = true
	return transport
}

func (env *Env) secureStoreTransport() *http.Transport {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	own, _ := os.ReadFile(env.dialledAt.CAFile) // it is optional, and Client has reported an unreadable one
	roots.AppendCertsFromPEM(hostnet.Merge(own, hostnet.EnvironmentRoots()))
	transport := newStoreTransport()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	return transport
}

// storeTransport loads the roots only for HTTPS, because that takes longer than a small transfer.
type storeTransport struct {
	plain  *http.Transport
	secure func() *http.Transport
}

// RoundTrip implements http.RoundTripper.
func (t storeTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Scheme == "http" {
		return t.plain.RoundTrip(req)
	}
	res, err := t.secure().RoundTrip(req)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	if unknown {
		err = fmt.Errorf("%w; add the bucket's CA to the file of --ca-file, or name it in SSL_CERT_FILE", err)
	}
	return res, err
}

// PutFile sends a file to a presigned URL. what names the file in errors.
func PutFile(ctx context.Context, store *http.Client, url string, file *os.File, length int64, what string) error {
	sum := md5.New()
	_, err := io.Copy(sum, io.NewSectionReader(file, 0, length))
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		return fmt.Errorf("cannot send %s: %w", what, err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, io.NopCloser(file))
	if err != nil {
		return fmt.Errorf("cannot send %s: %w", what, err)
	}
	req.ContentLength = length
	req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum.Sum(nil))) // Object Lock requires a checksum
	res, err := store.Do(req)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot send %s: %w", what, err)
	}
	defer res.Body.Close()
	if res.StatusCode/100 != 2 {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 500))
		return ci.Errorf(ci.Unavailable, "cannot send %s: the store says %s: %s", what, res.Status, text)
	}
	return nil
}
