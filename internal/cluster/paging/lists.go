package paging

import (
	"cmp"
	"strconv"

	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// List declares how a method pages. It has Order, a cursor, or both.
type List struct {
	// Rows is the repeated field of the response that is paged.
	Rows string
	// Order names fields of a row, each with "-" for descending. They must not change during
	// the row's life, and should identify it. "." is the row itself.
	Order string
	// Sequence describes the order of a list that has only a cursor.
	Sequence string
	// Always pages a request without page_size and page_token too.
	Always bool

	// seek and next use the handler's own cursor. seek gets "" for the first page, and next returns "" after the last.
	seek func(req proto.Message, cursor string, size int32) error
	next func(res proto.Message) string
}

// Lookup returns the declaration of a method such as "ListRuns".
func Lookup(method string) (List, bool) {
	l, ok := lists[method]
	return l, ok
}

// maxRunPage is the most that ListRuns returns.
const maxRunPage = 500

var lists = map[string]List{
	"ListAgents":          {Rows: "agents", Order: "id"},
	"ListAnnotations":     {Rows: "annotations", Order: "step attempt file line column rule"},
	"ListArtifacts":       {Rows: "artifacts", Order: "step attempt path"},
	"ListAttention":       {Rows: "items", Order: "service environment kind release"},
	"ListBackups":         {Rows: "backups", Order: "-started_at id"},
	"ListBadges":          {Rows: "badges", Order: "repo file"},
	"ListCaches":          {Rows: "caches", Order: "key trust agent id"},
	"ListCertificates":    {Rows: "certificates", Order: "environment name source"},
	"ListDeliveries":      {Rows: "deliveries", Order: "-received_at repo id"},
	"ListDeployments":     {Rows: "deployments", Order: "-number"},
	"ListDomains":         {Rows: "domains", Order: "domain"},
	"ListEnvironments":    {Rows: "environments", Order: "name"},
	"ListForges":          {Rows: "forges", Order: "name"},
	"ListImages":          {Rows: "images", Order: "repository -pushed_at digest", Always: true},
	"ListInvitations":     {Rows: "invitations", Order: "id"},
	"ListJobRuns":         {Rows: "runs", Order: "-number"},
	"ListJobs":            {Rows: "jobs", Order: "name"},
	"ListJoinTokens":      {Rows: "join_tokens", Order: "id"},
	"ListNotifications":   {Rows: "notifications", Order: "created_at id"},
	"ListOwned":           {Rows: "owned", Order: "service environment kind name"},
	"ListPersonalTokens":  {Rows: "tokens", Order: "id"},
	"ListPipelines":       {Rows: "pipelines", Order: "service"},
	"ListPolicies":        {Rows: "policies", Order: "tenant name"},
	"ListPools":           {Rows: "pools", Order: "name"},
	"ListPromotions":      {Rows: "promotions", Order: "-created_at id"},
	"ListProviders":       {Rows: "providers", Order: "name"},
	"ListPullRequests":    {Rows: "pull_requests", Order: "repo_id number"},
	"ListQueue":           {Rows: "steps", Order: "queued_at run step"},
	"ListReleases":        {Rows: "releases", Order: "-created_at id"},
	"ListRepoProblems":    {Rows: "problems", Order: "repo file"},
	"ListRepoWorkflows":   {Rows: "workflows", Order: "file"},
	"ListRepos":           {Rows: "repos", Order: "id"},
	"ListRepositoryNames": {Rows: "names", Order: "."},
	"ListResourceTypes":   {Rows: "types", Order: "name"},
	"ListResources":       {Rows: "resources", Order: "path"},
	"ListRetiredServices": {Rows: "services", Order: "name tenant"},
	"ListRoleBindings":    {Rows: "bindings", Order: "tenant group user"},
	"ListSandboxes":       {Rows: "sandboxes", Order: "service repo pull_request"},
	"ListSecrets":         {Rows: "secrets", Order: "kind name environment repo"},
	"ListServices":        {Rows: "services", Order: "name environment sandbox"},
	"ListSignInOptions":   {Rows: "options", Order: "name"},
	"ListTenants":         {Rows: "tenants", Order: "id"},
	"ListTokens":          {Rows: "tokens", Order: "id"},
	"ListUsers":           {Rows: "users", Order: "name"},
	"ListVariables":       {Rows: "variables", Order: "name repo"},
	"ListVolumes":         {Rows: "volumes", Order: "id"},

	"ListRuns": {
		Rows: "runs", Sequence: "newest first",
		seek: func(m proto.Message, cursor string, size int32) error {
			req := m.(*pb.ListRunsRequest)
			req.Before = cmp.Or(cursor, req.GetBefore())
			req.Limit = min(size, maxRunPage)
			return nil
		},
		next: func(m proto.Message) string { return m.(*pb.ListRunsResponse).GetNext() },
	},
	"ListAudit": {
		Rows: "entries", Sequence: "newest first",
		seek: func(m proto.Message, cursor string, size int32) error {
			req := m.(*pb.ListAuditRequest)
			req.Before = cmp.Or(cursor, req.GetBefore())
			req.Limit = size
			return nil
		},
		next: func(m proto.Message) string { return m.(*pb.ListAuditResponse).GetNext() },
	},
	"ListEvents": {
		Rows: "events", Sequence: "oldest first",
		seek: func(m proto.Message, cursor string, size int32) error {
			req := m.(*pb.ListEventsRequest)
			req.From = cmp.Or(cursor, req.GetFrom(), "0")
			req.Limit = size
			return nil
		},
		next: func(m proto.Message) string {
			res := m.(*pb.ListEventsResponse)
			if !res.GetMore() {
				return ""
			}
			return res.GetCursor()
		},
	},
	"ListLog": {
		Rows: "entries", Sequence: "oldest first",
		seek: func(m proto.Message, cursor string, size int32) (err error) {
			req := m.(*pb.ListLogRequest)
			req.Limit = size
			req.From = max(req.GetFrom(), 1)
			if cursor != "" {
				req.From, err = strconv.ParseUint(cursor, 10, 64)
			}
			return err
		},
		next: func(m proto.Message) string {
			res := m.(*pb.ListLogResponse)
			if res.GetNext() > res.GetLast() {
				return ""
			}
			return strconv.FormatUint(res.GetNext(), 10)
		},
	},
	// The cursor moves through a commit's runs, and the order through the tests of those runs.
	"ListTests": {
		Rows: "tests", Order: "-run step attempt suite name",
		seek: func(m proto.Message, cursor string, _ int32) error {
			req := m.(*pb.ListTestsRequest)
			req.Before = cmp.Or(cursor, req.GetBefore())
			return nil
		},
		next: func(m proto.Message) string { return m.(*pb.ListTestsResponse).GetNext() },
	},
}
