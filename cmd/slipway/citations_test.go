package main

import (
	"go/scanner"
	"go/token"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

var (
	// citedPage matches the command that prints a page. Its groups are the page's name and "#ANCHOR".
	citedPage = regexp.MustCompile(`slipway docs\s+([a-z]+/[\w-]+|changelog)(#[\w-]+)?`)
	// linkedPage matches the same in a link of the web UI.
	linkedPage = regexp.MustCompile(`(?:paths\.manual\("|href="/docs/)([\w/-]+)(#[\w-]+)?"`)
	// repositoryPage matches a page's path in the repository, but not in a URL.
	repositoryPage = regexp.MustCompile(`(?:^|[^/\w])(docs/(?:start|ci|delivery|operate|security|reference|develop)/[\w-]+\.md)`)
)

func isTestFile(file string) bool {
	return strings.HasSuffix(file, "_test.go") || strings.HasSuffix(file, ".spec.ts") || strings.Contains(file, "/testdata/")
}

// Help texts, errors, alerts, example settings and the web UI cite only pages and sections that the binary has.
func TestCitedPagesExist(t *testing.T) {
	t.Parallel()
	found := 0
	for _, file := range repositoryFiles(t, ".") {
		text := repositoryText(t, file)
		if isTestFile(file) {
			continue
		}
		citations := citedPage.FindAllStringSubmatch(text, -1)
		if strings.HasPrefix(file, "coordinator/web/ui/src/") {
			citations = append(citations, linkedPage.FindAllStringSubmatch(text, -1)...)
		}
		for _, cited := range citations {
			found++
			_, err := manual.Find(cited[1] + cited[2])
			if err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d citations found", found)
	}
}

// An installed host has no repository, so what a user reads there names no path in it.
func TestMessagesCiteNoPaths(t *testing.T) {
	t.Parallel()
	for _, file := range repositoryFiles(t, ".") {
		if isTestFile(file) {
			continue
		}
		for _, message := range messagesOf(t, file) {
			for _, m := range repositoryPage.FindAllStringSubmatch(message, -1) {
				name := strings.TrimSuffix(strings.TrimPrefix(m[1], "docs/"), ".md")
				t.Errorf("%s names %s: cite `slipway docs %s` instead", file, m[1], name)
			}
		}
	}
}

// messagesOf returns the parts of a file that users see: the strings of Go, the web UI, and what is installed on hosts.
func messagesOf(t *testing.T, file string) []string {
	t.Helper()
	installed := path.Dir(file) == "deploy" || strings.HasPrefix(file, "deploy/observability/")
	switch {
	case path.Ext(file) == ".go":
		return stringLiterals(repositoryText(t, file))
	case path.Ext(file) == ".tsx", installed && path.Ext(file) != ".md":
		return []string{repositoryText(t, file)}
	}
	return nil
}

func stringLiterals(source string) (literals []string) {
	if !strings.Contains(source, "docs/") {
		return nil
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)
	for {
		_, kind, text := s.Scan()
		if kind == token.EOF {
			return literals
		}
		if kind == token.STRING {
			literals = append(literals, text)
		}
	}
}
