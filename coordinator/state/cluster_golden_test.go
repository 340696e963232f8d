package state

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const goldenLog = "testdata/log.golden"

// TestGoldenLog applies a log that holds an entry of every op ever released.
// Lines are never changed, only added: with SLIPWAY_GOLDEN=1 the test adds an
// entry for each op that has none.
func TestGoldenLog(t *testing.T) {
	if os.Getenv("SLIPWAY_GOLDEN") == "1" {
		extendGolden(t)
	}
	s := New()
	seen := map[string]bool{}
	for i, line := range goldenLines(t) {
		data, err := hex.DecodeString(line)
		if err != nil {
			t.Fatalf("line %d: %v", i+1, err)
		}
		e, err := DecodeEntry(data)
		if err != nil {
			t.Fatalf("line %d: %v", i+1, err)
		}
		for _, c := range e.Commands {
			seen[c.Op.Name()] = true
		}
		for j, err := range s.ApplyEntry(uint64(i+1), data) {
			if err != nil {
				t.Errorf("line %d, %s: %v", i+1, e.Commands[j].Op.Name(), err)
			}
		}
	}
	for name := range opFactories {
		if !seen[name] {
			t.Errorf("no entry of %s in %s; add one to goldenEntries and run with SLIPWAY_GOLDEN=1", name, goldenLog)
		}
	}
	if r := s.View().Run("01run"); r == nil || r.State != ci.RunPassed {
		t.Errorf("the log ends with run %+v", r)
	}
	if span, ok := s.View().Archived("default"); !ok || span.Newest != "01old" || s.View().Run("01old") != nil {
		t.Errorf("the log ends with archived runs %+v", span)
	}
	if n := s.View().Node("n1"); n == nil || n.Pool != "pool" || s.View().Removed("n2") == nil {
		t.Errorf("the log ends with node %+v", n)
	}
}

func goldenLines(t *testing.T) []string {
	data, err := os.ReadFile(goldenLog)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	sc := bufio.NewScanner(bytes.NewReader(data))
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		if line := sc.Text(); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines
}

// extendGolden writes the file when it is not there, else appends what is new.
func extendGolden(t *testing.T) {
	have := map[string]bool{}
	if _, err := os.Stat(goldenLog); err == nil {
		for _, line := range goldenLines(t) {
			data, _ := hex.DecodeString(line)
			e, err := DecodeEntry(data)
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range e.Commands {
				have[c.Op.Name()] = true
			}
		}
	}
	f, err := os.OpenFile(goldenLog, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, ops := range goldenEntries(t) {
		fresh := len(have) == 0
		for _, op := range ops {
			fresh = fresh || !have[op.Name()]
		}
		if !fresh {
			continue
		}
		line := "\n# "
		e := Entry{Stamp: Stamp{Wall: time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), Cluster: ci.ClusterTime(time.Minute)}}
		for _, op := range ops {
			line += op.Name() + " "
			e.Commands = append(e.Commands, Command{Actor: user, Op: op})
		}
		data, err := EncodeEntry(e)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString(strings.TrimRight(line, " ") + "\n" + hex.EncodeToString(data) + "\n"); err != nil {
			t.Fatal(err)
		}
	}
}

// goldenEntries returns the log of a small cluster that uses every op and sets every field.
func goldenEntries(t *testing.T) [][]Op {
	wall := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	w := &ci.Workflow{Name: "w", Version: 1, Params: []ci.Param{{Name: "p", Type: ci.ParamString}}, Steps: []ci.Step{
		{ID: "a", Run: "true", Retry: []ci.RetryRule{{On: []ci.Reason{ci.ReasonInfra}, Limit: 2}}, Timeout: time.Hour},
		{ID: "b", Needs: []string{"a"}, Run: "true"},
		{ID: "c", Run: "true"},
		{ID: "d", Run: "true"},
		{ID: "e", Run: "true"},
		{ID: "f", Run: "true"},
	}}
	hash, parts, err := PackWorkflow(w)
	if err != nil {
		t.Fatal(err)
	}
	const run ci.RunID = "01run"
	assign := func(step string, id ci.AttemptID) []Op {
		return []Op{
			&QueueAttempt{Run: run, Step: step, Attempt: id, Generation: 1, NotBefore: 1, Resources: ci.Resources{MilliCPU: 100}, PreferOther: true},
			&AssignAttempt{Run: run, Step: step, Attempt: id, Agent: "agent", Resources: ci.Resources{MilliCPU: 200, Memory: 1 << 20, Disk: 1, Pids: 2}},
		}
	}
	var ids []string
	for _, s := range w.Steps[2:] {
		ids = append(ids, s.ID)
	}
	var end []Op
	for _, id := range append([]string{"b"}, ids...) {
		end = append(end, &EndStep{Run: run, Step: id, Generation: 1, State: ci.StepNotRun, Reason: ci.ReasonDependencyFailed, Message: "m"})
	}
	return [][]Op{
		{&InitCluster{ID: "cluster", Seed: []byte("seed")}, &Tick{}},
		{&CreateTenant{Tenant: ci.Tenant{ID: "default", Grants: []string{ci.GrantDockerRaw}, MaxQueued: 10}}},
		{&CreateToken{Token: ci.Token{ID: "token", Hash: "hash", User: "ann", Role: ci.RoleAdmin, Tenant: "default"}}, &RevokeToken{ID: "token"}},
		{&RegisterAgent{Agent: ci.Agent{
			ID: "agent", Name: "host", BootID: "boot", Version: "v1", Queues: []string{"default"}, Tags: map[string]string{"os": "linux"},
			Capacity: ci.Resources{MilliCPU: 4000, Memory: 1 << 30, Disk: 1 << 30, Pids: 100}, Slots: 8, Executors: []string{"docker"},
		}}},
		{&CheckpointAgents{Seen: []AgentSeen{{ID: "agent", Wall: wall}}}, &AgentSilent{ID: "agent"}, &AgentHeard{ID: "agent"}},
		{&AgentClash{ID: "agent", Message: "m"}},
		{&parts[0]},
		{&DrainAgent{ID: "agent", Note: "n", Deadline: time.Hour, Stop: true}, &AgentRefuses{ID: "agent", Incarnation: 1, Why: "full"}, &AgentRefuses{ID: "agent", Incarnation: 1}, &ResumeAgent{ID: "agent"}},
		{&CreateRun{Run: ci.Run{
			ID: run, Tenant: "default", WorkflowHash: hash, Params: map[string]string{"p": "1"},
			Source: ci.Source{Repo: "r", SHA: "s", Ref: "refs/heads/main", Branch: "main", Tag: "t", Archive: "a", Dirty: true},
		}}},
		assign("a", "01a"),
		{&AcceptAttempt{Run: run, Step: "a", Attempt: "01a", Fence: 1, Agent: "agent", Incarnation: 1}},
		{&Progress{Items: []ProgressItem{{Run: run, Step: "a", Attempt: "01a", Fence: 1, Agent: "agent", Incarnation: 1, State: ci.AttemptRunning, StartedAt: wall, Progress: 0.5, Note: "n", ImageDigest: "d"}}}},
		{&ReportAttempt{
			Run: run, Step: "a", Attempt: "01a", Fence: 1, Agent: "agent", Incarnation: 1, Phase: PhaseFinal, Outcome: ci.AttemptFailed,
			Reason: ci.ReasonExitCode, Message: "m", Exited: true, ExitCode: 3, Outputs: map[string]string{"k": "v"},
			Log:       ci.LogManifest{Lines: 1, Bytes: 2, Chunks: 3, SHA256: "x", Truncated: true},
			Artifacts: []ci.Artifact{{Path: "p", Size: 1, SHA256: "y"}}, StartedAt: wall, FinishedAt: wall, ImageDigest: "d",
		}},
		{&EndStep{Run: run, Step: "a", Generation: 1, State: ci.StepFailed, Reason: ci.ReasonExitCode, Message: "m", Result: "01a"}},
		assign("c", "01c"),
		{&UnacceptAttempt{Run: run, Step: "c", Attempt: "01c", Fence: 2}},
		assign("d", "01d"),
		{&LoseAttempt{Run: run, Step: "d", Attempt: "01d", Fence: 3, Reason: ci.ReasonAgentLost, Message: "m"}},
		{
			&QueueAttempt{Run: run, Step: "e", Attempt: "01e"},
			&WantAttempt{Run: run, Step: "e", Attempt: "01e", Want: ci.WantCancel, Reason: ci.ReasonCanceledUser},
		},
		{&CancelStep{Run: run, Step: "f", Note: "n"}},
		end[:len(end)-1],
		{&SetRun{Run: run, State: ci.RunFailed, Reason: ci.ReasonExitCode, Message: "m"}},
		{&RetryRun{Run: run, Mode: RetryFrom, From: "a", Params: map[string]string{"p": "2"}, Env: map[string]string{"E": "1"}}},
		{&SkipStep{Run: run, Step: "a", Note: "n"}, &SkipStep{Run: run, Step: "b", Note: "n"}},
		{&CancelRun{Run: run, Reason: ci.ReasonCanceledUser, Note: "n", Hard: true}},
		{&SetRun{Run: run, State: ci.RunPassed}},
		{
			&CreateTenant{Tenant: ci.Tenant{ID: "shop", MaxQueued: 1}, New: true}, &SetQuota{Tenant: "shop", MaxQueued: 2},
			&CreatePool{Pool: ci.Pool{Name: "pool", Tenant: "shop"}}, &CreatePool{Pool: ci.Pool{Name: "all", Shared: true}}, &RemovePool{Pool: "all"},
			&CreateToken{Token: ci.Token{ID: "ends", Hash: "hash2", User: "bob", Team: "team", Role: ci.RoleViewer, Tenant: "shop"}, TTL: time.Hour},
		},
		{
			&CreateJoinToken{Token: ci.JoinToken{ID: "j1", Hash: "jh1", Role: ci.NodeAgent, Uses: 2, Pool: "pool", Tags: map[string]string{"k": "v"}, Note: "n"}, TTL: time.Hour},
			&CreateJoinToken{Token: ci.JoinToken{ID: "j2", Hash: "jh2", Role: ci.NodeCoordinator, Uses: 1}, TTL: time.Hour}, &RevokeJoinToken{ID: "j2"},
			&AdmitNode{Node: ci.Node{ID: "n1", Role: ci.NodeAgent, Name: "host2", Key: "key1"}, Hash: "jh1"},
			&AdmitNode{Node: ci.Node{ID: "n2", Role: ci.NodeAgent, Name: "host3", Key: "key2"}, Hash: "jh1"},
			&RemoveNode{ID: "n2", Role: ci.NodeAgent, Note: "n"}, &RecordRefusal{Action: "node.admit", Principal: "p", Reason: "r"},
		},
		// The run is unarchived in entry 29, so it has that index when it is archived again.
		append(goldenUnarchiveOps(t, w), &ArchiveRuns{Runs: []ArchivedRun{{ID: "01old", Index: 29}}}, &ArchiveAudit{To: AuditKey{Index: 1}}),

		{&RaiseLevel{Level: 1, Version: "v1"}},
		{&RotateKeys{What: KeyGossip, Have: 1, Old: []byte("old"), New: []byte("new"), Final: []byte("new")}, &AdvanceKeys{Revision: 2, Phase: KeyInstall}},
		{
			&StartUpgrade{Upgrade: ci.Upgrade{
				ID: "u", Version: "v2", Program: "p", MaxParallel: 1, MaxFailures: 1,
				Agents: []ci.AgentUpgrade{{ID: "agent", Name: "host", From: "v1"}, {ID: "n1", Name: "host2", From: "v1"}},
			}},
			&UpgradeAgent{Upgrade: "u", Agent: "agent", State: ci.AgentUpgrading}, &UpgradeAgent{Upgrade: "u", Agent: "n1", State: ci.AgentAway, Reason: "r"},
			&CancelUpgrade{Upgrade: "u"},
		},
		{&RegisterAgent{Agent: ci.Agent{ID: "n1", Name: "host2", BootID: "b"}}, &LeaveAgent{ID: "n1", Incarnation: 1}},
		{&DropWorkflows{Hashes: []string{"none"}}},
		{
			&SetCapabilities{ID: "agent", Incarnation: 1, Capabilities: []ci.Capability{"secrets"}},
			&SetGrant{Tenant: "shop", Grant: ci.GrantDockerRaw, Held: true},
			&PutDataKeys{Keys: []ci.DataKey{{ID: "dk", Tenant: "shop", WrappedBy: "wk", Wrapped: []byte("w"), Retired: true}}, Rotated: "wk"},
			&SetSecret{
				ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretGit, Name: "s"}, Target: "https://example.com",
				Value: ci.Sealed{Key: "dk", Data: []byte("d")}, Protected: new(true), IfAbsent: true,
			},
			&RemoveSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretGit, Name: "s"}}, &PruneSecrets{},
		},
		flowEntry(t),
		uploadEntry(t),
		signInOps(),
		repoOps(),
		notificationOps(t),
		hostingOps(),
		{&RecordExec{Key: apiKey, Instance: "i1", Command: []string{"sh"}, Terminal: true}},
		policyOps(),
		mergeControlOps(),
		{&StartAuditChain{Archived: ci.AuditLink{Seq: 1, Hash: "h"}}},
		promotionOps(),
		cloudOps(),
		sandboxOps(t),
		{&DropEvents{To: EventCursor{Index: 1, N: 1}}},
		{
			&LinkRepo{Repo: ci.Repo{ID: "source", Tenant: "shop", Name: "source", URL: "https://example.com/source", DefaultBranch: "main"}},
			&BindService{Service: "api", Repo: "source"},
		},
		{&ResolveImage{Promotion: "p-2", Agent: "agent", Digest: "sha256:0", Failure: "f"}},
		tenancyOps(),
		{&SetImageQuota{Tenant: "shop", Bytes: 1 << 30}, &RecordImageChange{Tenant: "shop", Action: "image.push", Before: "b", After: "a"}},
		stackOps(),
		{&RecordForward{Key: service.Key{Environment: "stacks", Service: "queued"}, Instance: "i", Port: 80}},
		autoscaleOps(),
		processOps(),
		httpsOps(),
		dataOps(),
		{&RecordBackupDownload{ID: "backup"}},
		{&SetBadge{Repo: "source", File: "f", ID: "badge"}},
		invitationOps(),
		{&SetVariable{Tenant: "default", Key: "region", Value: "eu"}, &SetVariable{Tenant: "default", Key: "OLD"}},
		{&RemoveVariable{Tenant: "default", Key: "old"}},
		actionSourceOps(t, w),
		jobOps(t),
		rejoinOps(),
		{setAuditKey("public")},
		{
			&CreateRelease{Release: service.Release{ID: "old1", Tenant: "shop", Image: "old:1", File: service.File{Service: "old"}}},
			&DeleteReleases{Releases: []string{"old1"}},
		},
		dataCareOps(),
		{
			&AssignTag{Tag: "base:stable", Repo: "source"},
			&ReleaseOwned{Key: service.Key{Environment: "prod", Service: "old"}, Owned: []Owned{{Kind: "secret", Name: "key"}}},
		},
		{
			&AdmitJob{Step: promotion.StepRef{Run: "r1", Step: "deploy", Generation: 1}},
		},
		{&AdvanceRenewal{ID: CertificateID{Name: "ci.test"}, Fingerprint: "f", At: wall}},
		dependencyOps(),
		{
			&CreateTenant{Tenant: ci.Tenant{ID: "leaving"}},
			&CreateRelease{Release: service.Release{ID: "leaving1", Tenant: "leaving", Image: "leaving:1", File: service.File{Service: "leaving"}}},
			&RetireService{Tenant: "leaving", Service: "leaving", Note: "n", Force: true},
			&ReinstateService{Tenant: "leaving", Service: "leaving"},
			&DeleteTenant{Tenant: "leaving", Note: "n"},
		},
		{&RecordHealth{Key: apiKey, Outage: service.OutageDown, Message: "m"}, &RecordExport{To: EventCursor{Index: 1, N: 1}}},
		reuseOps(t),
		{
			&QueueAttempt{Run: "01reuse", Step: "c", Attempt: "missed"},
			&WantAttempt{Run: "01reuse", Step: "c", Attempt: "missed", Want: ci.WantCancel},
			&EndStep{Run: "01reuse", Step: "c", Generation: 1, State: ci.StepCanceled, Result: "missed"},
			&SaveResult{Run: "01reuse", Step: "c", Generation: 1, NotSaved: "n"},
		},
		splitOps(t),
		{&LandPull{Link: "queue1", Number: 2, Landing: Landing{Branch: "main", Commit: "c", At: wall}}},
		{&RecordMissingDependencies{Key: apiKey, Missing: []service.MissingDependency{{ID: "i", Of: "a/a#1", On: "a/b#2", Service: "b"}}}},
		withdrawalOps(),
		cacheRemovalOps(),
		{&RecordPreflight{Token: "j1", From: "192.0.2.1"}},
		scalingOps(),
		imageMirrorOps(),
		shellOps(6),
		refreshOps(),
		{&RaiseLevel{Level: 8}, &ClaimKey{Scope: "agents", Key: "k", Digest: "d", Call: "c"}},
		{cacheStartOp("v", 1)},
		{&RevokeSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretGit, Name: "s"}, Version: 2}},
		{&RaiseLevel{Level: 9}, &SetProvider{Provider: ci.Provider{Name: "sso", URL: "https://moved.example"}, ExistingUsers: sameUsers}},
		{
			&PutEnvironment{Environment: service.Environment{Name: "renames"}, Create: true},
			&CreateRelease{Release: service.Release{ID: "former1", Tenant: "shop", Image: "former:1", File: service.File{Service: "former"}}},
			&CreateRelease{Release: service.Release{ID: "renamed1", Tenant: "shop", Image: "former:1", File: service.File{Service: "renamed"}}},
			&HandOverService{Key: service.Key{Environment: "renames", Service: "renamed"}, From: "former", Release: "renamed1", Note: "n", Force: true},
		},
		{&RecordRequests{Key: apiKey, Percent: 40, Deployment: 1, Message: "m"}},
		runTagOps(),
		forgeRunnerOps(t),
	}
}

// goldenUnarchiveOps returns the ops that restore an archived run of a workflow.
func goldenUnarchiveOps(t *testing.T, w *ci.Workflow) []Op {
	old := &ci.Run{ID: "01old", Tenant: "default", Workflow: w, State: ci.RunPassed, Round: 1, Index: 7}
	for _, s := range w.Steps {
		old.Steps = append(old.Steps, &ci.StepRun{ID: s.ID, State: ci.StepSkipped, Generation: 1})
	}
	ops, err := ReturnRun(old)
	if err != nil {
		t.Fatal(err)
	}
	return ops
}
