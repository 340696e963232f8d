//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/iamgate"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

const idleDeploy = `deploy:
  command: [nc, -ll, -p, "7000", -e, cat]
  port: 7000
  protocol: tcp
  health: { interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL, drain: 0 }
`

const shopOnAWS = `service: shop
build: { context: ., registry_auth: [ecr], push: ["%s/shop:1"] }
resources:
  uploads: { type: s3 }
  events: { type: sqs }
pipeline: [beta, prod]
` + idleDeploy

// callAWS defines "call SERVICE PATH ARGUMENTS", which sends a request with the credentials of the instance.
const callAWS = `set -e
key=$(wget -qO- "http://169.254.170.2$AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" | sed 's/.*AccessKeyId":"\([A-Z0-9]*\).*/\1/')
signed() { echo "Authorization: AWS4-HMAC-SHA256 Credential=$key/20260101/$AWS_REGION/$1/aws4_request, SignedHeaders=host, Signature=0"; }
call() { service=$1 path=$2; shift 2; wget -qO- "http://169.254.170.3/$path" --header "$(signed "$service")" "$@"; }
`

// useResources writes the environment's name to the service's bucket and queue. BusyBox's wget cannot send PUT.
const useResources = callAWS + `
printf 'PUT /%s/note HTTP/1.0\r\nHost: 169.254.170.3\r\n%s\r\nContent-Length: 4\r\n\r\n%s' "$SLIPWAY_BUCKET_UPLOADS" "$(signed s3)" "$SLIPWAY_ENVIRONMENT" >/tmp/put
nc 169.254.170.3 80 -e sh -c 'cat /tmp/put; cat >/tmp/answer'
grep -q '200 OK' /tmp/answer
call sqs "" --header "X-Amz-Target: AmazonSQS.SendMessage" --header "Content-Type: application/x-amz-json-1.0" \
  --post-data "{\"QueueUrl\": \"$EVENTS_URL\", \"MessageBody\": \"$SLIPWAY_ENVIRONMENT\"}" >/dev/null
echo "$SLIPWAY_BUCKET_UPLOADS $EVENTS_URL $AWS_REGION"`

// accountsTest has a cluster in the development account, and prod in another account and region.
type accountsTest struct {
	*awsWorld
	seat *seat
	f    *fleet
	host *host
}

// TestE2EAWSAccounts runs a cluster on moto, and holds each of its calls to the Terraform modules' policies.
//
//test:long
func TestE2EAWSAccounts(t *testing.T) {
	moto := needs.Cached(t, "moto-5.1.22/bin/moto_server", ".ci/install/moto")
	if !inOwnNetwork(t) {
		return
	}
	a := &accountsTest{awsWorld: startAWS(t, moto)}
	a.seat, a.f, a.host = a.startCluster()
	for _, phase := range []struct {
		name string
		run  func()
	}{
		{"bind roles", a.bindRoles},
		{"doctor with a database", a.doctorSkipsDatabases},
		{"doctor", a.doctorPasses},
		{"doctor with missing actions", a.doctorNamesMissingActions},
		{"pipeline", a.shipToBothAccounts},
		{"service role and expired login", a.runWithOwnRole},
	} {
		t.Log(phase.name)
		phase.run()
		denied := a.denied()
		if len(denied) > 0 {
			t.Fatalf("%s: the modules' policies deny %+v", phase.name, denied)
		}
	}
}

func (a *accountsTest) refused(text string, args ...string) {
	a.t.Helper()
	r := a.f.do(args...)
	if r.code == 0 || !strings.Contains(r.stderr, text) {
		a.t.Fatalf("want a refusal with %q: %s", text, r)
	}
}

// expectDenied consumes the denied calls, which must all be of one action.
func (a *accountsTest) expectDenied(action string) {
	a.t.Helper()
	denied := a.denied()
	if len(denied) == 0 || slices.ContainsFunc(denied, func(c iamgate.Call) bool { return c.Action != action }) {
		a.t.Fatalf("want only %s denied, got %+v", action, denied)
	}
}

func (a *accountsTest) bindRoles() {
	f := a.f
	f.must("env", "create", "beta", "--tier", "development")
	f.must("env", "create", "prod", "--tier", "development")
	f.must("env", "set", "prod", "--aws-role", a.Prod, "--aws-region", "eu-west-1", "--iam-role", "default/reports="+a.Reports)
	f.must("credential", "set", "registry", "ecr", "--for", a.ecr, "--aws-role", a.Registry)
	f.must("tenant", "create", "other", "--grant", "host_access")

	a.refused("external ID slipway:environment:beta", "env", "set", "beta", "--aws-role", a.Prod)
	a.refused("external ID slipway:registry:other", "credential", "set", "registry", "ecr", "--tenant", "other", "--for", a.ecr, "--aws-role", a.Registry)
	a.refused("reaches the resources of all tenants", "env", "set", "prod", "--iam-role", "other="+a.Prod)
	a.expectDenied("sts:AssumeRole")
}

type awsFinding struct{ Scope, Check, Action, State, Found, Do string }

// doctor returns the findings by state, and verifies that the check has left nothing.
func (a *accountsTest) doctor(code int) map[string][]awsFinding {
	a.t.Helper()
	r := a.f.do("doctor", "--aws", "-o", "json")
	var out struct{ Findings []awsFinding }
	err := json.Unmarshal([]byte(r.stdout), &out)
	states := map[string][]awsFinding{}
	for _, f := range out.Findings {
		states[f.State] = append(states[f.State], f)
	}
	if err != nil || r.code != code {
		a.t.Fatalf("doctor exits with %d, want %d: %v %s\n%+v", r.code, code, err, r.stderr, states["fail"])
	}
	for _, left := range []inventory{a.inventory(devAccount, "us-east-1"), a.inventory(prodAccount, "eu-west-1")} {
		if diff := cmp.Diff(inventory{}, left, cmpopts.EquateEmpty()); diff != "" {
			a.t.Errorf("doctor has left:\n%s", diff)
		}
	}
	store := a.s3(devAccount, "us-east-1")
	objects, err := store.ListObjectsV2(a.t.Context(), &s3.ListObjectsV2Input{Bucket: &a.bucket})
	a.check(err)
	for _, o := range objects.Contents {
		if strings.Contains(*o.Key, "/doctor/") {
			a.t.Errorf("doctor has left %s", *o.Key)
		}
	}
	uploads, err := store.ListMultipartUploads(a.t.Context(), &s3.ListMultipartUploadsInput{Bucket: &a.bucket})
	a.check(err)
	if len(uploads.Uploads) > 0 {
		a.t.Errorf("doctor has left %d uploads", len(uploads.Uploads))
	}
	return states
}

func (a *accountsTest) doctorSkipsDatabases() {
	a.f.must("resource", "type", "publish", "rds-postgres", "--set", "SubnetGroup=private", "--set", "SecurityGroup=sg-0123")
	states := a.doctor(0)
	ofDatabase := func(f awsFinding) bool { return f.Check == "type rds-postgres" }
	createsStack := func(f awsFinding) bool { return f.Check == "stacks" && f.Action == "cloudformation:CreateStack" }
	if slices.ContainsFunc(states["ok"], ofDatabase) || !slices.ContainsFunc(states["untried"], ofDatabase) || !slices.ContainsFunc(states["ok"], createsStack) {
		a.t.Errorf("want the database untried and an empty stack tried: %+v", states)
	}
	a.expectDenied("sts:AssumeRole") // without the external IDs
}

func (a *accountsTest) doctorPasses() {
	a.f.must("resource", "type", "publish", "sqs", "--set", "VisibilityTimeout=40", "--set", "prod:VisibilityTimeout=50")
	a.f.must("resource", "type", "publish", "dynamodb")
	states := a.doctor(0)
	calls := a.gate.TakeCalls()
	if len(states["ok"]) < 80 || len(states["warn"]) > 0 {
		a.t.Errorf("doctor has %d findings that are ok, and warns of %+v", len(states["ok"]), states["warn"])
	}
	for _, f := range states["ok"] {
		tried := slices.ContainsFunc(calls, func(c iamgate.Call) bool { return c.Allowed && c.Action == f.Action })
		if !tried && f.Action != "sts:ExternalId" {
			a.t.Errorf("doctor reports %+v without such a call", f)
		}
	}
	// It calls each of the three roles without its external ID.
	denied := a.unexpected(calls)
	if len(denied) != 3 || slices.ContainsFunc(denied, func(c iamgate.Call) bool { return c.Action != "sts:AssumeRole" }) {
		a.t.Errorf("the modules' policies deny %+v", denied)
	}
}

func (a *accountsTest) doctorNamesMissingActions() {
	a.gate.Revoke(
		iamgate.Call{Role: a.Coordinator, Action: "iam:PassRole"},
		iamgate.Call{Role: a.Coordinator, Action: "s3:AbortMultipartUpload"},
		iamgate.Call{Role: a.BucketRole, Action: "s3:DeleteObject"},
		iamgate.Call{Role: a.Prod, Action: "s3:CreateBucket"},
		iamgate.Call{Role: a.Prod, Action: "sqs:DeleteMessage"},
		iamgate.Call{Role: a.Prod, Action: "dynamodb:CreateTable"},
		iamgate.Call{Role: a.Registry, Action: "ecr:GetAuthorizationToken"},
	)
	states := a.doctor(1)
	text := a.f.do("doctor", "--aws").stdout
	if !strings.Contains(text, "fail: iam:PassRole (cluster, type sqs)") {
		a.t.Errorf("the report for people does not name the action:\n%s", text)
	}
	a.gate.Revoke()
	a.gate.TakeCalls()
	var got []string
	for _, f := range states["fail"] {
		got = append(got, f.Scope+": "+f.Action)
		if !strings.HasPrefix(f.Do, "allow "+f.Action+" on ") {
			a.t.Errorf("the remedy does not name the action: %+v", f)
		}
	}
	want := []string{
		"cluster: s3:AbortMultipartUpload", "cluster: s3:DeleteObject", "cluster: iam:PassRole",
		"environment prod: s3:CreateBucket", "environment prod: dynamodb:CreateTable", "environment prod: sqs:DeleteMessage",
		"tenant default: ecr:GetAuthorizationToken",
	}
	if diff := cmp.Diff(want, slices.Compact(got)); diff != "" {
		a.t.Errorf("the missing actions (-want +got):\n%s", diff)
	}
	if slices.ContainsFunc(states["ok"], func(f awsFinding) bool { return f.Scope == "environment prod" && f.Check == "buckets" }) {
		a.t.Errorf("an action on a bucket that was never created is ok: %+v", states["ok"])
	}
}

func (a *accountsTest) shipToBothAccounts() {
	t, f := a.t, a.f
	work := forgetest.NewClone(t, f.path("origin.git"))
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", f.path("origin.git"))
	origin := httptest.NewServer(forgetest.GitHandler(t, f.home))
	t.Cleanup(origin.Close)
	f.must("repo", "link", origin.URL+"/origin.git", "--poll", "1s", "--tenant", "default")
	work.Commit("Add the shop", map[string]string{
		"Dockerfile":            "FROM " + a.ecr + "/base:1\nCOPY Dockerfile /\n",
		".slipway/service.yaml": fmt.Sprintf(shopOnAWS, a.ecr),
	})
	work.Push("refs/heads/main")
	for _, environment := range []string{"beta", "prod"} {
		var list struct{ Promotions []struct{ ID string } }
		f.eventually("the release reaches "+environment, func() bool {
			f.must("promotion", "ls", environment, "--service", "shop", "-o", "json", "--tenant", "default").decode(t, &list)
			return len(list.Promotions) > 0
		})
		f.must("promotion", "show", list.Promotions[0].ID, "--wait")
	}
	_, err := remote.Head(a.inECR("shop:1"))
	a.check(err)

	devBucket := a.checkResources("beta", devAccount, "us-east-1", "40")
	prodBucket := a.checkResources("prod", prodAccount, "eu-west-1", "50")
	if stray := a.inventory(prodAccount, "us-east-1"); len(stray.Stacks)+len(stray.QueueUrls) > 0 {
		t.Errorf("production has resources in the cluster's region: %+v", stray)
	}
	if denied := a.denied(); len(denied) > 0 {
		t.Fatalf("the modules' policies deny %+v", denied)
	}
	for environment, bucket := range map[string]string{"beta": prodBucket, "prod": devBucket} {
		a.refused("403", "service", "exec", environment, "--service", "shop", "--", "sh", "-c", callAWS+"call s3 "+bucket+"/note")
	}
	a.expectDenied("s3:CrossAccountAccess")
	a.refused("resource prod/shop/events is in account "+prodAccount+" (eu-west-1)", "env", "set", "prod", "--aws-region", "eu-north-1")
	a.refused("resource prod/shop/events is in account "+prodAccount, "env", "set", "prod", "--aws-role", "", "--aws-leave-buckets")
}

// checkResources verifies that an account has the bucket and queues of one environment and no others, with that environment's data.
func (a *accountsTest) checkResources(environment, account, region, visibility string) (bucket string) {
	t := a.t
	seen := strings.Fields(a.f.must("service", "exec", environment, "--service", "shop", "--", "sh", "-c", useResources).stdout)
	bucket, queue := seen[0], seen[1]
	has := a.inventory(account, region)
	onlyOwn := slices.Equal(has.Buckets, []string{bucket}) && len(has.Stacks) == 1 && len(has.QueueUrls) == 2
	if !onlyOwn || !strings.Contains(queue, "/"+account+"/") || seen[2] != region {
		t.Fatalf("%s uses %v, and account %s has %+v", environment, seen, account, has)
	}
	client := a.s3(account, region)
	at, err := client.GetBucketLocation(t.Context(), &s3.GetBucketLocationInput{Bucket: &bucket})
	a.check(err)
	if string(at.LocationConstraint) != strings.TrimPrefix(region, "us-east-1") {
		t.Errorf("the bucket of %s is in %q", environment, at.LocationConstraint)
	}
	object, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: aws.String("note")})
	a.check(err)
	defer object.Body.Close()
	note, err := io.ReadAll(object.Body)
	a.check(err)
	var received struct{ Messages []struct{ Body string } }
	a.ask(account, region, "sqs", "AmazonSQS.ReceiveMessage", fmt.Sprintf(`{"QueueUrl": %q, "MaxNumberOfMessages": 10}`, queue), &received)
	if string(note) != environment || len(received.Messages) != 1 || received.Messages[0].Body != environment {
		t.Errorf("account %s has the note %q and the messages %v, want those of %s", account, note, received.Messages, environment)
	}
	var settings struct{ Attributes map[string]string }
	a.ask(account, region, "sqs", "AmazonSQS.GetQueueAttributes", fmt.Sprintf(`{"QueueUrl": %q, "AttributeNames": ["All"]}`, queue), &settings)
	if settings.Attributes["VisibilityTimeout"] != visibility {
		t.Errorf("the queue of %s has %v, want the VisibilityTimeout %s", environment, settings.Attributes, visibility)
	}
	return bucket
}

// runWithOwnRole runs a service from ECR, and restarts it after all logins have expired and its image is gone.
func (a *accountsTest) runWithOwnRole() {
	t, f := a.t, a.f
	image := a.ecr + "/base:reports"
	a.check(os.WriteFile(f.path("reports.yaml"), []byte("service: reports\n"+idleDeploy+"  registry_auth: [ecr]\n"), 0o644))
	f.must("deploy", "prod", "-f", f.path("reports.yaml"), "--image", image, "--tenant", "default", "--wait")
	for service, role := range map[string]string{"reports": "reports/prod.reports", "shop": "slipway-environment/prod.shop"} {
		r := f.must("service", "exec", "prod", "--service", service, "--", "sh", "-c", callAWS+`call sts "" --post-data "Action=GetCallerIdentity&Version=2011-06-15"`)
		if !strings.Contains(r.stdout, prodAccount+":assumed-role/"+role) {
			t.Errorf("%s does not act as %s: %s", service, role, r)
		}
	}

	step := f.submit(`steps: [{ id: s, image: "`+image+`", registry_auth: [ecr], run: 'cat "$DOCKER_CONFIG/config.json"' }]`, "--tenant", "default")
	if log := f.rawLog(f.wait(step.ID).ID + "/s"); !strings.Contains(log, `"auth":"***`) {
		t.Errorf("the step's log does not have a masked login: %s", log)
	}

	if denied := a.denied(); len(denied) > 0 {
		t.Fatalf("the modules' policies deny %+v", denied)
	}
	a.host.end(syscall.SIGTERM)
	a.gate.ExpireLogins()
	a.seat.end(syscall.SIGTERM) // in place of the minutes for which a coordinator reuses a login
	containers := strings.Fields(docker(t, "ps", "--all", "--quiet", "--filter", "ancestor="+image))
	docker(t, append([]string{"rm", "--force"}, containers...)...)
	docker(t, "rmi", "--force", strings.TrimSpace(docker(t, "inspect", "--format", "{{.Id}}", image)))
	a.seat.start()
	a.seat.ready()
	a.host.start(true)
	f.eventually("the service runs again", func() bool { return f.do("service", "exec", "prod", "--service", "reports", "--", "true").code == 0 })
	calls := a.gate.TakeCalls()
	pulled := slices.ContainsFunc(calls, func(c iamgate.Call) bool { return c.Allowed && c.Action == "ecr:GetDownloadUrlForLayer" })
	denied := a.unexpected(calls)
	if !pulled || len(denied) > 0 {
		t.Errorf("the host has downloaded the image again: %t; the modules' policies deny %+v", pulled, denied)
	}
}
