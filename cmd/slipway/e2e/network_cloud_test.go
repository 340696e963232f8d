//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// isolatedVariable is set for a test process that has a network namespace of its own.
const isolatedVariable = "SLIPWAY_E2E_ISOLATED"

// inOwnNetwork runs the test again in a new network namespace, and returns true in that
// second run. The namespace has its own Docker engine and no route to anything outside.
func inOwnNetwork(t *testing.T) bool {
	if !inEmptyNetwork(t) {
		return false
	}
	t.Setenv("DOCKER_HOST", startEngine(t, busybox, "--iptables=true").host)
	return true
}

// inEmptyNetwork is inOwnNetwork without an engine.
func inEmptyNetwork(t *testing.T) bool {
	if os.Getenv(isolatedVariable) != "" {
		if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return true
	}
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	for _, program := range []string{"dockerd", "ip", "iptables"} {
		needs.Program(t, program)
	}
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	// The inner test times out first, so that its stacks are printed.
	timeout := time.Hour
	deadline, hasDeadline := t.Deadline()
	if hasDeadline {
		timeout = time.Until(deadline) * 9 / 10
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.timeout="+timeout.String(), "-test.v")
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "SLIPWAY_BIN="+bin)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	err = cmd.Run()
	if err != nil {
		t.Fatal(err)
	}
	return false
}

const cloudService = `service: %s
deploy:
  command: [sh, -c, 'mkdir -p /tmp/www && echo "this is $SLIPWAY_SERVICE" >/tmp/www/index.html && exec httpd -f -p 8080 -h /tmp/www']
  port: 8080
  health: { http: /, interval: 1s, healthy_after: 1s }
  stop: { grace: 1s }
`

const cloudProbe = `name: probe
steps:
  - id: probe
    image: ` + busybox + `
    runs_in: environment
    service: api
    run: |
      wget -qO- "http://169.254.170.2$AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" | grep -o 'AccessKeyId":"[A-Z0-9]*'
      echo "$SLIPWAY_BUCKET_UPLOADS at $AWS_ENDPOINT_URL_S3"
`

// TestE2EServiceNetworkAndBucket follows two services under `slipway dev` from their URL to their peers and their bucket.
func TestE2EServiceNetworkAndBucket(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	f := startFleet(t, withEnv("DOCKER_HOST="+os.Getenv("DOCKER_HOST")))
	write := func(name, text string) string {
		if err := os.WriteFile(f.path(name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return f.path(name)
	}
	f.must("env", "create", "beta", "--tier", "development")
	for name, more := range map[string]string{"api": "peers: [billing]\nresources: { uploads: { type: s3 } }\n", "billing": ""} {
		f.must("deploy", "beta", "-f", write(name+".yaml", fmt.Sprintf(cloudService, name)+more), "--image", busybox, "--wait")
	}
	try := func(service, script string) result {
		return f.do("service", "exec", "beta", "--service", service, "--", "sh", "-c", script)
	}
	inside := func(service, script string) string {
		t.Helper()
		r := try(service, script)
		if r.code != 0 {
			t.Fatalf("in %s, %s: %s", service, script, r)
		}
		return strings.TrimSpace(r.stdout)
	}

	var shown struct{ URL string }
	f.must("service", "show", "beta", "--service", "api", "-o", "json").decode(t, &shown)
	if got := getLocalhost(t, shown.URL); got != "this is api\n" {
		t.Errorf("%s answers %q", shown.URL, got)
	}
	if got := inside("api", "wget -qO- http://billing http://api:8080"); got != "this is billing\nthis is api" {
		t.Errorf("the peers answer %q", got)
	}
	address := inside("billing", "hostname -i")
	inside("billing", "wget -qO- http://"+address+":8080")
	if r := try("api", "timeout 1 wget -qO- http://"+address+":8080"); r.code == 0 {
		t.Errorf("api reaches billing's container directly: %s", r)
	}

	var keys struct {
		AccessKeyID, SecretAccessKey, Token string
		Expiration                          time.Time
	}
	if err := json.Unmarshal([]byte(inside("api", `wget -qO- "http://169.254.170.2$AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"`)), &keys); err != nil {
		t.Fatal(err)
	}
	if r := try("billing", "wget -O- http://169.254.170.2/v1/credentials"); !strings.Contains(r.stderr, "403") {
		t.Errorf("a service without resources asks for credentials: %s", r)
	}
	credentials := objectstore.Credentials{AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.Token, Expiration: keys.Expiration}
	bucket, store := inside("api", "echo $SLIPWAY_BUCKET_UPLOADS"), *f.embedded()
	objectstoretest.CheckScope(t, store, credentials, bucket, store.Bucket)
	if _, err := objectstoretest.OpenAs(t, store, bucket, credentials).Put(t.Context(), "note", strings.NewReader("stored"), 6, objectstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	store.Endpoint = inside("api", "echo $AWS_ENDPOINT_URL_S3")
	signed, err := objectstoretest.OpenAs(t, store, bucket, credentials).URL(t.Context(), "note", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if got := inside("api", "wget -qO- '"+signed+"'"); got != "stored" {
		t.Errorf("the instance reads %q from its bucket", got)
	}

	audit := f.must("audit", "ls", "-o", "json").stdout
	for _, action := range []string{`"bucket.create"`, `"cloud.credentials"`} {
		if n := strings.Count(audit, action); n != 1 {
			t.Errorf("the audit log has %s %d times", action, n)
		}
	}
	probe := f.rawLog(f.wait(f.submit(cloudProbe, "--environment", "beta").ID).ID + "/probe")
	if !strings.Contains(probe, keys.AccessKeyID) || !strings.Contains(probe, bucket+" at "+store.Endpoint) {
		t.Errorf("a step in the environment does not have the service's identity: %s", probe)
	}
}

// getLocalhost fetches a *.localhost URL, which Go's resolver does not know.
func getLocalhost(t *testing.T, address string) string {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:"+u.Port(), nil)
	req.Host = u.Host
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return string(body)
}
