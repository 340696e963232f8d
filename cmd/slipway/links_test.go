package main

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	markdownLink    = regexp.MustCompile(`\]\(([^):\s]+)\)`) // relative ones: a URL has a colon
	markdownHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	markdownCode    = regexp.MustCompile("(?s)```.*?```")
	notInAnchor     = regexp.MustCompile(`[^a-z0-9 _-]`)
	// namedPage is a path into the manual, in the repository or where the packages install it.
	namedPage = regexp.MustCompile(`(?:\bdocs|/usr/share/doc/slipway)/([A-Za-z/-]+\.md(?:#[a-z0-9_-]+)?)`)
	// manualPath tells the manual's pages from the paths that tests of globs and filters invent.
	manualPath = regexp.MustCompile(`^(start|ci|delivery|operate|security|reference|develop)/|^[a-z-]{3,}\.md`)
)

var repository = os.DirFS("../..")

// repositoryFiles lists the source files below dir, without build output and installed dependencies.
func repositoryFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	ignored := []string{".git", ".cache", ".terraform", "bin", "out", "dist", "node_modules", "test-results", "playwright-report"}
	err := fs.WalkDir(repository, dir, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(ignored, entry.Name()):
			return fs.SkipDir
		case entry.Type().IsRegular():
			files = append(files, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// markdownFiles lists the Markdown files below dir, by their path in the repository.
func markdownFiles(t *testing.T, dir string) []string {
	t.Helper()
	pages := slices.DeleteFunc(repositoryFiles(t, dir), func(name string) bool { return path.Ext(name) != ".md" })
	if len(pages) == 0 {
		t.Fatalf("no Markdown files below %s", dir)
	}
	return pages
}

func repositoryText(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// anchors returns the fragments that GitHub derives from a page's headings.
func anchors(page string) (all []string) {
	for _, m := range markdownHeading.FindAllStringSubmatch(markdownCode.ReplaceAllString(page, ""), -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return all
}

// linkTargets returns a page's relative links as paths in the repository, with their fragments.
func linkTargets(t *testing.T, page string) (targets []string) {
	t.Helper()
	for _, m := range markdownLink.FindAllStringSubmatch(markdownCode.ReplaceAllString(repositoryText(t, page), ""), -1) {
		if strings.HasPrefix(m[1], "#") {
			targets = append(targets, page+m[1])
		} else {
			targets = append(targets, path.Join(path.Dir(page), m[1]))
		}
	}
	return targets
}

// targetChecker checks links, and remembers the anchors of each page that it has read.
type targetChecker map[string][]string

func (c targetChecker) check(target string) error {
	file, anchor, _ := strings.Cut(target, "#")
	if anchor == "" {
		_, err := fs.Stat(repository, file)
		return err
	}
	if _, ok := c[file]; !ok {
		text, err := fs.ReadFile(repository, file)
		if err != nil {
			return err
		}
		c[file] = anchors(string(text))
	}
	if !slices.Contains(c[file], anchor) {
		return fmt.Errorf("%s has no heading #%s", file, anchor)
	}
	return nil
}

// Relative links in every Markdown file lead to a file and a heading.
func TestManualLinks(t *testing.T) {
	t.Parallel()
	targets := targetChecker{}
	for _, page := range markdownFiles(t, ".") {
		for _, target := range linkTargets(t, page) {
			if err := targets.check(target); err != nil {
				t.Errorf("%s has a broken link: %v", page, err)
			}
		}
	}
}

// The packages install only the docs directory, so a link that leaves it is broken there.
func TestManualLinksStayInManual(t *testing.T) {
	t.Parallel()
	for _, page := range markdownFiles(t, "docs") {
		for _, target := range linkTargets(t, page) {
			if !strings.HasPrefix(target, "docs/") {
				t.Errorf("%s links to %s, which the packages do not install; name the path without a link", page, target)
			}
		}
	}
}

// Help, errors, comments, scripts and alerts name only pages that exist.
func TestManualPathsInCode(t *testing.T) {
	t.Parallel()
	targets, found := targetChecker{}, 0
	for _, file := range repositoryFiles(t, ".") {
		// Generated code only repeats the comments of the .proto files.
		if strings.HasSuffix(file, ".pb.go") || strings.HasSuffix(file, "_pb.ts") {
			continue
		}
		for line := range strings.Lines(repositoryText(t, file)) {
			if !strings.Contains(line, ".md") {
				continue
			}
			for _, m := range namedPage.FindAllStringSubmatch(line, -1) {
				if !manualPath.MatchString(m[1]) {
					continue
				}
				found++
				if err := targets.check("docs/" + m[1]); err != nil {
					t.Errorf("%s names a missing page: %v", file, err)
				}
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d paths found", found)
	}
}

func TestManualIndexListsEveryPage(t *testing.T) {
	t.Parallel()
	const index = "docs/README.md"
	listed := append(linkTargets(t, index), index)
	for _, page := range markdownFiles(t, "docs") {
		if !slices.Contains(listed, page) {
			t.Errorf("%s does not list %s", index, page)
		}
	}
}
