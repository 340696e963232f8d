package gitea

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

type logCommit struct {
	SHA     string
	Author  struct{ Login string }
	Parents []struct{ SHA string }
	Commit  struct {
		Message   string
		Author    struct{ Name, Email string }
		Committer struct{ Date time.Time }
	}
}

func (l *logCommit) convert() forge.LogCommit {
	c := forge.LogCommit{
		Commit: forge.Commit{SHA: l.SHA, Message: strings.TrimSpace(l.Commit.Message), Author: l.Commit.Author.Name, Time: l.Commit.Committer.Date},
		Email:  l.Commit.Author.Email, Login: l.Author.Login,
	}
	for _, p := range l.Parents {
		c.Parents = append(c.Parents, p.SHA)
	}
	return c
}

func (c *client) Log(ctx context.Context, repo, base, head string) (log forge.Log, _ error) {
	const brief = "stat=false&verification=false&files=false"
	if err := check.Commits(head); err != nil {
		return log, err
	}
	first, err := get[logCommit](ctx, c.api, repo, "/git/commits/"+head+"?"+brief)
	if err != nil || base == head {
		return log, err
	}
	if base != "" {
		if err = check.Commits(base); err == nil {
			_, err = c.Commit(ctx, repo, base)
		}
	}
	if log.Incomplete = errors.Is(err, forge.ErrNotFound); base == "" || log.Incomplete {
		log.Commits = []forge.LogCommit{first.convert()}
		return log, nil
	}
	for page := 1; err == nil; page++ {
		var commits []logCommit
		commits, err = get[[]logCommit](ctx, c.api, repo, fmt.Sprintf("/commits?sha=%s&not=%s&limit=50&page=%d&%s", head, base, page, brief))
		for i := range commits {
			if log.Incomplete = len(log.Commits) == forge.MaxLog; log.Incomplete {
				return log, nil
			}
			log.Commits = append(log.Commits, commits[i].convert())
		}
		if len(commits) == 0 {
			break
		}
	}
	return log, err
}

func (c *client) AllFiles(ctx context.Context, repo, commit string) (forge.Changes, error) {
	return c.objects.AllFiles(ctx, repo, commit)
}
