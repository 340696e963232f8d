package otlp

import (
	"cmp"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protowire"
)

// partialSuccess is ExportTracePartialSuccess or ExportLogsPartialSuccess, which have the same field numbers.
type partialSuccess struct {
	rejected int64
	message  string
}

// parsePartialSuccess reads the body of a successful response. It ignores one of an unknown type.
func parsePartialSuccess(contentType string, body []byte) (partialSuccess, error) {
	var p partialSuccess
	var err error
	switch {
	case len(body) == 0:
	case contentType == protobufType:
		err = p.readProtobuf(body, false)
	case contentType == jsonType:
		err = p.readJSON(body)
	}
	return p, err
}

// readProtobuf reads the fields of the response or, if nested, those of its partial_success.
func (p *partialSuccess) readProtobuf(b []byte, nested bool) error {
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return protowire.ParseError(size)
		}
		_, _, tagSize := protowire.ConsumeTag(b)
		value := b[tagSize:size]
		b = b[size:]
		switch {
		case !nested && number == 1 && kind == protowire.BytesType:
			fields, _ := protowire.ConsumeBytes(value)
			err := p.readProtobuf(fields, true)
			if err != nil {
				return err
			}
		case nested && number == 1 && kind == protowire.VarintType:
			rejected, _ := protowire.ConsumeVarint(value)
			p.rejected = int64(rejected)
		case nested && number == 2 && kind == protowire.BytesType:
			p.message, _ = protowire.ConsumeString(value)
		}
	}
	return nil
}

// readJSON reads the response to traces. Logs are never sent as JSON.
func (p *partialSuccess) readJSON(b []byte) error {
	var response struct {
		PartialSuccess struct {
			RejectedSpans json.Number // with or without quotes
			ErrorMessage  string
		}
	}
	err := json.Unmarshal(b, &response)
	if err != nil {
		return err
	}
	p.message = response.PartialSuccess.ErrorMessage
	p.rejected, err = cmp.Or(response.PartialSuccess.RejectedSpans, "0").Int64()
	return err
}
