package api

import (
	"bytes"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	badgePath = "/badges/"
	// maxBadgeLabel is the number of characters of a workflow's name that a badge shows.
	maxBadgeLabel = 40
)

// serveBadge serves a badge's image without credentials. Its URL has only a random ID, so a
// request cannot ask about any other workflow.
func (a *API) serveBadge(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	// Image proxies such as GitHub's keep an image for a long time unless they get these.
	h.Set("Cache-Control", "no-cache, max-age=0, must-revalidate")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	h.Set("X-Content-Type-Options", "nosniff")
	v := a.cfg.Store.View()
	id, isSVG := strings.CutSuffix(r.PathValue("file"), ".svg")
	b := state.BadgesOf(v).ByID(id)
	if !isSVG || b == nil {
		http.Error(w, "there is no such badge", http.StatusNotFound)
		return
	}
	status, color := badgeStatus(v.Repo(b.Repo), b)
	image := badgeImage(badgeLabel(v.Repo(b.Repo), b.File), status, color)
	h.Set("Content-Type", "image/svg+xml; charset=utf-8")
	h.Set("ETag", fmt.Sprintf(`"%.12x"`, sha256.Sum256(image)))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(image))
}

func badgeStatus(repo *ci.Repo, b *state.Badge) (text, color string) {
	const gray = "#6e7781"
	switch {
	case b.Run == "":
		return "no runs", gray
	case state.HasRemovedWorkflow(repo, b.File):
		return "removed", gray
	case b.Incomplete:
		return "incomplete", gray
	case b.Passed:
		return "passing", "#1a7f37"
	}
	return "failing", "#cf222e"
}

const badgeSVG = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="20" role="img" aria-label="%[2]s: %[3]s">` +
	`<title>%[2]s: %[3]s</title><clipPath id="round"><rect width="%[1]d" height="20" rx="3"/></clipPath>` +
	`<g clip-path="url(#round)"><rect width="%[1]d" height="20" fill="%[4]s"/><rect width="%[5]d" height="20" fill="#444d56"/></g>` +
	`<g fill="#fff" font-family="Verdana,DejaVu Sans,sans-serif" font-size="11">` +
	`<text x="6" y="14" textLength="%[6]d" lengthAdjust="spacingAndGlyphs">%[2]s</text>` +
	`<text x="%[7]d" y="14" textLength="%[8]d" lengthAdjust="spacingAndGlyphs">%[3]s</text></g></svg>`

func badgeImage(label, status, color string) []byte {
	const padding = 6 // as x of the first text
	if runes := []rune(label); len(runes) > maxBadgeLabel {
		label = string(runes[:maxBadgeLabel-1]) + "…"
	}
	var escaped bytes.Buffer
	_ = xml.EscapeText(&escaped, []byte(label)) // a buffer cannot fail
	left, right := textWidth(label), textWidth(status)
	return fmt.Appendf(nil, badgeSVG, left+right+4*padding, escaped.String(), status, color, left+2*padding, left, left+3*padding, right)
}

// textWidth estimates a text's width in pixels. The image scales the text to it.
func textWidth(text string) (width int) {
	for _, r := range text {
		switch {
		case strings.ContainsRune("ijl.,:'!|", r):
			width += 3
		case strings.ContainsRune("frtI /-()", r):
			width += 4
		case strings.ContainsRune("mwMW", r), r >= 0x1100:
			width += 11
		default:
			width += 7
		}
	}
	return width
}
