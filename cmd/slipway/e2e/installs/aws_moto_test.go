//go:build e2e && hosts

package installs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/iamgate"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const (
	awsRegion   = "eu-north-1"
	devAccount  = "123456789012" // moto's default
	prodAccount = "222222222222"
)

// moto is an AWS emulator on loopback. A request belongs to the account of the role whose key it names.
type moto struct{ url string }

// background runs a command until the test ends.
func background(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err := cmd.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

func startMoto(t *testing.T) *moto {
	t.Helper()
	addresses, err := freeport.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := strings.Cut(addresses[0], ":")
	cmd := exec.Command(needs.Cached(t, "moto-5.1.22/bin/moto_server", ".ci/install/moto"), "-H", host, "-p", port)
	cmd.Env = []string{"AWS_EC2_METADATA_DISABLED=true", "MOTO_AMIS_PATH=testdata/aws/images.json"}
	background(t, cmd)
	m := &moto{url: "http://" + addresses[0]}
	testkit.Within(t, patience, "moto answers", func() bool {
		_, err := m.call(t, "sts", "", "Action=GetCallerIdentity&Version=2011-06-15")
		return err == nil
	})
	return m
}

// call sends a request of the development account. target is the operation of a JSON API, or "" for a form.
func (m *moto) call(t *testing.T, service, target, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, m.url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=test/20260101/%s/%s/aws4_request", awsRegion, service))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if target != "" {
		req.Header.Set("Content-Type", "application/x-amz-json-1.1")
		req.Header.Set("X-Amz-Target", target)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, answer)
	}
	return answer, err
}

// accessKey returns an access key of a role. moto checks no signatures, so any secret key goes with it.
func (m *moto) accessKey(t *testing.T, role string) string {
	t.Helper()
	answer, err := m.call(t, "sts", "", "Action=AssumeRole&Version=2011-06-15&RoleSessionName=test&RoleArn="+url.QueryEscape(role))
	if err != nil {
		t.Fatal(err)
	}
	var session struct {
		Key string `xml:"AssumeRoleResult>Credentials>AccessKeyId"`
	}
	err = xml.Unmarshal(answer, &session)
	if err != nil {
		t.Fatal(err)
	}
	return session.Key
}

// withSessionPolicies returns a proxy for moto that enforces session policies, without which coordinators
// issue no S3 credentials. key belongs to the coordinators' role in the Terraform state.
func (m *moto) withSessionPolicies(t *testing.T, state []byte, key, role string) http.Handler {
	t.Helper()
	target, err := url.Parse(m.url)
	if err != nil {
		t.Fatal(err)
	}
	gate, err := iamgate.New(target, state, key, role)
	if err != nil {
		t.Fatal(err)
	}
	return gate.SessionsOnly()
}

// serveTLS serves a handler under AWS's host names. It returns its loopback address and its certificate.
func serveTLS(t *testing.T, aws http.Handler, names []string) (address string, certificate []byte) {
	t.Helper()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: names, NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	template.Subject.CommonName = "moto"
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(aws)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, MinVersion: tls.VersionTLS12}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
