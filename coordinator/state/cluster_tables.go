package state

import (
	"cmp"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// meta holds the state's singleton values. Views copy it by value, so its maps, slices and pointers must be replaced,
// never edited.
type meta struct {
	Cluster     Cluster
	Fence       uint64 // the last one issued
	Index       uint64 // of the last entry applied
	Stamp       Stamp  // of that entry; its cluster time never decreases
	Quarantined []uint64
	QuarantineN uint64               // total count, including entries dropped from Quarantined
	Archived    map[ci.TenantID]Span `cbor:",omitempty"` // replaced, never edited
	AuditGone   uint64               `cbor:",omitempty"` // number of archived audit entries
	// Upgrade is the latest rolling upgrade of agents.
	Upgrade *ci.Upgrade `cbor:",omitempty"`
	// AuditChain is the end of the audit log's hash chain, or nil before StartAuditChain.
	AuditChain *ci.AuditLink `json:",omitempty"`
	// Deliveries is the last ci.Delivery.Seq that was issued.
	Deliveries uint64 `json:",omitempty"`
	// AuditSigningKey is nil before SetAuditSigningKey.
	AuditSigningKey *AuditSigningKey `json:",omitempty"`
	// Exported is the last event whose trace has been exported.
	Exported EventCursor `json:",omitzero"`
	// RunIDLead is the greatest CreateRun.IDLead.
	RunIDLead time.Duration `json:",omitempty"`
}

// tables is the entire state. The fields under "derived" are computed from the others and are not stored in
// snapshots.
type tables struct {
	meta           meta
	level          RaiseLevel // the last one
	clusterKeys    Keys
	tenants        *table[ci.TenantID, *ci.Tenant]
	tokens         *table[ci.TokenID, *ci.Token]
	agents         *table[ci.AgentID, *ci.Agent]
	pools          *table[string, *ci.Pool]
	joins          *table[ci.TokenID, *ci.JoinToken]
	nodes          *table[string, *ci.Node]
	workflows      *table[string, *workflowRow]
	runs           *table[ci.RunID, *ci.Run]
	away           *table[ci.RunID, *awayRow]
	keys           *table[keyID, keyRow]
	audit          *table[AuditKey, *ci.AuditEntry]
	secretVersions *table[secretKey, *ci.Secret]
	overrides      *table[secretKey, *revokingOverride]
	dataKeys       *table[string, *ci.DataKey]
	users          *table[string, *ci.User]
	sessions       *table[string, *ci.Session]
	bindings       *table[bindingKey, *ci.RoleBinding]
	invitations    *table[string, *ci.Invitation]
	providers      *table[string, *ci.Provider]
	templates      *table[string, *ci.TenantTemplate]
	forges         *table[string, *ci.Forge]
	repos          *table[ci.RepoID, *ci.Repo]
	heads          *table[string, *ci.Head]
	deliveries     *table[string, *ci.Delivery]
	reports        *table[string, *Report]
	notifications  *table[string, *ci.Notification]
	failures       *table[string, *failureRow]
	policies       *table[string, *policy.Revision]
	pulls          *table[string, *policy.Pull]
	mergePauses    *table[string, *policy.Pause]
	contributions  *table[string, *Contribution]
	sandboxes      *table[string, *Sandbox]
	dependents     *table[string, *DependentPull]
	runCounters    *table[string, *runCounter]
	summaries      *table[string, *RunSummary]
	badges         *table[string, *Badge]
	passes         *table[string, *workflowPasses]
	holdings       *table[string, *holding]
	tagOwners      *table[string, *tagOwner]
	imageMirror    *table[string, *ImageMirror]
	variables      *table[string, *ci.Variable]
	jobPushes      *table[string, *jobPush]
	actionSettings *table[string, *ActionsSettings]
	servedLabels   *table[string, *ci.ServedLabel]
	forgeRunners   *table[string, *ForgeRunner]
	jobHints       *table[string, *JobHint]
	tombstones     *table[string, *Tombstone]
	cacheRemovals  *table[ci.TenantID, *cacheRemovals]
	events         eventLog
	hostingTables
	dataTables
	httpsTables
	promotionTables
	scaleTables

	// derived
	load   *table[ci.AgentID, Load]
	shares *table[ci.TenantID, share]
	// runBytes is the sum of the shares' bytes.
	runBytes int

	summaryCounts *table[string, int] // by tenant
}

// The positions of the indexes within their tables.
const (
	runsActive   = 0 // run id, of runs that are not settled
	runsReversed = 1 // reversed run id, to find runs by suffix
	runsLive     = 2 // agent, run, step, attempt; of attempts that an agent holds
	runsByGroup  = 3 // see groupKeys
	runsByCommit = 4 // link, commit, run of those with a commit status
	runsListed   = 5 // filter, value, run; see runs_runlist.go
	runsLinked   = 6 // see linkKeys
	runsReusing  = 7 // see reuseKeys
	runsEarlier  = 8 // see earlierKeys

	tokensByHash = 0
	tokensByEnd  = 1 // by expiry, of tokens that expire
	joinsByHash  = 0
	joinsByEnd   = 1
	nodesByKey   = 0 // token, key
	nodesByLeft  = 1 // of agents that left
	agentsGone   = 0
	awayByAge    = 0
	keysByAge    = 0
	idleByAge    = 0 // workflows that no run uses
)

// tableSpecs lists every table, in snapshot order. A new table is a field of
// tables and one entry here; add it after the last stored table.
var tableSpecs = []registeredTable{
	register(tableSpec[ci.TenantID, *ci.Tenant]{
		name: "tenant", field: func(t *tables) **table[ci.TenantID, *ci.Tenant] { return &t.tenants },
		less: cmp.Less[ci.TenantID], key: func(r *ci.Tenant) ci.TenantID { return r.ID },
		events: (*recorder).tenant,
	}),
	register(tableSpec[ci.TokenID, *ci.Token]{
		name: "token", field: func(t *tables) **table[ci.TokenID, *ci.Token] { return &t.tokens },
		less: cmp.Less[ci.TokenID], key: func(r *ci.Token) ci.TokenID { return r.ID },
		indexes: indexed(func(t *ci.Token, emit func(string)) {
			emit(join(t.Hash, string(t.ID)))
		}, func(t *ci.Token, emit func(string)) {
			if t.Expires != 0 {
				emit(join(sortable(t.Expires), string(t.ID)))
			}
		}),
		events: (*recorder).token,
	}),
	register(tableSpec[string, *ci.Pool]{
		name: PoolsTable, field: func(t *tables) **table[string, *ci.Pool] { return &t.pools },
		less: cmp.Less[string], key: func(r *ci.Pool) string { return r.Name },
		watched: true, survivesRestore: true,
	}),
	register(tableSpec[ci.TokenID, *ci.JoinToken]{
		name: "join", field: func(t *tables) **table[ci.TokenID, *ci.JoinToken] { return &t.joins },
		less: cmp.Less[ci.TokenID], key: func(r *ci.JoinToken) ci.TokenID { return r.ID },
		indexes: indexed(
			func(t *ci.JoinToken, emit func(string)) { emit(join(t.Hash, string(t.ID))) },
			func(t *ci.JoinToken, emit func(string)) { emit(join(sortable(t.Expires), string(t.ID))) },
		),
	}),
	register(tableSpec[string, *ci.Node]{
		name: "node", field: func(t *tables) **table[string, *ci.Node] { return &t.nodes },
		less: cmp.Less[string], key: func(r *ci.Node) string { return r.ID },
		indexes: indexed(func(n *ci.Node, emit func(string)) {
			if n.Key != "" {
				emit(join(string(n.Token), n.Key, n.ID))
			}
		}, func(n *ci.Node, emit func(string)) {
			if n.Left != 0 && (n.Removed == nil || n.Scaled) {
				emit(join(sortable(n.Left), n.ID))
			}
		}),
		events: (*recorder).member,
	}),
	register(tableSpec[ci.AgentID, *ci.Agent]{
		name: "agent", field: func(t *tables) **table[ci.AgentID, *ci.Agent] { return &t.agents },
		less: cmp.Less[ci.AgentID], key: func(r *ci.Agent) ci.AgentID { return r.ID },
		indexes: indexed(func(a *ci.Agent, emit func(string)) {
			if a.State == ci.AgentGone {
				emit(string(a.ID))
			}
		}),
		events: (*recorder).agent,
	}),
	register(tableSpec[string, *workflowRow]{
		name: "workflow", field: func(t *tables) **table[string, *workflowRow] { return &t.workflows },
		less: cmp.Less[string], decode: (*tables).readWorkflow,
		indexes: indexed(func(w *workflowRow, emit func(string)) {
			if w.Runs == 0 {
				emit(join(sortable(w.At), w.Hash))
			}
		}),
	}),
	register(tableSpec[ci.RunID, *ci.Run]{
		name: "run", field: func(t *tables) **table[ci.RunID, *ci.Run] { return &t.runs },
		less: cmp.Less[ci.RunID], decode: (*tables).readRun,
		indexes: []indexKeys[*ci.Run]{
			allKeys(func(r *ci.Run, emit func(string)) {
				if !settled(r) {
					emit(string(r.ID))
				}
			}),
			allKeys(func(r *ci.Run, emit func(string)) { emit(reversed(string(r.ID))) }),
			liveKeys,
			allKeys(groupKeys),
			allKeys(commitKeys),
			listKeys,
			linkKeys,
			reuseKeys,
			allKeys(earlierKeys),
		},
		events: (*recorder).run,
	}),
	register(tableSpec[ci.RunID, *awayRow]{
		name: "away", field: func(t *tables) **table[ci.RunID, *awayRow] { return &t.away },
		less: cmp.Less[ci.RunID], key: func(r *awayRow) ci.RunID { return r.Run },
		indexes:  indexed(func(a *awayRow, emit func(string)) { emit(join(sortable(a.At), string(a.Run))) }),
		unsummed: true, // released coordinators do not sum it, and members compare sums
	}),
	register(tableSpec[keyID, keyRow]{
		name: "key", field: func(t *tables) **table[keyID, keyRow] { return &t.keys },
		less: keyID.less, key: func(r keyRow) keyID { return keyID{r.Tenant, r.Key} },
		indexes: indexed(func(k keyRow, emit func(string)) { emit(join(sortable(k.At), string(k.Tenant), k.Key)) }),
	}),
	register(tableSpec[AuditKey, *ci.AuditEntry]{
		name: "audit", field: func(t *tables) **table[AuditKey, *ci.AuditEntry] { return &t.audit },
		less:   AuditKey.Before,
		encode: func(k AuditKey, e *ci.AuditEntry) any { return AuditRow{k, e} },
		decode: func(t *tables, raw []byte) error {
			return into(raw, func(r *AuditRow) { t.audit.put(r.Key, r.Entry) })
		},
	}),
	secretTable,
	revokingOverrideTable,
	dataKeyTable,
	userTable,
	sessionTable,
	bindingTable,
	providerTable,
	templateTable,
	forgeTable,
	repoTable,
	headTable,
	deliveryTable,
	reportTable,
	notificationTable,
	failureTable,
	environmentTable,
	hostTable,
	releaseTable,
	serviceTable,
	deploymentTable,
	volumeTable,
	hostedTable,
	bucketTable,
	domainTable,
	resourceTypeTable,
	stackTable,
	policyTable,
	pullTable,
	contributionTable,
	promotionTable,
	pipelineTable,
	dayTable,
	buildTable,
	sandboxTable,
	databaseTable,
	transferTable,
	jobTable,
	certificateTable,
	acmeTable,
	orderTable,
	runCounterTable,
	summaryTable,
	badgeTable,
	holdingTable,
	tagOwnerTable,
	invitationTable,
	variableTable,
	actionsSettingsTable,
	jobPushTable,
	mergePauseTable,
	dependencyTable,
	tombstoneTable,
	cacheRemovalTable,
	passTable,
	scaleGroupTable,
	scaledHostTable,
	scaleHistoryTable,
	imageMirrorTable,
	servedLabelTable,
	forgeRunnerTable,
	jobHintTable,

	register(tableSpec[ci.AgentID, Load]{
		field: func(t *tables) **table[ci.AgentID, Load] { return &t.load }, less: cmp.Less[ci.AgentID],
	}),
	register(tableSpec[ci.TenantID, share]{
		field: func(t *tables) **table[ci.TenantID, share] { return &t.shares }, less: cmp.Less[ci.TenantID],
	}),
	summaryCountTable,
}

// liveKeys emits agent, run, step and attempt of each attempt that an agent holds, except for steps that are the same
// in the other run.
func liveKeys(r, other *ci.Run, emit func(string)) {
	for i, s := range r.Steps {
		if other != nil && i < len(other.Steps) && other.Steps[i] == s {
			continue
		}
		for _, a := range s.Attempts {
			if held(a) {
				emit(join(string(a.Agent), string(r.ID), s.ID, string(a.ID)))
			}
		}
	}
}

// linkKeys emits the run if it is the unfinished child of a trigger step, and run and step for each
// trigger or deploy step that waits for its result, except steps that are the same in the other run.
func linkKeys(r, other *ci.Run, emit func(string)) {
	if r.Event() == ci.OnStep && !r.State.Terminal() {
		emit(join(string(r.ID), ""))
	}
	for i, s := range r.Steps {
		if other != nil && i < len(other.Steps) && other.Steps[i] == s {
			continue
		}
		if s.Opened != 0 && s.State == ci.StepRunning {
			emit(join(string(r.ID), s.ID))
		}
	}
}

// held reports whether an agent holds the attempt, which it does from the assignment until the attempt finishes.
func held(a *ci.Attempt) bool { return a.State >= ci.AttemptAssigned && a.Live() }

// settled reports whether a run and all its attempts have finished.
func settled(r *ci.Run) bool {
	if !r.State.Terminal() {
		return false
	}
	for _, s := range r.Steps {
		for _, a := range s.Attempts {
			if a.Live() {
				return false
			}
		}
	}
	return true
}

const sep = "\x00"

func join(parts ...string) string { return strings.Join(parts, sep) }

func split(s string) []string { return strings.Split(s, sep) }

// sortable formats a time so that lexical order is chronological order.
func sortable(t ci.ClusterTime) string {
	const digits = "0123456789abcdef"
	var b [16]byte
	u := uint64(t)
	for i := len(b) - 1; i >= 0; i-- {
		b[i] = digits[u&15]
		u >>= 4
	}
	return string(b[:])
}

func reversed(s string) string {
	b := []byte(s)
	for i, j := 0, len(b)-1; i < j; i, j = i+1, j-1 {
		b[i], b[j] = b[j], b[i]
	}
	return string(b)
}
