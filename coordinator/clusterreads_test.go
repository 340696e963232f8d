package coordinator

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"path"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// After the quorum is lost, each unary read gets the status that the leader returned, unless the manual lists it as an exception.
func TestReadsWithoutAQuorum(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	manual, err := os.ReadFile("../docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	_, exceptions, _ := strings.Cut(string(manual), "Only these reads need the leader:\n\n")
	exceptions, _, _ = strings.Cut(exceptions, "\n\n")

	f := newTestCluster(t, nil)
	last := f.followers()[0]
	res, err := f.client(last).runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow})
	if err != nil {
		t.Fatal(err)
	}
	fields := map[protoreflect.Name]string{"run": res.GetRun().GetId(), "tenant": res.GetRun().GetTenant(), "step": "build"}
	statuses := map[string]int{}
	for procedure, m := range rpc.All() {
		isRead := m.Idempotency != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN
		if isRead && !m.Streams && !strings.Contains(exceptions, "`"+path.Base(procedure)+"`") {
			statuses[procedure], _ = f.post(f.leader(), procedure, fields)
		}
	}
	if statuses["/slipway.v1.PromotionService/ListPipelines"] != http.StatusOK {
		t.Fatalf("the leader returned %v, want 200 for ListPipelines", statuses)
	}
	for _, s := range f.members {
		if s != last {
			s.kill()
		}
	}
	eventually(t, "the last coordinator has no leader", func() bool {
		_, known := last.wired().node.LeaderID()
		return !known
	})
	for procedure, want := range statuses {
		got, body := f.post(last, procedure, fields)
		if got != want || got >= http.StatusInternalServerError {
			t.Errorf("%s: got %d %s; the leader returned %d", procedure, got, body, want)
		}
	}
}

// post calls a procedure with those of the fields that its request has.
func (f *testCluster) post(s *testMember, procedure string, fields map[protoreflect.Name]string) (status int, body []byte) {
	f.t.Helper()
	method, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(procedure[1:], "/", ".")))
	if err != nil {
		f.t.Fatal(err)
	}
	known := method.(protoreflect.MethodDescriptor).Input().Fields()
	fields = maps.Clone(fields)
	maps.DeleteFunc(fields, func(name protoreflect.Name, _ string) bool { return known.ByName(name) == nil })
	message, _ := json.Marshal(fields) // it has only strings
	c := f.client(s)
	req, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, c.url+procedure, bytes.NewReader(message))
	if err != nil {
		f.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+f.token)
	res, err := c.http.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	defer res.Body.Close()
	body, _ = io.ReadAll(res.Body) // only for messages
	return res.StatusCode, body
}
