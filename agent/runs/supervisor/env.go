package supervisor

import (
	"cmp"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/composeimages"
	"github.com/slipway-ci/slipway/agent/runs/noproxy"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
	"github.com/slipway-ci/slipway/shared/wire"
)

// envInput holds the inputs of a step's environment.
type envInput struct {
	*wire.Assignment
	StepEnv   map[string]string // the agent's step_env
	URL       string            // of the step API
	Token     string
	ReportDir string
	Workspace Workspace
	SeenAt    string  // the workspace's path for the step, if that is not its Dir
	S3        S3Grant // without an endpoint: no credentials
	Docker    string  // DOCKER_HOST; empty: not set
	// SecretPaths are the variables that hold paths of secret files.
	SecretPaths map[string]string
}

// environment returns a step's sorted environment, and the reserved variables that the workflow tried to
// override. The layers, from lowest to highest precedence, are the agent's step_env, defaultEnv, parameters
// and outputs, the workflow and step, the paths of secret files, and fixedEnv.
func environment(in envInput) (env, refused []string) {
	all := map[string]string{}
	put := func(vars map[string]string) {
		for k, v := range vars {
			all[k] = v
		}
	}
	put(in.StepEnv)
	put(defaultEnv(in))
	for name, value := range in.Params {
		all[ci.ParamEnv(name)] = value
	}
	put(in.Outputs)
	put(in.Step.Env)
	put(in.SecretPaths)
	fixed := fixedEnv(in)
	for k, want := range fixed {
		if value, set := in.Step.Env[k]; set && value != want {
			refused = append(refused, k)
		}
	}
	put(fixed)
	if in.Step.Actions != nil {
		all = jobVariables(in, all)
	}
	if in.Step.ForgeRunner != nil {
		all = forgeRunnerVariables(in)
	}
	for _, name := range in.Step.Withheld {
		delete(all, name)
	}
	noProxy(all, in.S3.Endpoint, peerNames(&in.Step)...)
	for k, v := range all {
		env = append(env, k+"="+v)
	}
	slices.Sort(env)
	slices.Sort(refused)
	return env, refused
}

// defaultEnv returns the built-in variables that a workflow may override.
func defaultEnv(in envInput) map[string]string {
	env := map[string]string{
		"CI": "true", "SLIPWAY": "true",
		"SHARD_INDEX": "0", "SHARD_COUNT": "1",
		"SLIPWAY_ENVIRONMENT": "", // the coordinator sends the run's, never the workflow's own value
	}
	if in.RunState != "" {
		env["RUN_STATE"] = string(in.RunState)
	}
	if in.Step.Docker.Reaches() || in.Step.Docker == ci.DockerPrivate {
		env["COMPOSE_PROJECT_NAME"] = composeimages.Project(in.Step.ID, in.Workspace.Dir)
	}
	if in.Step.Docker == ci.DockerPrivate || in.Step.Actions != nil {
		env["TESTCONTAINERS_HOST_OVERRIDE"] = "localhost" // in a container, it would try the bridge's gateway
	}
	hasJUnit := slices.ContainsFunc(in.Step.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == ci.ReportJUnit })
	if hasJUnit && in.Step.Env["SHARD_COUNT"] != "" {
		env["JEST_JUNIT_ADD_FILE_ATTRIBUTE"] = "true" // by default its reports name no file, so a share could be neither timed nor confirmed
	}
	if in.Workspace.Mirror != "" || executorOf(&in.Step) == ci.ExecutorDocker {
		// The mirror and the workspace may be owned by a user other than the one who runs git.
		env["GIT_CONFIG_COUNT"] = "1"
		env["GIT_CONFIG_KEY_0"] = "safe.directory"
		env["GIT_CONFIG_VALUE_0"] = "*"
	}
	if in.S3.Endpoint != "" {
		env["AWS_ACCESS_KEY_ID"] = in.S3.AccessKey
		env["AWS_SECRET_ACCESS_KEY"] = in.S3.SecretKey
		env["AWS_REGION"] = in.S3.Region
		env["AWS_DEFAULT_REGION"] = in.S3.Region
		env["AWS_ENDPOINT_URL_S3"] = in.S3.Endpoint // S3 only: other AWS services keep their endpoints
	}
	return env
}

// awsIdentityVar returns the variable that gives a step its own AWS identity, or "". Such a step must not get
// the default AWS variables, which would redirect its requests or mix two sets of keys.
func awsIdentityVar(s *ci.Step) string {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_PROFILE", "AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"} {
		_, set := s.Env[name]
		if set || slices.ContainsFunc(s.Secrets, func(r ci.SecretRef) bool { return r.Env == name }) ||
			slices.ContainsFunc(s.IDTokens, func(t ci.IDToken) bool { return t.Env == name }) {
			return name
		}
	}
	return ""
}

// fixedEnv returns the variables that identify and locate the step. They cannot be overridden.
func fixedEnv(in envInput) map[string]string {
	env := map[string]string{
		"LOG_PATH":           in.LogPath,
		"SLIPWAY_TENANT":     string(in.Tenant),
		"SLIPWAY_WORKFLOW":   in.Workflow,
		"SLIPWAY_RUN_ID":     string(in.Run),
		"SLIPWAY_STEP":       in.Step.ID,
		"SLIPWAY_ATTEMPT":    strconv.Itoa(in.Number),
		"SLIPWAY_ATTEMPT_ID": string(in.Attempt),
		"SLIPWAY_FENCE":      strconv.FormatUint(in.Fence, 10),
		"SLIPWAY_REPORT_DIR": in.ReportDir,
		stepupload.ToolsEnv:  filepath.Join(in.ReportDir, toolsName),
		"SLIPWAY_WORKSPACE":  cmp.Or(in.SeenAt, in.Workspace.Dir),
		"SLIPWAY_REPO":       in.Source.Repo,
		"SLIPWAY_SHA":        in.Source.SHA,
		"SLIPWAY_REF":        in.Source.Ref,
		"SLIPWAY_BRANCH":     in.Source.Branch,
		"SLIPWAY_TAG":        in.Source.Tag,
		"SLIPWAY_PR":         ci.PullNumber(in.Source.Ref),
	}
	if ci.IsMergeTestRef(in.Source.Ref) {
		env["SLIPWAY_PR"] = in.Step.Env["SLIPWAY_PR"] // set by the coordinator, over the workflow's value
	}
	if in.Step.Workspace != "" && executorOf(&in.Step) == ci.ExecutorProcess { // an alias is a symbolic link
		env["PWD"] = filepath.Join(env["SLIPWAY_WORKSPACE"], in.Step.Workdir)
	}
	if in.Docker != "" {
		env["DOCKER_HOST"] = in.Docker
	}
	if in.URL != "" {
		env["SLIPWAY_URL"] = in.URL
		env["SLIPWAY_TOKEN"] = in.Token
	}
	return env
}

// noProxy exempts the agent's host and the peers from a configured proxy, which would resolve those addresses
// on its own host.
func noProxy(env map[string]string, endpoint string, peers ...string) {
	host := ""
	if u, err := url.Parse(endpoint); err == nil {
		host = u.Hostname()
	}
	hosts := append([]string{host, "host.docker.internal", "localhost", "127.0.0.1"}, peers...)
	maps.Copy(env, noproxy.Exempt(func(name string) string { return env[name] }, hosts...))
}

// joinNames formats variable names for a log line.
func joinNames(vars []string) string { return strings.Join(vars, ", ") }
