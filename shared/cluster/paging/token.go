package paging

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slipway-ci/slipway/shared/ci"
)

// token is a position in a list. It grants nothing: the handler authorizes each page.
type token struct {
	Query  string `json:"q"`           // see queryOf
	After  key    `json:"k,omitempty"` // of the last row that was returned
	Seen   int    `json:"n,omitempty"` // how many rows with that key were returned
	Cursor string `json:"c,omitempty"`
}

func malformedToken() error {
	return ci.FieldErrorf(ci.Invalid, "page_token", "the page token is not from an earlier response; pass next_page_token unchanged")
}

func (t token) encode() (string, error) {
	raw, err := json.Marshal(t)
	return base64.RawURLEncoding.EncodeToString(raw), err
}

// readToken returns the position that a request continues from, which is the start for an empty text.
func readToken(text, method string, req proto.Message, keyLength int) (token, error) {
	query, err := queryOf(method, req)
	if err != nil || text == "" {
		return token{Query: query}, err
	}
	var t token
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || json.Unmarshal(raw, &t) != nil || t.Query == "" {
		return t, malformedToken()
	}
	if t.Query != query {
		return t, ci.FieldErrorf(ci.Invalid, "page_token",
			"the page token is from another method or other filters; repeat the first request, changing only page_token and page_size")
	}
	if t.After != nil && len(t.After) != keyLength {
		return t, malformedToken()
	}
	return t, nil
}

// queryOf returns a digest of a method and of the fields that select its rows.
func queryOf(method string, req proto.Message) (string, error) {
	m := proto.Clone(req).ProtoReflect()
	for _, name := range []protoreflect.Name{"page_size", "page_token", "version", "wait_seconds"} {
		field := m.Descriptor().Fields().ByName(name)
		if field != nil {
			m.Clear(field)
		}
	}
	raw, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte(method), m.Interface())
	return fmt.Sprintf("%.8x", sha256.Sum256(raw)), err
}
