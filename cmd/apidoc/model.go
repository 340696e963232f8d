package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

const packageName = "slipway.v1"

// api is what users can call, without the services for nodes. Its lists are sorted by name.
type api struct {
	services []service
	messages []protoreflect.MessageDescriptor
}

type service struct {
	protoreflect.ServiceDescriptor
	methods []method
}

type method struct {
	protoreflect.MethodDescriptor
	rpc.Method
	path string
}

func load(descriptors []byte) (*api, error) {
	var set descriptorpb.FileDescriptorSet
	err := proto.Unmarshal(descriptors, &set)
	if err != nil {
		return nil, fmt.Errorf("cannot read the descriptors: %w", err)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, fmt.Errorf("cannot read the descriptors: %w", err)
	}
	detail, err := files.FindDescriptorByName(packageName + ".ErrorDetail")
	if err != nil {
		return nil, fmt.Errorf("cannot find ErrorDetail: %w", err)
	}
	a := &api{}
	a.addMessage(detail.(protoreflect.MessageDescriptor))
	files.RangeFilesByPackage(packageName, func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			a.addService(file.Services().Get(i))
		}
		return true
	})
	slices.SortFunc(a.services, func(a, b service) int { return cmp.Compare(a.Name(), b.Name()) })
	slices.SortFunc(a.messages, func(a, b protoreflect.MessageDescriptor) int { return cmp.Compare(a.FullName(), b.FullName()) })
	return a, nil
}

func (a *api) addService(d protoreflect.ServiceDescriptor) {
	s := service{ServiceDescriptor: d}
	for i := range d.Methods().Len() {
		m := method{MethodDescriptor: d.Methods().Get(i)}
		m.path = fmt.Sprintf("/%s/%s", d.FullName(), m.Name())
		m.Method = rpc.Lookup(m.path)
		if m.Permission == pb.Permission_PERMISSION_NODE {
			continue
		}
		s.methods = append(s.methods, m)
		a.addMessage(m.Input())
		a.addMessage(m.Output())
	}
	if len(s.methods) > 0 {
		a.services = append(a.services, s)
	}
}

// addMessage adds a message and all that it refers to.
func (a *api) addMessage(m protoreflect.MessageDescriptor) {
	if _, builtIn := wellKnown[m.FullName()]; builtIn || slices.Contains(a.messages, m) {
		return
	}
	if !m.IsMapEntry() {
		a.messages = append(a.messages, m)
	}
	for _, f := range fieldsOf(m) {
		if f.Message() != nil {
			a.addMessage(f.Message())
		}
	}
}

func fieldsOf(m protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	for i := range m.Fields().Len() {
		fields = append(fields, m.Fields().Get(i))
	}
	return fields
}

func nameOf(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), packageName+".")
}

// comment returns the comments above and beside a declaration as one line.
func comment(d protoreflect.Descriptor) string {
	at := d.ParentFile().SourceLocations().ByDescriptor(d)
	return strings.Join(strings.Fields(at.LeadingComments+" "+at.TrailingComments), " ")
}

// pagingFields are described here once, instead of in each of their messages.
var pagingFields = map[protoreflect.Name]string{
	"page_size":       fmt.Sprintf("the maximum number of rows in the response, at most %d", paging.MaxSize),
	"page_token":      "next_page_token of the previous response; the other filters must stay the same",
	"next_page_token": "empty on the last page",
}

func describeField(f protoreflect.FieldDescriptor) string {
	text := cmp.Or(comment(f), pagingFields[f.Name()])
	oneof := f.ContainingOneof()
	if oneof != nil && !oneof.IsSynthetic() {
		return strings.TrimSpace(fmt.Sprintf("%s (one of %s)", text, oneof.Name()))
	}
	return text
}

var permissions = map[pb.Permission]string{
	pb.Permission_PERMISSION_PUBLIC:  "no token",
	pb.Permission_PERMISSION_SELF:    "a token with any role",
	pb.Permission_PERMISSION_READ:    "the role viewer",
	pb.Permission_PERMISSION_OPERATE: "the role member",
	pb.Permission_PERMISSION_MANAGE:  "the role admin",
	pb.Permission_PERMISSION_GOVERN:  "the role admin in all tenants",
}

// describe returns a method's comment, followed by what its options declare.
func (m method) describe() string {
	sentences := []string{comment(m), "Needs " + permissions[m.Permission] + "."}
	switch {
	case m.Idempotency != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN:
		sentences = append(sentences, "Safe to repeat.")
	case m.Input().Fields().ByName("idempotency_key") != nil:
		sentences = append(sentences, "Safe to repeat with the same `idempotency_key`.")
	}
	if m.Streams {
		sentences = append(sentences, "A Connect stream: each message follows a flag byte and its length in four bytes.")
	}
	if m.Paging != nil {
		sentences = append(sentences, fmt.Sprintf("Pages `%s`, %s.", m.Paging.GetRows(), describeOrder(m.Paging)))
	}
	return strings.TrimSpace(strings.Join(sentences, " "))
}

func describeOrder(list *pb.Paging) string {
	switch list.Order {
	case "":
		return list.Sequence
	case ".":
		return "in alphabetical order"
	}
	var columns []string
	for word := range strings.FieldsSeq(list.Order) {
		name, descending := strings.CutPrefix(word, "-")
		column := "`" + name + "`"
		if descending {
			column += " (descending)"
		}
		columns = append(columns, column)
	}
	return "ordered by " + strings.Join(columns, ", ")
}
