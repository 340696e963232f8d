package testreport

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of the text that is kept of a report, in bytes.
const (
	MaxName    = 512
	MaxMessage = 1 << 10
	MaxDetails = 8 << 10
)

// Limits of XML elements. The decoder takes many times the size of an attribute in memory.
const (
	maxDepth      = 64
	MaxAttributes = 1000
)

// Test runners copy colored output into their reports, although XML forbids control
// characters both literally and as references.
var controlReference = regexp.MustCompile(`&#(x0*([0-8bcefBCEF]|1[0-9a-fA-F])|0*([0-8]|1[124-9]|2[0-9]|3[01]));`)

// Clip returns a copy of at most limit bytes, which does not keep the original in memory.
func Clip(text string, limit int) string {
	if text = strings.TrimSpace(text); len(text) > limit {
		return ci.Cut(text, limit) + "…"
	}
	return strings.Clone(text)
}

// element is an open XML element.
type element struct {
	xml.StartElement
	text []byte // the beginning of its character data, or the end of captured output
}

func (e *element) isOutput() bool {
	return e.Name.Local == "system-out" || e.Name.Local == "system-err"
}

func (e *element) addText(text []byte) {
	const limit = 2 * MaxDetails
	if !e.isOutput() {
		e.text = append(e.text, text[:min(len(text), limit-len(e.text))]...)
		return
	}
	if e.text = append(e.text, text[max(0, len(text)-limit):]...); len(e.text) > 2*limit {
		e.text = slices.Delete(e.text, 0, len(e.text)-limit)
	}
}

// countAttributes returns the number of attributes of the start tag that data begins with, if any.
func countAttributes(data []byte) (n int) {
	if len(data) < 2 || data[0] != '<' || data[1] == '!' || data[1] == '?' {
		return 0
	}
	var quote byte
	for _, c := range data {
		switch {
		case c == quote:
			quote = 0
		case quote != 0:
		case c == '"' || c == '\'':
			quote = c
			n++
		case c == '>':
			return n
		}
	}
	return n
}

func (e *element) attr(name string, limit int) string {
	for _, a := range e.Attr {
		if a.Name.Local == name {
			return Clip(a.Value, limit)
		}
	}
	return ""
}

func (e *element) number(name string) int {
	n, _ := strconv.ParseUint(e.attr(name, 16), 10, 31)
	return int(n)
}

// walk calls visit at the start and at the end of each element, with the open elements
// from the root down. It builds no tree, so nesting does not multiply its memory use.
func walk(data []byte, visit func(open []element, end bool) error) error {
	data = controlReference.ReplaceAll(DecodeText(data), nil)
	dec := xml.NewDecoder(bytes.NewReader(data))
	dec.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // decode has converted it
	dec.Entity = xml.HTMLEntity
	var open []element
	for empty, closing := true, false; ; {
		// The end of <a/> is a token for which the decoder reads nothing.
		if !closing && countAttributes(data[dec.InputOffset():]) > MaxAttributes {
			line, _ := dec.InputPos()
			return fmt.Errorf("an element has more than %d attributes on line %d", MaxAttributes, line)
		}
		token, err := dec.Token()
		line, _ := dec.InputPos()
		switch {
		case errors.Is(err, io.EOF) && empty:
			return errors.New("the file has no XML element")
		case errors.Is(err, io.EOF):
			return nil
		case err != nil: // not quoted: the decoder's message repeats text of the file
			return fmt.Errorf("invalid or truncated XML on line %d", line)
		}
		closing = false
		switch t := token.(type) {
		case xml.StartElement:
			closing = bytes.HasSuffix(data[:dec.InputOffset()], []byte("/>"))
			if open, empty = append(open, element{StartElement: t}), false; len(open) > maxDepth {
				return fmt.Errorf("elements are nested more than %d deep on line %d", maxDepth, line)
			}
			err = visit(open, false)
		case xml.EndElement:
			err, open = visit(open, true), open[:len(open)-1]
		case xml.CharData:
			if len(open) > 0 {
				open[len(open)-1].addText(t)
			}
		}
		if err != nil {
			return err
		}
	}
}

// ParseCheckstyle calls add for each finding. Those before an error count.
func ParseCheckstyle(data []byte, add func(Finding) error) error {
	var file string
	return walk(data, func(open []element, end bool) error {
		e := &open[len(open)-1]
		switch name := e.Name.Local; {
		case end:
		case len(open) == 1 && name != "checkstyle":
			return errors.New("not a Checkstyle report: the root element must be checkstyle")
		case name == "file":
			file = e.attr("name", MaxName)
		case name == "error":
			a := Finding{
				Level: LevelError, File: file, Line: e.number("line"), Column: e.number("column"),
				Message: e.attr("message", MaxMessage), Rule: e.attr("source", MaxName),
			}
			switch strings.ToLower(e.attr("severity", 16)) {
			case "ignore":
				return nil
			case "warning", "warn":
				a.Level = LevelWarning
			case "info", "notice", "style":
				a.Level = LevelNotice
			}
			return add(a)
		}
		return nil
	})
}
