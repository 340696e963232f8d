package ci

// The values of the workflow key workspace. Step.Workspace is empty for WorkspaceFresh.
const (
	WorkspaceFresh       = "fresh"
	WorkspaceContinue    = "continue"
	WorkspaceIncremental = "incremental"
)

// WorkspaceContainerPath is where a container step sees a workspace that is not fresh.
const WorkspaceContainerPath = "/workspace"

// WorkspaceCachePath is the path of the cache that has the files which differ from the checkout. No workflow can give a cache this path.
const WorkspaceCachePath = "."
