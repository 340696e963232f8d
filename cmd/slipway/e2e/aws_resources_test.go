//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// startMoto starts the AWS emulator with a bucket. The test has a network of its own, so the port is free.
func startMoto(t *testing.T, program string) objectstore.Config {
	cfg := objectstore.Config{Endpoint: "http://127.0.0.1:5000", Region: "us-east-1", Bucket: "fleet", AccessKey: "test", SecretKey: "test"}
	cmd := exec.Command(program, "-H", "127.0.0.1", "-p", "5000")
	cmd.Env = append(os.Environ(), "MOTO_ACCOUNT_ID=123456789012") // also for the services' roles
	moto := startProcess(t, cmd, t.TempDir()+"/moto.log")
	t.Cleanup(moto.Kill)
	store, err := objectstore.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	poll(t, "moto answers", func() bool { return store.CreateBucket(t.Context(), cfg.Bucket) == nil })
	// moto loads its CloudFormation code at the first call, and fails other calls meanwhile.
	load := exec.Command("curl", "-fsS", cfg.Endpoint, "-d", "Action=ValidateTemplate&Version=2010-05-15&TemplateBody=Resources: {Q: {Type: AWS::SNS::Topic}}",
		"-H", "Authorization: AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/cloudformation/aws4_request")
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return cfg
}

const queueService = `service: shop
deploy:
  command: [sh, -c, 'echo "Order 7 in $SLIPWAY_RELEASE"; seq 3000; exec nc -ll -p 7000 -e cat']
  port: 7000
  protocol: tcp
  health: { interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL, drain: 0 }
resources:
  orders: { type: dynamodb }
  events: { type: sqs, params: { %s } }
`

// callSQS calls an action on the service's queue, with the credentials of its instance.
const callSQS = `key=$(wget -qO- "http://169.254.170.2$AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" | sed 's/.*AccessKeyId":"\([A-Z0-9]*\).*/\1/')
echo "calling $EVENTS_URL as $key"
wget -qO- http://169.254.170.3/ --header "X-Amz-Target: AmazonSQS.$1" --header "Content-Type: application/x-amz-json-1.0" \
  --header "Authorization: AWS4-HMAC-SHA256 Credential=$key/20260101/$AWS_REGION/sqs/aws4_request, SignedHeaders=host, Signature=0" \
  --post-data "{\"QueueUrl\": \"$EVENTS_URL\"$2}"`

// TestE2EResourcesForwardAndLogSearch runs a service with resources from moto's CloudFormation through two releases.
func TestE2EResourcesForwardAndLogSearch(t *testing.T) {
	moto := needs.Cached(t, "moto-5.1.22/bin/moto_server", ".ci/install/moto")
	if !inOwnNetwork(t) {
		return
	}
	f := startFleet(t, withEnv("DOCKER_HOST="+os.Getenv("DOCKER_HOST")), onStore(startMoto(t, moto)))
	deploy := func(params string) result {
		if err := os.WriteFile(f.path("shop.yaml"), fmt.Appendf(nil, queueService, params), 0o644); err != nil {
			t.Fatal(err)
		}
		return f.do("deploy", "dev", "-f", f.path("shop.yaml"), "--image", busybox, "--wait")
	}
	expect := func(r result, code int, text string) {
		t.Helper()
		if (r.code == 0) != (code == 0) || !strings.Contains(r.stdout+r.stderr, text) {
			t.Fatalf("want %q: %s", text, r)
		}
	}
	sqs := func(action, fields string) result {
		return f.do("service", "exec", "dev", "--", "sh", "-c", callSQS, "sh", action, fields)
	}
	expect(deploy(""), 1, "resource type publish")
	f.must("resource", "type", "publish", "sqs")
	f.must("resource", "type", "publish", "dynamodb")
	expect(deploy("QueueName: other"), 1, "does not let you set QueueName")
	expect(deploy("VisibilityTimeout: 60"), 0, "")
	expect(f.do("resource", "show", "dev/shop/orders"), 0, "ORDERS_NAME=slipway-svc-")
	expect(sqs("SendMessage", `, "MessageBody": "order 7"`), 0, "MessageId")
	expect(f.do("resource", "rm", "dev/shop/events", "--yes"), 1, "in use")

	var forward struct{ Address string }
	forwarder := startProcess(t, f.command("service", "forward", "dev", "-o", "jsonl"), f.path("forward.log"))
	t.Cleanup(forwarder.Kill)
	if err := forwarder.Ready(patience, &forward); err != nil {
		t.Fatal(err)
	}
	checkEcho(t, forward.Address, 3<<20)

	expect(deploy("VisibilityTimeout: 90"), 0, "")
	expect(f.do("resource", "show", "dev/shop/events"), 0, "VisibilityTimeout=90")
	expect(sqs("ReceiveMessage", ""), 0, "order 7")
	checkEcho(t, forward.Address, 10)
	expect(f.do("audit", "ls"), 0, "service.forward")
	f.eventually("the first release's container is removed", func() bool {
		return len(strings.Fields(docker(t, "ps", "-aq", "--filter", "name=slipway-hosted-"))) == 1
	})
	found := f.must("service", "logs", "dev", "--search", "order 7").stdout
	if lines := strings.Split(strings.TrimSpace(found), "\n"); len(lines) != 2 || !strings.Contains(lines[0], "| Order 7 in r") {
		t.Errorf("the search in both releases finds:\n%s", found)
	}
}

// checkEcho sends random bytes to an echo server, closes its side, and expects all of them back.
func checkEcho(t *testing.T, address string, size int) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sent := make([]byte, size)
	rand.Read(sent)
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		_, _ = conn.Write(sent) // the comparison shows a failure
		_ = conn.(*net.TCPConn).CloseWrite()
	})
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back: %v", len(got), size, err)
	}
}
