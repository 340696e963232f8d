package statuscmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// page renders a report for people.
type page struct {
	strings.Builder
	*Report
	env   *cli.Env
	style render.Style
	now   time.Time
}

func text(env *cli.Env, r *Report, now time.Time) string {
	p := &page{Report: r, env: env, style: env.Style(env.Out), now: now}
	p.heading()
	p.rateLimits()
	p.waits()
	p.builds()
	p.services()
	return p.String()
}

func (p *page) heading() {
	switch {
	case p.Everything:
		fmt.Fprintln(p, p.style.Bold("All repositories and services"))
		return
	case p.Clone == nil && len(p.Pipelines) == 0:
		fmt.Fprintln(p, "This service has no release yet; deploy it with `slipway up`.")
		return
	case p.Clone == nil:
		fmt.Fprintln(p, p.style.Bold("Service "+p.Pipelines[0].GetService()))
		return
	}
	var names []string
	for _, link := range p.Links {
		names = append(names, withPath(ci.RepoName(ci.Source{Repo: link.GetUrl()}, nil), link))
	}
	place := fmt.Sprintf("on %s at %.8s", p.Clone.Branch, p.Clone.Commit)
	if p.Clone.Commit == "" {
		place = "on " + p.Clone.Branch + ", without a commit"
	} else if p.Clone.Branch == "" {
		place = fmt.Sprintf("detached at %.8s", p.Clone.Commit)
	}
	fmt.Fprintln(p, p.style.Bold(render.Text(cmp.Or(strings.Join(slices.Compact(names), ", "), p.Clone.Root))), render.Text(place))
	if len(p.Links) == 0 {
		fmt.Fprintln(p, "This repository is not linked, so a push starts no run; link it with `slipway repo link URL`.")
	}
	for _, link := range p.Links {
		if problem := link.GetReadError(); problem != "" {
			fmt.Fprintln(p, p.style.Red("The server cannot read the repository:"), render.Text(problem))
		}
	}
}

// wait is something that has failed or is waiting.
type wait struct {
	title   string
	mine    bool
	failure bool
	details []string
	// commands clear it, or explain it.
	commands []string
}

func (p *page) waits() {
	var all []wait
	for _, a := range p.Attention {
		all = append(all, p.attention(a))
	}
	for _, f := range p.Failures {
		all = append(all, wait{
			title: "a build of " + f.GetRepo() + " produced no release", failure: true, details: []string{f.GetError()},
			commands: []string{"slipway runs show " + runview.ShortID(f.GetRun())},
		})
	}
	for _, problem := range p.Unstarted {
		all = append(all, wait{title: "a workflow of HEAD has no run", failure: true, details: []string{problem}})
	}
	for _, run := range p.Blocked {
		for _, s := range run.GetSteps() {
			if s.GetState() == string(ci.StepBlocked) && s.GetBlock() != nil {
				all = append(all, approval(run, s))
			}
		}
	}
	for _, run := range p.Runs {
		if run.GetWaitReason().GetMessage() != "" {
			all = append(all, wait{
				title: runview.Name(run) + " waits", details: []string{run.GetWaitReason().GetMessage()},
				commands: []string{"slipway runs show " + runview.ShortID(run.GetId())},
			})
		}
		failed := slices.Contains([]ci.RunState{ci.RunFailed, ci.RunTimedOut, ci.RunExpired}, ci.RunState(run.GetState()))
		if failed && !slices.ContainsFunc(p.Attention, func(a *pb.Attention) bool { return a.GetRun() == run.GetId() }) {
			id := runview.ShortID(run.GetId())
			all = append(all, wait{
				title:   strings.TrimSuffix(runview.Name(run)+" "+strings.ReplaceAll(run.GetState(), "_", " ")+" on "+run.GetBranch(), " on "),
				failure: true, details: []string{runview.Cause(run)}, commands: []string{"slipway logs " + id, "slipway runs retry " + id},
			})
		}
	}
	p.section("Waiting for you", all, func(w wait) bool { return w.mine })
	p.section("Failed", all, func(w wait) bool { return !w.mine && w.failure })
	p.section("Waiting", all, func(w wait) bool { return !w.mine && !w.failure })
}

func (p *page) section(title string, all []wait, belongs func(wait) bool) {
	for _, w := range all {
		if !belongs(w) {
			continue
		}
		if title != "" {
			fmt.Fprintf(p, "\n%s\n", p.style.Bold(title))
			title = ""
		}
		if w.title = render.Text(w.title); w.failure {
			w.title = p.style.Red(w.title)
		}
		fmt.Fprintln(p, " ", w.title)
		for _, detail := range w.details {
			if line, _, _ := strings.Cut(detail, "\n"); line != "" {
				fmt.Fprintln(p, "   ", p.style.Dim(render.Cell(p.env.Out, line, 200)))
			}
		}
		for _, command := range w.commands {
			fmt.Fprintln(p, "    $", render.Text(command))
		}
	}
}

// attention shows the actions that the server recommends, and why the caller cannot take them.
func (p *page) attention(a *pb.Attention) wait {
	w := wait{title: a.GetService() + ": " + a.GetTitle(), mine: a.GetMine(), failure: a.GetFailure()}
	w.details = []string{render.Subject(a.GetPromotion().GetChange()), a.GetDetail()}
	if author := render.Author(a.GetPromotion().GetChange()); author != "" {
		w.details[0] += ", by " + author
	}
	if a.GetRun() != "" {
		w.commands = append(w.commands, "slipway logs "+runview.ShortID(a.GetRun()))
	}
	for _, action := range a.GetActions() {
		command, refusal := action.GetCommand(), action.GetRefusal()
		if !action.GetRecommended() {
			continue
		}
		if kind := action.GetKind(); kind == "set_secret" {
			command += " --tenant " + a.GetTenant()
		} else if (kind == "approve" || kind == "review") && p.env.SignsInToDev() { // the refusal is about this call's token
			w.mine, refusal = true, ""
		}
		if w.commands = append(w.commands, command); refusal != "" {
			w.details = append(w.details, "you cannot: "+refusal)
		}
	}
	if !w.mine {
		w.details = append(w.details, a.GetRemedy())
	}
	if a.GetUntil() != nil {
		w.details = append(w.details, "clears in "+render.Duration(a.GetUntil().AsTime().Sub(p.now)))
	}
	return w
}

func approval(run *pb.Run, s *pb.Step) wait {
	command := "slipway step approve " + runview.ShortID(run.GetId()) + "/" + s.GetId()
	for _, f := range s.GetBlock().GetFields() {
		if f.Default == nil {
			command += " --field " + f.GetName() + "=VALUE"
		}
	}
	title := "step " + s.GetId() + " of " + runview.Name(run) + " needs approval"
	return wait{title: title, mine: true, details: []string{runview.Subject(run)}, commands: []string{command}}
}

func (p *page) builds() {
	fmt.Fprintf(p, "\n%s\n", p.style.Bold("Builds"))
	header := []string{"RUN", "WORKFLOW", "STATE", "COMMIT", "CREATED", "TOOK", "REPO", "AUTHOR", "SUBJECT"}
	var rows [][]string
	for _, r := range p.Runs {
		rows = append(rows, []string{
			runview.ShortID(r.GetId()), runview.Name(r), runview.State(p.style, r), runview.Commit(r), render.Ago(r.GetCreatedAt(), p.now),
			runview.Took(r, p.now), cmp.Or(render.Text(r.GetChange().GetRepository()), "-"), cmp.Or(render.Author(r.GetChange()), "-"),
			runview.SubjectCell(p.env.Out, r),
		})
	}
	if !p.Everything && len(p.Links) < 2 { // the heading names the repository
		const repo = 6
		for i := range rows {
			rows[i] = slices.Delete(rows[i], repo, repo+1)
		}
		header = slices.Delete(header, repo, repo+1)
	}
	p.table(header, rows, "no recent runs")
	built := func(r *pb.Run) bool { return r.GetSha() == p.Clone.Commit }
	// Most commits of a monorepo rightly start nothing in a given directory.
	monorepo := slices.ContainsFunc(p.Links, func(link *pb.Repo) bool { return link.GetPath() != "" })
	if !monorepo && p.Clone != nil && p.Clone.Commit != "" && len(rows) > 0 && !slices.ContainsFunc(p.Runs, built) {
		fmt.Fprintf(p, "  HEAD (%.8s) has no recent run; push it, or start one with `slipway run`\n", p.Clone.Commit)
	}
}

func (p *page) services() {
	if len(p.Pipelines) == 0 {
		return
	}
	fmt.Fprintf(p, "\n%s\n", p.style.Bold("Services"))
	var rows [][]string
	for _, pipeline := range p.Pipelines {
		name := pipeline.GetService()
		for _, stage := range pipeline.GetStages() {
			var deployed *pb.Service
			for _, s := range p.Services {
				if s.GetName() == name && serviceview.Place(s) == stage.GetEnvironment() {
					deployed = s
				}
			}
			rows = append(rows, p.serviceRow(name, stage.GetEnvironment(), deployed, stage.GetOpen()))
		}
		for _, s := range p.Services {
			if s.GetName() == name && s.GetSandbox() != "" {
				rows = append(rows, p.serviceRow(name, serviceview.Place(s), s, nil))
			}
		}
	}
	p.table([]string{"SERVICE", "ENVIRONMENT", "STATE", "RELEASE", "NEXT", "URL", "SUBJECT"}, rows, "nothing is deployed")
}

// serviceRow describes one stage of a pipeline. s is nil before the first deployment.
func (p *page) serviceRow(name, place string, s *pb.Service, open []*pb.Promotion) []string {
	var next []string
	for _, promotion := range open {
		next = append(next, promotion.GetRelease()+" "+strings.ReplaceAll(promotion.GetState(), "_", " "))
	}
	return []string{
		name, place, cmp.Or(serviceview.State(s), "not deployed"), cmp.Or(s.GetRelease(), "-"), cmp.Or(strings.Join(next, ", "), "-"),
		cmp.Or(render.Text(s.GetUrl()), "-"), render.Cell(p.env.Out, render.Subject(s.GetCurrent().GetChange()), 40),
	}
}

func (p *page) table(header []string, rows [][]string, empty string) {
	var table strings.Builder
	if len(rows) == 0 {
		table.WriteString(empty + "\n")
	} else {
		_ = render.Table(&table, header, rows) // a Builder does not fail
	}
	for line := range strings.Lines(table.String()) {
		p.WriteString("  " + line)
	}
}
