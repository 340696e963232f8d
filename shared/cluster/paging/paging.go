// Package paging implements page_size, page_token and next_page_token for every List method, as its
// (paging) option declares.
//
// The server calls Begin before a handler and Page.Finish after it. The handler returns all rows, and Finish
// selects one page. A token holds the sort key of the last row that was returned, so rows that are added or
// removed between two pages shift nothing. Tokens need no server state, and any coordinator accepts them.
//
// A handler that caps its rows asks Limit for the cap. One whose rows are expensive to render calls Select first.
package paging

import (
	"cmp"
	"context"
	"math"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

const (
	// DefaultSize is the page size of a request that has only a token.
	DefaultSize = 100
	// MaxSize replaces a larger page size.
	MaxSize = 1000
)

// Page is one paged call.
type Page struct {
	rows  protoreflect.Name
	order order
	size  int
	from  token

	// remaining has the keys of the page's rows and of the next row, if any, once selected is set.
	remaining []key
	selected  bool
}

type contextKey struct{}

// Begin returns the page that a request asks for, and a context for its handler.
// The page is nil if the request is not paged. Begin may change the request.
func Begin(ctx context.Context, procedure string, req proto.Message) (context.Context, *Page, error) {
	list := rpc.Lookup(procedure).Paging
	if list == nil {
		return ctx, nil, nil
	}
	paged := req.(interface {
		GetPageSize() int32
		GetPageToken() string
	})
	size, text := int(paged.GetPageSize()), paged.GetPageToken()
	if size == 0 && text == "" && !list.GetAlways() {
		return ctx, nil, nil
	}
	if size < 0 {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "page_size", "page_size is %d; it cannot be negative", size)
	}
	m := req.ProtoReflect()
	for _, name := range []protoreflect.Name{"limit", "offset"} {
		field := m.Descriptor().Fields().ByName(name)
		if field != nil && m.Has(field) {
			return nil, nil, ci.FieldErrorf(ci.Invalid, string(name), "%s cannot be combined with page_size or page_token; leave it out", name)
		}
	}
	p := &Page{rows: protoreflect.Name(list.GetRows()), order: parseOrder(list.GetOrder()), size: min(cmp.Or(size, DefaultSize), MaxSize)}
	var err error
	p.from, err = readToken(text, path.Base(procedure), req, len(p.order))
	if err != nil {
		return nil, nil, err
	}
	err = seek(req, p.from.Cursor, int32(p.size))
	if err != nil {
		return nil, nil, malformedToken()
	}
	return context.WithValue(ctx, contextKey{}, p), p, nil
}

// Paged reports whether a call is paged.
func Paged(ctx context.Context) bool { return ctx.Value(contextKey{}) != nil }

// Limit returns how many rows a handler may return: all of them if the call is paged, and otherwise limit.
func Limit[N int | int32](ctx context.Context, limit N) N {
	if Paged(ctx) {
		return math.MaxInt32
	}
	return limit
}

// Select returns the rows of the call's page in their order, or the first limit rows if the call is not paged.
// stub returns a row's message with only the fields of its order. The handler may leave out rows at the end.
func Select[T any](ctx context.Context, rows []T, limit int, stub func(T) proto.Message) []T {
	p, ok := ctx.Value(contextKey{}).(*Page)
	if !ok {
		return rows[:min(limit, len(rows))]
	}
	var page []T
	for _, i := range p.pick(len(rows), func(i int) protoreflect.Value { return protoreflect.ValueOfMessage(stub(rows[i]).ProtoReflect()) }) {
		page = append(page, rows[i])
	}
	return page
}

// pick returns the indexes of the page's rows among n. It reads each row's key once, and keeps
// only the keys of one page. Rows with equal keys keep the handler's order.
func (p *Page) pick(n int, row func(int) protoreflect.Value) []int {
	first := smallest{order: p.order, limit: p.size + 1}
	seen := p.from.Seen
	for i := range n {
		k := p.order.keyOf(row(i))
		position := 1
		if p.from.After != nil {
			position = p.order.compare(k, p.from.After)
		}
		if position == 0 && seen > 0 {
			seen--
		} else if position >= 0 {
			first.add(keyedRow{key: k, index: i})
		}
	}
	first.trim()
	p.selected = true
	p.remaining = nil
	var indexes []int
	for _, r := range first.rows {
		p.remaining = append(p.remaining, r.key)
		indexes = append(indexes, r.index)
	}
	return indexes[:min(p.size, len(indexes))]
}

// Finish reduces a response to the page, and sets its next_page_token.
func (p *Page) Finish(res proto.Message) error {
	m := res.ProtoReflect()
	fields := m.Descriptor().Fields()
	field := fields.ByName(p.rows)
	if len(p.order) > 0 && !p.selected {
		all, page := m.Get(field).List(), m.NewField(field)
		for _, i := range p.pick(all.Len(), all.Get) {
			page.List().Append(all.Get(i))
		}
		m.Set(field, page)
	}
	returned := min(m.Get(field).List().Len(), len(p.remaining))
	next := p.from
	for _, k := range p.remaining[:returned] {
		if !slices.Equal(k, next.After) {
			next.After = k
			next.Seen = 0
		}
		next.Seen++
	}
	if returned == len(p.remaining) {
		next.Cursor = nextCursor(res)
		if next.Cursor == "" {
			return nil
		}
	}
	text, err := next.encode()
	m.Set(fields.ByName("next_page_token"), protoreflect.ValueOfString(text))
	return err
}
