package orders

import (
	"encoding/json"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// codec writes a value into a message, and reads it from one.
type codec[Value, Message any] struct {
	encode func(Value, *Message) error
	decode func(*Message) (Value, error)
}

// fields returns the codec of a value that has fields of its own in the message.
func fields[Value, Message any](write func(Value, *Message), read func(*Message) Value) codec[Value, Message] {
	return codec[Value, Message]{
		encode: func(v Value, m *Message) error {
			write(v, m)
			return nil
		},
		decode: func(m *Message) (Value, error) { return read(m), nil },
	}
}

var (
	noRequest = fields(func(None, *pb.AgentOrder) {}, func(*pb.AgentOrder) None { return None{} })
	noAnswer  = fields(func(None, *Reply) {}, func(*Reply) None { return None{} })
)

// jsonRequest and jsonAnswer put JSON into the field "console", which is named after the first order that used it.
func jsonRequest[Value any]() codec[Value, pb.AgentOrder] {
	return codec[Value, pb.AgentOrder]{
		encode: func(v Value, m *pb.AgentOrder) (err error) {
			m.Console, err = json.Marshal(v)
			return err
		},
		decode: func(m *pb.AgentOrder) (Value, error) { return fromJSON[Value](m.GetConsole()) },
	}
}

func jsonAnswer[Value any]() codec[Value, Reply] {
	return codec[Value, Reply]{
		encode: func(v Value, m *Reply) (err error) {
			m.Console, err = json.Marshal(v)
			return err
		},
		decode: func(m *Reply) (Value, error) { return fromJSON[Value](m.GetConsole()) },
	}
}

func fromJSON[Value any](data []byte) (Value, error) {
	var v Value
	err := json.Unmarshal(data, &v)
	return v, err
}

// jsonKind returns a kind whose request and answer are both JSON.
func jsonKind[Request, Answer any](name string) Kind[Request, Answer] {
	return Kind[Request, Answer]{name, jsonRequest[Request](), jsonAnswer[Answer]()}
}
