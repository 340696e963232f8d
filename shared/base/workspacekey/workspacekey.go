// Package workspacekey has the constants of the workflow key workspace, for the packages below shared/runs/workspaces.
package workspacekey

// The values of the key. ci.Step.Workspace is empty for Fresh.
const (
	Fresh       = "fresh"
	Continue    = "continue"
	Incremental = "incremental"
)

// ContainerPath is where a container step sees a workspace that is not fresh.
const ContainerPath = "/workspace"

// CachePath is the path of the cache that has the files which differ from the checkout. No workflow can give a cache this path.
const CachePath = "."
