package jobstorage

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxMessage   = 64 << 10
	protobufType = "application/protobuf"
)

// rpc serves a Twirp method. GitHub's clients use JSON. sccache uses Protocol Buffers.
func rpc[In, Out proto.Message](s *Service, method func(session, context.Context, In) (Out, error)) jobrouter.HandlerFunc {
	return s.handler(func(s session, w http.ResponseWriter, r *http.Request) error {
		var in In
		in = in.ProtoReflect().New().Interface().(In)
		if err := decode(r, in); err != nil {
			return err
		}
		out, err := method(s, r.Context(), in)
		if err != nil {
			return err
		}
		return encode(w, r, out)
	})
}

// decode reads a request's message. Unknown fields are no error, because new clients add some.
func decode(r *http.Request, message proto.Message) error {
	data, err := io.ReadAll(io.LimitReader(r.Body, maxMessage+1))
	switch {
	case err != nil:
	case len(data) > maxMessage:
		return ci.Errorf(ci.Invalid, "the request is larger than %s", ci.Size(maxMessage))
	case r.Header.Get("Content-Type") == protobufType:
		err = proto.Unmarshal(data, message)
	default:
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, message)
	}
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot read the request: %w", err)
	}
	return nil
}

// encode writes a response in the format of its request.
func encode(w http.ResponseWriter, r *http.Request, message proto.Message) error {
	if r.Header.Get("Content-Type") != protobufType {
		data, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(message)
		if err == nil {
			jobrouter.WriteJSON(w, http.StatusOK, json.RawMessage(data))
		}
		return err
	}
	data, err := proto.Marshal(message)
	if err == nil {
		w.Header().Set("Content-Type", protobufType)
		_, _ = w.Write(data) // the client may be gone
	}
	return err
}
