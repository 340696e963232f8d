package complete

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	roles  = words(string(ci.RoleViewer), string(ci.RoleMember), string(ci.RoleAdmin))
	grants = words(ci.GrantDockerRaw, ci.GrantHostAccess)
	tiers  = words(string(service.TierDevelopment), string(service.TierStaging), string(service.TierProduction))

	runStates = words(string(ci.RunQueued), string(ci.RunRunning), string(ci.RunBlocked), string(ci.RunCanceling), string(ci.RunPassed),
		string(ci.RunFailed), string(ci.RunCanceled), string(ci.RunTimedOut), string(ci.RunExpired))
)

// anywhere has the sources of placeholders, and of flags whose placeholder does not say what they take.
var anywhere = map[string]source{
	"RUN": runs, "RUN/STEP": runsThenSteps, "RUN/STEP#NUMBER": runsOrSteps, "STEP": steps, "WORKFLOW": workflows, "BRANCH": branches,
	"SHA": commits, "COMMIT": commits, "PREFIX": commits, "REPO": repos, "URL|OWNER/NAME|ID": repos, "REPO#NUMBER": pullRequests,
	"ENV": environments, "ENVIRONMENT": environments, "SERVICE": services, "RELEASE": releases, "SANDBOX": sandboxes, "JOB": jobs,
	"PROMOTION|ENV": all(promotions, environments), "ENV/SERVICE/NAME": volumes,
	"TENANT": tenants, "USER": users, "AGENT": agents, "POOL": pools, "NODE": coordinators, "FORGE": forges,
	"ROLE": roles, "GRANT": grants, "TIER": tiers, "FILE": files, "TEST": files, "DIR": directories, "TOOLS": words(ci.CacheTools()...),

	"--context": contexts, "--service": services, "--environment": environments, "--sandbox": sandboxes, "--repo": repos,
	"--instance": instances, "--process": processes, "--ref": branches, "--path": directories, "--known-hosts": files,
	"--output": words("table", "json", "yaml", "jsonl", "name"), "--log-format": words("text", "json"),
	"--log-level": words("debug", "info", "warn", "error"),
	"--secrets":   words("current", "previous"), "--existing-users": words("same", "different"),

	// Values that the user invents.
	"ADDRESS": free, "ADDRESSES": free, "ARN": free, "BUCKET": free, "CODES": free, "CURSOR": free, "DOMAIN": free, "DURATION": free, "HOST:PORT": free,
	"ID": free, "INDEX": free, "JOBS": free, "KEY": free, "KEY=VALUE": free, "LOCAL:PORT": free, "N": free, "NAME": free, "NAME=VALUE": free,
	"NOTE": free, "NUMBER": free, "PROVIDER:GROUP": free, "QUEUE": free, "REASON": free, "REPLICAS": free, "REVISION": free,
	"SCOPE": free, "SIZE": free, "STEPS": free, "TEAM": free, "TEXT": free, "TIME": free, "TOKEN": free, "URL": free,
	"REGION": free, "TENANT[/SERVICE]=ARN": free, "COMMAND": free, "PATTERN": free, "PERIOD": free, "DAY": free,
	"VERSION": free, "WORD": free, "ZONE": free, "GROUP": free, "string": free, "stringArray": free, "strings": free,
}

// below has the sources that apply to one command, or to all commands below a noun.
var below = map[string]source{
	"actions LABELS":       free,
	"actions --base":       free,
	"agent gc --kind":      words("leftover", "dangling", "build-cache", "image", "cache", "mirror", "engine", "workspace", "log"),
	"agent token TOKEN":    joinTokens,
	"annotations RUN/STEP": runsOrSteps,
	"artifact RUN/STEP":    runsOrSteps,
	"artifact get PATH":    artifacts,
	"artifact get --to":    files,
	"audit ls --action":    auditActions,
	"cache --trust":        words(ci.TrustProtected.String(), ci.TrustMember.String(), ci.TrustUntrusted.String()),
	"cache ls PREFIX":      free,
	"certificate NAME":     certificates,
	"cluster token TOKEN":  joinTokens,
	"context add NAME":     free,
	"context NAME":         contexts,
	"credential rm NAME":   secrets,
	"deploy --image":       images,
	"dev --reclaim":        words("pulled", "used", "all"),
	"docs WORDS":           pages,
	"env create ENV":       free,
	"events --kind":        words("run", "run.finished", "step", "step.finished", "attempt", "agent", "tenant", "token", "member"),
	"image ls NAME":        imageNames,
	"lint --format":        words("text", "json", "github"),
	"logs --service":       free,
	"open TARGET":          all(environments, services, runsOrSteps),
	"policy NAME":          policies,
	"pool create POOL":     free,
	"provider NAME":        providers,
	"provider set --kind":  words("oidc", "github"),
	"repo link --forge":    forges,
	"repo link URL":        directories,
	"resource type NAME":   resourceTypes,
	"rollback --to":        deployments,
	"run WORKFLOW":         workflowFiles,
	"runs ls --state":      runStates,
	"runs open RUN/STEP":   runsOrSteps,
	"secret NAME":          secrets,
	"service diff --from":  deployments,
	"service diff --to":    deployments,
	"service move --to":    agents,
	"service RESOURCE":     free,
	"tenant create TENANT": free,
	"tenant domain DOMAIN": domains,
	"tests --result":       words("passed", "failed", "skipped", "flaky"),
	"tests RUN/STEP":       runsOrSteps,
	"token TOKEN":          tokens,
	"try --base":           branches,
	"try --secret":         secrets,
	"try WORKFLOW/JOB":     workflowFiles,
	"usage --by":           words("tenant", "workflow", "step", "agent"),
	"user token revoke ID": personalTokens,
	"var NAME":             variables,
	"var set VALUE":        free,
	"volume --agent":       agents,
	"volume --backup":      backups,
	"volume --using":       words("backup", "current"),
	"volume ID":            backups,

	"image assign NAME:TAG":                images,
	"image mirror REGISTRY":                mirroredRegistries,
	"affected BASE":                        branches,
	"ownership release ENV/SERVICE":        free,
	"ownership release --kind":             words("secret", "volume", "host"),
	"image rm NAME:TAG|NAME@DIGEST":        images,
	"resource ENV/SERVICE/NAME":            resources,
	"resource type publish --allow-tenant": tenants,
	"tenant domain reserve DOMAIN":         free,
}
