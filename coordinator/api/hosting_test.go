package api

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// hostShop gives tenant shop the service shop-api in beta, with a volume and an IAM role.
func (b *fixture) hostShop() {
	b.t.Helper()
	key := service.Key{Environment: "beta", Service: "shop-api"}
	b.do(&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "beta", Roles: map[ci.TenantID]string{"shop": "arn:aws:iam::1:role/shop"}}})
	b.do(&state.CreateRelease{Release: service.Release{ID: "rel", Tenant: "shop", Image: "api:1", File: service.File{Service: key.Service}}})
	b.do(&state.StartDeployment{ID: "dep", Key: key, Kind: service.KindDeploy, Release: "rel"})
	b.do(&state.ReconcileService{
		Key: key, Version: b.store.View().Service(key).Version, Phase: service.PhaseSucceeded,
		Volumes: []service.Volume{{ID: "vol", Key: key, Name: "data", Tenant: "shop"}},
	})
}

// ask calls a method as the cluster's administrator and decodes the response into res.
func ask[T proto.Message](b *fixture, method, body string, res T) T {
	b.t.Helper()
	code, got := b.post("/slipway.v1."+method, "secret-ada", body)
	if err := protojson.Unmarshal([]byte(got), res); code != http.StatusOK || err != nil {
		b.t.Fatalf("%s %s: %d %s", method, body, code, got)
	}
	return res
}

func (b *fixture) refuses(method, body, want string) {
	b.t.Helper()
	if code, got := b.post("/slipway.v1."+method, "secret-ada", body); code == http.StatusOK || !strings.Contains(got, want) {
		b.t.Errorf("%s %s: %d %s, want an error with %q", method, body, code, got, want)
	}
}

// rollOut deploys api with the given keys, and ends the rollout with so many healthy instances.
func (b *fixture) rollOut(environment, keys string, healthy int) {
	b.t.Helper()
	ask(b, "DeployService/Deploy", fmt.Sprintf(`{"environment":%q,"image":"api:1","service_yaml":"service: api\ndeploy: {%s}"}`, environment, keys), &pb.DeployResponse{})
	b.endRollout(environment, healthy)
}

func (b *fixture) endRollout(environment string, healthy int) {
	b.t.Helper()
	s := b.store.View().Service(service.Key{Environment: environment, Service: "api"})
	op := &state.ReconcileService{Key: s.Key, Version: s.Version, Phase: service.PhaseSucceeded}
	for range healthy {
		op.Instances = append(op.Instances, service.Instance{
			ID: service.InstanceID(id.New()), Deployment: s.Target, Agent: "a1", Want: service.WantRun, Status: service.Status{State: service.StateHealthy},
		})
	}
	b.do(op)
}

func hostingBed(t *testing.T) *fixture {
	t.Helper()
	b := newFixture(t)
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "host", BootID: "b", Slots: 1}})
	ask(b, "EnvironmentService/CreateEnvironment", `{"name":"live","settings":{"tier":"production"}}`, &pb.CreateEnvironmentResponse{})
	ask(b, "EnvironmentService/CreateEnvironment", `{"name":"test","settings":{"tier":"development"}}`, &pb.CreateEnvironmentResponse{})
	return b
}

func changeList(changes []*pb.ConfigChange) (text string) {
	for _, c := range changes {
		text += fmt.Sprintf("%s: %s > %s; ", c.GetKey(), c.GetFrom(), c.GetTo())
	}
	return text
}

func TestServiceStatesAndDiffs(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("live", "port: 80, env: {A: 1}", 1)
	b.rollOut("test", "port: 80, env: {A: 1}", 1)
	b.rollOut("test", "port: 80, replicas: 2, env: {B: 2}", 1)

	grid := ask(b, "HostingService/ListServices", `{}`, &pb.ListServicesResponse{})
	var got string
	for _, s := range grid.GetServices() {
		got += fmt.Sprintf("%s %s %s %d/%d; ", s.GetEnvironment(), s.GetRelease(), s.GetState(), s.GetHealthy(), s.GetReplicas())
	}
	if want := "test r3 degraded 1/2; live r1 healthy 1/1; "; got != want {
		t.Errorf("grid: %s, want %s", got, want)
	}
	diff := ask(b, "HostingService/DiffDeployments", `{"environment":"test"}`, &pb.DiffDeploymentsResponse{})
	if got, want := changeList(diff.GetChanges()), "release: r2 > r3; replicas: 1 > 2; env.B:  > 2; env.A: 1 > ; "; got != want {
		t.Errorf("deployments: %s, want %s", got, want)
	}
	scaled := ask(b, "HostingService/ScaleService", `{"environment":"test","replicas":1}`, &pb.ScaleServiceResponse{}).GetService()
	if scaled.GetState() != "healthy" || !scaled.GetScaled() {
		t.Errorf("scaled: %v", scaled)
	}
	across := ask(b, "EnvironmentService/DiffEnvironments", `{"from":"live","to":"test"}`, &pb.DiffEnvironmentsResponse{})
	if got, want := changeList(across.GetServices()[0].GetChanges()), "release: r1 > r3; env.B:  > 2; env.A: 1 > ; "; got != want {
		t.Errorf("environments: %s, want %s", got, want)
	}
	if s := ask(b, "HostingService/ScaleService", `{"environment":"test"}`, &pb.ScaleServiceResponse{}).GetService(); s.GetReplicas() != 2 || s.GetScaled() {
		t.Errorf("after the reset: %v", s)
	}

	b.hostShop()
	b.refuses("HostingService/GetService", `{"environment":"test"}`, "choose a service with --service")
	ask(b, "HostingService/GetService", `{"environment":"test","tenant":"default"}`, &pb.GetServiceResponse{})
	b.refuses("HostingService/GetService", `{"environment":"beta","service":"api"}`, "not deployed in beta")
	b.refuses("HostingService/RemoveVolume", `{"environment":"beta","service":"shop-api","name":"data"}`, "confirm it with beta/shop-api/data")
	ask(b, "HostingService/RemoveVolume", `{"environment":"beta","service":"shop-api","name":"data","confirm":"beta/shop-api/data"}`, &pb.RemoveVolumeResponse{})
	if left := b.store.View().Volumes(); len(left) > 0 {
		t.Errorf("volumes: %v", left)
	}
}

func TestDeployReusesReleasesAndRepeats(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	deploy := func(environment, key string) *pb.DeployResponse {
		return ask(b, "DeployService/Deploy", fmt.Sprintf(`{"environment":%q,"image":"api@sha256:%s","service_yaml":"{service: api, deploy: {}, peers: [db]}","idempotency_key":%q}`,
			environment, someSum, key), &pb.DeployResponse{})
	}
	first, again, other := deploy("test", "k"), deploy("test", "k"), deploy("live", "")
	if again.GetDeployment().GetNumber() != 1 || other.GetRelease().GetName() != "r1" || len(first.GetWarnings()) != 1 {
		t.Errorf("%v\n%v\n%v", first, again, other)
	}
	b.refuses("DeployService/Deploy", `{"environment":"test","image":"A B","service_yaml":"{service: api, deploy: {}}"}`, "is not an image")
	b.refuses("DeployService/Deploy", `{"environment":"test","service_yaml":"{service: api, deploy: {}}"}`, "--image")
	b.refuses("DeployService/Deploy", `{"environment":"tset","image":"a","service_yaml":"{service: api, deploy: {}}"}`, "there are")
	b.refuses("DeployService/Deploy", `{"environment":"test","image":"a","service_yaml":"{service: api, deploy: {prot: 1}}"}`, "did you mean port?")
	if releases := b.store.View().Releases("api"); len(releases) != 1 {
		t.Errorf("refused requests left %d releases", len(releases))
	}
}

func TestServicePollReturnsAtAChange(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("test", "", 1)
	version := ask(b, "HostingService/GetService", `{"environment":"test"}`, &pb.GetServiceResponse{}).GetVersion()
	poll := `{"environment":"test","version":"` + version + `","wait_seconds":%g}`
	b.rollOut("live", "", 1)
	if got := ask(b, "HostingService/GetService", fmt.Sprintf(poll, 0.05), &pb.GetServiceResponse{}); got.GetVersion() != version {
		t.Errorf("another environment changed the version: %v", got)
	}
	answer, tasks := make(chan string, 1), lifecycle.NewTasks(t.Context())
	tasks.Go("poll", func(context.Context) {
		_, got := b.post("/slipway.v1.HostingService/GetService", "secret-ada", fmt.Sprintf(poll, 30.0))
		answer <- got
	})
	b.do(&state.ScaleService{Key: service.Key{Environment: "test", Service: "api"}})
	if got := <-answer; !strings.Contains(got, `"stopped"`) {
		t.Error(got)
	}
	_ = tasks.Stop()
}

// sealingVault seals by discarding the plaintext.
type sealingVault struct{ keylessVault }

func (sealingVault) Seal(context.Context, ci.TenantID, string, []byte) (ci.Sealed, error) {
	return ci.Sealed{Key: "k"}, nil
}

func TestEnvironmentSettings(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.api.cfg.Vault = sealingVault{}
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"*.test.example"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, _ := x509.MarshalPKCS8PrivateKey(private)
	both, _ := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
	const update = "EnvironmentService/UpdateEnvironment"
	set := func(settings string) *pb.UpdateEnvironmentResponse {
		return ask(b, update, `{"name":"test","settings":{`+settings+`}}`, &pb.UpdateEnvironmentResponse{})
	}
	if res := set(fmt.Sprintf(`"certificate_pem":%s,"key_pem":%[1]s`, both)); !strings.Contains(fmt.Sprint(res.GetWarnings()), "does not cover *.test.localhost") {
		t.Errorf("warnings: %v", res.GetWarnings())
	}
	if chain := b.store.View().Environment("test").Certificate.Chain; strings.Contains(chain, "PRIVATE") {
		t.Errorf("the stored chain holds the key:\n%s", chain)
	}
	res := set(`"domain":"test.example","roles":{"shop":"arn:aws:iam::123456789012:role/shop"}`)
	if e := res.GetEnvironment(); e.GetCertificate() == nil || len(e.GetRoles()) != 1 || len(res.GetWarnings()) > 0 {
		t.Errorf("%v", res)
	}
	if e := set(`"certificate_pem":"","roles":{"shop":""}`).GetEnvironment(); e.GetCertificate() != nil || len(e.GetRoles()) > 0 || e.GetDomain() != "test.example" {
		t.Errorf("%v", e)
	}
	b.refuses(update, `{"name":"test","settings":{"roles":{"shop":"admin"}}}`, "not the ARN")
	b.refuses(update, `{"name":"test","settings":{"certificate_pem":"x","key_pem":"y"}}`, "cannot use the certificate")
}
