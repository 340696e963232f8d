package auth

import "github.com/slipway-ci/slipway/shared/ci"

// Permission is what a method asks for.
type Permission string

// The permissions.
const (
	Read    Permission = "read"    // look at runs, logs, artifacts and the fleet
	Operate Permission = "operate" // start runs and control them
	Manage  Permission = "manage"  // the fleet itself, and who may do what; within the token's tenant
	Govern  Permission = "govern"  // the whole cluster: of tokens without a tenant alone
	Self    Permission = "self"    // the caller's own account; needs credentials but no role
	Public  Permission = "public"  // needs no credentials
)

var roleFor = map[Permission]ci.Role{Read: ci.RoleViewer, Operate: ci.RoleMember, Manage: ci.RoleAdmin, Govern: ci.RoleAdmin}

// methods is the one place that says what a method asks for. A method that is
// not here is refused, and a test fails on any that is missing.
var methods = map[string]Permission{
	"/slipway.v1.RunService/SubmitRun":     Operate,
	"/slipway.v1.RunService/GetRun":        Read,
	"/slipway.v1.RunService/ListRuns":      Read,
	"/slipway.v1.RunService/WatchRun":      Read,
	"/slipway.v1.RunService/CancelRun":     Operate,
	"/slipway.v1.RunService/RetryRun":      Operate,
	"/slipway.v1.RunService/SkipStep":      Operate,
	"/slipway.v1.RunService/CancelStep":    Operate,
	"/slipway.v1.RunService/ExplainStep":   Read,
	"/slipway.v1.RunService/ReadLog":       Read,
	"/slipway.v1.RunService/ListArtifacts": Read,
	"/slipway.v1.RunService/GetArtifact":   Read,
	"/slipway.v1.RunService/CreateUpload":  Operate,

	"/slipway.v1.SearchService/Search":              Read,
	"/slipway.v1.SearchService/ListRepositoryNames": Read,
	"/slipway.v1.BadgeService/ListBadges":           Read,
	"/slipway.v1.BadgeService/SetBadge":             Manage,

	"/slipway.v1.VariableService/SetVariable":    Manage,
	"/slipway.v1.VariableService/ListVariables":  Read,
	"/slipway.v1.VariableService/RemoveVariable": Manage,

	"/slipway.v1.AuditService/ExportAudit": Govern,
	"/slipway.v1.AuditService/GetAuditKey": Govern,
	"/slipway.v1.AuditService/TraceCommit": Read,

	"/slipway.v1.AdminService/GetInfo":    Read,
	"/slipway.v1.AdminService/ListAgents": Read,
	"/slipway.v1.AdminService/GetAgent":   Read,
	"/slipway.v1.AdminService/ListAudit":  Read,

	"/slipway.v1.AdminService/DrainAgent":   Manage,
	"/slipway.v1.AdminService/ResumeAgent":  Manage,
	"/slipway.v1.AdminService/StopAgent":    Manage,
	"/slipway.v1.AdminService/GetAgentDisk": Manage,
	"/slipway.v1.AdminService/CollectAgent": Manage,

	"/slipway.v1.AdminService/UpgradeAgents": Govern,
	"/slipway.v1.AdminService/GetUpgrade":    Govern,
	"/slipway.v1.AdminService/CancelUpgrade": Govern,

	"/slipway.v1.ClusterService/GetCluster":      Read,
	"/slipway.v1.ClusterService/TransferLeader":  Govern,
	"/slipway.v1.ClusterService/RemoveMember":    Govern,
	"/slipway.v1.ClusterService/RotateKeys":      Govern,
	"/slipway.v1.ClusterService/ListLog":         Govern,
	"/slipway.v1.ClusterService/SaveSnapshot":    Govern,
	"/slipway.v1.ClusterService/RestoreSnapshot": Govern,

	"/slipway.v1.IdentityService/CreateToken":     Manage,
	"/slipway.v1.IdentityService/ListTokens":      Manage,
	"/slipway.v1.IdentityService/RevokeToken":     Manage,
	"/slipway.v1.IdentityService/CreateTenant":    Govern,
	"/slipway.v1.IdentityService/ListTenants":     Read,
	"/slipway.v1.IdentityService/SetTenantQuota":  Govern,
	"/slipway.v1.IdentityService/CreatePool":      Govern,
	"/slipway.v1.IdentityService/ListPools":       Read,
	"/slipway.v1.IdentityService/RemovePool":      Govern,
	"/slipway.v1.IdentityService/CreateJoinToken": Manage,
	"/slipway.v1.IdentityService/ListJoinTokens":  Manage,
	"/slipway.v1.IdentityService/RevokeJoinToken": Manage,
	"/slipway.v1.IdentityService/RemoveAgent":     Manage,

	"/slipway.v1.SessionService/ListSignInOptions": Public,
	"/slipway.v1.SessionService/RedeemLogin":       Public,
	"/slipway.v1.SessionService/GetCurrentUser":    Self,
	"/slipway.v1.SessionService/SignOut":           Self,
	"/slipway.v1.SessionService/ApproveLogin":      Self,

	"/slipway.v1.PersonalTokenService/CreatePersonalToken": Self,
	"/slipway.v1.PersonalTokenService/ListPersonalTokens":  Self,
	"/slipway.v1.PersonalTokenService/RevokePersonalToken": Self,

	"/slipway.v1.MemberService/ListRoleBindings":  Read,
	"/slipway.v1.MemberService/SetRoleBinding":    Manage,
	"/slipway.v1.MemberService/RemoveRoleBinding": Manage,

	"/slipway.v1.InvitationService/CreateInvitation": Manage,
	"/slipway.v1.InvitationService/ListInvitations":  Manage,
	"/slipway.v1.InvitationService/RevokeInvitation": Manage,
	"/slipway.v1.InvitationService/GetInvitation":    Public,
	"/slipway.v1.InvitationService/JoinAsGuest":      Public,
	"/slipway.v1.InvitationService/AcceptInvitation": Self,
	"/slipway.v1.InvitationService/ConfirmGuest":     Govern,

	"/slipway.v1.SetupService/GetSetup":         Govern,
	"/slipway.v1.SetupService/ListRepoProblems": Read,
	"/slipway.v1.SetupService/StartGitHubApp":   Govern,
	"/slipway.v1.SetupService/FinishGitHubApp":  Govern,

	"/slipway.v1.NewServiceService/PlanNewService":   Operate,
	"/slipway.v1.NewServiceService/BuildNewService":  Operate,
	"/slipway.v1.NewServiceService/DeployNewService": Operate,

	"/slipway.v1.UserService/ListUsers":        Govern,
	"/slipway.v1.UserService/RemoveUser":       Govern,
	"/slipway.v1.UserService/ReinstateUser":    Govern,
	"/slipway.v1.UserService/CreateSignInLink": Govern,

	"/slipway.v1.ProviderService/SetProvider":    Govern,
	"/slipway.v1.ProviderService/ListProviders":  Govern,
	"/slipway.v1.ProviderService/RemoveProvider": Govern,

	"/slipway.v1.TenantService/CreateOwnTenant":   Self,
	"/slipway.v1.TenantService/GetTenantTemplate": Self,
	"/slipway.v1.TenantService/SetTenantTemplate": Govern,
	"/slipway.v1.TenantService/GetQuota":          Read,
	"/slipway.v1.TenantService/SetQuota":          Govern,

	"/slipway.v1.DomainService/ReserveDomain": Govern,
	"/slipway.v1.DomainService/ReleaseDomain": Govern,
	"/slipway.v1.DomainService/ListDomains":   Read,

	"/slipway.v1.ForwardService/StartForward":       Operate,
	"/slipway.v1.ForwardService/CloseForward":       Operate,
	"/slipway.v1.StepLogService/ReadStepServiceLog": Read,

	"/slipway.v1.ResourceService/PublishResourceType": Govern,
	"/slipway.v1.ResourceService/RemoveResourceType":  Govern,
	"/slipway.v1.ResourceService/RemoveResource":      Govern,
	"/slipway.v1.ResourceService/ListResourceTypes":   Read,
	"/slipway.v1.ResourceService/ListResources":       Read,

	"/slipway.v1.ApprovalService/ApproveStep": Operate,
	"/slipway.v1.ApprovalService/RejectStep":  Operate,

	"/slipway.v1.ResultService/ListTests":               Read,
	"/slipway.v1.ResultService/ListAnnotations":         Read,
	"/slipway.v1.NotificationService/ListNotifications": Read,
	"/slipway.v1.NotificationService/RetryNotification": Operate,

	"/slipway.v1.CertificateService/ListCertificates":  Read,
	"/slipway.v1.CertificateService/RetryCertificate":  Operate,
	"/slipway.v1.CertificateService/UploadCertificate": Manage,
	"/slipway.v1.CertificateService/RemoveCertificate": Manage,
	"/slipway.v1.CertificateService/GetAcme":           Govern,
	"/slipway.v1.CertificateService/SetAcme":           Govern,
	"/slipway.v1.CertificateService/RemoveAcme":        Govern,

	"/slipway.v1.SecretService/SetSecret":        Manage,
	"/slipway.v1.SecretService/ListSecrets":      Read,
	"/slipway.v1.SecretService/RemoveSecret":     Manage,
	"/slipway.v1.SecretService/RotateSecretsKey": Govern,
	"/slipway.v1.GrantService/SetGrant":          Govern,

	"/slipway.v1.EnvironmentService/CreateEnvironment": Govern,
	"/slipway.v1.EnvironmentService/UpdateEnvironment": Govern,
	"/slipway.v1.EnvironmentService/ListEnvironments":  Read,
	"/slipway.v1.EnvironmentService/GetEnvironment":    Read,
	"/slipway.v1.EnvironmentService/DiffEnvironments":  Read,
	"/slipway.v1.EnvironmentService/RemoveEnvironment": Govern,
	"/slipway.v1.HostingService/ListServices":          Read,
	"/slipway.v1.HostingService/GetService":            Read,
	"/slipway.v1.HostingService/ListDeployments":       Read,
	"/slipway.v1.HostingService/GetDeployment":         Read,
	"/slipway.v1.HostingService/DiffDeployments":       Read,
	"/slipway.v1.HostingService/ScaleService":          Operate,
	"/slipway.v1.HostingService/RestartService":        Operate,
	"/slipway.v1.HostingService/CancelDeployment":      Operate,
	"/slipway.v1.HostingService/RemoveService":         Manage,
	"/slipway.v1.HostingService/ListVolumes":           Read,
	"/slipway.v1.HostingService/RemoveVolume":          Manage,
	"/slipway.v1.HostingService/ListReleases":          Read,
	"/slipway.v1.HostingService/GetRelease":            Read,
	"/slipway.v1.DeployService/Deploy":                 Operate,
	"/slipway.v1.DeployService/Rollback":               Operate,
	"/slipway.v1.SandboxService/ListSandboxes":         Read,
	"/slipway.v1.SandboxService/RemoveSandbox":         Operate,
	"/slipway.v1.ReleaseService/DeleteReleases":        Manage,
	"/slipway.v1.SourceService/BindService":            Manage,
	"/slipway.v1.PolicyService/ApplyPolicy":            Manage,
	"/slipway.v1.PolicyService/ListPolicies":           Read,
	"/slipway.v1.PolicyService/GetPolicy":              Read,
	"/slipway.v1.PolicyService/RemovePolicy":           Manage,
	"/slipway.v1.MergeService/ListPullRequests":        Read,
	"/slipway.v1.MergeService/GetPullRequest":          Read,
	"/slipway.v1.MergeService/DequeuePullRequest":      Operate,
	"/slipway.v1.MergeQueueService/SetMergePriority":   Operate,
	"/slipway.v1.MergeQueueService/PauseMergeQueue":    Operate,
	"/slipway.v1.MergeQueueService/ResumeMergeQueue":   Operate,

	"/slipway.v1.ActionsService/GetActionsSettings": Read,
	"/slipway.v1.ActionsService/SetActionsSettings": Govern,

	"/slipway.v1.ForgeService/AddForge":    Govern,
	"/slipway.v1.ForgeService/ListForges":  Read,
	"/slipway.v1.ForgeService/RemoveForge": Govern,

	"/slipway.v1.RepoService/LinkRepo":       Manage,
	"/slipway.v1.RepoService/ListRepos":      Read,
	"/slipway.v1.RepoService/UnlinkRepo":     Manage,
	"/slipway.v1.RepoService/ListDeliveries": Read,
	"/slipway.v1.RepoService/RunRepo":        Operate,

	"/slipway.v1.LogService/SearchLog":              Read,
	"/slipway.v1.LogService/GetLogDownload":         Read,
	"/slipway.v1.WorkflowService/GetRunWorkflow":    Read,
	"/slipway.v1.WorkflowService/InspectWorkflow":   Operate,
	"/slipway.v1.WorkflowService/ListRepoWorkflows": Operate,
	"/slipway.v1.WorkflowService/RepeatRun":         Operate,
	"/slipway.v1.DashboardService/GetHome":          Read,
	"/slipway.v1.DashboardService/GetRunStats":      Read,
	"/slipway.v1.DashboardService/ListQueue":        Read,

	"/slipway.v1.MetricsService/GetServiceMetrics": Read,

	"/slipway.v1.OverviewService/ListAttention":      Read,
	"/slipway.v1.OverviewService/GetServiceOverview": Read,
	"/slipway.v1.OverviewService/PlanRollback":       Read,
	"/slipway.v1.OverviewService/GetRunDelivery":     Read,

	"/slipway.v1.ProcessService/ListJobs":     Read,
	"/slipway.v1.ProcessService/ListJobRuns":  Read,
	"/slipway.v1.ProcessService/ScaleProcess": Operate,
	"/slipway.v1.ProcessService/StartJob":     Operate,
	"/slipway.v1.ProcessService/CancelJob":    Operate,
	"/slipway.v1.ProcessService/StartOneOff":  Operate,
	"/slipway.v1.ProcessService/AttachOneOff": Operate,

	"/slipway.v1.ConsoleService/StreamServiceLogs": Read,
	"/slipway.v1.ConsoleService/StartExec":         Operate,
	"/slipway.v1.ConsoleService/ReadExec":          Operate,
	"/slipway.v1.ConsoleService/WriteExec":         Operate,

	"/slipway.v1.PromotionService/PlanPromotion":      Read,
	"/slipway.v1.PromotionService/Promote":            Operate,
	"/slipway.v1.PromotionService/ListPromotions":     Read,
	"/slipway.v1.PromotionService/GetPromotion":       Read,
	"/slipway.v1.PromotionService/ApprovePromotion":   Operate,
	"/slipway.v1.PromotionService/RejectPromotion":    Operate,
	"/slipway.v1.PromotionService/CancelPromotion":    Operate,
	"/slipway.v1.PromotionService/ReviewPromotion":    Manage,
	"/slipway.v1.PromotionService/BlockRelease":       Operate,
	"/slipway.v1.PromotionService/UnblockRelease":     Operate,
	"/slipway.v1.PromotionService/ListPipelines":      Read,
	"/slipway.v1.PromotionService/GetDeliveryMetrics": Read,

	"/slipway.v1.BackupService/ListBackups":    Read,
	"/slipway.v1.BackupService/GetBackup":      Read,
	"/slipway.v1.BackupService/StartBackup":    Operate,
	"/slipway.v1.BackupService/StartRestore":   Operate,
	"/slipway.v1.BackupService/DeleteBackup":   Manage,
	"/slipway.v1.BackupService/DownloadBackup": Manage,
	"/slipway.v1.BackupService/SetBackupQuota": Govern,

	"/slipway.v1.ImageService/ListImages":    Read,
	"/slipway.v1.ImageService/DeleteImage":   Operate,
	"/slipway.v1.ImageService/CollectImages": Manage,
	"/slipway.v1.ImageService/SetImageQuota": Govern,
	"/slipway.v1.ImageService/GetProvenance": Read,

	"/slipway.v1.EventService/ListEvents":  Read,
	"/slipway.v1.EventService/WatchEvents": Read,

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      Read,
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": Read,
}
