package wire

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// filler gives every field of a value something that is not zero and that
// differs from field to field.
type filler struct{ n int64 }

func (f *filler) fill(v reflect.Value) {
	f.n++
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Unix(1_700_000_000+f.n, 5).UTC()))
		return
	case ci.AttemptState:
		v.Set(reflect.ValueOf(ci.AttemptFailed))
		return
	case ci.Want:
		v.Set(reflect.ValueOf(ci.WantTimeout))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString("s" + time.Duration(f.n).String())
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(f.n)
	case reflect.Uint64, reflect.Uint8:
		v.SetUint(uint64(f.n))
	case reflect.Float64:
		v.SetFloat(float64(f.n) / 8)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range 2 {
			f.fill(v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		key, val := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		f.fill(key)
		f.fill(val)
		v.SetMapIndex(key, val)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				f.fill(v.Field(i))
			}
		}
	default:
		panic("filler: " + v.Kind().String())
	}
}

func filled[T any]() *T {
	v := new(T)
	(&filler{}).fill(reflect.ValueOf(v).Elem())
	return v
}

// unset lists the fields of a message, and of those below it, that are empty.
func unset(prefix string, m protoreflect.Message) (out []string) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		name := prefix + string(f.Name())
		switch {
		case !m.Has(f):
			out = append(out, name)
		case f.IsMap() || f.Message() == nil || f.Message().FullName() == "google.protobuf.Timestamp":
		case f.IsList():
			out = append(out, unset(name+".", m.Get(f).List().Get(0).Message())...)
		default:
			out = append(out, unset(name+".", m.Get(f).Message())...)
		}
	}
	return out
}

func wantAllSet(t *testing.T, m proto.Message, except ...string) {
	t.Helper()
	got := strings.Join(unset("", m.ProtoReflect()), " ")
	if want := strings.Join(except, " "); got != want {
		t.Errorf("empty fields of %T:\n got %q\nwant %q", m, got, want)
	}
}

func TestAssignmentRoundTrip(t *testing.T) {
	t.Parallel()
	want := filled[Assignment]()
	want.Requires = ci.Capabilities()
	want.NoCache = true
	want.CacheAncestors = nil // retired, as is the next
	want.UnsavedCaches = nil
	m, err := AssignmentMessage(want)
	if err != nil {
		t.Fatal(err)
	}
	wantAllSet(t, m, "cache_ancestors", "unsaved_caches")
	got, err := AssignmentFrom(m)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	m.Want = "explode"
	if _, err := AssignmentFrom(m); err == nil {
		t.Error("an unknown want was taken")
	}
}

func TestAssignmentFromANewerCoordinator(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*pb.Assignment){
		"unknown capability": func(m *pb.Assignment) { m.Requires = []string{"teleport"} },
		"unknown step field": func(m *pb.Assignment) { m.StepCbor = []byte("\xa1\x68Teleport\xf5") },
	} {
		m, err := AssignmentMessage(&Assignment{Attempt: "a"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := AssignmentFrom(m); err != nil {
			t.Fatal(err)
		}
		change(m)
		if _, err := AssignmentFrom(m); err == nil {
			t.Errorf("an assignment with an %s was accepted", name)
		}
	}
}

func TestReportRoundTrip(t *testing.T) {
	t.Parallel()
	for _, phase := range []string{PhaseExited, PhaseFinal} {
		want := filled[Report]()
		want.Phase = phase
		m := ReportMessage(7, want)
		wantAllSet(t, m, "unsaved_caches") // retired
		got, err := ReportFrom(m)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Error(d)
		}
	}
	rejected := &Report{Attempt: "a", Fence: 3, Phase: PhaseRejected, Reason: ci.ReasonImagePull}
	if got, err := ReportFrom(ReportMessage(7, rejected)); err != nil || cmp.Diff(rejected, got) != "" {
		t.Errorf("rejected: got %+v, %v", got, err)
	}
	for _, bad := range []*Report{{Phase: "someday"}, {Phase: PhaseFinal, Outcome: ci.AttemptRunning}, {Phase: PhaseExited}} {
		if _, err := ReportFrom(ReportMessage(7, bad)); ci.KindOf(err) != ci.Invalid {
			t.Errorf("report %+v: got %v, want a refusal", bad, err)
		}
	}
}

// A message that cannot be sent would be tried for ever, and its attempt never end.
func TestMessagesCanBeSent(t *testing.T) {
	t.Parallel()
	for _, m := range []proto.Message{
		ReportMessage(1, &Report{Phase: PhaseFinal, Message: "cannot read caf\xe9.txt"}),
		ProgressMessage(&Progress{State: ci.AttemptRunning, Note: "cannot read caf\xe9.txt"}),
	} {
		if _, err := proto.Marshal(m); err != nil {
			t.Error(err)
		}
	}
}

func TestProgressRoundTrip(t *testing.T) {
	t.Parallel()
	want := filled[Progress]()
	want.State = ci.AttemptRunning
	m := ProgressMessage(want)
	wantAllSet(t, m)
	got, err := ProgressFrom(m)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	m.StartedAt.Seconds = 1 << 50
	if got, err := ProgressFrom(m); err != nil || !got.StartedAt.IsZero() {
		t.Errorf("a time that no calendar has is %v, %v", got.StartedAt, err)
	}
	m.State = "succeeded"
	if _, err := ProgressFrom(m); err == nil {
		t.Error("a terminal state was taken as progress")
	}
}

func TestRegisterRoundTrip(t *testing.T) {
	t.Parallel()
	want := filled[ci.Agent]()
	want.Capabilities = ci.Capabilities()
	m := RegisterRequest("c1", want)
	m.Started = true // the session's to say
	wantAllSet(t, m)
	got := RegisteredAgent(m)
	// These are the state's and the certificate's to say, not the agent's.
	want.ID, want.Incarnation, want.State, want.Pool, want.Tenant = "", 0, "", "", ""
	want.JoinedAt, want.SeenAt, want.Seen = time.Time{}, time.Time{}, 0
	want.Refuses, want.Drain = "", nil
	want.Withdrawal, want.Failing, want.Stopping = nil, false, false
	if d := cmp.Diff(*want, got); d != "" {
		t.Error(d)
	}
}

func TestBuildStepsImageIsNotShownAsPulled(t *testing.T) {
	t.Parallel()
	run := filled[ci.Run]()
	run.Workflow.Steps[0].ID = run.Steps[0].ID
	image := Run(run, RunContext{}).Steps[0].Attempts[0].Images[0]
	if image.Id == "" || image.PulledFrom != "" {
		t.Errorf("got %v, want an image without a source", image)
	}
}

func TestNothingForgotten(t *testing.T) {
	t.Parallel()
	run := filled[ci.Run]()
	run.State, run.Change.Verified = ci.RunFailed, false
	run.Workflow.Steps[0].ID, run.Workflow.Steps[0].Build = run.Steps[0].ID, nil // a build step pulls no image
	s := run.Steps[0]
	s.Message = "m"
	run.Reason, s.Reason = ci.ReasonOOM, ci.ReasonOOM
	for _, a := range s.Attempts {
		a.Reason, a.Usage.MaxMemory = ci.ReasonOOM, a.Resources.Memory
		a.Caches = append(a.Caches, ci.CacheResult{Path: ".", Origin: "the workspace's origin", Warning: "its warning"})
	}
	last := s.Attempts[len(s.Attempts)-1]
	last.Generation, last.State = s.Generation, ci.AttemptReporting
	run.Round, s.Generation, last.Generation, last.QueuedAt = 2, 2, 2, run.StartedAt.Add(time.Hour) // a later retry

	s.Attempts[0].AgentName = "" // as in the records of earlier releases
	m := Run(run, RunContext{
		AgentName: func(ci.AgentID) string { return "builder" },
		LogPath:   func(*ci.Run, string, *ci.Attempt) string { return "s3://b/p" },
		Wait:      func(*ci.Run, *ci.StepRun) *ci.WaitReason { return filled[ci.WaitReason]() },
	})
	// One attempt still reports, modes and expiry times are in the bucket, and a run stores only a warning's place and message.
	wantAllSet(t, m, "final steps.attempts.artifacts.mode steps.attempts.artifacts.expires_at steps.attempts.artifacts.expired",
		"steps.attempts.workspace.earlier_run", // its origin names none
		"steps.excerpt steps.debuggable steps.clean_retry steps.reports_tests warnings.hint warnings.excerpt failure wait_reason critical_path altered",
		"change.pull_request working_since served_label") // the run has finished, is no runner, no step has failed or has reports, and the API adds the diagnosis and the pull request
	if a := m.Steps[0].Attempts[0]; a.Agent != "builder" || a.LogPath != "s3://b/p" {
		t.Errorf("attempt: %v", a)
	}
	agent := filled[ci.Agent]()
	agent.Failing = false
	agent.Tags[ci.TagDockerEngine] = "no response"
	// The API adds the detail for the callers who may see it.
	wantAllSet(t, Agent(agent, ci.Resources{MilliCPU: 1, Memory: 2, Disk: 3, Pids: 4}, []string{"r/s#1"}), "health.detail instances databases")
	wantAllSet(t, AuditEntry(filled[ci.AuditEntry]()))
	row := RunRow(run)
	wantAllSet(t, row, "final", "steps", "warnings", "failure", "wait_reason", "critical_path", "altered", "manual_inputs", "change.pull_request", "vars", "actions", "working_since", "served_label")
}

func TestDiskMessages(t *testing.T) {
	t.Parallel()
	wantAllSet(t, DiskReport(filled[ci.DiskReport]()))
	wantAllSet(t, DiskEvictions([]ci.DiskEviction{*filled[ci.DiskEviction]()})[0])
	if DiskReport(nil) != nil {
		t.Error("no report became one")
	}
}
