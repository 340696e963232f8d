// Package rpc reads the options that each RPC declares. proto/slipway/v1/options.proto describes them.
package rpc

import (
	"iter"
	"maps"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Method is the declaration of an RPC, with defaults applied.
type Method struct {
	Permission     pb.Permission
	Idempotency    descriptorpb.MethodOptions_IdempotencyLevel
	Streams        bool
	AnyCoordinator bool // a follower handles the call instead of forwarding it
	WaitsForAgent  bool
	Slow           bool
	ExportAction   string
	Paging         *pb.Paging // nil unless the RPC is a list
}

// Lookup returns the declaration of a procedure such as "/slipway.v1.RunService/GetRun", or the zero Method.
func Lookup(procedure string) Method { return methods()[procedure] }

// All returns every procedure with its declaration, in no particular order.
func All() iter.Seq2[string, Method] {
	return func(yield func(string, Method) bool) {
		protoregistry.GlobalFiles.RangeFilesByPackage("slipway.v1", func(file protoreflect.FileDescriptor) bool {
			for i := range file.Services().Len() {
				service := file.Services().Get(i)
				for j := range service.Methods().Len() {
					method := service.Methods().Get(j)
					if !yield("/"+string(service.FullName())+"/"+string(method.Name()), declaration(method)) {
						return false
					}
				}
			}
			return true
		})
	}
}

var methods = sync.OnceValue(func() map[string]Method { return maps.Collect(All()) })

func declaration(method protoreflect.MethodDescriptor) Method {
	options := method.Options().(*descriptorpb.MethodOptions)
	m := Method{
		Permission:    proto.GetExtension(options, pb.E_Permission).(pb.Permission),
		Idempotency:   options.GetIdempotencyLevel(),
		Streams:       method.IsStreamingClient() || method.IsStreamingServer(),
		WaitsForAgent: proto.GetExtension(options, pb.E_WaitsForAgent).(bool),
		Slow:          proto.GetExtension(options, pb.E_Slow).(bool),
		ExportAction:  proto.GetExtension(options, pb.E_ExportAction).(string),
		Paging:        proto.GetExtension(options, pb.E_Paging).(*pb.Paging),
	}
	routing := proto.GetExtension(options, pb.E_Routing).(pb.Routing)
	m.AnyCoordinator = routing == pb.Routing_ROUTING_ANY
	if routing == pb.Routing_ROUTING_UNSPECIFIED {
		m.AnyCoordinator = m.Streams || m.Idempotency == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
	}
	return m
}

// Changed returns the optional field `changed` of a setting's response. ok is false for other responses, and if
// the field is absent.
func Changed(response any) (changed, ok bool) {
	setting, has := response.(interface {
		proto.Message
		GetChanged() bool
	})
	if !has {
		return false, false
	}
	message := setting.ProtoReflect()
	field := message.Descriptor().Fields().ByName("changed")
	return setting.GetChanged(), field.HasPresence() && message.Has(field)
}
