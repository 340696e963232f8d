package paging

import (
	"cmp"
	"strconv"

	"google.golang.org/protobuf/proto"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxRunPage is the maximum number of runs that ListRuns returns.
const maxRunPage = 500

// seek translates a page into the cursor fields of a request that has its own. cursor is "" for the first page.
func seek(req proto.Message, cursor string, size int32) (err error) {
	switch req := req.(type) {
	case *pb.ListRunsRequest:
		req.Before = cmp.Or(cursor, req.GetBefore())
		req.Limit = min(size, maxRunPage)
	case *pb.ListAuditRequest:
		req.Before = cmp.Or(cursor, req.GetBefore())
		req.Limit = size
	case *pb.ListEventsRequest:
		req.From = cmp.Or(cursor, req.GetFrom(), "0")
		req.Limit = size
	case *pb.ListLogRequest:
		req.Limit = size
		req.From = max(req.GetFrom(), 1)
		if cursor != "" {
			req.From, err = strconv.ParseUint(cursor, 10, 64)
		}
	case *pb.ListTestsRequest:
		// The cursor moves through a commit's runs, and the order through the tests of those runs.
		req.Before = cmp.Or(cursor, req.GetBefore())
	}
	return err
}

// nextCursor returns the cursor that follows a response, or "" if it is the last or has no cursor.
func nextCursor(res proto.Message) string {
	switch res := res.(type) {
	case *pb.ListRunsResponse:
		return res.GetNext()
	case *pb.ListAuditResponse:
		return res.GetNext()
	case *pb.ListTestsResponse:
		return res.GetNext()
	case *pb.ListEventsResponse:
		if res.GetMore() {
			return res.GetCursor()
		}
	case *pb.ListLogResponse:
		if res.GetNext() <= res.GetLast() {
			return strconv.FormatUint(res.GetNext(), 10)
		}
	}
	return ""
}
