// Package grpccall makes the few gRPC calls that private engines need, without the generated code of containerd and BuildKit.
package grpccall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// prefixSize is the size of the compression flag and the length that precede a message.
	prefixSize = 5
	// maxAnswer bounds a response. A tenant controls what its engine answers.
	maxAnswer = 16 << 20
)

// The statuses that callers distinguish.
var (
	ErrNotFound      = errors.New("not found")
	ErrUnimplemented = errors.New("not implemented")
)

// Dial returns a connection on which the server expects HTTP/2.
type Dial func(context.Context) (net.Conn, error)

// Call sends one encoded message, and returns the messages of the response, or as many as fit into 16 MiB.
func Call(ctx context.Context, dial Dial, method string, header http.Header, message []byte) ([]Message, error) {
	transport := &http.Transport{
		Protocols: new(http.Protocols), DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return dial(ctx) },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://engine"+method, bytes.NewReader(Body(message)))
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, header)
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err == nil && len(body) < maxAnswer {
		err = statusOf(res)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", method, err)
	}
	return Messages(body)
}

// statusOf takes a response that has been read to its end.
func statusOf(res *http.Response) error {
	result := func(name string) string { return cmp.Or(res.Trailer.Get(name), res.Header.Get(name)) }
	switch result("Grpc-Status") {
	case "0":
		return nil
	case "5":
		return ErrNotFound
	case "12":
		return ErrUnimplemented
	default:
		return errors.New(cmp.Or(result("Grpc-Message"), res.Status))
	}
}

// Body returns the body of a request with one encoded message.
func Body(message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

// Messages decodes the complete messages at the start of a body.
func Messages(body []byte) (messages []Message, _ error) {
	for len(body) >= prefixSize {
		end := prefixSize + int(binary.BigEndian.Uint32(body[1:]))
		if end > len(body) {
			break
		}
		if body[0] != 0 {
			return nil, errors.New("the gRPC message is compressed")
		}
		message, err := Decode(string(body[prefixSize:end]))
		if err != nil {
			return nil, err
		}
		messages = append(messages, message)
		body = body[end:]
	}
	return messages, nil
}

// Message has the strings and the encoded submessages of a protobuf message, by field.
type Message map[protowire.Number][]string

// Get returns the value of a field that is not repeated, or "".
func (m Message) Get(number protowire.Number) string { return cmp.Or(m[number]...) }

// Decode skips the fields of other types.
func Decode(encoded string) (Message, error) {
	m := Message{}
	for rest := []byte(encoded); len(rest) > 0; {
		number, kind, size := protowire.ConsumeField(rest)
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		if kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(rest)
			value, _ := protowire.ConsumeString(rest[tagSize:])
			m[number] = append(m[number], value)
		}
		rest = rest[size:]
	}
	return m, nil
}

// String encodes a field. A message is the concatenation of its fields.
func String(number protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

// True encodes a boolean field that is set.
func True(number protowire.Number) []byte {
	return protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), 1)
}
