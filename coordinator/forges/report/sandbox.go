package report

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sandboxResult is a sandbox with the addresses that a report links to.
type sandboxResult struct {
	*state.Sandbox
	URL string // of the service, if a deployment serves it
	Web string // of the web UI
	// Change is the Markdown about the pull request's change, which only its comment has.
	Change string
	// Failure is the Markdown with the excerpts of a failed verification, which only its comment has.
	Failure string
}

// sandbox returns the sandbox of a pull request. Its Sandbox is nil if there is nothing to report.
func (g *gatherer) sandbox(pullRequest int) sandboxResult {
	s := g.view.Sandbox(g.repo.ID, pullRequest)
	if s == nil || s.State == "" {
		return sandboxResult{}
	}
	res := sandboxResult{Sandbox: s, Web: g.cfg.Links.URL()}
	if svc := g.view.Service(s.Key); s.Live() && svc != nil && svc.Current != 0 {
		res.URL = g.view.URL(s.Key)
	}
	return res
}

// verificationFailure renders the failed tests and the log excerpts of a sandbox's verification, as for any other run.
func (g *gatherer) verificationFailure(ctx context.Context, s sandboxResult) (string, error) {
	if !s.Live() || s.State != state.SandboxFailed || s.VerifyRun == "" {
		return "", nil
	}
	g.logs = maxLogs
	results, err := g.results(ctx, []ci.Check{{Run: s.VerifyRun}})
	if err != nil || results[0].run == nil {
		return "", err
	}
	res := results[0]
	var b strings.Builder
	b.WriteString(res.findings.markdown)
	for _, step := range res.run.Steps {
		b.WriteString(res.Logs[step.ID].markdown(res, step.ID))
	}
	return b.String(), nil
}

func (s sandboxResult) page() string {
	if !s.Live() {
		return s.Web + "/runs/" + string(s.Build.Run)
	}
	return fmt.Sprintf("%s/services/%s/environments/%s?sandbox=%s", s.Web, url.PathEscape(s.Key.Service), url.PathEscape(s.Key.Environment), url.QueryEscape(s.Key.Sandbox))
}

// summary returns the result of the sandbox's commit, and one line of plain text.
func (s sandboxResult) summary() (forge.State, string) {
	reason, _, _ := strings.Cut(s.Message, "\n")
	switch {
	case s.State == state.SandboxFailed:
		return forge.StateFailure, "Failed: " + reason
	case s.State == state.SandboxReady && s.VerifyRun != "":
		return forge.StateSuccess, "Deployed and verified"
	case s.State == state.SandboxReady:
		return forge.StateSuccess, "Deployed"
	case s.Removed != "":
		return forge.StateCanceled, "Removed: " + s.Removed
	case s.State == state.SandboxVerifying:
		return forge.StateRunning, "Verifying"
	case reason != "":
		return forge.StatePending, "Waiting: " + reason
	}
	return forge.StateRunning, "Deploying"
}

// status returns the sandbox's status on a commit.
func (s sandboxResult) status(name, commit string) forge.Status {
	if s.Sandbox == nil || s.Build.Commit != commit {
		return forge.Status{Name: name, State: forge.StateCanceled, Description: "Superseded by a newer commit"}
	}
	result, text := s.summary()
	status := forge.Status{Name: name, State: result, Description: oneLine(text), URL: s.page(), ExternalID: string(s.Build.Run)}
	if result == forge.StateSuccess || result == forge.StateFailure {
		status.Summary = s.section(commit)
	}
	return status
}

// section renders the sandbox as Markdown, for a pull request at a commit.
func (s sandboxResult) section(commit string) string {
	if s.Sandbox == nil {
		return ""
	}
	if s.Removed != "" {
		return fmt.Sprintf("#### Sandbox\n\n%s\n\n", code("Removed: "+s.Removed))
	}
	var b strings.Builder
	result, text := s.summary()
	fmt.Fprintf(&b, "#### %s Sandbox\n\n%s", icons[result], code(text))
	if strings.HasPrefix(s.URL, "http") { // built from validated names only
		fmt.Fprintf(&b, " · <%s>", s.URL)
	}
	if s.VerifyRun != "" {
		fmt.Fprintf(&b, " · [verification run %s](<%s/runs/%[1]s>)", s.VerifyRun, s.Web)
	}
	fmt.Fprintf(&b, " · [details](<%s>)\n\n", s.page())
	if s.Build.Commit != commit {
		fmt.Fprintf(&b, "This result is for the earlier commit %s. The sandbox is updated when the release workflow passes.\n\n", s.Build.Commit)
	}
	if _, more, ok := strings.Cut(s.Message, "\n"); ok && s.State == state.SandboxFailed {
		b.WriteString(block(tail(more)) + "\n")
	}
	if !s.Live() {
		return b.String()
	}
	b.WriteString(s.Failure)
	if s.State == state.SandboxFailed && s.Release != "" && s.Build.Commit == commit {
		b.WriteString("Comment `/retry` to deploy and verify it again, without a rebuild. ")
	}
	if s.State == state.SandboxFailed && s.Deployment != 0 {
		fmt.Fprintf(&b, "Investigate with %s. ", code(fmt.Sprintf("slipway service logs %s --service %s --sandbox %s", s.Key.Environment, s.Key.Service, s.Key.Sandbox)))
	}
	fmt.Fprintf(&b, "The sandbox expires at %s.\n\n", s.ExpiresAt.UTC().Format("2006-01-02 15:04 UTC"))
	return b.String()
}
