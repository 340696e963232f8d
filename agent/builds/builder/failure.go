package builder

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const (
	// Longer lines are left out of the step's message, not cut: a part of a secret cannot be masked.
	maxMessageLine = 400
	maxShownText   = 300
)

var (
	errorLine = regexp.MustCompile(`(?i)(?:parse error|unterminated heredoc)[^:]* line (\d{1,7}): `)
	exitCode  = regexp.MustCompile(`exit code: (\d+)$`)
	// wrappers are the layers of BuildKit's errors that tell a user nothing.
	wrappers = lazyregexp.New(`rpc error: code = \w+ desc = |failed to (solve with frontend [\w.]+|solve|create LLB definition|` +
		`build LLB|compute cache key|calculate checksum of ref \S+|load cache key): `)
)

// metadataOf returns the image whose metadata a vertex loads, or "". v may be nil.
func metadataOf(v *vertex) string {
	if v == nil {
		return ""
	}
	_, name, _ := strings.Cut(v.name, "internal] load metadata for ")
	return name
}

// explain turns the engine's error into the step's message. Its first line names the instruction and the
// cause, and the instruction's last output follows.
func (b *builder) explain(err error, p *progress) error {
	if errors.Is(err, errEngineLost) {
		return err
	}
	cause := b.source.withUserLine(b.canonical(err.Error()))
	v := p.failed(cause)
	in := b.culprit(v, cause)
	remedy := b.remedy(v, in, cause)
	cause = wrappers.ReplaceAllString(cause, "")
	if at := errorLine.FindStringIndex(cause); at != nil && in != nil {
		cause = cause[at[1]:]
	} else if m := exitCode.FindStringSubmatch(cause); m != nil && in != nil {
		if cause = "exit code " + m[1]; m[1] == "137" {
			cause += " (killed, possibly for lack of memory)"
		}
	} else if strings.HasSuffix(cause, "not found") && in != nil && (in.Keyword == "COPY" || in.Keyword == "ADD") {
		cause += "; check the path, the build context and .dockerignore"
	}
	lines := append([]string{b.headline(in, withRemedy(cause, remedy))}, b.notes()...)
	if v != nil {
		for _, line := range v.tail {
			if len(line) > maxMessageLine {
				line = "(a long line; see the log)"
			}
			lines = append(lines, "  "+line)
		}
	}
	return errors.New(strings.Join(lines, "\n"))
}

// explainBase turns a failure to resolve a base into the step's message. It returns nil for nil.
func (b *builder) explainBase(use baseUse, err error) error {
	if err == nil || errors.Is(err, errEngineLost) {
		return err
	}
	cause := err.Error()
	remedy := registryRemedy(cause, use.name)
	if b.job.PrivateEngine && unmappedID(cause) {
		remedy = idRemedy
	}
	loopback := b.job.PrivateEngine && loopbackName.MatchString(use.name)
	if loopback && outage(err, use.name) {
		remedy = loopbackRemedy
	}
	message := b.headline(&use.at, withRemedy(cause, remedy))
	if !loopback && outage(err, use.name) {
		return &baseUnavailableError{message}
	}
	return errors.New(message)
}

// baseUnavailableError is a failure to reach the registry of a base, which another host may not have.
type baseUnavailableError struct{ message string }

func (e *baseUnavailableError) Error() string { return e.message }

// headline returns the first line of the step's message. in may be nil.
func (b *builder) headline(in *instruction, cause string) string {
	if in == nil || in.First == 0 {
		return b.source.path + ": " + cause
	}
	text := []rune(strings.TrimSpace(in.Keyword + " " + in.Text))
	if len(text) > maxShownText {
		text = append(text[:maxShownText], '…')
	}
	return fmt.Sprintf("%s:%d: %s: %s", b.source.path, in.First, string(text), cause)
}

// remedy returns what a user can do about a failed build, or "". v and in may be nil.
func (b *builder) remedy(v *vertex, in *instruction, cause string) string {
	highID := unmappedID(cause)
	if v != nil {
		highID = highID || v.unmappedID
	}
	switch {
	case highID && b.job.PrivateEngine:
		return idRemedy
	case metadataOf(v) != "":
		return registryRemedy(cause, metadataOf(v))
	default:
		return syntaxRemedyFor(in, cause)
	}
}

// culprit returns the instruction that a failed vertex or an error belongs to, or nil. v may be nil.
func (b *builder) culprit(v *vertex, cause string) *instruction {
	d := b.source.dockerfile
	if name := metadataOf(v); name != "" {
		use, pinned := b.pinned[name]
		if pinned {
			return &use.at
		}
		return nil
	}
	if v != nil {
		if s, ok := v.step(); ok {
			return d.locate(s)
		}
	}
	m := errorLine.FindStringSubmatch(cause)
	if m == nil {
		return nil
	}
	line, _ := strconv.Atoi(m[1])
	all := d.instructions()
	if i := slices.IndexFunc(all, func(in instruction) bool { return in.First <= line && line <= in.Last }); i >= 0 {
		return &all[i]
	}
	return nil
}
