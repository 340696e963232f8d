//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
)

const shopPolicy = `policy: shop
applies: { tier: production }
review:
  approvals: 1
  checks: [service, "status:slipway/shop (sandbox)"]
promote:
  from: [beta]
  approvals: { count: 1 }
`

// pullStory follows a pull request to the service storefront of the tenant shop, which calls
// the service billing of the tenant payments.
type pullStory struct {
	*narrator
	t          *testing.T
	admin      *fleet
	billing    *project
	storefront *queueProject
	// The commits' author and a colleague, both members of shop.
	developer, approver *person

	bases map[string]string // the base image of each tenant
	// invoices is the page of the release of billing that was pushed last.
	invoices string

	pull    proposal
	sandbox sandboxJSON
	merged  string // the merge commit
}

// TestE2EPullRequestStoryGitea is also `make demo-pr`.
//
//test:long
func TestE2EPullRequestStoryGitea(t *testing.T) {
	t.Parallel()
	runPullStory(t, "Gitea", func() forgetest.Host { return giteatest.Start(t, giteatest.Options{}) })
}

func TestE2EPullRequestStoryGitHub(t *testing.T) {
	t.Parallel()
	runPullStory(t, "the GitHub double", func() forgetest.Host { return githubtest.Start(t, githubtest.App) })
}

func runPullStory(t *testing.T, forgeName string, startForge func() forgetest.Host) {
	s := &pullStory{narrator: newNarrator(t), t: t, bases: map[string]string{}}
	s.scene("Start " + forgeName + " and a Slipway fleet")
	s.setUp(startForge())
	s.releaseBothServices()
	s.openPullRequest()
	s.reviewAndMerge()
	s.explainGates()
	s.approve()
	s.trace()
	s.rollBack()
	s.say("Stopping %s and the fleet.", forgeName)
}

func (s *pullStory) setUp(host forgetest.Host) {
	s.admin = startPageFleet(s.t)
	s.admin.addForge(host.Config())
	s.say("An administrator creates three environments, and a tenant with a linked repository for each of two teams.")
	s.run(s.admin, 0, "env create sandbox --tier development")
	s.run(s.admin, 0, "env create beta --tier development")
	s.run(s.admin, 0, "env create prod --tier production")
	s.billing = s.newTeam(host, "payments", "billing")
	s.storefront = &queueProject{project: s.newTeam(host, "shop", "storefront")}
	s.developer, s.approver = s.admin.signedIn("developer"), s.admin.signedIn("approver")
	for _, user := range []string{"developer", "approver"} {
		s.admin.must("member", "add", user, "--tenant", "shop")
	}
	s.storefront.f.pipe(shopPolicy, "policy", "apply", "-f", "-")
	s.quote("The policy of shop, which is stored on the server:", shopPolicy)
}

// newTeam creates a tenant and links a repository to it. The project's commands use a token of that tenant.
func (s *pullStory) newTeam(host forgetest.Host, tenant, repo string) *project {
	team := *s.admin
	p := &project{t: s.t, f: &team, host: host, repo: host.CreateRepo(s.t, repo)}
	p.url, p.work = host.Config().URL+"/"+p.repo, forgetest.NewClone(s.t, host.GitURL(p.repo, forgetest.Writer))
	s.run(s.admin, 0, "tenant create "+tenant+" --grant host_access")
	s.bases[tenant] = s.admin.pushBusybox(tenant)
	s.run(s.admin, 0, "repo link "+p.url+" --tenant "+tenant)
	team.token = strings.TrimSpace(s.admin.must("token", "create", "--user", tenant+"-cli", "--role", "admin", "--tenant", tenant, "--quiet").stdout)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			for _, command := range []string{"promotion ls", "runs ls", "sandbox ls", "pr ls --all", "repo deliveries"} {
				s.t.Log(team.do(strings.Fields(command)...))
			}
		}
	})
	return p
}

func (s *pullStory) releaseBothServices() {
	s.scene("Release both services")
	s.say("Each team pushes its service to main. Slipway builds each commit's Dockerfile, and each page names\n" +
		"the commit of its image. storefront prints a greeting and the answer of its peer billing.")
	billing := s.pushBilling("Add billing", "invoices v1", "finish-tests")
	s.admin.touch("finish-tests")
	s.billing.awaitPromotion("beta", billing, "succeeded")
	s.say("billing passed its verification workflow in beta.")

	files := storefrontFiles(s.bases["shop"], "Hello")
	s.storefront.start = s.storefront.commitTo("main", "Add storefront", files)
	s.quote("storefront's .slipway/service.yaml:", files[".slipway/service.yaml"])
	s.quote("Its Dockerfile:", files["Dockerfile"])
	s.billing.awaitPromotion("prod", billing, "succeeded")
	first := s.storefront.awaitPromotion("prod", s.storefront.start, "waiting")
	s.approver.slipway(0, "succeeded", "promotion", "approve", first.ID, "--wait", "--tenant", "shop")
	s.say("storefront passed beta too, and its first release was approved. Both services are in production.")
	s.run(s.admin, 0, "service ls")
	s.serves(s.storefront.project, "prod", builtAt("Hello", s.storefront.start)+"; "+s.invoices)
}

// pushBilling commits a release of billing whose verification runs until the file finish is touched.
func (s *pullStory) pushBilling(message, page, finish string) string {
	commit := s.billing.commitTo("main", message, billingFiles(s.bases["payments"], page, s.admin.DataDir+"/agent/"+finish))
	s.invoices = builtAt(page, commit)
	return commit
}

func (s *pullStory) openPullRequest() {
	s.scene("Open a pull request, which gets a sandbox")
	verifiedInvoices := s.invoices
	trial := s.pushBilling("Try new invoices", "invoices v2", "finish-long-tests")
	s.billing.awaitPromotion("beta", trial, "verifying")
	s.say("The payments team is trying a new release in beta. Its verification has not finished.")
	s.serves(s.billing, "beta", s.invoices)

	p := s.storefront
	s.pull.head = p.commitTo("greeting", "Welcome returning customers", storefrontFiles(s.bases["shop"], "Welcome back"))
	s.pull.number = p.host.OpenPullRequest(s.t, p.repo, forgetest.Writer, p.repo, "greeting", "Welcome returning customers")
	s.say("A developer opens %s, which changes the greeting. Slipway builds it and deploys only storefront.", s.pullName())
	if s.sandbox = p.awaitSandbox(s.pull.head); s.sandbox.State != "ready" {
		s.t.Fatalf("%+v", s.sandbox)
	}
	s.run(p.f, 0, "logs "+s.sandbox.Run+"/image", "COPY index.cgi")
	s.run(p.f, 0, "sandbox ls", s.sandbox.Name)
	s.say("The sandbox serves the pull request's commit, %s. It reaches billing's last verified release,\nnot the one on trial.",
		s.pull.head[:12])
	page := builtAt("Welcome back", s.pull.head) + "; " + verifiedInvoices
	s.fetch(s.sandbox.URL, page)

	verified := p.awaitPromotion("sandbox", s.pull.head, "succeeded")
	s.quote("It was verified from inside the sandbox's network by .slipway/smoke.yaml:", storefrontSmoke)
	s.run(p.f, 0, "logs "+verified.VerifyRun+"/probe", "in sandbox "+s.sandbox.Name+": "+page)
	p.awaitStatus(s.pull.head, "shop (sandbox)", "success")
	s.quote("Slipway's comment on the pull request:", p.awaitComment(s.pull.number, "Deployed and verified", s.sandbox.URL).Body)

	s.admin.touch("finish-long-tests")
	s.billing.awaitPromotion("prod", trial, "succeeded")
	s.say("billing's new release now passes its verification and goes to production, without waiting for shop.")
}

func (s *pullStory) reviewAndMerge() {
	s.scene("Review and merge")
	p := s.storefront
	p.await(s.pull, "0 of 1 approving reviews", "check service passed")
	p.awaitStatus(s.pull.head, "policy", "pending")
	s.say("The status slipway/policy is pending, because the pull request has no approving review.")

	p.work.Git("checkout", "--quiet", "--detach", p.start)
	base := p.commitTo("main", "Add a README", map[string]string{"README.md": "# storefront\n"})
	p.host.Review(s.t, p.repo, s.pull.number, forgetest.Owner, s.pull.head, true)
	p.awaitStatus(s.pull.head, "policy", "success")
	s.say("The repository's owner approves it, and the status passes.")
	p.await(s.pull, "ready; comment /merge")
	s.run(p.f, 0, "pr show "+s.pullName())
	s.say("The developer comments /merge. main has moved in the meantime, so the queue tests the change\ntogether with the new main before it merges.")
	p.host.AddComment(s.t, p.repo, s.pull.number, forgetest.Writer, "/merge")
	s.merged = p.await(s.pull, "Merged as").MergeCommit
	p.work.Git("fetch", "--quiet", "origin", "main", "refs/slipway/queue/main:refs/tested")
	want := base + " " + s.pull.head + " " + p.work.Git("rev-parse", "refs/tested^{tree}")
	if got := p.work.Git("log", "-1", "--format=%P %T", s.merged); got != want {
		s.t.Fatalf("the merge commit's parents and tree are %s, want the base, the head and the tested tree: %s", got, want)
	}
	s.quote("$ git log --graph --oneline main", p.work.Git("log", "--graph", "--oneline", s.merged))
}

func (s *pullStory) explainGates() {
	s.scene("Deploy to beta, and ask why production waits")
	p := s.storefront
	beta := p.awaitPromotion("beta", s.merged, "succeeded")
	s.say("The merge commit %s was built as release %s, which is deployed and verified in beta.", s.merged[:12], beta.Release)
	s.serves(p.project, "beta", builtAt("Welcome back", s.merged)+"; "+s.invoices)
	waiting := p.awaitPromotion("prod", s.merged, "waiting")
	s.serves(p.project, "prod", builtAt("Hello", p.start)+"; "+s.invoices)
	printed := s.run(p.f, 1, "promote prod --plan", "0 of 1 approvals", "Welcome returning customers")

	var plan struct {
		Release, Promotion string
		Verdict            struct {
			Conditions []struct {
				Met                 bool
				Why, Remedy, Source string
			}
		}
		Changes struct{ Commits []struct{ SHA string } }
	}
	p.f.do("promote", "prod", "--plan", "-o", "json").decode(s.t, &plan)
	if plan.Release != beta.Release || plan.Promotion != waiting.ID || len(plan.Verdict.Conditions) == 0 || len(plan.Changes.Commits) != 3 {
		s.t.Fatalf("want a plan for %s with gates and 3 commits: %+v", beta.Release, plan)
	}
	want := []string{"storefront " + plan.Release + " to prod are **closed**", plan.Promotion}
	for _, c := range plan.Verdict.Conditions {
		result := "**unmet**"
		if c.Met {
			result = "met"
		}
		s.contains(printed, c.Why, c.Remedy)
		want = append(want, fmt.Sprintf("| %s | %s | %s | %s |", result, links.Code(c.Why), links.Code(c.Remedy), links.Code(c.Source)))
	}
	for _, c := range plan.Changes.Commits {
		want = append(want, "- "+c.SHA[:12])
	}
	p.host.AddComment(s.t, p.repo, s.pull.number, forgetest.Writer, "/why prod")
	var reply string
	poll(s.t, "Slipway replies to /why prod", func() bool {
		for _, c := range p.host.Comments(s.t, p.repo, s.pull.number) {
			if at := strings.Index(c.Body, "The gates for"); at >= 0 {
				reply = c.Body[at:]
			}
		}
		return reply != ""
	})
	s.quote("The comment /why prod on the pull request gets the same answer:", reply)
	s.contains(reply, want...)
}

func (s *pullStory) approve() {
	s.scene("Approve the release for production")
	p := s.storefront.project
	id := p.awaitPromotion("prod", s.merged, "waiting").ID
	s.say("The author cannot approve the change. Another signed-in user can.")
	command := "promotion approve " + id + " --wait --tenant shop"
	s.quote("developer$ slipway "+command, s.developer.slipway(exitRefused, "author", strings.Fields(command)...))
	s.quote("approver$ slipway "+command, s.approver.slipway(0, "succeeded", strings.Fields(command)...))
	s.serves(p, "prod", builtAt("Welcome back", s.merged)+"; "+s.invoices)
	beta, prod := p.awaitPromotion("beta", s.merged, "succeeded"), p.awaitPromotion("prod", s.merged, "succeeded")
	if prod.Release != beta.Release || prod.BuildRun != beta.BuildRun || prod.VerifyRun == "" {
		s.t.Fatalf("production must run and verify beta's build:\nbeta %+v\nprod %+v", beta, prod)
	}

	p.f.eventually("the sandbox is gone", func() bool { return p.f.must("sandbox", "ls", "-o", "name").stdout == "" })
	p.f.eventually("the sandbox's URL no longer serves", func() bool { return strings.HasPrefix(servedAt(s.t, s.sandbox.URL), "slipway:") })
	s.say("The merge also removed the sandbox.")
	s.run(p.f, 0, "sandbox ls")
}

func (s *pullStory) trace() {
	s.scene("Trace the commit")
	f := s.storefront.f
	s.run(f, 0, "trace "+s.merged[:12], "approved by approver")
	var trace struct {
		Events []struct{ Kind, Action string }
	}
	f.must("trace", s.merged, "-o", "json").decode(s.t, &trace)
	order := []string{"run", "sandbox", "merge.request", "merge.test", "pull_request.merge", "deployment", "approval", "deployment"}
	for _, e := range trace.Events {
		if len(order) > 0 && (e.Kind == order[0] || e.Action == order[0]) {
			order = order[1:]
		}
	}
	if len(order) > 0 {
		s.t.Errorf("the trace does not continue with %q: %+v", order, trace.Events)
	}
	if r := s.billing.f.do("trace", s.merged); r.code != exitNotFound {
		s.t.Errorf("another tenant must not see the commit: %v", r)
	}
}

func (s *pullStory) rollBack() {
	s.scene("See where the change runs, and roll it back")
	p := s.storefront.project
	const beta, prod = "| `storefront` | `beta` | ", "| `storefront` | `prod` | "
	p.awaitStatus(s.merged, "shop (storefront in prod)", "success")
	p.awaitSummary(s.pull.number, beta+"✅ [Running]", prod+"✅ [Running]")
	s.run(p.f, 0, "rollback prod --yes")
	s.say("The policy asks for an approval of the rollback too.")
	id := strings.TrimSpace(p.f.must("promotion", "ls", "--needs-approval", "-o", "name").stdout)
	s.approver.slipway(0, "succeeded", "promotion", "approve", id, "--wait", "--tenant", "shop")
	p.awaitStatus(s.merged, "shop (storefront in prod)", "failure")
	p.awaitStatus(s.merged, "shop (storefront in beta)", "success")
	s.quote("Slipway's comment on the merged pull request:", p.awaitSummary(s.pull.number, beta+"✅ [Running]", prod+"❌", "was rolled back"))
	s.run(p.f, 0, "events --service storefront --environment prod", "promotion.needs_approval", "hold.started", "rollback.succeeded")
	if seen := s.billing.f.must("events", "--service", "storefront", "-o", "name").stdout; seen != "" {
		s.t.Errorf("another tenant sees the events %s", seen)
	}
}

// awaitSummary waits until one of a pull request's comments has all the texts.
func (p *project) awaitSummary(number int, texts ...string) (body string) {
	p.t.Helper()
	poll(p.t, fmt.Sprintf("a comment on #%d has %q", number, texts), func() bool {
		for _, c := range p.host.Comments(p.t, p.repo, number) {
			body = c.Body
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
				return true
			}
		}
		return false
	})
	return body
}

func (s *pullStory) pullName() string { return s.storefront.repo + "#" + strconv.Itoa(s.pull.number) }

// run shows a command with its output, which must have an exit code and the texts.
func (s *pullStory) run(f *fleet, code int, command string, texts ...string) string {
	s.t.Helper()
	r := f.do(strings.Fields(command)...)
	s.quote("$ slipway "+command, r.stdout+r.stderr)
	if r.code != code {
		s.t.Fatalf("want exit code %d: %v", code, r)
	}
	s.contains(r.stdout+r.stderr, texts...)
	return r.stdout
}

func (s *pullStory) contains(text string, parts ...string) {
	s.t.Helper()
	if i := slices.IndexFunc(parts, func(part string) bool { return !strings.Contains(text, part) }); i >= 0 {
		s.t.Fatalf("want %q in:\n%s", parts[i], text)
	}
}

// serves shows the page of a project's service in an environment.
func (s *pullStory) serves(p *project, environment, want string) {
	s.t.Helper()
	var service struct{ URL string }
	p.f.must("service", "show", environment, "-o", "json").decode(s.t, &service)
	s.fetch(service.URL, want)
}

func (s *pullStory) fetch(url, want string) {
	s.t.Helper()
	got := servedAt(s.t, url)
	if s.quote("$ curl "+url, got); got != want {
		s.t.Fatalf("%s serves %q, want %q", url, got, want)
	}
}
