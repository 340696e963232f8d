package mask

import (
	"encoding/xml"
	"errors"
	"html"
	"io"
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

var (
	// xmlMarkup matches CDATA, a comment or a tag. Everything between its matches is text. It also
	// matches them without their ends, which keeps the search linear.
	xmlMarkup   = regexp.MustCompile(`(?s)<!\[CDATA\[.*?(?:\]\]>|$)|<!--.*?(?:-->|$)|<(?:[^<>"']|"[^"]*"|'[^']*')*>?`)
	xmlValue    = regexp.MustCompile(`"[^"]*"|'[^']*'`)
	xmlEncoding = regexp.MustCompile(`^(\s*<\?xml[^>]*encoding\s*=\s*["'])[^"']*`)
	xmlEscapes  = markup("&apos;", "&quot;")
)

// Report masks a test report or annotation file. It returns data itself if that has no secret,
// and otherwise UTF-8. In XML it masks the decoded text and attribute values, and keeps the
// markup valid. ok is false if a secret remains, because it is or spans markup.
func (m *Masker) Report(data []byte, isXML bool) (masked []byte, ok bool) {
	if m == nil {
		return data, true
	}
	// Decoding can both reveal a secret and distort one, so both forms are searched.
	text, raw := string(testreport.DecodeText(data)), m.String(string(data))
	var out string
	switch {
	case !isXML:
		out = m.String(string(testreport.DecodeText([]byte(raw))))
	case raw == string(data) || m.String(text) != text && wellFormed(text):
		out = m.xml(text)
	default:
		out = m.xml(string(testreport.DecodeText([]byte(raw))))
	}
	if ok = m.String(out) == out; out == text {
		return data, ok
	}
	if isXML {
		out = xmlEncoding.ReplaceAllString(out, "${1}UTF-8")
	}
	return []byte(out), ok
}

// xml masks the text and the attribute values of a document.
func (m *Masker) xml(doc string) string {
	var out strings.Builder
	for doc != "" {
		at := xmlMarkup.FindStringIndex(doc)
		if at == nil {
			at = []int{len(doc), len(doc)}
		}
		out.WriteString(m.xmlText(doc[:at[0]]))
		switch tag := doc[at[0]:at[1]]; {
		case strings.HasPrefix(tag, "<?xml"):
			out.WriteString(tag)
		case strings.HasPrefix(tag, "<![CDATA[") && strings.HasSuffix(tag, "]]>"):
			out.WriteString("<![CDATA[" + m.String(tag[len("<![CDATA["):len(tag)-len("]]>")]) + "]]>")
		case strings.HasPrefix(tag, "<!--"):
			out.WriteString("<!--" + m.String(tag[len("<!--"):]))
		default:
			out.WriteString(xmlValue.ReplaceAllStringFunc(tag, func(quoted string) string {
				return quoted[:1] + m.xmlText(quoted[1:len(quoted)-1]) + quoted[:1]
			}))
		}
		doc = doc[at[1]:]
	}
	return out.String()
}

// xmlText masks escaped text. Writers escape in many ways, so it is also searched unescaped.
func (m *Masker) xmlText(escaped string) string {
	if escaped = m.String(escaped); !strings.Contains(escaped, "&") {
		return escaped
	}
	plain := string(testreport.DecodeText([]byte(html.UnescapeString(escaped))))
	if masked := m.String(plain); masked != plain {
		return xmlEscapes.Replace(masked)
	}
	return escaped
}

func wellFormed(doc string) bool {
	d := xml.NewDecoder(strings.NewReader(doc))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // it is decoded already
	for {
		if _, err := d.Token(); err != nil {
			return errors.Is(err, io.EOF)
		}
	}
}
