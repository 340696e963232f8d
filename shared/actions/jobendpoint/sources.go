package jobendpoint

// The routes for actions and for GITHUB_TOKEN. git also reaches a repository as /OWNER/NAME.
const (
	// ActionsPath answers with HeaderActionsHost. Below it, OWNER/REPO?ref=REF answers with an
	// action's files and HeaderCommit.
	ActionsPath       = "/_slipway/actions"
	HeaderActionsHost = "Actions-Host"
	HeaderCommit      = "Actions-Commit"

	// GitPath stands for the root of the git server that has the run's repository.
	GitPath = "/_slipway/git"
	// APIPath stands for the root of the forge's REST API.
	APIPath     = "/api/v3"
	GraphQLPath = "/api/graphql"
)

// Checkout is the answer at GitPath itself. It says how actions/checkout reaches the run's code.
type Checkout struct {
	// Roots are the spellings of the git server's root that GitPath replaces in the URLs of submodules.
	Roots []string
	// UploadRef is set for an uploaded work tree. It names the commit with its files, which is not the run's if an older client has uploaded them.
	UploadRef string
}
