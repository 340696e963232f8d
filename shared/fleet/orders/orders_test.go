package orders

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// travels sends a request to a handler, and compares both messages with those of 0.8.0.
func travels[Request, Answer any](t *testing.T, k Kind[Request, Answer], request Request, answer Answer, order *pb.AgentOrder, reply *pb.AnswerRequest) {
	t.Helper()
	t.Run(order.GetKind(), func(t *testing.T) {
		handlers := Handlers{k.Handle(func(_ context.Context, got Request) (Answer, error) {
			if !reflect.DeepEqual(got, request) {
				t.Errorf("the agent got %+v, want %+v", got, request)
			}
			return answer, nil
		})}
		via := SenderFunc(func(ctx context.Context, _ ci.AgentID, sent *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
			if !proto.Equal(sent, order) {
				t.Errorf("the order is %v, want %v", sent, order)
			}
			got := handlers.Execute(ctx, order).AnswerRequest
			if !proto.Equal(got, reply) {
				t.Errorf("the answer is %v, want %v", got, reply)
			}
			return got, nil
		})
		got, err := k.Send(t.Context(), via, "a1", request, time.Second)
		if err != nil || !reflect.DeepEqual(got, answer) {
			t.Errorf("the coordinator got %+v, %v; want %+v", got, err, answer)
		}
	})
}

// encoded stands for the JSON of a type that another package defines.
func encoded(t *testing.T, v any) []byte {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestOrdersKeepTheirEncoding(t *testing.T) {
	t.Parallel()
	empty := &pb.AnswerRequest{}
	order := func(kind string, body []byte) *pb.AgentOrder { return &pb.AgentOrder{Kind: kind, Console: body} }
	answer := func(body []byte) *pb.AnswerRequest { return &pb.AnswerRequest{Console: body} }

	travels(t, Probe, None{}, None{}, order("probe", nil), empty)
	travels(t, Renew, None{}, None{}, order("renew", nil), empty)
	travels(t, HandOverCaches, None{}, None{}, order("hand_over_caches", nil), empty)
	travels(t, Stop, StopRequest{Force: true, Reason: "why"}, Stopping{}, &pb.AgentOrder{Kind: "stop", Force: true, Reason: "why"}, empty)
	travels(t, Upgrade, UpgradeRequest{ID: "u", Binary: "new"}, "old",
		&pb.AgentOrder{Kind: "upgrade", Upgrade: "u", Program: "new"}, &pb.AnswerRequest{Program: "old"})

	failed := &pb.Assignment{Attempt: "01a"}
	travels(t, Check, CheckRequest{Reason: "infra", Assignment: failed}, None{}, &pb.AgentOrder{Kind: "check", Reason: "infra", Assignment: failed}, empty)

	disk, evicted := &pb.DiskReport{Refuses: "full"}, []*pb.DiskEviction{{Name: "npm"}}
	travels(t, Disk, None{}, disk, order("disk", nil), &pb.AnswerRequest{Disk: disk})
	travels(t, Collect, CollectRequest{DryRun: true, Kinds: []string{"cache"}}, Collected{Evicted: evicted, Disk: disk},
		&pb.AgentOrder{Kind: "collect", DryRun: true, Kinds: []string{"cache"}}, &pb.AnswerRequest{Evicted: evicted, Disk: disk})

	travels(t, Usage, None{}, HostUsage{CPUs: 2, Disk: 8}, order("usage", nil),
		answer([]byte(`{"CPUs":2,"CPUsUsed":0,"Memory":0,"MemoryUsed":0,"Disk":8,"DiskUsed":0}`)))
	travels(t, ResolveImage, ImageQuery{Tenant: "t", Image: "go:1", Pull: "always", Fork: true}, "sha256:ab",
		order("resolve_image", []byte(`{"Tenant":"t","Image":"go:1","Pull":"always","Restricted":false,"Fork":true,"Registries":null}`)),
		answer([]byte("sha256:ab")))

	query := []byte(`{"Tenant":"t","Removals":null,"Match":` + string(encoded(t, ci.CacheRemoval{})) + `}`)
	listing := `{"Copies":[{"ID":"c","Key":"npm","Trust":"","Scope":"","Repo":` + string(encoded(t, caches.Repo{})) +
		`,"Bytes":null,"Used":"0001-01-01T00:00:00Z","InUse":false}],"More":true}`
	travels(t, RemoveCaches, CacheQuery{Tenant: "t"}, None{}, order("remove_caches", query), empty)
	travels(t, ListCaches, CacheQuery{Tenant: "t"}, CacheListing{Copies: []CacheCopy{{ID: "c", Key: "npm"}}, More: true},
		order("caches", query), answer([]byte(listing)))

	session, output := service.ConsoleRequest{Session: "s"}, service.ConsoleResponse{Cursor: 3}
	with := func(v any, more string) []byte { return []byte(strings.TrimSuffix(string(encoded(t, v)), "}") + more) }
	travels(t, Console, session, output, order("console", encoded(t, session)), answer(encoded(t, output)))
	travels(t, Shell, ShellRequest{ConsoleRequest: session, Attempt: "01a", Probe: true}, ShellResponse{ConsoleResponse: output, Ready: true, ImageDigest: "d"},
		order("shell", with(session, `,"Attempt":"01a","Probe":true}`)), answer(with(output, `,"Ready":true,"ImageDigest":"d"}`)))

	report := diagnostics.Report{Version: "1"}
	travels(t, Diagnostics, None{}, report, order("diagnostics", nil), answer(encoded(t, report)))
	travels(t, StepServiceLog, logpath.ServiceLogQuery{Attempt: "01a", Service: "db"}, logpath.ServiceLogPage{Total: 2},
		order("step_service_log", []byte(`{"Attempt":"01a","Service":"db","From":0}`)), answer([]byte(`{"Lines":null,"Total":2}`)))
	travels(t, Metrics, telemetry.Query{Tenant: "t"}, telemetry.Answer{}, order("metrics", []byte(`{"Tenant":"t"}`)), answer(encoded(t, telemetry.Answer{})))
	backup := service.TransferOrder{ID: "b"}
	travels(t, Transfer, backup, service.TransferStatus{}, order("transfer", encoded(t, backup)), answer(encoded(t, service.TransferStatus{})))
	version := caches.Transfer{Name: "npm", Version: "v"}
	travels(t, ExportCache, version, caches.Location{Object: "o"}, order("export_cache", encoded(t, version)), answer([]byte(`{"Object":"o"}`)))
}

func TestProblemsHaveTheirKind(t *testing.T) {
	t.Parallel()
	handlers := Handlers{Metrics.Handle(func(context.Context, telemetry.Query) (telemetry.Answer, error) {
		return telemetry.Answer{}, ci.Errorf(ci.Conflict, "busy")
	})}
	for kind, order := range map[string]*pb.AgentOrder{
		"conflict":    {Id: "o", Kind: "metrics", Console: []byte("{}")},
		"invalid":     {Id: "o", Kind: "metrics", Console: []byte("{")},
		"unsupported": {Id: "o", Kind: "dance"},
	} {
		reply := handlers.Execute(t.Context(), order)
		if reply.GetId() != "o" || reply.GetProblemKind() != kind || reply.GetProblem() == "" || reply.GetConsole() != nil {
			t.Errorf("got %v, want a problem of the kind %s", reply.AnswerRequest, kind)
		}
	}
}

func TestCallsKeepTheirPaths(t *testing.T) {
	t.Parallel()
	got := []string{LocateCache.Path(), ProposeCacheStart.Path(), CacheNeeds.Path(), LocalImages.Path()}
	if strings.Join(got, " ") != "/caches/locate /caches/start /caches/needs /releases/images" {
		t.Errorf("got %q", got)
	}
}

func TestCall(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	agentOf := func(r *http.Request) (ci.AgentID, error) {
		if r.URL.RawQuery == "" {
			return "", ci.Errorf(ci.Unauthenticated, "no certificate")
		}
		return ci.AgentID(r.URL.RawQuery), nil
	}
	LocalImages.Mount(mux, agentOf, func(_ context.Context, agent ci.AgentID, _ None) ([]releaseimage.Local, error) {
		if agent != "known" {
			return nil, io.ErrNoProgress
		}
		return []releaseimage.Local{{ID: "sha256:ab"}}, nil
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	as := func(agent string) Ask {
		return func(ctx context.Context, path string, request, response any) error {
			return Post(ctx, server.Client(), server.URL+path+"?"+agent, request, response)
		}
	}

	images, err := LocalImages.Do(t.Context(), as("known"), None{})
	if err != nil || len(images) != 1 || images[0].ID != "sha256:ab" {
		t.Errorf("got %v, %v", images, err)
	}
	for agent, want := range map[string]string{"": "no certificate", "unknown": io.ErrNoProgress.Error()} {
		_, err = LocalImages.Do(t.Context(), as(agent), None{})
		if ci.KindOf(err) != ci.Unavailable || err.Error() != want {
			t.Errorf("agent %q got %v, want %q", agent, err, want)
		}
	}
}
