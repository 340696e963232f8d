package spec

import (
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	codeSkippedEffect = "skipped_side_effect"
	codeStaleAudit    = "reused_audit"
)

var (
	// publishers change something outside the step.
	publishers = commandLines(`git push, docker push, docker --push, podman push, buildah push, crane push, crane copy, skopeo copy, oras push,
		cosign sign, npm publish, pnpm publish, yarn publish, lerna publish, changeset publish, twine upload, poetry publish, uv publish,
		cargo publish, gem push, dotnet nuget push, mvn deploy, mvnw deploy, gradle publish, gradlew publish, goreleaser release,
		semantic-release, gh release create, gh release upload, gh pr comment, kubectl apply, kubectl rollout restart, kubectl set,
		helm install, helm upgrade, helm push, terraform apply, tofu apply, pulumi up, cdk deploy, sam deploy, serverless deploy,
		ansible-playbook, fly deploy, flyctl deploy, netlify deploy, vercel deploy, wrangler deploy, firebase deploy, gcloud deploy,
		aws cloudformation deploy, aws ecs update-service, aws lambda update-function-code, codecov, codecovcli, coveralls, sonar-scanner,
		slipway deploy, slipway promote, slipway up`)
	// rehearsals are arguments with which a publisher changes nothing, or only a service of the step.
	rehearsals = words(`--dry-run --dryrun --snapshot --syntax-check --check --endpoint-url --help --version`)
	// publishingTasks are the names of scripts and make targets that publish.
	publishingTasks = words(`deploy publish push upload notify`)
	taskRunners     = words(`make just task npm pnpm yarn bun rake sh bash`)

	// auditors compare the files with a database that changes daily.
	auditors = commandLines(`npm audit, pnpm audit, yarn audit, cargo audit, bundle audit, bundler-audit, composer audit, pip-audit,
		govulncheck, osv-scanner, trivy, grype, snyk test`)
)

// lintReused reports what a step does not do, or does not get, because it reuses results.
func (p *parser) lintReused(i int, sc *script) {
	s := &p.w.Steps[i]
	m := p.steps[i].m
	if !s.SkipIfPassed {
		return
	}
	const hint = "set skip_if_passed: false on this step"
	for _, c := range sc.calls {
		effect := sideEffect(c, s)
		if effect != "" {
			p.warnAt(c.at, codeSkippedEffect, hint+", or move the command to a step of its own",
				"step %s runs %s, but %s skips the step when its inputs are unchanged, so that does not happen in every run",
				writtenID(s), short(effect), reuseKey(m))
			break
		}
	}
	for _, c := range sc.calls {
		auditor := c.match(auditors)
		if auditor != "" && !m.has("skip_if_passed") {
			p.warnAt(c.at, codeStaleAudit, hint+", or true to accept that",
				"step %s runs %s, but the workflow's skip_if_passed reuses its result, so it misses new advisories", writtenID(s), auditor)
			break
		}
	}
	p.withheldOutputs(i)
}

// sideEffect names what a call publishes with, or returns "".
func sideEffect(c call, s *ci.Step) string {
	if c.has(rehearsals...) {
		return ""
	}
	publisher := c.match(publishers)
	switch {
	case publisher != "":
		return publisher
	case isPublishingTask(c.name):
		return c.name
	case slices.Contains(taskRunners, c.name):
		at := slices.IndexFunc(c.args, isPublishingTask)
		if at >= 0 {
			return strings.Join(append([]string{c.name}, c.args[:at+1]...), " ")
		}
	case c.name == "curl" && sendsRequest(c, s), copiesToRemote(c):
		return c.name + " to send data"
	}
	return ""
}

// isPublishingTask accepts deploy, deploy:prod and ci/deploy-prod.sh, but not deploy-test.sh.
func isPublishingTask(name string) bool {
	parts := strings.FieldsFunc(programName(name), func(r rune) bool { return strings.ContainsRune("-_:.", r) })
	tests := slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(part, "test") || part == "check" || part == "lint" })
	return len(parts) > 0 && slices.Contains(publishingTasks, parts[0]) && !tests && !strings.HasPrefix(name, "-")
}

// sendsRequest reports whether a call of curl sends data to a server that is not a service of the step.
func sendsRequest(c call, s *ci.Step) bool {
	sends := c.has("-d", "--data", "--data-binary", "--data-raw", "--json", "-F", "--form", "-T", "--upload-file", "POST", "PUT", "-XPOST", "-XPUT")
	return sends && slices.ContainsFunc(c.args, func(arg string) bool {
		address, secure := strings.CutPrefix(arg, "https://")
		own := func(service ci.StepService) bool {
			return strings.HasPrefix(address, service.ID+":") || strings.HasPrefix(address, service.ID+"/")
		}
		remote := secure && !loopbackAddress.MatchString(address) && !slices.ContainsFunc(s.Services, own)
		return remote || (strings.HasPrefix(arg, expanded) && strings.Contains(arg, "WEBHOOK"))
	})
}

// copiesToRemote reports whether the destination of a copy is a bucket or another host.
func copiesToRemote(c call) bool {
	paths := slices.DeleteFunc(slices.Clone(c.args), func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if len(paths) < 2 {
		return false
	}
	if c.name == "scp" || c.name == "rsync" {
		return strings.Contains(paths[len(paths)-1], ":")
	}
	verb := slices.IndexFunc(paths, func(arg string) bool { return arg == "cp" || arg == "sync" || arg == "rsync" })
	storage := c.name == "aws" || c.name == "gsutil" || c.name == "gcloud"
	return storage && verb >= 0 && verb+2 < len(paths) && strings.Contains(paths[verb+2], "://")
}

// withheldOutputs refuses a script that reads an output of a step that it does not wait for. A step that reuses results never gets it.
func (p *parser) withheldOutputs(i int) {
	s := &p.w.Steps[i]
	if p.steps[i].siblings > 0 {
		return
	}
	named := map[string]bool{}
	for _, found := range outputVariable.FindAllStringSubmatch(s.Run, -1) {
		named[found[1]] = s.Env[found[1]] == ""
	}
	for j := 0; j < len(p.w.Steps) && len(named) > 0; j++ {
		other := &p.w.Steps[j]
		for _, output := range slices.Sorted(maps.Keys(other.Outputs)) {
			name := ci.OutputEnv(other.ID, output)
			if named[name] && j != i && !p.order.waitsFor(i, j) {
				p.errorf(firstKey(p.steps[i].m, "run"), codeValue, "add "+writtenID(other)+" to its needs",
					"step %s does not get $%s: with skip_if_passed, it gets only the outputs of the steps that it waits for", writtenID(s), name)
				return
			}
		}
	}
}
