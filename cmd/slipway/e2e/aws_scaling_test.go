//go:build e2e

package e2e

import (
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/iamgate"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	scalerRole  = "arn:aws:iam::" + prodAccount + ":role/scaler"
	scalerOwner = "arn:aws:iam::" + devAccount + ":role/coordinator"
	asgRegion   = "eu-west-1"
	asgMax      = 2
)

// asgTest has a cluster in one account of moto, and an Auto Scaling group in another account and region.
type asgTest struct {
	*awsWorld
	f        *fleet
	moto     string // its address
	adminKey string // selects the account of the test's own calls
	region   string
	zone     soldOutZone
	node     string
	token    string
	hosts    map[string]*host // by instance
}

// TestE2EAutoScalingGroup takes a pool of real agents from zero and back, with the Terraform module's policy.
//
//test:long
func TestE2EAutoScalingGroup(t *testing.T) {
	t.Parallel()
	a := startASG(t)
	f := a.f
	scale := []string{"pool", "scale", "burst", "--asg", "builders", "--aws-region", asgRegion, "--max", "2", "--slots", "2", "--queue", "burst", "--idle", "2s"}
	a.refused("there is no Auto Scaling group", scale...)
	scale = append(scale, "--aws-role", scalerRole)
	a.refused("set NewInstancesProtectedFromScaleIn", scale...)
	a.group("UpdateAutoScalingGroup&NewInstancesProtectedFromScaleIn=true")
	f.must(scale...)
	a.refused("raise it to 3", "pool", "scale", "burst", "--max", "3")

	run := f.submit(burst(5, "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	a.await("2 hosts, 4 running steps, 1 waiting")
	a.expectDoctor()
	interrupted := a.group("DescribeAutoScalingGroups").Instances[0]
	a.call("ec2", "Version=2016-11-15&Action=TerminateInstances&InstanceId.1="+interrupted)
	a.runInstances()
	a.check(os.WriteFile(f.path("go"), nil, 0o644))
	a.awaitZero(run.ID)
	retried := 0
	for _, s := range f.wait(run.ID).Steps {
		last := s.last(t)
		if last.State != "succeeded" {
			t.Errorf("step %s is %s: %s", s.ID, last.State, last.Message)
		}
		if last.Number > 1 {
			retried++
		}
	}
	if retried != 2 {
		t.Errorf("%d steps were retried, want the 2 of the interrupted instance", retried)
	}

	f.must("pool", "scale", "burst", "--single-use", "--idle", "1h")
	run = f.submit(burst(3, "until test -e "+f.path("alone")+"; do sleep 0.1; done"))
	a.await("2 hosts, 2 running steps, 1 waiting")
	a.check(os.WriteFile(f.path("alone"), nil, 0o644))
	a.awaitZero(run.ID)
	used := hostsUsed(t, f.wait(run.ID))
	if used != 3 {
		t.Errorf("3 steps ran on %d single-use instances", used)
	}
	f.must("pool", "unscale", "burst")

	a.adminKey = "admin" // the cluster's account
	a.region = "us-east-1"
	a.createGroup(true)
	f.must("pool", "scale", "burst", "--asg", "builders", "--max", "1")
	a.refused("already uses", "pool", "scale", "burst", "--group", "twin", "--asg", "builders", "--aws-region", "us-east-1", "--max", "1")
}

func startASG(t *testing.T) *asgTest {
	a := &asgTest{awsWorld: &awsWorld{t: t}, moto: free(t), adminKey: "admin", region: asgRegion, hosts: map[string]*host{}}
	ip, port, _ := strings.Cut(a.moto, ":")
	cmd := exec.Command(needs.Cached(t, "moto-5.1.22/bin/moto_server", ".ci/install/moto"), "-H", ip, "-p", port)
	cmd.Env = []string{noMetadata}
	t.Cleanup(startProcess(t, cmd, t.TempDir()+"/moto.log").Kill)
	poll(t, "moto listens", func() bool {
		conn, err := net.Dial("tcp", a.moto)
		return err == nil && conn.Close() == nil
	})
	a.adminKey = a.call("sts", "Version=2011-06-15&Action=AssumeRole&RoleSessionName=test&RoleArn=arn:aws:iam::"+prodAccount+":role/admin").Key
	a.createGroup(false)

	var err error
	a.gate, err = iamgate.New(&url.URL{Scheme: "http", Host: a.moto}, a.roles(), "coordinator", scalerOwner)
	a.check(err)
	front := httptest.NewServer(a.zone.before(a.gate))
	t.Cleanup(front.Close)
	cfg := objectstore.Config{Endpoint: front.URL, Region: "us-east-1", Bucket: storeBucket, AccessKey: "coordinator", SecretKey: "secret"}
	store, err := objectstore.Open(t.Context(), cfg)
	a.check(err)
	defer store.Close()
	a.check(store.CreateBucket(t.Context(), cfg.Bucket))

	c := councilOn(t, cfg)
	s := c.add("z1", 1)
	s.ready()
	// The steps of an instance that vanishes are retried after lost_after.
	s.end(syscall.SIGTERM)
	settings := strings.Replace(string(a.read(s.config)), "agents: {", "agents: { lost_after: 20s, checkpoint: 2s,", 1)
	a.check(os.WriteFile(s.config, []byte(settings), 0o600))
	s.start()
	s.ready()
	a.node = s.NodeAddr
	a.f = c.fleet(s)
	a.f.must("pool", "create", "burst", "--shared")
	a.token = strings.TrimSpace(a.f.must("agent", "token", "create", "--pool", "burst", "--uses", "100", "--quiet").stdout)
	return a
}

// roles returns a Terraform state in which the scaler's role has the module's policy.
func (a *asgTest) roles() []byte {
	policy := os.Expand(string(a.read(awsModule+"/pool/scaler-policy.json")), func(string) string {
		return "arn:aws:autoscaling:" + asgRegion + ":" + prodAccount + ":autoScalingGroup"
	})
	const (
		everything = `{"Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}`
		trust      = `{"Statement": [{"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "` + scalerOwner + `"},
			"Condition": {"StringEquals": {"sts:ExternalId": "slipway:pool:burst"}}}]}`
		role = `{"type": "aws_iam_role", "instances": [{"attributes": {"arn": %[1]q, "name": %[1]q, "assume_role_policy": %[2]q}}]},
			{"type": "aws_iam_role_policy", "instances": [{"attributes": {"role": %[1]q, "policy": %[3]q}}]}`
	)
	return fmt.Appendf(nil, `{"resources": [%s, %s]}`, fmt.Sprintf(role, scalerOwner, "{}", everything), fmt.Sprintf(role, scalerRole, trust, policy))
}

type motoAnswer struct {
	Key       string   `xml:"AssumeRoleResult>Credentials>AccessKeyId"`
	Desired   int      `xml:"DescribeAutoScalingGroupsResult>AutoScalingGroups>member>DesiredCapacity"`
	Instances []string `xml:"DescribeAutoScalingGroupsResult>AutoScalingGroups>member>Instances>member>InstanceId"`
}

// call sends a request of the query protocol directly to moto.
func (a *asgTest) call(service, form string) (answer motoAnswer) {
	a.t.Helper()
	req, err := http.NewRequestWithContext(a.t.Context(), http.MethodPost, "http://"+a.moto, strings.NewReader(form))
	a.check(err)
	req.Header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/20260101/%s/%s/aws4_request", a.adminKey, a.region, service))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	res, err := http.DefaultClient.Do(req)
	a.check(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	a.check(err)
	if res.StatusCode != http.StatusOK {
		a.t.Fatalf("%s: %s", form, body)
	}
	a.check(xml.Unmarshal(body, &answer))
	return answer
}

func (a *asgTest) group(action string) motoAnswer {
	a.t.Helper()
	return a.call("autoscaling", "Version=2011-01-01&AutoScalingGroupName=builders&Action="+action)
}

func (a *asgTest) createGroup(protected bool) {
	a.group("CreateLaunchConfiguration&LaunchConfigurationName=host&ImageId=ami-12c6146b&InstanceType=c6i.2xlarge")
	a.group(fmt.Sprintf("CreateAutoScalingGroup&LaunchConfigurationName=host&MinSize=0&MaxSize=%d&AvailabilityZones.member.1=%sa"+
		"&NewInstancesProtectedFromScaleIn=%t", asgMax, a.region, protected))
}

// runInstances starts an agent for each instance that moto lists, and kills those of the others.
func (a *asgTest) runInstances() motoAnswer {
	group := a.group("DescribeAutoScalingGroups")
	if len(group.Instances) > asgMax {
		a.t.Fatalf("the group has the instances %v", group.Instances)
	}
	for id, h := range a.hosts {
		if !slices.Contains(group.Instances, id) {
			h.end(syscall.SIGKILL)
			delete(a.hosts, id)
		}
	}
	for _, id := range group.Instances {
		if a.hosts[id] == nil {
			a.hosts[id] = a.boot(id)
		}
	}
	return group
}

// boot joins as the module's user data does.
func (a *asgTest) boot(instance string) *host {
	f := a.f
	h := &host{f: f, dir: f.path(instance)}
	f.must("agent", "join", a.node, "--token", a.token, "--data", h.dir, "--name", instance, "--tag", "instance_id="+instance)
	cmd := exec.Command(f.bin, "agent", "run", "--data", h.dir, "--set", "executors=process", "--set", "notice.ec2=off")
	cmd.Env = f.environ(noMetadata)
	h.proc = startProcess(a.t, cmd, h.dir+".log")
	a.t.Cleanup(func() {
		h.end(syscall.SIGKILL)
		_ = os.RemoveAll(socketFolder(h.dir))
	})
	return h
}

func (a *asgTest) await(load string) {
	a.t.Helper()
	a.f.eventually("the pool has "+load, func() bool {
		a.runInstances()
		return strings.Contains(a.f.must("pool", "show", "burst").stdout, load)
	})
}

// awaitZero first waits for the run, because the pool can also be empty before a retry.
func (a *asgTest) awaitZero(run string) {
	a.t.Helper()
	a.f.eventually("the run has ended", func() bool {
		a.runInstances()
		return a.f.show(run).Final
	})
	a.await("0 hosts, 0 running steps, 0 waiting")
	group := a.runInstances()
	if group.Desired != 0 || len(group.Instances) > 0 {
		a.t.Fatalf("the pool is empty, but its Auto Scaling group is %+v", group)
	}
}

func (a *asgTest) refused(text string, args ...string) {
	a.t.Helper()
	r := a.f.do(args...)
	if r.code == 0 || !strings.Contains(r.stderr, text) {
		a.t.Fatalf("want a refusal with %q: %s", text, r)
	}
}

// expectDoctor checks that doctor passes with the module's policy, and names each action that is taken from it.
func (a *asgTest) expectDoctor() {
	report := a.f.do("doctor", "--aws").stdout
	// The columns are ok, fail, warn and untried. Other scopes lack their roles here.
	if !strings.Contains(strings.Join(strings.Fields(report), " "), "pool burst group default 8 0 0 1") {
		a.t.Fatalf("the group does not pass:\n%s", report)
	}
	var revoked []iamgate.Call
	for _, action := range []string{"DescribePolicies", "DescribeScheduledActions", "DescribeScalingActivities", "SetDesiredCapacity", "SetInstanceProtection"} {
		revoked = append(revoked, iamgate.Call{Role: scalerRole, Action: "autoscaling:" + action})
	}
	a.gate.Revoke(revoked...)
	defer a.gate.Revoke()
	r := a.f.do("doctor", "--aws")
	for _, call := range revoked {
		if r.code != 1 || !strings.Contains(r.stdout, "allow "+call.Action) {
			a.t.Fatalf("doctor does not ask for %s: %s", call.Action, r)
		}
	}
}
