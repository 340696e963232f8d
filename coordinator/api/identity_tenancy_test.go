package api

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The expected results when another tenant's admin names objects of tenant shop.
const (
	notFound = "not found" // as for a wrong name
	governs  = "governs"   // refused before any lookup
	noObject = "no object" // the request names no object; another test checks lists
)

type crossing struct {
	body string // in JSON, with RUN, AGENT and TOKEN in the place of ids
	want string
}

// crossings has every method of the API. One that is missing fails the test: say
// here what it shows of another tenant.
var crossings = map[string]crossing{
	"RunService/SubmitRun":     {`{"tenant":"shop","workflow_yaml":"version: 1"}`, notFound},
	"TryService/StartTry":      {`{"tenant":"shop"}`, notFound},
	"RunService/GetRun":        {`{"run":"RUN"}`, notFound},
	"RunService/ListRuns":      {`{"tenant":"shop"}`, notFound},
	"RunService/WatchRun":      {`{"run":"RUN"}`, notFound},
	"RunService/CancelRun":     {`{"run":"RUN"}`, notFound},
	"RunService/RetryRun":      {`{"run":"RUN"}`, notFound},
	"RunService/SkipStep":      {`{"run":"RUN","step":"build","reason":"r"}`, notFound},
	"RunService/CancelStep":    {`{"run":"RUN","step":"build"}`, notFound},
	"RunService/ExplainStep":   {`{"run":"RUN","step":"build"}`, notFound},
	"RunService/ReadLog":       {`{"run":"RUN","step":"build"}`, notFound},
	"RunService/ListArtifacts": {`{"run":"RUN"}`, notFound},
	"RunService/GetArtifact":   {`{"run":"RUN","path":"bin/app"}`, notFound},
	"RunService/CreateUpload":  {`{"tenant":"shop","sha256":"SUM","size":"1"}`, notFound},

	"SearchService/Search":              {`{"tenant":"shop","query":"main"}`, notFound},
	"SearchService/ListRepositoryNames": {`{"tenant":"shop"}`, notFound},
	"BadgeService/ListBadges":           {`{"tenant":"shop"}`, notFound},
	"BadgeService/SetBadge":             {`{"tenant":"shop","workflow":"ci"}`, notFound},

	"UsageService/GetUsage":        {`{"tenant":"shop"}`, notFound},
	"UsageService/RankFlakyTests":  {`{"tenant":"shop"}`, notFound},
	"UsageService/RebuildUsage":    {`{}`, governs},
	"UsageService/GetUsageRebuild": {`{}`, governs},

	"OwnershipService/ListOwned":    {`{"tenant":"shop"}`, notFound},
	"OwnershipService/ReleaseOwned": {`{"tenant":"shop","environment":"prod","service":"api"}`, notFound},
	"OwnershipService/AssignTag":    {`{"tenant":"shop","tag":"base:stable","repo":"acme/shop"}`, notFound},

	"HandoverService/HandOverService":      {`{"environment":"beta","service":"shop-api","from":"old"}`, notFound},
	"RemovalService/GetServiceRemovalPlan": {`{"service":"shop-api"}`, notFound},
	"RemovalService/RetireService":         {`{"service":"shop-api"}`, notFound},
	"RemovalService/ReinstateService":      {`{"tenant":"shop","service":"shop-api"}`, notFound},
	"RemovalService/ListRetiredServices":   {`{"tenant":"shop"}`, notFound},
	"PreviewService/PreviewChange":         {`{"cancel_promotion":{"id":"p-shop"}}`, notFound},
	"PlanService/PlanChanges":              {`{"changes":[{"delete_tenant":{"tenant":"shop"}}]}`, governs},
	"RemovalService/GetUserRemovalPlan":    {`{"user":"u"}`, governs},
	"RemovalService/GetTenantRemovalPlan":  {`{"tenant":"shop"}`, governs},
	"RemovalService/DeleteTenant":          {`{"tenant":"shop","confirm":"shop"}`, governs},

	"FleetService/InspectAgent":   {`{"agent":"AGENT"}`, notFound},
	"FleetService/GetAgentUsage":  {`{"agent":"AGENT"}`, notFound},
	"FleetService/DrainAgents":    {`{"selector":{"pool":"shop-hosts"}}`, notFound},
	"FleetService/ResumeAgents":   {`{"selector":{"agent":"AGENT"}}`, notFound},
	"FleetService/GetPoolScaling": {`{"pool":"shop-hosts"}`, notFound},
	"FleetService/ScalePool":      {`{"pool":"shop-hosts"}`, governs},
	"FleetService/UnscalePool":    {`{"pool":"shop-hosts"}`, governs},
	"ScalingService/RefreshPool":  {`{"pool":"shop-hosts"}`, governs},
	"FleetService/ListCaches":     {`{"tenant":"shop"}`, notFound},
	"FleetService/RemoveCaches":   {`{"tenant":"shop","key":"k"}`, notFound},

	"VariableService/SetVariable":    {`{"tenant":"shop","name":"a","value":"b"}`, notFound},
	"VariableService/ListVariables":  {`{"tenant":"shop"}`, notFound},
	"VariableService/RemoveVariable": {`{"tenant":"shop","name":"a"}`, notFound},

	"DiagnosticsService/GetDiagnosticsIndex": {`{}`, governs},
	"DiagnosticsService/GetNodeDiagnostics":  {`{"node":"AGENT"}`, governs},

	"AuditService/ExportAudit": {`{}`, governs},
	"AuditService/GetAuditKey": {`{}`, governs},
	"AuditService/TraceCommit": {`{"sha":"abcd","tenant":"shop"}`, notFound},

	"AdminService/GetInfo":      {`{}`, noObject},
	"AdminService/ListAgents":   {`{}`, noObject},
	"AdminService/GetAgent":     {`{"agent":"AGENT"}`, notFound},
	"AdminService/ListAudit":    {`{"run":"RUN"}`, notFound},
	"AdminService/DrainAgent":   {`{"agent":"AGENT"}`, notFound},
	"AdminService/ResumeAgent":  {`{"agent":"AGENT"}`, notFound},
	"AdminService/StopAgent":    {`{"agent":"AGENT"}`, notFound},
	"AdminService/GetAgentDisk": {`{"agent":"AGENT"}`, notFound},
	"AdminService/CollectAgent": {`{"agent":"AGENT"}`, notFound},

	"AdminService/UpgradeAgents": {`{"agents":["AGENT"]}`, governs},
	"AdminService/GetUpgrade":    {`{}`, governs},
	"AdminService/CancelUpgrade": {`{}`, governs},

	"ApprovalService/ApproveStep": {`{"run":"RUN","step":"build"}`, notFound},
	"ApprovalService/RejectStep":  {`{"run":"RUN","step":"build"}`, notFound},

	"CertificateService/ListCertificates":  {`{"tenant":"shop"}`, notFound},
	"CertificateService/RetryCertificate":  {`{"tenant":"shop"}`, notFound},
	"CertificateService/UploadCertificate": {`{"tenant":"shop"}`, notFound},
	"CertificateService/RemoveCertificate": {`{"tenant":"shop"}`, notFound},
	"CertificateService/GetAcme":           {`{}`, governs},
	"CertificateService/SetAcme":           {`{}`, governs},
	"CertificateService/RemoveAcme":        {`{}`, governs},

	"SecretService/SetSecret":        {`{"tenant":"shop","name":"a","value":"dmFsdWU="}`, notFound},
	"SecretService/ListSecrets":      {`{"tenant":"shop"}`, notFound},
	"SecretService/RemoveSecret":     {`{"tenant":"shop","name":"a"}`, notFound},
	"SecretService/RotateSecretsKey": {`{}`, governs},
	"GrantService/SetGrant":          {`{"tenant":"shop","grant":"host_access"}`, governs},

	"SessionService/ListSignInOptions":         {`{}`, noObject},
	"SessionService/GetCurrentUser":            {`{}`, noObject},
	"SessionService/SignOut":                   {`{}`, noObject},
	"SessionService/ApproveLogin":              {`{}`, noObject},
	"SessionService/RedeemLogin":               {`{}`, noObject},
	"PersonalTokenService/CreatePersonalToken": {`{}`, noObject}, // the caller's own; see TestPersonalTokens
	"PersonalTokenService/ListPersonalTokens":  {`{}`, noObject},
	"PersonalTokenService/RevokePersonalToken": {`{}`, noObject},
	"MemberService/ListRoleBindings":           {`{"tenant":"shop"}`, notFound},
	"MemberService/SetRoleBinding":             {`{"tenant":"shop","user":"u"}`, notFound},
	"MemberService/RemoveRoleBinding":          {`{"tenant":"shop","user":"u"}`, notFound},
	"UserService/ListUsers":                    {`{}`, governs},
	"UserService/RemoveUser":                   {`{"user":"u"}`, governs},
	"UserService/ReinstateUser":                {`{"user":"u"}`, governs},
	"UserService/CreateSignInLink":             {`{"user":"u"}`, governs},
	"ProviderService/SetProvider":              {`{}`, governs},
	"ProviderService/ListProviders":            {`{}`, governs},
	"ProviderService/RemoveProvider":           {`{}`, governs},
	"DomainService/ReserveDomain":              {`{"tenant":"shop","domain":"shop.test"}`, governs},
	"DomainService/ReleaseDomain":              {`{"domain":"shop.test"}`, governs},
	"DomainService/ListDomains":                {`{"tenant":"shop"}`, notFound},
	"TenantService/CreateOwnTenant":            {`{}`, noObject},
	"TenantService/GetTenantTemplate":          {`{}`, noObject},
	"TenantService/SetTenantTemplate":          {`{}`, governs},
	"TenantService/GetQuota":                   {`{"tenant":"shop"}`, notFound},
	"TenantService/SetQuota":                   {`{"tenant":"shop"}`, governs},

	"InvitationService/CreateInvitation": {`{"tenant":"shop"}`, notFound},
	"InvitationService/ListInvitations":  {`{"tenant":"shop"}`, notFound},
	"InvitationService/RevokeInvitation": {`{"tenant":"shop","id":"i"}`, notFound},
	"InvitationService/GetInvitation":    {`{}`, noObject}, // the code is the credential
	"InvitationService/AcceptInvitation": {`{}`, noObject},
	"InvitationService/JoinAsGuest":      {`{}`, noObject},
	"InvitationService/ConfirmGuest":     {`{"user":"u"}`, governs},
	"SetupService/GetSetup":              {`{}`, governs},
	"SetupService/ListRepoProblems":      {`{"tenant":"shop"}`, notFound},
	"SetupService/StartGitHubApp":        {`{}`, governs},
	"SetupService/FinishGitHubApp":       {`{}`, governs},
	"NewServiceService/PlanNewService":   {`{"choices":{"tenant":"mine","repo":"r1"}}`, notFound},
	"NewServiceService/BuildNewService":  {`{"choices":{"tenant":"shop","repo":"r1"}}`, notFound},
	"NewServiceService/DeployNewService": {`{"choices":{"tenant":"shop","repo":"r1"},"run":"RUN"}`, notFound},

	"ForwardService/StartForward":       {`{"environment":"beta","service":"shop-api"}`, notFound},
	"ForwardService/CloseForward":       {`{"environment":"beta","service":"shop-api"}`, notFound},
	"StepLogService/ReadStepServiceLog": {`{"run":"RUN","step":"build","service":"db"}`, notFound},

	"StepShellService/StartDebugRun":  {`{"run":"RUN","step":"build"}`, notFound},
	"StepShellService/OpenStepShell":  {`{"run":"RUN","step":"build"}`, notFound},
	"StepShellService/ReadStepShell":  {`{"run":"RUN","step":"build"}`, notFound},
	"StepShellService/WriteStepShell": {`{"run":"RUN","step":"build"}`, notFound},

	"AWSCheckService/StartAWSCheck": {`{}`, governs},
	"AWSCheckService/GetAWSCheck":   {`{"id":"1"}`, governs},

	"ResourceService/PublishResourceType": {`{"name":"sqs"}`, governs},
	"ResourceService/RemoveResourceType":  {`{"name":"sqs"}`, governs},
	"ResourceService/RemoveResource":      {`{"path":"beta/shop-api/events"}`, governs},
	"ResourceService/ListResourceTypes":   {`{"tenant":"shop"}`, notFound},
	"ResourceService/ListResources":       {`{"tenant":"shop"}`, notFound},

	"EnvironmentService/CreateEnvironment": {`{"name":"a"}`, governs},
	"EnvironmentService/UpdateEnvironment": {`{"name":"beta"}`, governs},
	"EnvironmentService/ListEnvironments":  {`{}`, noObject},
	"EnvironmentService/GetEnvironment":    {`{"name":"beta","tenant":"shop"}`, notFound},
	"EnvironmentService/DiffEnvironments":  {`{"from":"beta","to":"beta","service":"shop-api"}`, notFound},
	"EnvironmentService/RemoveEnvironment": {`{"name":"beta"}`, governs},
	"HostingService/ListServices":          {`{"tenant":"shop"}`, notFound},
	"HostingService/GetService":            {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/ListDeployments":       {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/GetDeployment":         {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/DiffDeployments":       {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/ScaleService":          {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/RestartService":        {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/CancelDeployment":      {`{"environment":"beta","service":"shop-api"}`, notFound},
	"HostingService/RemoveService":         {`{"environment":"none","service":"shop-api"}`, notFound},
	"HostingService/ListVolumes":           {`{"tenant":"shop"}`, notFound},
	"HostingService/RemoveVolume":          {`{"environment":"beta","service":"shop-api","name":"data"}`, notFound},
	"HostingService/ListReleases":          {`{"service":"shop-api"}`, notFound},
	"HostingService/GetRelease":            {`{"service":"shop-api"}`, notFound},
	"DeployService/Deploy":                 {`{"environment":"beta","service":"shop-api","release":"r1"}`, notFound},
	"DeployService/Rollback":               {`{"environment":"beta","service":"shop-api"}`, notFound},
	"ReleaseService/DeleteReleases":        {`{"service":"shop-api","keep":0}`, notFound},
	"SourceService/BindService":            {`{"service":"shop-api","repo":"https://example.com/shop"}`, notFound},
	"SandboxService/ListSandboxes":         {`{"tenant":"shop"}`, notFound},
	"SandboxService/RemoveSandbox":         {`{"service":"shop-api","name":"pr-1"}`, notFound},
	"PolicyService/ApplyPolicy":            {`{"tenant":"shop","text":"policy: p"}`, notFound},
	"PolicyService/ListPolicies":           {`{"tenant":"shop"}`, notFound},
	"PolicyService/GetPolicy":              {`{"tenant":"shop","name":"p"}`, notFound},
	"PolicyService/RemovePolicy":           {`{"tenant":"shop","name":"p"}`, notFound},
	"MergeService/ListPullRequests":        {`{"tenant":"shop"}`, notFound},
	"MergeService/GetPullRequest":          {`{"repo":"https://git.example/a","number":1}`, notFound},
	"MergeQueueService/SetMergePriority":   {`{"repo":"https://git.example/a"}`, notFound},
	"MergeQueueService/PauseMergeQueue":    {`{"repo":"https://git.example/a"}`, notFound},
	"MergeQueueService/ResumeMergeQueue":   {`{"repo":"https://git.example/a"}`, notFound},
	"MergeService/DequeuePullRequest":      {`{"repo":"https://git.example/a","number":1}`, notFound},

	"PromotionService/PlanPromotion":      {`{"environment":"beta","service":"shop-api"}`, notFound},
	"PromotionService/Promote":            {`{"environment":"beta","service":"shop-api"}`, notFound},
	"PromotionService/ListPromotions":     {`{"tenant":"shop"}`, notFound},
	"PromotionService/GetPromotion":       {`{"id":"p-shop"}`, notFound},
	"PromotionService/ApprovePromotion":   {`{"id":"p-shop"}`, notFound},
	"PromotionService/RejectPromotion":    {`{"id":"p-shop"}`, notFound},
	"PromotionService/CancelPromotion":    {`{"id":"p-shop"}`, notFound},
	"PromotionService/ReviewPromotion":    {`{"id":"p-shop"}`, notFound},
	"PromotionService/BlockRelease":       {`{"service":"shop-api","release":"r1","reason":"r"}`, notFound},
	"PromotionService/UnblockRelease":     {`{"service":"shop-api","release":"r1"}`, notFound},
	"PromotionService/ListPipelines":      {`{"tenant":"shop"}`, notFound},
	"PromotionService/GetDeliveryMetrics": {`{"tenant":"shop"}`, notFound},

	"BackupService/ListBackups":            {`{"tenant":"shop"}`, notFound},
	"BackupService/GetBackup":              {`{"tenant":"shop","id":"b"}`, notFound},
	"BackupService/StartBackup":            {`{"volume":"beta/shop-api--db/data"}`, notFound},
	"BackupService/StartRestore":           {`{"volume":"beta/shop-api/data","confirm":"beta/shop-api/data"}`, notFound},
	"VolumeService/VerifyBackup":           {`{"volume":"beta/shop-api/data"}`, notFound},
	"VolumeService/UndoVolume":             {`{"volume":"beta/shop-api/data","confirm":"beta/shop-api/data"}`, notFound},
	"VolumeService/MoveService":            {`{"environment":"beta","service":"shop-api"}`, notFound},
	"VolumeService/RotateDatabasePassword": {`{"environment":"beta","service":"shop-api","resource":"db"}`, notFound},
	"BackupService/DeleteBackup":           {`{"tenant":"shop","id":"b"}`, notFound},
	"BackupService/DownloadBackup":         {`{}`, noObject}, // a stream; it finds its backup as GetBackup does
	"BackupService/SetBackupQuota":         {`{"tenant":"shop"}`, governs},

	"ImageService/ListImages":    {`{"tenant":"shop"}`, notFound},
	"ImageService/DeleteImage":   {`{"tenant":"shop","image":"web:v1"}`, notFound},
	"ImageService/CollectImages": {`{"tenant":"shop"}`, notFound},
	"ImageService/SetImageQuota": {`{"tenant":"shop"}`, governs},
	"ImageService/GetProvenance": {`{"tenant":"shop","service":"shop-api","release":"r1"}`, notFound},

	"ImageMirrorService/GetImageMirror":    {`{}`, governs},
	"ImageMirrorService/UpdateImageMirror": {`{}`, governs},

	"ActionsService/GetActionsSettings": {`{}`, noObject},
	"ActionsService/SetActionsSettings": {`{}`, governs},
	"ActionsService/ServeLabel":         {`{"tenant":"shop"}`, notFound},
	"ActionsService/ListServedLabels":   {`{"tenant":"shop"}`, notFound},
	"ActionsService/UnserveLabel":       {`{"tenant":"shop"}`, notFound},

	"RateLimitService/ListRateLimits": {`{}`, noObject},

	"ForgeService/AddForge":      {`{}`, governs},
	"ForgeService/ListForges":    {`{}`, noObject},
	"ForgeService/RemoveForge":   {`{"name":"hub"}`, governs},
	"RepoService/LinkRepo":       {`{"tenant":"shop","url":"https://git.example/a"}`, notFound},
	"RepoService/ListRepos":      {`{"tenant":"shop"}`, notFound},
	"RepoService/UnlinkRepo":     {`{"repo":"https://git.example/a"}`, notFound},
	"RepoService/ListDeliveries": {`{"repo":"https://git.example/a"}`, notFound},
	"RepoService/RunRepo":        {`{"tenant":"shop","repo":"https://git.example/a"}`, notFound},

	"LogService/SearchLog":              {`{"run":"RUN","step":"build","query":"x"}`, notFound},
	"LogService/GetLogDownload":         {`{"run":"RUN","step":"build"}`, notFound},
	"WorkflowService/GetRunWorkflow":    {`{"run":"RUN"}`, notFound},
	"WorkflowService/InspectWorkflow":   {`{}`, noObject},
	"WorkflowService/ListRepoWorkflows": {`{"tenant":"shop","repo":"r"}`, notFound},
	"WorkflowService/RepeatRun":         {`{"run":"RUN"}`, notFound},
	"DashboardService/GetHome":          {`{}`, noObject},
	"DashboardService/GetRunStats":      {`{"tenant":"shop"}`, notFound},
	"DashboardService/ListQueue":        {`{"tenant":"shop"}`, notFound},

	"ResultService/ListTests":               {`{"run":"RUN"}`, notFound},
	"ResultService/ListAnnotations":         {`{"run":"RUN"}`, notFound},
	"NotificationService/ListNotifications": {`{"run":"RUN"}`, notFound},
	"NotificationService/RetryNotification": {`{"id":"RUN"}`, notFound},

	"MetricsService/GetServiceMetrics": {`{"environment":"beta","service":"shop-api"}`, notFound},

	"OverviewService/ListAttention":      {`{"tenant":"shop"}`, notFound},
	"OverviewService/GetServiceOverview": {`{"service":"shop-api"}`, notFound},
	"OverviewService/PlanRollback":       {`{"environment":"beta","service":"shop-api"}`, notFound},
	"OverviewService/GetRunDelivery":     {`{"run":"RUN"}`, notFound},
	"ServiceMapService/GetServiceMap":    {`{"tenant":"shop"}`, notFound},

	"ProcessService/ListJobs":     {`{}`, noObject},
	"ProcessService/ListJobRuns":  {`{}`, noObject},
	"ProcessService/ScaleProcess": {`{}`, noObject},
	"ProcessService/StartJob":     {`{}`, noObject},
	"ProcessService/CancelJob":    {`{}`, noObject},
	"ProcessService/StartOneOff":  {`{}`, noObject},
	"ProcessService/AttachOneOff": {`{}`, noObject},

	"ConsoleService/StreamServiceLogs": {`{}`, noObject}, // a stream; see TestConsoleRoles
	"ConsoleService/StartExec":         {`{}`, noObject},
	"ConsoleService/ReadExec":          {`{}`, noObject},
	"ConsoleService/WriteExec":         {`{}`, noObject},

	"EventService/ListEvents":  {`{"run":"RUN"}`, notFound},
	"EventService/WatchEvents": {`{}`, noObject}, // the same query as ListEvents

	"IdentityService/CreateToken":     {`{"user":"u","tenant":"shop"}`, notFound},
	"IdentityService/ListTokens":      {`{"tenant":"shop"}`, notFound},
	"IdentityService/RevokeToken":     {`{"token":"TOKEN"}`, notFound},
	"IdentityService/CreateTenant":    {`{"id":"shop"}`, governs},
	"IdentityService/ListTenants":     {`{}`, noObject},
	"IdentityService/SetTenantQuota":  {`{"tenant":"shop"}`, governs},
	"IdentityService/CreatePool":      {`{"name":"shop-hosts","tenant":"shop"}`, governs},
	"IdentityService/ListPools":       {`{}`, noObject},
	"IdentityService/RemovePool":      {`{"name":"shop-hosts"}`, governs},
	"IdentityService/CreateJoinToken": {`{"pool":"shop-hosts"}`, governs},
	"IdentityService/ListJoinTokens":  {`{}`, governs},
	"IdentityService/RevokeJoinToken": {`{"join_token":"j"}`, governs},
	"IdentityService/RemoveAgent":     {`{"agent":"AGENT"}`, governs},
}

// isPublicService excludes the services of the node port, and ClusterService, which names only members.
func isPublicService(s protoreflect.Name) bool {
	return s != "AgentService" && s != "AgentBatchService" && s != "InstanceService" && s != "CredentialService" && s != "StoreCredentialService" && s != "KeyringService" && s != "StepUploadService" && s != "JoinService" && s != "RejoinService" && s != "ClusterPeerService" && s != "ClusterService" && !strings.HasPrefix(string(s), "Peer")
}

func everyMethod() (out []string) {
	protoregistry.GlobalFiles.RangeFilesByPackage("slipway.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			s := file.Services().Get(i)
			for j := range s.Methods().Len() {
				if isPublicService(s.Name()) {
					out = append(out, string(s.Name())+"/"+string(s.Methods().Get(j).Name()))
				}
			}
		}
		return true
	})
	return out
}

// dedicatedAgent creates an agent in a pool that belongs to the tenant.
func (b *fixture) dedicatedAgent(id, name string, tenant ci.TenantID) {
	b.t.Helper()
	pool := string(tenant) + "-hosts"
	b.do(&state.CreatePool{Pool: ci.Pool{Name: pool, Tenant: tenant}})
	b.do(&state.CreateJoinToken{Token: ci.JoinToken{ID: "j", Hash: "jh", Role: ci.NodeAgent, Uses: 1, Pool: pool}, TTL: time.Hour})
	b.do(&state.AdmitNode{Node: ci.Node{ID: id, Role: ci.NodeAgent, Key: "k"}, Hash: "jh"})
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: ci.AgentID(id), Name: name, BootID: "b", Slots: 9}})
}

// seedShop creates one object of each kind for tenant shop, and an admin of another tenant.
func seedShop(t *testing.T) (b *fixture, fill *strings.Replacer) {
	t.Helper()
	b = newFixture(t)
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "mine"}})
	b.as("mia", ci.RoleAdmin, "mine")
	b.dedicatedAgent("n1", "shopper", "shop")
	b.do(&state.LinkRepo{Repo: ci.Repo{ID: "r1", Tenant: "shop", Name: "https://git.example/a", URL: "https://git.example/a"}})
	b.do(&state.CreateToken{Token: ci.Token{ID: "tok1", Hash: "h", User: "otto", Tenant: "shop"}})
	b.hostShop()
	b.promoteShop()
	runs, _ := b.as("sue", ci.RoleMember, "shop")
	old := b.runs
	b.runs = runs
	run := b.submit().GetId()
	b.runs = old
	return b, strings.NewReplacer("RUN", run, "AGENT", "shopper", "TOKEN", "tok1", "SUM", someSum)
}

// In every method, another tenant's object gets exactly the response of a name that does not exist.
func TestOtherTenantsAreNotThere(t *testing.T) {
	t.Parallel()
	b, fill := seedShop(t)
	nobody := strings.NewReplacer("RUN", "01j00000000000000000000000", "AGENT", "nosuch1", "TOKEN", "tok9", "SUM", someSum, "shop", "nosuch")
	for _, method := range everyMethod() {
		c, ok := crossings[method]
		if !ok {
			t.Errorf("%s is not in the table: say what it shows of another tenant", method)
			continue
		}
		if c.want == noObject {
			continue
		}
		path := "/slipway.v1." + method
		code, got := b.post(path, "secret-mia", fill.Replace(c.body))
		never, gotNever := b.post(path, "secret-mia", nobody.Replace(c.body))
		want := http.StatusNotFound
		if c.want == governs {
			want = http.StatusForbidden
		}
		if code != want || never != want {
			t.Errorf("%s: %d %s; for a name never given %d %s", method, code, got, never, gotNever)
		}
		if fill.Replace(c.body) == c.body { // it names the tenant alone, which the caller knows
			continue
		}
		for _, own := range []string{"sue", "otto"} {
			if strings.Contains(got, own) {
				t.Errorf("%s tells of another tenant: %s", method, got)
			}
		}
	}
}

// Lists hold nothing of another tenant either; a cluster administrator sees it. The words looked for have letters
// that identifiers never have: i, l, o or u.
func TestListsOfOtherTenants(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	for path, name := range map[string]string{
		"RunService/ListRuns": "sue", "AdminService/ListAgents": "shopper", "AdminService/ListAudit": "sue", "EventService/ListEvents": "otto",
		"IdentityService/ListTokens": "otto", "IdentityService/ListTenants": "shop", "IdentityService/ListPools": "shop-hosts",
		"PromotionService/ListPromotions": "shop-api", "PromotionService/ListPipelines": "shop-api", "PromotionService/GetDeliveryMetrics": "shop-api",
		"HostingService/ListServices": "shop-api", "HostingService/ListVolumes": "shop-api", "EnvironmentService/ListEnvironments": "role/shop",
	} {
		body := `{}`
		if path == "EventService/ListEvents" {
			body = `{"from":"0"}`
		}
		if code, got := b.post("/slipway.v1."+path, "secret-mia", body); code != http.StatusOK || strings.Contains(got, name) {
			t.Errorf("%s: %d %s", path, code, got)
		}
		if code, got := b.post("/slipway.v1."+path, "secret-ada", body); code != http.StatusOK || !strings.Contains(got, name) {
			t.Errorf("%s for everything: %d %s", path, code, got)
		}
	}
}

// Other tenants' runs neither hide a run that is named by a partial ID nor make that ID ambiguous.
func TestPartOfAnIDAmongOtherTenants(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for range 12 {
		b.submit()
	}
	mine := b.submit(func(r *pb.SubmitRunRequest) { r.Tenant = "shop" }).GetId()
	for range 12 {
		b.submit()
	}
	runs, _ := b.as("sue", ci.RoleViewer, "shop")
	if got, err := runs.GetRun(t.Context(), &pb.GetRunRequest{Run: mine[:3]}); err != nil || got.GetRun().GetId() != mine {
		t.Errorf("got %v, %v", got, err)
	}
}
