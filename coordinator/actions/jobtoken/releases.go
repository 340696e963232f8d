package jobtoken

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	assetRoute = "/releases/assets/{id}"
	notesRoute = "/releases/generate-notes"
	// maxReleasePages bounds a search among the releases.
	maxReleasePages = 20
)

type listedRelease struct {
	ID                int64
	Tag               string `json:"tag_name"`
	Draft, Prerelease bool
	Assets            []listedAsset
}

type listedAsset struct{ ID json.Number }

// findRelease returns the newest release that matches, or forge.ErrNotFound.
func (c call) findRelease(matches func(listedRelease) bool) (listedRelease, error) {
	for page := 1; page <= maxReleasePages; page++ {
		var list []listedRelease
		if err := c.s.lookUp(c.request, c.account, "/releases?page="+strconv.Itoa(page), &list); err != nil {
			return listedRelease{}, err
		}
		if i := slices.IndexFunc(list, matches); i >= 0 {
			return list[i], nil
		}
		if len(list) == 0 {
			break
		}
	}
	return listedRelease{}, fmt.Errorf("the release: %w", forge.ErrNotFound)
}

// releaseOfAsset searches, because an asset does not name its release on either forge.
func (c call) releaseOfAsset(id string) (listedRelease, error) {
	return c.findRelease(func(r listedRelease) bool { return slices.Contains(r.Assets, listedAsset{json.Number(id)}) })
}

// releaseAsset allows a change of an asset if the job may change its release.
func releaseAsset(c call) error {
	r, err := c.releaseOfAsset(c.PathValue("id"))
	if err != nil {
		return err
	}
	return mayRelease(c, r.Tag)
}

// ownAsset checks that the asset in Gitea's form of the path belongs to the release there.
func ownAsset(c call) error {
	r, err := c.releaseOfAsset(c.PathValue("asset"))
	if err == nil && strconv.FormatInt(r.ID, 10) != c.PathValue("id") {
		return denied("the asset belongs to another release")
	}
	return err
}

// serveNotes answers for Gitea, which generates no release notes.
func (c call) serveNotes() error {
	notes, err := c.releaseNotes()
	if err == nil {
		jobrouter.WriteJSON(c.w, http.StatusOK, map[string]string{"name": c.text("tag_name"), "body": notes})
	}
	return err
}

// commitOf returns the commit of the first revision that exists.
func (c call) commitOf(revisions ...string) (string, error) {
	for _, revision := range revisions {
		if !forge.IsRef(revision) && !forge.IsCommit(revision) {
			continue
		}
		commit, err := c.account.client.Commit(c.Context(), c.grant.link.Name, revision)
		if !errors.Is(err, forge.ErrNotFound) {
			return commit.SHA, err
		}
	}
	return "", fmt.Errorf("%s: %w", ci.Cut(revisions[0], 80), forge.ErrNotFound)
}

// releaseNotes lists the commits since the previous release.
func (c call) releaseNotes() (string, error) {
	link := c.grant.link
	tag := c.text("tag_name")
	previous := c.text("previous_tag_name")
	if c.text("configuration_file_path") != "" {
		return "", ci.Errorf(ci.Invalid, "forge %s cannot generate release notes from a configuration file", link.Forge)
	}
	if previous == "" {
		last, err := c.findRelease(func(r listedRelease) bool { return !r.Draft && !r.Prerelease && r.Tag != tag })
		if errors.Is(err, forge.ErrNotFound) {
			return "**Full Changelog**: " + link.WebURL + "/commits/tag/" + tag, nil
		}
		if err != nil {
			return "", err
		}
		previous = last.Tag
	}
	base, err := c.commitOf(forge.TagPrefix + previous)
	if err != nil {
		return "", err
	}
	target := cmp.Or(c.text("target_commitish"), link.DefaultBranch)
	head, err := c.commitOf(forge.TagPrefix+tag, target, forge.BranchPrefix+target)
	if err != nil {
		return "", err
	}
	log, err := c.account.client.Log(c.Context(), link.Name, base, head)
	if err != nil {
		return "", err
	}
	var notes strings.Builder
	notes.WriteString("## What's Changed\n")
	if log.Incomplete {
		notes.WriteString("* Earlier commits are in the full changelog\n")
	}
	for _, commit := range slices.Backward(log.Commits) {
		subject, _, _ := strings.Cut(commit.Message, "\n")
		fmt.Fprintf(&notes, "* %s by %s in %s\n", ci.Cut(subject, 200), commit.Author, commit.SHA)
	}
	fmt.Fprintf(&notes, "\n**Full Changelog**: %s/compare/%s...%s", link.WebURL, previous, tag)
	return notes.String(), nil
}
