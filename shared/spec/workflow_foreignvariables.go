package spec

import (
	"strings"
	"sync"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// foreignVariables has a remedy for each variable that only another system sets.
var foreignVariables = sync.OnceValue(func() map[string]string {
	all := map[string]string{}
	for hint, names := range variablesByRemedy {
		for _, name := range words(names) {
			all[name] = hint
		}
	}
	return all
})

var variablesByRemedy = map[string]string{
	"use $CI":          "BUILDKITE CIRCLECI GITLAB_CI GITHUB_ACTIONS CI_SERVER CI_SYSTEM_NAME",
	"use $SLIPWAY_SHA": "GITHUB_SHA BUILDKITE_COMMIT CIRCLE_SHA1 CI_COMMIT_SHA TRAVIS_COMMIT DRONE_COMMIT DRONE_COMMIT_SHA BITBUCKET_COMMIT",
	"use $SLIPWAY_REF": "GITHUB_REF CI_COMMIT_REF",
	"use $SLIPWAY_TAG": "BUILDKITE_TAG CIRCLE_TAG CI_COMMIT_TAG TRAVIS_TAG DRONE_TAG BITBUCKET_TAG",
	"use $SLIPWAY_BRANCH": `GITHUB_HEAD_REF BUILDKITE_BRANCH CIRCLE_BRANCH CI_COMMIT_BRANCH CI_COMMIT_SOURCE_BRANCH
		CI_MERGE_REQUEST_SOURCE_BRANCH_NAME TRAVIS_BRANCH DRONE_BRANCH DRONE_SOURCE_BRANCH BITBUCKET_BRANCH`,
	"use $SLIPWAY_BASE_BRANCH": "GITHUB_BASE_REF BUILDKITE_PULL_REQUEST_BASE_BRANCH CI_MERGE_REQUEST_TARGET_BRANCH_NAME CI_COMMIT_TARGET_BRANCH",
	"use $SLIPWAY_PR":          "BUILDKITE_PULL_REQUEST CIRCLE_PULL_REQUEST CIRCLE_PR_NUMBER CI_MERGE_REQUEST_IID CI_MERGE_REQUEST_ID CI_COMMIT_PULL_REQUEST",
	"use $SLIPWAY_EVENT":       "GITHUB_EVENT_NAME BUILDKITE_SOURCE CI_PIPELINE_SOURCE CI_PIPELINE_EVENT",
	"use $SLIPWAY_RUN_ID": `GITHUB_RUN_ID GITHUB_RUN_NUMBER BUILDKITE_BUILD_ID BUILDKITE_BUILD_NUMBER BUILDKITE_BUILD_URL CIRCLE_WORKFLOW_ID
		CIRCLE_PIPELINE_ID CIRCLE_BUILD_NUM CIRCLE_BUILD_URL CI_PIPELINE_ID CI_PIPELINE_IID CI_PIPELINE_NUMBER CI_PIPELINE_URL CI_JOB_URL
		TRAVIS_BUILD_NUMBER DRONE_BUILD_NUMBER BITBUCKET_BUILD_NUMBER`,
	"use $SLIPWAY_WORKFLOW":    "GITHUB_WORKFLOW BUILDKITE_PIPELINE_SLUG BUILDKITE_PIPELINE_NAME CI_WORKFLOW_NAME",
	"use $SLIPWAY_STEP":        "GITHUB_JOB BUILDKITE_STEP_KEY BUILDKITE_LABEL CIRCLE_JOB CI_JOB_NAME CI_JOB_NAME_SLUG CI_JOB_STAGE CI_STEP_NAME",
	"use $SLIPWAY_ATTEMPT_ID":  "BUILDKITE_JOB_ID CIRCLE_WORKFLOW_JOB_ID CI_JOB_ID",
	"use $SLIPWAY_WORKSPACE":   "GITHUB_WORKSPACE BUILDKITE_BUILD_CHECKOUT_PATH CIRCLE_WORKING_DIRECTORY CI_PROJECT_DIR CI_WORKSPACE",
	"use $SLIPWAY_REPO":        "BUILDKITE_REPO CIRCLE_REPOSITORY_URL CI_REPOSITORY_URL CI_PROJECT_URL CI_REPO_URL CI_REPO_CLONE_URL",
	"use $SLIPWAY_ENVIRONMENT": "CI_ENVIRONMENT_NAME CI_ENVIRONMENT_SLUG CI_PIPELINE_DEPLOY_TARGET",
	"use $SHARD_INDEX":         "BUILDKITE_PARALLEL_JOB CIRCLE_NODE_INDEX",
	"use $SHARD_COUNT":         "BUILDKITE_PARALLEL_JOB_COUNT CIRCLE_NODE_TOTAL CI_NODE_TOTAL",
	"use id_tokens":            "CIRCLE_OIDC_TOKEN CIRCLE_OIDC_TOKEN_V2 CI_JOB_JWT CI_JOB_JWT_V2",
	"use git log -1":           "BUILDKITE_MESSAGE BUILDKITE_BUILD_AUTHOR CI_COMMIT_MESSAGE CI_COMMIT_TITLE CI_COMMIT_AUTHOR CI_COMMIT_TIMESTAMP",

	"use $SLIPWAY_BRANCH or $SLIPWAY_TAG":      "GITHUB_REF_NAME CI_COMMIT_REF_NAME CI_COMMIT_REF_SLUG",
	"use $((SHARD_INDEX + 1))":                 "CI_NODE_INDEX",
	"use $((SLIPWAY_ATTEMPT - 1))":             "BUILDKITE_RETRY_COUNT",
	"use $SLIPWAY_EXIT_CODE in after":          "CI_JOB_STATUS BUILDKITE_COMMAND_EXIT_STATUS",
	"use $RUN_STATE in finally":                "CI_PIPELINE_STATUS",
	"set it to ${{ run.short_sha }} in env":    "CI_COMMIT_SHORT_SHA",
	"set it to ${{ run.previous_sha }} in env": "CI_COMMIT_BEFORE_SHA CI_PREV_COMMIT_SHA",
	"set it to ${{ run.actor }} in env":        "GITHUB_ACTOR BUILDKITE_BUILD_CREATOR CIRCLE_USERNAME GITLAB_USER_LOGIN GITLAB_USER_NAME",
	"set it from ${{ run.repo }} in env": `GITHUB_REPOSITORY CIRCLE_PROJECT_REPONAME CIRCLE_PROJECT_USERNAME CI_PROJECT_PATH CI_PROJECT_NAME
		CI_PROJECT_NAMESPACE CI_REPO CI_REPO_NAME CI_REPO_OWNER`,
	"set it in env": "BUILDKITE_PIPELINE_DEFAULT_BRANCH CI_DEFAULT_BRANCH CI_REPO_DEFAULT_BRANCH CI_SERVER_URL CI_API_V4_URL CI_PROJECT_ID CI_FORGE_URL",

	"use a build step, or $SLIPWAY_REGISTRY with docker: private": "CI_REGISTRY CI_REGISTRY_IMAGE CI_REGISTRY_USER CI_REGISTRY_PASSWORD",
	"use git merge-base HEAD origin/$SLIPWAY_BASE_BRANCH":         "CI_MERGE_REQUEST_DIFF_BASE_SHA",
	"store a token of the forge, and name it in secrets":          "CI_JOB_TOKEN",
	"export the variable in run or before, which share one shell": "BASH_ENV",
	"export the variable; later steps get values through outputs": "GITHUB_ENV",
	"export PATH in the script":                                   "GITHUB_PATH",
	"pipe the text into `slipway step annotate`":                  "GITHUB_STEP_SUMMARY",
	outputHint: "GITHUB_OUTPUT",
}

// foreignPlaceholder matches what CircleCI, Buildkite and GitLab replace before a script runs.
var foreignPlaceholder = lazyregexp.New(`<< *(?:parameters|pipeline|matrix)\.[\w.-]+ *>>|(?:^|[^$])(\{\{ *matrix[\w.]* *\}\})|\$\[\[ *inputs\.[\w-]+ *\]\]`)

func (p *parser) lintPlaceholders(n *yaml.Node) {
	// The pattern has no literal prefix, which makes it slow on long text.
	if !strings.Contains(n.Value, ">>") && !strings.Contains(n.Value, "}}") && !strings.Contains(n.Value, "$[[") {
		return
	}
	for _, at := range foreignPlaceholder.FindAllStringSubmatchIndex(n.Value, 1) {
		start := max(at[0], at[2])
		p.warnAt(position{node: n, offset: start}, codeForeign, "in a script, use $PARAM_NAME, $MATRIX_NAME, $WITH_NAME or a SLIPWAY_ variable",
			"nothing replaces %s, a placeholder of another CI system", short(n.Value[start:at[1]]))
	}
}
