package web

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

// The manual is the same for every user of a version, so it is served without authentication, as the UI's files are.
const (
	manualPath = "/docs/"
	searchPath = manualPath + "search.json"

	// diagramPolicy allows the style element of the manual's SVG images, and nothing else.
	diagramPolicy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; sandbox"
)

// manualAssets returns the manual's files by their URL path. The UI renders PAGE.md at the path PAGE.
func manualAssets() map[string]func() (*asset, error) {
	llms := lazyAsset("llms.txt", func(string) ([]byte, error) { return llmsText(), nil })
	assets := map[string]func() (*asset, error){
		"/llms.txt":                  llms,
		manualPath + "llms.txt":      llms,
		manualPath + "contents.json": lazyAsset("contents.json", func(string) ([]byte, error) { return json.Marshal(manual.Groups()) }),
	}
	for _, name := range manual.Names() {
		assets[manualPath+name+".md"] = lazyAsset(name+".md", manual.File)
	}
	for _, image := range manual.Images() {
		assets[manualPath+image] = lazyAsset(image, manual.File)
	}
	return assets
}

func searchManual(query string) (*asset, error) {
	found, err := manual.Search(query)
	if err != nil {
		return nil, err
	}
	results, err := json.Marshal(found)
	if err != nil {
		return nil, err
	}
	return newAsset(searchPath, results)
}

// llmsText lists the pages for language models, in the format of llms.txt.
func llmsText() []byte {
	var b strings.Builder
	b.WriteString("# Slipway\n\n> Slipway is self-hosted CI/CD that builds, tests and hosts services. This is the manual of the version that this server runs.\n\n")
	fmt.Fprintf(&b, "Each page is Markdown. `%s?q=WORDS` searches the pages, as does the command `slipway docs WORDS`.\n", searchPath)
	for _, group := range manual.Groups() {
		fmt.Fprintf(&b, "\n## %s\n\n", group.Title)
		for _, page := range group.Pages {
			fmt.Fprintf(&b, "- [%s](%s%s.md)", page.Title, manualPath, page.Name)
			if page.Summary != "" {
				b.WriteString(": " + page.Summary)
			}
			b.WriteString("\n")
		}
	}
	return []byte(b.String())
}
