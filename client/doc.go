// Package client is the Go client for a Slipway cluster. It submits and watches runs, reads logs and streams events.
//
// A [Client] needs only one available cluster member. It starts with those in its [Config], discovers the others, and
// fails over whenever that is safe: always for reads, and for writes that take an idempotency key. The client
// generates the key if the caller sets none, so a retry never applies a change twice. Reads are monotonic across
// members.
//
// [Client.Watch], [Client.Logs] and [Client.Events] survive the loss of a member or the leader, without gaps or
// duplicates.
//
// Requests and responses are the messages of proto/slipway/v1, for which this package has aliases. Errors are
// [GoneError], or *ci.Error of package shared/ci, whose Kind classifies them. For calls without a method here, use
// [Client.Runs], [Client.Admin] and [Service].
//
// A Client is safe for concurrent use.
package client
