// Package promotionview prints promotions and follows their progress.
package promotionview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/verdictview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Client returns a client of PromotionService.
func Client(env *cli.Env) (slipwayv1connect.PromotionServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewPromotionServiceClient)
}

// Refusal gives an error from closed gates the exit code of a failure.
func Refusal(err error) error {
	if known, ok := errors.AsType[*ci.Error](err); ok && known.Field == "gates" {
		return &cli.ExitError{Code: cli.ExitFailed, Err: err}
	}
	return err
}

// Title names a promotion in a sentence.
func Title(p *pb.Promotion) string {
	return fmt.Sprintf("promotion %s of %s %s to %s", p.GetId(), p.GetService(), serviceview.WithRef(p.GetRelease(), p.GetRef()), serviceview.Place(p))
}

// State returns a promotion's state and the first line of its message.
func State(p *pb.Promotion) string {
	message, _, _ := strings.Cut(p.GetMessage(), "\n")
	return strings.TrimSuffix(strings.ReplaceAll(p.GetState(), "_", " ")+": "+render.OneLine(message), ": ")
}

// Gates prints the conditions of a promotion and what it changes.
func Gates(env *cli.Env, w io.Writer, verdict *pb.Verdict, changes *pb.ShippedChanges) error {
	fmt.Fprintln(w, "Gates:")
	if err := verdictview.Print(w, env.Style(w), verdict); err != nil {
		return err
	}
	Changes(env, w, changes)
	return nil
}

// Changes prints the settings that a promotion changes, in full, and the commits that it adds and removes.
func Changes(env *cli.Env, w io.Writer, changes *pb.ShippedChanges) {
	since := " (first deployment)"
	if from := changes.GetFromRelease(); from != "" {
		since = " since " + from
	}
	if len(changes.GetSettings()) > 0 {
		fmt.Fprintf(w, "Settings%s:\n", since)
	}
	for _, c := range changes.GetSettings() {
		if c.From != nil {
			fmt.Fprintf(w, "  - %s\n", render.OneLine(c.GetKey()+": "+c.GetFrom()))
		}
		if c.To != nil {
			fmt.Fprintf(w, "  + %s\n", render.OneLine(c.GetKey()+": "+c.GetTo()))
		}
	}
	fmt.Fprintf(w, "Commits%s:\n", since)
	commits(env, w, changes.GetCommits(), changes.GetMore())
	switch {
	case changes.GetUnknown() != "":
		fmt.Fprintln(w, "  unknown:", render.OneLine(changes.GetUnknown()))
	case len(changes.GetCommits()) == 0 && !changes.GetMore():
		fmt.Fprintln(w, "  none")
	}
	if len(changes.GetRemoved()) > 0 || changes.GetMoreRemoved() {
		fmt.Fprintln(w, "Commits that are removed:")
		commits(env, w, changes.GetRemoved(), changes.GetMoreRemoved())
	}
}

func commits(env *cli.Env, w io.Writer, list []*pb.ShippedCommit, more bool) {
	listed := map[int32]bool{}
	for _, c := range list {
		title, author := c.GetSubject(), c.GetAuthor()
		if pull := c.GetPullRequest(); pull != nil {
			if listed[pull.GetNumber()] {
				continue
			}
			listed[pull.GetNumber()] = true
			title, author = fmt.Sprintf("#%d %s", pull.GetNumber(), cmp.Or(pull.GetTitle(), title)), cmp.Or(pull.GetAuthor(), author)
		}
		author = env.Style(w).Dim("(" + render.OneLine(author) + ")")
		fmt.Fprintf(w, "  %s  %s %s\n", serviceview.Short(c.GetSha()), render.OneLine(title), author)
	}
	if more {
		fmt.Fprintln(w, "  and earlier commits")
	}
}

// Summary prints a promotion's state in one line, and what a waiting one needs.
func Summary(env *cli.Env, w io.Writer, p *pb.Promotion) error {
	if p.GetState() != "waiting" {
		_, err := fmt.Fprintf(w, "%s: %s\n", Title(p), State(p))
		return err
	}
	fmt.Fprintf(w, "%s waits for its gates\n", Title(p))
	err := Gates(env, w, p.GetVerdict(), p.GetChanges())
	if p.GetNeedsApproval() {
		fmt.Fprintf(w, "Approve it with `slipway promotion approve %s`.\n", p.GetId())
	}
	return err
}

// Follow shows a promotion's progress until it ends, and returns its final state.
func Follow(ctx context.Context, env *cli.Env, p *pb.Promotion) (*pb.Promotion, error) {
	promotions, err := Client(env)
	if err != nil {
		return nil, err
	}
	if p.GetState() == "waiting" && !env.Quiet {
		if err := Summary(env, env.Err, p); err != nil {
			return nil, err
		}
	}
	ctx, progress := serviceview.NewProgress(ctx, env)
	req, followed := &pb.GetPromotionRequest{Id: p.GetId(), WaitSeconds: serviceview.PollSeconds}, int32(0)
	for err == nil && !p.GetDone() {
		if p.GetState() != "deploying" {
			progress.Print(State(p))
		}
		if number := cmp.Or(p.GetRollbackDeployment(), p.GetDeployment()); number != followed {
			followed, err = number, followRollout(ctx, env, progress, p, number)
		}
		var res *pb.GetPromotionResponse
		if err == nil {
			res, err = promotions.GetPromotion(ctx, req)
		}
		p, req.Version = cmp.Or(res.GetPromotion(), p), res.GetVersion()
	}
	if err != nil && ctx.Err() != nil && !env.Quiet {
		fmt.Fprintf(env.Err, "the promotion continues; stop it with `slipway promotion cancel %s`\n", p.GetId())
	}
	return p, err
}

func followRollout(ctx context.Context, env *cli.Env, progress *serviceview.Progress, p *pb.Promotion, number int32) error {
	hosting, err := serviceview.Hosting(env)
	req := deploymentRequest(p, number)
	for req.WaitSeconds = serviceview.PollSeconds; err == nil; {
		var res *pb.GetDeploymentResponse
		if res, err = hosting.GetDeployment(ctx, req); err != nil || res.GetDeployment().GetDone() {
			break
		}
		progress.Print(serviceview.Stage(res.GetDeployment()))
		req.Version = res.GetVersion()
	}
	if ci.KindOf(err) == ci.NotFound { // the service was removed, which the promotion then says
		return nil
	}
	return err
}

func deploymentRequest(p *pb.Promotion, number int32) *pb.GetDeploymentRequest {
	return &pb.GetDeploymentRequest{Environment: p.GetEnvironment(), Service: p.GetService(), Sandbox: p.GetSandbox(), Number: number}
}

// Outcome returns the error, with its exit code, of a promotion that has ended without success.
func Outcome(p *pb.Promotion) error {
	err := fmt.Errorf("%s: %s: %s", Title(p), strings.ReplaceAll(p.GetState(), "_", " "), serviceview.Lines(p.GetMessage()))
	switch p.GetState() {
	case "succeeded":
		return nil
	case "canceled", "superseded":
		return &cli.ExitError{Code: cli.ExitCanceled, Err: err}
	}
	return &cli.ExitError{Code: cli.ExitFailed, Err: err}
}

// cautions returns a promotion's warnings, the services that it affects, and the doubts of its gates.
func cautions(p *pb.Promotion) []string {
	list := slices.Concat(p.GetWarnings(), p.GetDependents())
	for _, c := range p.GetVerdict().GetConditions() {
		if c.GetWarning() && p.GetState() != "waiting" { // the summary of a waiting one lists its gates
			list = append(list, c.GetWhy())
		}
	}
	return list
}

// Report prints a promotion. With wait it follows it first, and returns an error unless it succeeds.
func Report(ctx context.Context, env *cli.Env, p *pb.Promotion, wait bool) (err error) {
	warned := serviceview.Warned{}
	warned.Show(env, cautions(p))
	if wait {
		if p, err = Follow(ctx, env, p); err != nil {
			return err
		}
		warned.Show(env, p.GetWarnings())
	}
	failure := Outcome(p)
	if !wait {
		failure = nil
	}
	err = env.Print(p, p.GetId(), func() error {
		if failure != nil {
			return nil
		}
		return Summary(env, env.Out, p)
	})
	return cmp.Or(err, failure)
}

// ReportDeployment is Report for deploy and rollback, whose output is the deployment once there is one.
func ReportDeployment(ctx context.Context, env *cli.Env, p *pb.Promotion, d *pb.Deployment, wait bool, warned serviceview.Warned) error {
	warned.Show(env, cautions(p))
	switch {
	case !wait && d != nil:
		return serviceview.Report(ctx, env, d, false)
	case !wait:
		return env.Print(&pb.DeployResponse{Promotion: p}, p.GetId(), func() error { return cmp.Or(failedOnly(p), Summary(env, env.Out, p)) })
	case d != nil && !env.Quiet:
		fmt.Fprintln(env.Err, "started", serviceview.Title(d))
	}
	p, err := Follow(ctx, env, p)
	if err != nil {
		return err
	}
	warned.Show(env, p.GetWarnings())
	hosting, err := serviceview.Hosting(env)
	if err != nil || p.GetDeployment() == 0 {
		return cmp.Or(err, Outcome(p))
	}
	res, err := hosting.GetDeployment(ctx, deploymentRequest(p, p.GetDeployment()))
	switch {
	case err != nil:
		return cmp.Or(Outcome(p), err)
	case res.GetDeployment().GetPhase() == "succeeded" && p.GetState() != "succeeded":
		return cmp.Or(env.Print(res, fmt.Sprint(p.GetDeployment()), func() error { return nil }), Outcome(p))
	case strings.Contains(p.GetMessage(), "not verified") && !env.Quiet:
		fmt.Fprintln(env.Err, "warning:", render.OneLine(p.GetMessage()))
	}
	return serviceview.Result(env, res)
}

func failedOnly(p *pb.Promotion) error {
	if !p.GetDone() {
		return nil
	}
	return Outcome(p)
}

// Table prints a list of promotions.
func Table(env *cli.Env, promotions []*pb.Promotion) error {
	var rows [][]string
	for _, p := range promotions {
		message, _, _ := strings.Cut(p.GetMessage(), "\n")
		by := p.GetRequestedBy()
		if p.GetAutomatic() {
			by = p.GetVia()
		}
		rows = append(rows, []string{
			p.GetId(), p.GetService(), p.GetRelease(), serviceview.Place(p), p.GetState(), render.Ago(p.GetCreatedAt(), time.Now()), by,
			serviceview.WithRef(cmp.Or(render.Cell(env.Out, render.Subject(p.GetChange()), 40), "-"), p.GetRef()), render.Cell(env.Out, message, 100),
		})
	}
	header := []string{"PROMOTION", "SERVICE", "RELEASE", "ENVIRONMENT", "STATE", "REQUESTED", "BY", "SUBJECT", "DETAIL"}
	return render.Table(env.Out, header, rows)
}
