package wire

import (
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Index is the version of a coordinator's set of assignments. The epoch increases when the cluster's state is
// restored or recovered. Agents store it as JSON.
type Index struct{ Epoch, Applied uint64 }

// Before reports whether i is older than o.
func (i Index) Before(o Index) bool {
	if i.Epoch != o.Epoch {
		return i.Epoch < o.Epoch
	}
	return i.Applied < o.Applied
}

// Assignment is everything an agent needs to run one attempt. Of two for the
// same attempt only Want, WantReason, State, CacheRemovals, Inheritance, ToolCaches and ToolContext may differ.
//
// Agents journal it as JSON, so its field names are a stored format, and each new field reaches their disks.
// Secrets that must stay in memory belong in ci.Credentials.
type Assignment struct {
	Attempt    ci.AttemptID
	Fence      uint64
	Number     int
	Generation int
	Tenant     ci.TenantID
	Run        ci.RunID
	RunState   ci.RunState // what a finally step sees of its run
	RunReason  ci.Reason
	Workflow   string
	Step       ci.Step // rendered: no templates left
	Source     ci.Source
	Params     map[string]string // as this step sees them
	Outputs    map[string]string // STEP_<ID>_<OUTPUT> of the steps before
	LogPath    string            // s3://..., no trailing slash
	CacheSeed  string            // secret of the tenant that names its caches
	Fork       bool              // the source comes from a fork: less trust
	Want       ci.Want
	WantReason ci.Reason
	State      ci.AttemptState // as the coordinator sees it when it is sent

	// Trust is the attempt's trust level. CacheSeed already differs between
	// levels, and Fork is set for an untrusted attempt.
	Trust ci.Trust `json:",omitempty"`
	// Restricted denies host access: the Docker engine, process steps, and the
	// host's git and registry logins, local paths and other tenants' images.
	Restricted bool `json:",omitempty"`
	// Credentials says that the agent must call FetchCredentials before the
	// checkout, the pull and the start.
	Credentials bool `json:",omitempty"`
	// Requires lists the capabilities that the agent must have.
	Requires []ci.Capability `json:",omitempty"`
	// NoCache makes a build step skip the layer cache.
	NoCache bool `json:",omitempty"`
	// WorkflowKey, if set, replaces Workflow in the names of caches.
	WorkflowKey string `json:",omitempty"`
	// Partition separates the engines and build caches of one trust level.
	Partition string `json:",omitempty"`
	// Platform is ci.Attempt.Platform.
	Platform string `json:",omitempty"`
	// CacheRemovals are those of the tenant, for a step with caches. An agent keeps the first that it receives.
	CacheRemovals []ci.CacheRemoval `json:",omitempty"`
	// ToolCaches has one grant for each tool. An agent keeps the first that it receives.
	ToolCaches []ci.ToolCacheGrant `json:",omitempty"`
	// ToolContext accompanies ToolCaches. Its format is internal.
	ToolContext []byte `json:",omitempty"`
	// CacheAncestors and UnsavedCaches are retired. Only the journals of earlier releases have them.
	CacheAncestors []string `json:",omitempty"`
	UnsavedCaches  []string `json:",omitempty"`
	// Inheritance is set for a step with caches, or one that may use images of its run. An agent keeps the first that it receives.
	Inheritance *ci.Inheritance `json:",omitempty"`
	// Try is set for a step of `slipway try`, which must not harm the other users of the host's Docker engine.
	Try bool `json:",omitempty"`
	// ProvidesInputs says that another step of the run has this step's artifacts as inputs.
	ProvidesInputs bool `json:",omitempty"`
}

// strictCBOR refuses unknown fields: an agent that dropped one would run a
// different step from the one that the workflow describes.
var strictCBOR = func() cbor.DecMode {
	m, err := cbor.DecOptions{ExtraReturnErrors: cbor.ExtraDecErrorUnknownField}.DecMode()
	if err != nil {
		panic(err) // the options are constant
	}
	return m
}()

// AssignmentMessage renders an assignment. It fails only on a step that cannot
// be encoded, which no parsed step is.
func AssignmentMessage(a *Assignment) (*pb.Assignment, error) {
	step, err := cbor.Marshal(a.Step)
	if err != nil {
		return nil, fmt.Errorf("cannot encode step %s: %w", a.Step.ID, err)
	}
	source, err := cbor.Marshal(a.Source)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the source of run %s: %w", a.Run, err)
	}
	m := &pb.Assignment{
		Attempt: string(a.Attempt), Fence: a.Fence,
		Number: int32(a.Number), Generation: int32(a.Generation),
		Tenant: string(a.Tenant), Run: string(a.Run), Step: a.Step.ID, Workflow: a.Workflow,
		RunState: string(a.RunState), RunReason: string(a.RunReason),
		StepCbor: step, SourceCbor: source,
		Params: a.Params, Outputs: a.Outputs,
		LogPath: a.LogPath, CacheSeed: a.CacheSeed, Fork: a.Fork,
		Want: a.Want.String(), WantReason: string(a.WantReason),
		Trust: string(a.Trust), Restricted: a.Restricted, Credentials: a.Credentials, Requires: CapabilityNames(a.Requires),
		NoCache: a.NoCache, WorkflowKey: a.WorkflowKey, Partition: a.Partition, Platform: a.Platform,
		ToolCaches: toolGrantMessages(a.ToolCaches), ToolContext: a.ToolContext,
		Inheritance: optionalJSON(a.Inheritance), IsTry: a.Try, ProvidesInputs: a.ProvidesInputs,
	}
	for _, r := range a.CacheRemovals {
		m.CacheRemovals = append(m.CacheRemovals, &pb.WireCacheRemoval{Key: r.Key, Prefix: r.Prefix, Trust: r.Trust, Generation: r.Generation, RepoIds: r.RepoIDs})
	}
	if a.State != 0 {
		m.State = a.State.String()
	}
	return m, nil
}

// AssignmentFrom is the reverse of AssignmentMessage. It fails on what only a
// newer coordinator would send: an agent that guesses could run the wrong thing.
func AssignmentFrom(m *pb.Assignment) (*Assignment, error) {
	a := &Assignment{
		Attempt: ci.AttemptID(m.GetAttempt()), Fence: m.GetFence(),
		Number: int(m.GetNumber()), Generation: int(m.GetGeneration()),
		Tenant: ci.TenantID(m.GetTenant()), Run: ci.RunID(m.GetRun()), Workflow: m.GetWorkflow(),
		RunState: ci.RunState(m.GetRunState()), RunReason: ci.Reason(m.GetRunReason()),
		Params: m.GetParams(), Outputs: m.GetOutputs(),
		LogPath: m.GetLogPath(), CacheSeed: m.GetCacheSeed(), Fork: m.GetFork(),
		WantReason: ci.Reason(m.GetWantReason()),
		Trust:      ci.Trust(m.GetTrust()), Restricted: m.GetRestricted(), Credentials: m.GetCredentials(),
		Requires: CapabilitiesFrom(m.GetRequires()), NoCache: m.GetNoCache(), ProvidesInputs: m.GetProvidesInputs(),
		WorkflowKey: m.GetWorkflowKey(), Partition: m.GetPartition(), Platform: m.GetPlatform(),
		ToolCaches: toolGrantsFrom(m.GetToolCaches()), ToolContext: m.GetToolContext(), Try: m.GetIsTry(),
	}
	for _, r := range m.GetCacheRemovals() {
		a.CacheRemovals = append(a.CacheRemovals, ci.CacheRemoval{
			Key: r.GetKey(), Prefix: r.GetPrefix(), Trust: r.GetTrust(), Generation: r.GetGeneration(), RepoIDs: r.GetRepoIds(),
		})
	}
	if len(a.Requires) != len(m.GetRequires()) {
		return nil, fmt.Errorf("cannot take attempt %s: it needs the capabilities %q; upgrade this agent", a.Attempt, m.GetRequires())
	}
	if err := strictCBOR.Unmarshal(m.GetStepCbor(), &a.Step); err != nil {
		return nil, fmt.Errorf("cannot decode the step of attempt %s: %w", a.Attempt, err)
	}
	if err := strictCBOR.Unmarshal(m.GetSourceCbor(), &a.Source); err != nil {
		return nil, fmt.Errorf("cannot decode the source of attempt %s: %w", a.Attempt, err)
	}
	err := fromOptionalJSON(m.GetInheritance(), &a.Inheritance)
	if err != nil {
		return nil, fmt.Errorf("cannot decode the inheritance of attempt %s: %w", a.Attempt, err)
	}
	want, ok := ci.ParseWant(m.GetWant())
	if !ok {
		return nil, fmt.Errorf("cannot accept attempt %s: unknown desired state %q (is the coordinator newer?)", a.Attempt, m.GetWant())
	}
	a.Want = want
	a.State, _ = ci.ParseAttemptState(m.GetState()) // one that is unknown tells nothing
	return a, nil
}
