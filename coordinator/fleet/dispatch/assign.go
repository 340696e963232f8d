package dispatch

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/coordinator/runs/stepinputs"
	"github.com/slipway-ci/slipway/coordinator/state"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// assignment builds the message that an agent needs to run an attempt of a step.
func (s *Service) assignment(v *state.View, r *ci.Run, step string, at *ci.Attempt) (*pb.Assignment, error) {
	root := s.cfg.Root
	if r.Workflow == nil || r.Workflow.Step(step) == nil {
		return nil, ci.Errorf(ci.Internal, "run %s has no definition of step %s", r.ID, step)
	}
	def, err := expr.RenderStep(r, promotion.Fenced(r, r.Workflow.Step(step)))
	if err != nil {
		return nil, err
	}
	// Use the resources that the scheduler reserved, because a retry rule may have raised them.
	def.Resources = def.OwnResources(at.Resources)
	def.Services = expr.WithStartedServices(r, &def).Services
	def = *def.WithoutSecrets(at.MissingSecrets)
	grants := toolCaches(v, r.ForReading(), r.Workflow.Step(step), at)
	var toolContext []byte
	if len(grants) > 0 {
		toolContext = reuse.ToolContext(v, r.ForReading(), &def, at)
	}
	if def.Actions != nil {
		job := ci.ActionsStep{Secrets: def.Actions.Secrets, Permissions: def.Actions.Permissions, Features: def.Actions.Features}
		if job.Task, err = jobTask(v, r, step, at); err != nil {
			return nil, err
		}
		def.Actions = &job
	}
	def.Inputs = stepinputs.Locate(root, r, def.Inputs)
	if err := attach(v, r, at, &def); err != nil {
		return nil, err
	}
	if def.Attachment != nil {
		s.addCloudEnv(def.Env)
	}
	if r.Debug == nil {
		def.Withheld = reuse.Withheld(r, &def)
	}
	clearCoordinatorFields(&def)
	def.RunEngine = def.MayUsePrivateEngine() && (r.HasOwnEngine() || r.JobEnvironment(step) != "")
	vars := expr.Variables(r, step)
	outputs := map[string]string{}
	for name, value := range vars {
		if strings.HasPrefix(name, "STEP_") {
			outputs[name] = value
		}
	}
	agent := v.Agent(at.Agent)
	def.Upload = uploadToRepeat(r.Workflow.Step(step), at)
	restricted := !v.Tenant(r.Tenant).HasHostAccess(at.Trust, pool(v, agent))
	if def.Docker == ci.DockerRaw && at.State < ci.AttemptAccepted && !v.Tenant(r.Tenant).Granted(ci.GrantDockerRaw) {
		return nil, ci.Errorf(ci.Forbidden, "tenant %s no longer holds the grant %s", r.Tenant, ci.GrantDockerRaw)
	}
	if restricted {
		limitProcesses(&def)
	}
	requires := def.Requires()
	for _, c := range requires {
		// The agent may have lost the capability since the placement.
		if at.State < ci.AttemptAccepted && !slices.Contains(agent.Capabilities, c) {
			return nil, ci.Errorf(ci.Unsupported, "the step needs a capability that its agent lacks: %s", withheld.Sentence(agent, c))
		}
	}
	workflowKey, partition := cacheNames(v, r.ForReading(), at.Trust)
	var removals []ci.CacheRemoval
	if len(def.Caches) > 0 || def.Workspace != "" {
		removals = state.CacheRemovalsOf(v, r.Tenant)
	}
	inherited, err := inheritance(v, r, &def, at)
	if err != nil {
		return nil, err
	}
	return wire.AssignmentMessage(&wire.Assignment{
		WorkflowKey: workflowKey, Partition: partition, CacheRemovals: removals, Platform: platform.UnlessDefault(agent),
		Inheritance: inherited, Try: r.Try != nil,
		ToolCaches: grants, ToolContext: toolContext,
		Attempt: at.ID, Fence: at.Fence, Number: at.Number, Generation: at.Generation,
		Tenant: r.Tenant, Run: r.ID, RunState: ci.RunState(vars["RUN_STATE"]), RunReason: r.Reason,
		Workflow: r.Workflow.Name, Step: def, Source: r.Source,
		Params: expr.Params(r, step), Outputs: outputs,
		LogPath:   logpath.New(root, r.Tenant, r.ID, step, at.Number, at.Fence).String(),
		CacheSeed: cacheSeed(v.Cluster().Seed, r.Tenant, cacheScope(r, at.Trust)),
		Want:      at.Want, WantReason: at.WantReason, State: at.State,
		Trust: at.Trust, Fork: at.Trust == ci.TrustUntrusted, Restricted: restricted, Requires: requires,
		Credentials:    def.ReceivesSecrets() || r.JobEnvironment(step) != "" || v.NeedsGitCredentials(r, &def),
		NoCache:        r.NoCache && def.Build != nil,
		ProvidesInputs: stepinputs.Provides(r.Workflow, &def),
	})
}

// limitProcesses gives a step and its services the default process limit, unless they set one.
func limitProcesses(def *ci.Step) {
	def.Resources.Pids = cmp.Or(def.Resources.Pids, state.DefaultPids)
	def.Services = slices.Clone(def.Services)
	for i := range def.Services {
		r := &def.Services[i].Resources
		r.Pids = cmp.Or(r.Pids, state.DefaultPids)
	}
}

// cacheSeed derives the secret that names a tenant's caches on every agent. It reveals neither the cluster's
// seed nor another tenant's.
func cacheSeed(seed []byte, t ci.TenantID, scope string) string {
	mac := hmac.New(sha256.New, seed)
	_, _ = mac.Write([]byte("caches of tenant " + string(t) + scope)) // never fails
	return hex.EncodeToString(mac.Sum(nil))
}

// cacheScope keeps less trusted runs from writing the caches of more trusted
// ones. Each fork pull request has caches of its own, and so have the promotions of each
// service to each environment, because they hold secrets that an unapproved build must not reach.
func cacheScope(r *ci.Run, trust ci.Trust) string {
	if p := r.Promotion(); p != nil {
		return "\x00promotion\x00" + trust.String() + "\x00" + p.Service + "\x00" + r.Environment
	}
	switch trust {
	case ci.TrustProtected:
		return "\x00protected"
	case ci.TrustUntrusted:
		return "\x00untrusted\x00" + r.Source.Repo + "\x00" + r.Source.Ref
	default:
		return ""
	}
}

// clearCoordinatorFields empties the fields tagged agent:"-". Agents refuse fields
// that they do not know, and need no upgrade for those that only coordinators read.
func clearCoordinatorFields(s *ci.Step) {
	for field, value := range reflect.ValueOf(s).Elem().Fields() {
		if field.Tag.Get("agent") == "-" {
			value.SetZero()
		}
	}
}
