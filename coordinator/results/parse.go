package results

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of the text that is kept of a report, in bytes.
const (
	maxName    = 512
	maxMessage = 1 << 10
	maxDetails = 8 << 10
	maxNote    = 64 << 10
)

const maxDepth = 64 // of XML elements

var (
	// Test runners copy colored output into their reports, although XML forbids control
	// characters both literally and as references.
	controlReference = regexp.MustCompile(`&#(x0*([0-8bcefBCEF]|1[0-9a-fA-F])|0*([0-8]|1[124-9]|2[0-9]|3[01]));`)
	colorCode        = regexp.MustCompile(`(\x1b|&#27;|&#x1[bB];)\[[0-9;]*m`)
)

// decode converts a file to UTF-8 without control characters. It reads UTF-16 with a byte
// order mark, and takes bytes that are not valid UTF-8 for ISO-8859-1.
func decode(data []byte) []byte {
	for mark, order := range map[string]binary.ByteOrder{"\xff\xfe": binary.LittleEndian, "\xfe\xff": binary.BigEndian} {
		if rest, ok := bytes.CutPrefix(data, []byte(mark)); ok {
			units := make([]uint16, len(rest)/2)
			for i := range units {
				units[i] = order.Uint16(rest[2*i:])
			}
			data = []byte(string(utf16.Decode(units)))
		}
	}
	if bytes.IndexByte(data, 0x1b) >= 0 || bytes.Contains(data, []byte("&#27;")) || bytes.Contains(data, []byte("&#x1")) {
		data = colorCode.ReplaceAll(data, nil)
	}
	out := make([]byte, 0, len(data))
	for len(data) > 0 {
		r, size := utf8.DecodeRune(data)
		if r == utf8.RuneError && size == 1 {
			r = rune(data[0])
		}
		if data = data[size:]; visible(r) {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}

func visible(r rune) bool {
	return r == '\n' || r == '\t' || !unicode.IsControl(r) && r != 0xfeff && r != 0xfffe && r != 0xffff
}

// clip returns a copy of at most limit bytes, which does not keep the original in memory.
func clip(text string, limit int) string {
	if text = strings.TrimSpace(text); len(text) > limit {
		return ci.Cut(text, limit) + "…"
	}
	return strings.Clone(text)
}

// element is an open XML element.
type element struct {
	xml.StartElement
	text []byte // the beginning of its character data
}

func (e *element) attr(name string, limit int) string {
	for _, a := range e.Attr {
		if a.Name.Local == name {
			return clip(a.Value, limit)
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
	dec := xml.NewDecoder(bytes.NewReader(controlReference.ReplaceAll(decode(data), nil)))
	dec.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // decode has converted it
	dec.Entity = xml.HTMLEntity
	var open []element
	for empty := true; ; {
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
		switch t := token.(type) {
		case xml.StartElement:
			if open, empty = append(open, element{StartElement: t}), false; len(open) > maxDepth {
				return fmt.Errorf("elements are nested more than %d deep on line %d", maxDepth, line)
			}
			err = visit(open, false)
		case xml.EndElement:
			err, open = visit(open, true), open[:len(open)-1]
		case xml.CharData:
			if len(open) > 0 {
				e := &open[len(open)-1]
				e.text = append(e.text, t[:min(len(t), 2*maxDetails-len(e.text))]...)
			}
		}
		if err != nil {
			return err
		}
	}
}

// parseJUnit calls add for each test case. Those before an error count.
func parseJUnit(data []byte, add func(Test) error) error {
	var test Test
	var suites []string
	return walk(data, func(open []element, end bool) error {
		e := &open[len(open)-1]
		switch name := e.Name.Local; {
		case len(open) == 1 && name != "testsuites" && name != "testsuite":
			return errors.New("not a JUnit report: the root element must be testsuites or testsuite")
		case name == "testsuite" && end:
			suites = suites[:len(suites)-1]
		case name == "testsuite":
			suites = append(suites, e.attr("name", maxName))
		case name == "testcase" && end:
			return add(test)
		case name == "testcase":
			test = newTest(e, suites)
		case end && len(open) > 1 && open[len(open)-2].Name.Local == "testcase":
			test.apply(e)
		}
		return nil
	})
}

func newTest(e *element, suites []string) Test {
	t := Test{Name: e.attr("name", maxName), Suite: e.attr("classname", maxName), Result: Passed, File: e.attr("file", maxName), Line: e.number("line")}
	// Node's test runner gives every case the class name "test".
	if (t.Suite == "" || t.Suite == "test") && len(suites) > 0 {
		t.Suite = suites[len(suites)-1]
	}
	seconds := e.attr("time", 32)
	if strings.Contains(seconds, ".") {
		seconds = strings.ReplaceAll(seconds, ",", "") // 1,234.5
	}
	if s, err := strconv.ParseFloat(strings.ReplaceAll(seconds, ",", "."), 64); err == nil && s >= 0 && s < 1e9 {
		t.Seconds = s
	}
	if status := e.attr("status", 16); status == "notrun" || status == "disabled" { // GoogleTest, CTest
		t.Result = Skipped
	}
	return t
}

// apply reads a child element of a test case.
func (t *Test) apply(e *element) {
	switch name := e.Name.Local; {
	case t.Result == Failed: // the first failure counts
		return
	case name == "failure" || name == "error":
		t.Result = Failed
	case name == "skipped":
		t.Result = Skipped
	case name == "flakyFailure" || name == "flakyError": // Surefire: failed, then passed on a rerun
		t.Flaky = true
	default:
		return
	}
	t.Details = clip(string(e.text), maxDetails)
	first, _, _ := strings.Cut(t.Details, "\n")
	t.Message = cmp.Or(e.attr("message", maxMessage), clip(first, maxMessage), e.attr("type", maxName))
}

// parseCheckstyle calls add for each finding. Those before an error count.
func parseCheckstyle(data []byte, add func(Annotation) error) error {
	var file string
	return walk(data, func(open []element, end bool) error {
		e := &open[len(open)-1]
		switch name := e.Name.Local; {
		case end:
		case len(open) == 1 && name != "checkstyle":
			return errors.New("not a Checkstyle report: the root element must be checkstyle")
		case name == "file":
			file = e.attr("name", maxName)
		case name == "error":
			a := Annotation{
				Level: LevelError, File: file, Line: e.number("line"), Column: e.number("column"),
				Message: e.attr("message", maxMessage), Rule: e.attr("source", maxName),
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
