//go:build e2e

package gitea_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
)

//test:long
func TestE2EGiteaConformance(t *testing.T) {
	t.Parallel()
	server := giteatest.Start(t, giteatest.Options{PageSize: 2})
	forgetest.ConformanceHosted(t, server, gitea.New)

	t.Run("access through teams", func(t *testing.T) {
		t.Parallel()
		checkTeams(t, server)
	})

	// A reader can push a pull request into the repository itself, without a fork.
	t.Run("AGit pull request is a fork", func(t *testing.T) {
		t.Parallel()
		repo := server.CreateRepo(t, "agit")
		work := forgetest.NewClone(t, server.GitURL(repo, forgetest.Writer))
		work.Commit("Start", map[string]string{"README": "read me\n"})
		work.Push("main")
		server.AwaitFirstPush(t, repo)
		head := work.Commit("Contribute", map[string]string{"README": "changed\n"})
		work.Git("push", server.GitURL(repo, forgetest.Reader), "HEAD:refs/for/main/topic")
		f, err := gitea.New(server.Config())
		if err != nil {
			t.Fatal(err)
		}
		pulls, err := f.OpenPullRequests(t.Context(), repo)
		if err != nil || len(pulls) != 1 || !pulls[0].Fork || pulls[0].HeadCommit != head {
			t.Errorf("OpenPullRequests = %+v, %v", pulls, err)
		}
		if pull, err := f.PullRequest(t.Context(), repo, 1); err != nil || !pull.Fork {
			t.Errorf("PullRequest = %+v, %v", pull, err)
		}
	})
}

func checkTeams(t *testing.T, server *giteatest.Server) {
	type object = map[string]any
	const repo = "teams/app"
	var created struct{ ID int64 }
	server.Call(t, forgetest.Owner, "POST /orgs", object{"username": "teams"}, nil)
	server.Call(t, forgetest.Owner, "POST /orgs/teams/repos", object{"name": "app", "private": true}, &created)
	server.Call(t, forgetest.Owner, "PUT /repos/"+repo+"/collaborators/"+forgetest.BotLogin, object{"permission": "admin"}, nil)
	f, err := gitea.New(server.Config())
	if err != nil {
		t.Fatal(err)
	}
	if r, err := f.(forge.RepositoryIDs).RepositoryByID(t.Context(), created.ID); err != nil || r.Name != repo {
		t.Errorf("RepositoryByID = %+v, %v", r, err)
	}
	join := func(team int64, login string) {
		server.Call(t, forgetest.Owner, fmt.Sprintf("PUT /teams/%d/members/%s", team, login), nil, nil)
	}
	team := func(login, code string) int64 {
		in := object{"name": login, "permission": "read", "includes_all_repositories": true}
		in["units_map"] = object{"repo.code": code, "repo.pulls": "write"}
		server.Call(t, forgetest.Owner, "POST /orgs/teams/teams", in, &created)
		join(created.ID, login)
		return created.ID
	}
	check := func(when, want string) {
		t.Helper()
		got := ""
		for _, login := range []string{forgetest.Writer, forgetest.Reader, forgetest.Outsider} {
			switch p, err := f.Permission(t.Context(), repo, login); {
			case errors.Is(err, forge.ErrHidden):
				got += "?"
			case err != nil:
				t.Errorf("%s: %s: %v", when, login, err)
			case p >= forge.PermissionWrite:
				got += "w"
			default:
				got += "-"
			}
		}
		if got != want {
			t.Errorf("%s: the writer, the reader and the outsider have %q, want %q", when, got, want)
		}
	}
	writers := team(forgetest.Writer, "write")
	check("every team writes", "w--")
	team(forgetest.Reader, "read")
	check("one team only reads", "??-")
	join(writers, forgetest.BotLogin)
	check("Slipway is in the team", "w--")
}
