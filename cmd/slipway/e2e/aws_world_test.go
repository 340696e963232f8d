//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/cloudformation"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/iamgate"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	devAccount, prodAccount = "123456789012", "210987654321"
	// motoURL is free, because the test has a network of its own.
	motoURL = "http://127.0.0.1:5000"
)

// awsWorld is moto with the module's roles in two accounts, behind a gate that enforces their policies.
type awsWorld struct {
	t *testing.T
	// The outputs of testdata/aws/main.tf.
	Coordinator, BucketRole, StackRole, AgentRole, Registry, Prod, Reports string

	gate             *iamgate.Gate
	endpoint, bucket string
	// ecr is the host of a registry behind the gate, and ecrBackend that of the same without it.
	ecr, ecrBackend string
}

func startAWS(t *testing.T, moto string) *awsWorld {
	w := &awsWorld{t: t, bucket: storeBucket}
	cmd := exec.Command(moto, "-H", "127.0.0.1", "-p", "5000")
	cmd.Env = append(os.Environ(), noMetadata)
	t.Cleanup(startProcess(t, cmd, t.TempDir()+"/moto.log").Kill)
	poll(t, "moto listens", func() bool {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(motoURL, "http://"), time.Second)
		return err == nil && conn.Close() == nil
	})
	// moto loads its CloudFormation code at the first call, and fails other calls meanwhile.
	template := "Resources: {Q: {Type: AWS::SNS::Topic}}"
	_, err := cloudformation.NewFromConfig(w.admin(devAccount, "us-east-1")).ValidateTemplate(t.Context(), &cloudformation.ValidateTemplateInput{TemplateBody: &template})
	w.check(err)

	target, err := url.Parse(motoURL)
	w.check(err)
	_, err = w.s3(devAccount, "us-east-1").CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &w.bucket})
	w.check(err)
	w.gate, err = iamgate.New(target, w.loadRoles(), "coordinator", w.Coordinator)
	w.check(err)
	front := httptest.NewServer(w.gate)
	t.Cleanup(front.Close)
	w.endpoint = front.URL
	w.startECR()
	return w
}

func (w *awsWorld) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// startECR starts a registry whose repository base has the test image.
func (w *awsWorld) startECR() {
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	backend := httptest.NewServer(images)
	w.t.Cleanup(backend.Close)
	front := httptest.NewServer(w.gate.Registry(images, "arn:aws:ecr:us-east-1:"+devAccount+":repository/"))
	w.t.Cleanup(front.Close)
	w.ecr, w.ecrBackend = front.Listener.Addr().String(), backend.Listener.Addr().String()

	archive := filepath.Join(w.t.TempDir(), "busybox.tar")
	docker(w.t, "save", "--output", archive, busybox)
	image, err := tarball.ImageFromPath(archive, nil)
	w.check(err)
	w.check(remote.Write(w.inECR("base:1"), image))
	// No other image on the host has this layer, so a pull must download it.
	layer, err := random.Layer(64, types.DockerLayer)
	w.check(err)
	image, err = mutate.AppendLayers(image, layer)
	w.check(err)
	w.check(remote.Write(w.inECR("base:reports"), image))
}

func (w *awsWorld) inECR(image string) name.Reference {
	ref, err := name.ParseReference(w.ecrBackend+"/"+image, name.Insecure)
	w.check(err)
	return ref
}

// startCluster starts a coordinator with the settings that the module gives it, and an agent without keys.
func (w *awsWorld) startCluster() (*seat, *fleet, *host) {
	c := councilOn(w.t, objectstore.Config{Endpoint: w.endpoint, Bucket: w.bucket, AccessKey: "coordinator", SecretKey: fmt.Sprintf(
		"secret, prefix: fleet, withhold_keys: true, agent_sts: true, agent_role: %q, bucket_role: %q, stack_role: %q", w.AgentRole, w.BucketRole, w.StackRole)})
	s := c.add("z1", 1)
	s.ready()
	f := c.fleet(s)
	w.t.Cleanup(f.sweep)
	token := strings.TrimSpace(f.must("agent", "token", "create", "--quiet").stdout)
	f.must("agent", "join", s.NodeAddr, "--token", token, "--data", f.path("h1"))
	// A private engine could not reach the registry on loopback.
	h := f.launch(&host{bin: f.bin, name: "h1", dir: f.path("h1"), executors: "docker", env: []string{noMetadata, "SLIPWAY_PRIVATE_ENGINES=false"}}, true)
	return s, f, h
}

// admin configures clients that ask moto directly, in an account and a region.
func (w *awsWorld) admin(account, region string) aws.Config {
	cfg := aws.Config{Region: region, BaseEndpoint: aws.String(motoURL), Credentials: credentials.NewStaticCredentialsProvider("admin", "admin", "")}
	out, err := sts.NewFromConfig(cfg).AssumeRole(w.t.Context(), &sts.AssumeRoleInput{
		RoleArn: aws.String("arn:aws:iam::" + account + ":role/admin"), RoleSessionName: aws.String("test"),
	})
	w.check(err)
	keys := out.Credentials
	cfg.Credentials = credentials.NewStaticCredentialsProvider(*keys.AccessKeyId, *keys.SecretAccessKey, *keys.SessionToken)
	return cfg
}

func (w *awsWorld) s3(account, region string) *s3.Client {
	return s3.NewFromConfig(w.admin(account, region), func(o *s3.Options) { o.UsePathStyle = true })
}

// ask makes a call of the JSON protocol to moto.
func (w *awsWorld) ask(account, region, service, target, body string, into any) {
	keys, err := w.admin(account, region).Credentials.Retrieve(w.t.Context())
	w.check(err)
	out, err := exec.Command("curl", "-fsS", motoURL, "-d", body, "-H", "X-Amz-Target: "+target, "-H", "Content-Type: application/x-amz-json-1.0",
		"--aws-sigv4", "aws:amz:"+region+":"+service, "--user", keys.AccessKeyID+":"+keys.SecretAccessKey).Output()
	w.check(err)
	w.check(json.Unmarshal(out, into))
}

// inventory is what an account has. Buckets are global, and the rest is that of one region.
type inventory struct {
	Buckets, Stacks, QueueUrls, TableNames []string
}

func (w *awsWorld) inventory(account, region string) (all inventory) {
	buckets, err := w.s3(account, region).ListBuckets(w.t.Context(), nil)
	w.check(err)
	for _, b := range buckets.Buckets {
		if *b.Name != w.bucket {
			all.Buckets = append(all.Buckets, *b.Name)
		}
	}
	stacks, err := cloudformation.NewFromConfig(w.admin(account, region)).DescribeStacks(w.t.Context(), nil)
	w.check(err)
	for _, s := range stacks.Stacks {
		all.Stacks = append(all.Stacks, *s.StackName)
	}
	w.ask(account, region, "sqs", "AmazonSQS.ListQueues", "{}", &all)
	w.ask(account, region, "dynamodb", "DynamoDB_20120810.ListTables", "{}", &all)
	return all
}

// denied returns the calls that the policies have denied since the last call of TakeCalls.
func (w *awsWorld) denied() []iamgate.Call { return w.unexpected(w.gate.TakeCalls()) }

func (w *awsWorld) unexpected(calls []iamgate.Call) []iamgate.Call {
	return slices.DeleteFunc(slices.Clone(calls), func(c iamgate.Call) bool {
		// A coordinator verifies that agents cannot read the cluster's record.
		return c.Allowed || (c.Role == w.AgentRole && strings.HasSuffix(c.Resource, "/cluster.json"))
	})
}
