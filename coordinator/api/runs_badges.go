package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// badgeService serves BadgeService.
type badgeService struct{ a *API }

// ListBadges lists the workflows of a tenant's links.
func (s badgeService) ListBadges(ctx context.Context, req *pb.ListBadgesRequest) (*pb.ListBadgesResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v, res := s.a.cfg.Store.View(), &pb.ListBadgesResponse{}
	for _, repo := range v.ReposOf(tenant.ID) {
		res.Badges = append(res.Badges, s.badgesOf(v, repo)...)
	}
	return res, nil
}

// SetBadge enables or disables a badge.
func (s badgeService) SetBadge(ctx context.Context, req *pb.SetBadgeRequest) (*pb.SetBadgeResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	chosen, err := s.choose(tenant.ID, req.GetRepo(), req.GetWorkflow())
	if err != nil {
		return nil, err
	}
	op := &state.SetBadge{Repo: ci.RepoID(chosen.GetRepo()), File: chosen.GetFile()}
	if req.GetEnabled() {
		op.ID = strings.ToLower(rand.Text())
	}
	changed, err := s.a.save(ctx, op)
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	repo := v.Repo(op.Repo)
	if repo == nil {
		return nil, ci.Errorf(ci.Conflict, "%s has just been unlinked", chosen.GetRepository())
	}
	return &pb.SetBadgeResponse{Badge: s.render(v, repo, op.File), Changed: changed}, nil
}

// choose returns the one workflow that a caller names.
func (s badgeService) choose(tenant ci.TenantID, repoName, workflow string) (*pb.Badge, error) {
	v := s.a.cfg.Store.View()
	var found []*pb.Badge
	var choices []string
	for _, repo := range v.ReposOf(tenant) {
		short := ci.RepoName(ci.Source{Repo: repo.URL}, nil)
		if repoName != "" && repoName != string(repo.ID) && repoName != short && !links.Matches(v, repo, repoName) {
			continue
		}
		for _, b := range s.badgesOf(v, repo) {
			if b.GetWorkflow() == workflow || b.GetFile() == workflow {
				found, choices = append(found, b), append(choices, b.GetFile()+" of "+b.GetRepository())
			}
		}
	}
	switch len(found) {
	case 0:
		return nil, ci.FieldErrorf(ci.NotFound, "workflow",
			"there is no workflow %q on the default branch of %s; `slipway badge ls` lists them",
			ci.Cut(workflow, maxName), cmp.Or(ci.RedactRepo(ci.Cut(repoName, maxName)), "a linked repository"))
	case 1:
		return found[0], nil
	}
	return nil, ci.FieldErrorf(ci.Invalid, "workflow", "several workflows match; name the repository or the file: %s", names(choices))
}

// badgesOf lists a link's workflows, and the badges whose file is invalid or gone, which can still be disabled.
func (s badgeService) badgesOf(v *state.View, repo *ci.Repo) (list []*pb.Badge) {
	var files []string
	for _, w := range repo.Workflows {
		files = append(files, w.File)
	}
	for _, b := range state.BadgesOf(v).List(repo.ID) {
		files = append(files, b.File)
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		list = append(list, s.render(v, repo, file))
	}
	return list
}

// markdownText escapes what could end the text of a Markdown image or start markup in it.
var markdownText = strings.NewReplacer(`\`, `\\`, "[", `\[`, "]", `\]`, "<", `\<`, "`", "\\`", "&", `\&`, "\n", " ", "\r", " ")

func (s badgeService) render(v *state.View, repo *ci.Repo, file string) *pb.Badge {
	out := &pb.Badge{Repo: string(repo.ID), Repository: valid(repo.String()), File: valid(file), Workflow: badgeLabel(repo, file)}
	badges := state.BadgesOf(v).List(repo.ID)
	i := slices.IndexFunc(badges, func(b *state.Badge) bool { return b.File == file })
	if i < 0 {
		return out
	}
	out.Enabled, out.Path = true, badgePath+badges[i].ID+".svg"
	out.Status, _ = badgeStatus(repo, badges[i])
	base := s.a.cfg.SignIn.PublicURL()
	out.Url = base + out.GetPath()
	filter := url.Values{
		"repository": {ci.RepoName(ci.Source{Repo: repo.URL}, nil)}, "workflow": {out.GetWorkflow()}, "branch": {repo.DefaultBranch},
	}
	out.Markdown = "[![" + markdownText.Replace(out.GetWorkflow()) + "](" + out.GetUrl() + ")](" + base + "/runs?" + filter.Encode() + ")"
	return out
}

// badgeLabel returns the workflow's name on the default branch, or else that of its file.
func badgeLabel(repo *ci.Repo, file string) string {
	if i := slices.IndexFunc(repo.Workflows, func(w ci.RepoWorkflow) bool { return w.File == file }); i >= 0 {
		return valid(repo.Workflows[i].Name)
	}
	return valid(strings.TrimSuffix(path.Base(file), path.Ext(file)))
}
