package paging

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func listMethods() (methods []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("slipway.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			all := file.Services().Get(i).Methods()
			for j := range all.Len() {
				if strings.HasPrefix(string(all.Get(j).Name()), "List") {
					methods = append(methods, all.Get(j))
				}
			}
		}
		return true
	})
	return methods
}

func procedure(method string) string {
	for name := range rpc.All() {
		if strings.HasSuffix(name, "/"+method) {
			return name
		}
	}
	return ""
}

func newMessage(t *testing.T, d protoreflect.MessageDescriptor) protoreflect.Message {
	t.Helper()
	messageType, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		t.Fatal(err)
	}
	return messageType.New()
}

func field(t *testing.T, m protoreflect.Message, name string) protoreflect.FieldDescriptor {
	t.Helper()
	f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
	if f == nil {
		t.Fatalf("%s has no field %s", m.Descriptor().Name(), name)
	}
	return f
}

// numbered returns a row whose sort fields all derive from n, and which sorts by n.
func numbered(t *testing.T, rows protoreflect.List, o order, n int) protoreflect.Value {
	t.Helper()
	if o[0].field == "." {
		return protoreflect.ValueOfString(fmt.Sprintf("%04d", n))
	}
	if o[0].descending {
		n = 9999 - n
	}
	row := rows.NewElement()
	for _, c := range o {
		f := field(t, row.Message(), string(c.field))
		switch f.Kind() {
		case protoreflect.StringKind:
			row.Message().Set(f, protoreflect.ValueOfString(fmt.Sprintf("%04d", n)))
		case protoreflect.Int32Kind:
			row.Message().Set(f, protoreflect.ValueOfInt32(int32(n-5000)))
		default:
			row.Message().Set(f, protoreflect.ValueOfMessage((&timestamppb.Timestamp{Seconds: int64(n / 10), Nanos: int32(n % 10)}).ProtoReflect()))
		}
	}
	return row
}

func TestEveryListMethodPages(t *testing.T) {
	t.Parallel()
	for _, method := range listMethods() {
		t.Run(string(method.Name()), func(t *testing.T) {
			list := rpc.Lookup(procedure(string(method.Name()))).Paging
			if list == nil {
				t.Fatal("declare the method's (paging) option")
			}
			req, res := newMessage(t, method.Input()), newMessage(t, method.Output())
			req.Set(field(t, req, "page_size"), protoreflect.ValueOfInt32(3))
			field(t, req, "page_token")
			field(t, res, "next_page_token")
			if !field(t, res, list.Rows).IsList() {
				t.Fatalf("%s is not a repeated field", list.Rows)
			}
			if list.Order != "" {
				pageWhileChanging(t, method, list, req)
				return
			}
			err := seek(req.Interface(), "", 3)
			if err != nil || !req.Has(field(t, req, "limit")) || list.Sequence == "" {
				t.Error("the list has neither an order nor a cursor")
			}
		})
	}
}

// pageWhileChanging adds and removes rows between the pages. Each row that lasts must come once, in order.
func pageWhileChanging(t *testing.T, method protoreflect.MethodDescriptor, list *pb.Paging, req protoreflect.Message) {
	t.Helper()
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	o, unused := parseOrder(list.Order), random.Perm(200)
	present, lasting := slices.Clone(unused[:30]), slices.Clone(unused[:30])
	var got []int
	for next := 30; ; next++ {
		ctx, page, err := Begin(t.Context(), procedure(string(method.Name())), req.Interface())
		if err != nil || !Paged(ctx) {
			t.Fatalf("the call is not paged: %v", err)
		}
		res := newMessage(t, method.Output())
		rows, numbers := res.Mutable(field(t, res, list.Rows)).List(), map[string]int{}
		for _, n := range present {
			row := numbered(t, rows, o, n)
			numbers[o.keyOf(row)[0]] = n
			rows.Append(row)
		}
		if err := page.Finish(res.Interface()); err != nil {
			t.Fatal(err)
		}
		rows = res.Get(field(t, res, list.Rows)).List()
		for i := range rows.Len() {
			got = append(got, numbers[o.keyOf(rows.Get(i))[0]])
		}
		token := res.Get(field(t, res, "next_page_token"))
		if token.String() == "" {
			break
		}
		if rows.Len() != 3 {
			t.Fatalf("a page before the last has %d rows", rows.Len())
		}
		req.Set(field(t, req, "page_token"), token)
		// The row that the token names goes, and so does a random one.
		gone := []int{got[len(got)-1], present[random.IntN(len(present))]}
		isGone := func(n int) bool { return slices.Contains(gone, n) }
		present = append(slices.DeleteFunc(present, isGone), unused[next])
		lasting = slices.DeleteFunc(lasting, isGone)
	}
	if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
		t.Errorf("the rows are repeated or out of order: %v", got)
	}
	for _, n := range lasting {
		if !slices.Contains(got, n) {
			t.Errorf("row %d is missing from %v", n, got)
		}
	}
}

// Equal keys, a handler that cuts its pages short, and a cursor whose first batch changes.
func TestSelectWithinBatches(t *testing.T) {
	t.Parallel()
	byRun := map[string][]string{"4": {"late"}, "3": {"a", "b", "c", "d", "e"}, "2": {"f"}, "1": {"g", "h"}}
	runs := []string{"3", "2", "1"}
	handle := func(ctx context.Context, req *pb.ListTestsRequest) *pb.ListTestsResponse {
		res := &pb.ListTestsResponse{}
		batch := slices.DeleteFunc(slices.Clone(runs), func(run string) bool { return req.GetBefore() != "" && run >= req.GetBefore() })
		if len(batch) > 2 {
			batch, res.Next = batch[:2], batch[1]
		}
		var all []*pb.TestResult
		for _, run := range batch {
			for _, message := range byRun[run] {
				all = append(all, &pb.TestResult{Run: run, Name: "same", Message: message})
			}
		}
		page := Select(ctx, all, 0, func(r *pb.TestResult) proto.Message { return r })
		res.Tests = page[:min(2, len(page))]
		return res
	}
	var got, token string
	for first := true; first || token != ""; first = false {
		req := &pb.ListTestsRequest{Sha: "abcd", PageSize: 3, PageToken: token}
		ctx, page, err := Begin(t.Context(), procedure("ListTests"), req)
		if err != nil {
			t.Fatal(err)
		}
		res := handle(ctx, req)
		if err := page.Finish(res); err != nil {
			t.Fatal(err)
		}
		for _, test := range res.GetTests() {
			got += test.GetMessage()
		}
		token = res.GetNextPageToken()
		runs = []string{"4", "3", "2", "1"}
	}
	if got != "abcdefgh" {
		t.Errorf("got the tests %s, want abcdefgh", got)
	}
}

func TestRequests(t *testing.T) {
	t.Parallel()
	_, page, _ := Begin(t.Context(), procedure("ListPromotions"), &pb.ListPromotionsRequest{Service: "api", PageSize: 1})
	first := &pb.ListPromotionsResponse{Promotions: []*pb.Promotion{{Id: "a"}, {Id: "b"}}}
	if err := page.Finish(first); err != nil {
		t.Fatal(err)
	}
	token := first.GetNextPageToken()
	for name, c := range map[string]struct {
		req  *pb.ListPromotionsRequest
		size int
		err  string
	}{
		"as released":          {req: &pb.ListPromotionsRequest{Limit: 5}},
		"too large":            {req: &pb.ListPromotionsRequest{PageSize: 5000}, size: MaxSize},
		"only a token":         {req: &pb.ListPromotionsRequest{Service: "api", PageToken: token}, size: DefaultSize},
		"another size, a poll": {req: &pb.ListPromotionsRequest{Service: "api", PageToken: token, PageSize: 7, Version: "v", WaitSeconds: 1}, size: 7},
		"negative":             {req: &pb.ListPromotionsRequest{PageSize: -1}, err: "negative"},
		"with a limit":         {req: &pb.ListPromotionsRequest{PageSize: 1, Limit: 1}, err: "limit cannot be combined"},
		"another filter":       {req: &pb.ListPromotionsRequest{Service: "web", PageToken: token}, err: "other filters"},
		"a truncated token":    {req: &pb.ListPromotionsRequest{Service: "api", PageToken: token[:20]}, err: "not from an earlier response"},
	} {
		_, page, err := Begin(t.Context(), procedure("ListPromotions"), c.req)
		size := 0
		if page != nil {
			size = page.size
		}
		refusedAsWanted := err != nil && c.err != "" && ci.KindOf(err) == ci.Invalid && strings.Contains(err.Error(), c.err)
		if size != c.size || ((err != nil || c.err != "") && !refusedAsWanted) {
			t.Errorf("%s: got the size %d and %v, want %d and %q", name, size, err, c.size, c.err)
		}
	}
}
