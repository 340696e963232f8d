package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/hosting/servicemetrics"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	minMetricsRange = 2 * telemetry.Interval
	// maxMetricPoints is about the number of steps in a range.
	maxMetricPoints = 150
)

// metricsService serves MetricsService. It keeps no state: the hosts hold the history.
type metricsService struct{ a *API }

// metricsPeriod aligns a range to the samples that hosts still have of its start. It leaves
// out the time before the service was created, which would dilute its rates.
func metricsPeriod(now time.Time, length time.Duration, created time.Time) (from, to time.Time, step time.Duration) {
	to, unit := telemetry.Settled(now), telemetry.Interval
	length = max(min(length, to.Sub(created)), minMetricsRange)
	if length > telemetry.Detail {
		unit = telemetry.CoarseInterval
	}
	return to.Add(-length).Truncate(unit), to, (length/maxMetricPoints + unit - 1).Truncate(unit)
}

// GetServiceMetrics merges the history of all hosts of the service's environment.
func (m metricsService) GetServiceMetrics(ctx context.Context, req *pb.GetServiceMetricsRequest) (*pb.GetServiceMetricsResponse, error) {
	v := m.a.cfg.Store.View()
	s, err := m.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	length := cmp.Or(time.Duration(req.GetRangeSeconds())*time.Second, time.Hour)
	if length < minMetricsRange || length > telemetry.Retention {
		return nil, ci.FieldErrorf(ci.Invalid, "range_seconds", "the range is %s; it must be %s to 24h, which is what hosts keep",
			length, minMetricsRange)
	}
	from, to, step := metricsPeriod(time.Now(), length, s.CreatedAt)
	q := telemetry.Query{Key: s.Key, Tenant: s.Tenant, From: from.Unix(), To: to.Unix()}
	if req.GetPoints() {
		q.Step = step
	}
	res := &pb.GetServiceMetricsResponse{From: timestamppb.New(from), To: timestamppb.New(to), StepSeconds: int32(step.Seconds())}
	totals, points := telemetry.Sums{}, telemetry.Sums{}
	query := func(ci.AgentID) telemetry.Query { return q }
	for _, reply := range servicemetrics.Ask(ctx, m.a.cfg.Orders, v, servicemetrics.HostsOf(v, s), query) {
		if reply.Missing != "" {
			res.Warnings = append(res.Warnings, valid(reply.Missing))
		}
		for _, sample := range reply.Answer.Totals {
			totals.Add(0, sample.Series, &sample.Values)
		}
		for _, sample := range reply.Answer.Points {
			points.Add(sample.At, sample.Series, &sample.Values)
		}
	}
	res.Processes = renderProcessMetrics(v.Deployment(s.Key, s.Current), totals.Samples(), to.Sub(from))
	for _, sample := range points.Samples() {
		if i := slices.IndexFunc(res.Processes, func(p *pb.ProcessMetrics) bool { return p.GetProcess() == sample.Process }); i >= 0 {
			at := time.Unix(sample.At, 0)
			point := &pb.MetricPoint{At: timestamppb.New(at), Values: renderMetricValues(&sample.Values, min(step, to.Sub(at)))}
			res.Processes[i].Points = append(res.Processes[i].Points, point)
		}
	}
	for _, d := range slices.Backward(v.Deployments(s.Key)) {
		if r := v.Release(d.Release); r != nil && !d.StartedAt.Before(from) {
			res.Deployments = append(res.Deployments, &pb.DeploymentMark{
				Number: int32(d.Number), Release: r.Name(), Kind: string(d.Kind), Phase: string(d.Phase), At: timestamppb.New(d.StartedAt),
			})
		}
	}
	return res, nil
}

// renderProcessMetrics groups totals by process and release. current may be nil.
func renderProcessMetrics(current *service.Deployment, totals []telemetry.Sample, period time.Duration) (list []*pb.ProcessMetrics) {
	byProcess := map[string][]telemetry.Sample{"": nil}
	for _, sample := range slices.Backward(totals) {
		byProcess[sample.Process] = append(byProcess[sample.Process], sample)
	}
	for _, name := range slices.Sorted(maps.Keys(byProcess)) {
		var total telemetry.Values
		var order []string
		releases := map[string]*telemetry.Values{}
		for _, sample := range byProcess[name] {
			if releases[sample.Release] == nil {
				releases[sample.Release], order = &telemetry.Values{}, append(order, sample.Release)
			}
			releases[sample.Release].Add(&sample.Values)
			total.Add(&sample.Values)
		}
		out := &pb.ProcessMetrics{Process: name, Total: renderMetricValues(&total, period)}
		for _, release := range order {
			out.Releases = append(out.Releases, &pb.ReleaseMetrics{Release: release, Values: renderMetricValues(releases[release], period)})
		}
		if current != nil {
			limits := current.For(name).Config.Resources
			out.CpuLimit, out.MemoryLimitBytes = float64(limits.MilliCPU)/1000, float64(limits.Memory)
		}
		list = append(list, out)
	}
	return list
}

func renderMetricValues(v *telemetry.Values, period time.Duration) *pb.MetricValues {
	out := &pb.MetricValues{
		Requests: float64(v.Total()), Errors: float64(v.Requests[telemetry.Error]),
		ClientErrors: float64(v.Requests[telemetry.ClientError]), Canceled: float64(v.Requests[telemetry.Canceled]),
		RequestsPerSecond: float64(v.Total()) / period.Seconds(), Restarts: int32(v.Restarts),
		Instances: float64(v.Intervals) * telemetry.Interval.Seconds() / period.Seconds(),
	}
	if v.Completed() > 0 {
		out.ErrorRate = new(out.GetErrors() / float64(v.Completed()))
	}
	quantile := func(q float64) *float64 {
		if latency, ok := v.Quantile(q); ok {
			return new(latency.Seconds())
		}
		return nil
	}
	out.LatencyP50Seconds, out.LatencyP95Seconds, out.LatencyP99Seconds = quantile(0.5), quantile(0.95), quantile(0.99)
	if v.Seconds > 0 {
		out.Cpu, out.MemoryBytes = new(v.CPUSeconds/v.Seconds), new(v.ByteSeconds/v.Seconds)
		out.PeakMemoryBytes = new(float64(v.PeakMemory))
	}
	return out
}

func renderAutoscaling(v *state.View, s *service.Service) (list []*pb.Autoscaling) {
	for _, a := range state.AutoscalingOf(v, s) {
		scaling := s.Autoscaled[a.Process]
		out := &pb.Autoscaling{
			Process: a.Process, Min: int32(a.Rule.Min), Max: int32(a.Rule.Max), CpuPercent: int32(a.Rule.CPU),
			Requests: int32(a.Rule.Requests), Replicas: int32(a.Replicas), Suspended: a.Pinned,
		}
		if a.MayGrow() {
			out.Obstacle = scaling.Obstacle
		}
		if scaling.Reason != "" {
			out.LastChange = fmt.Sprintf("from %d to %d replicas: %s", scaling.From, scaling.To, scaling.Reason)
			out.ChangedAt = timestamppb.New(scaling.ChangedAt)
		}
		list = append(list, out)
	}
	return list
}

// scaleOrResume turns a return to the file's number into the end of the manual scale, if the service autoscales.
func scaleOrResume(v *state.View, s *service.Service, req *pb.ScaleServiceRequest, scale state.Op) state.Op {
	if current := v.Deployment(s.Key, s.Current); req.Replicas == nil && current != nil && current.Config.Autoscale.On() {
		return &state.ResumeAutoscaling{Key: s.Key}
	}
	return scale
}

// renderCanary returns the verdict on a deployment's canary, or nil if it has none and awaits none.
func renderCanary(d *service.Deployment) *pb.CanaryVerdict {
	switch {
	case d.Canary.Result != "":
		return &pb.CanaryVerdict{Result: string(d.Canary.Result), Reason: d.Canary.Reason}
	case d.Phase == service.PhaseCanary && d.AwaitsVerdict():
		return &pb.CanaryVerdict{Result: "pending", Reason: "its error rate must stay within " + d.Config.Update.MaxErrorRate.String()}
	}
	return nil
}

// metrics names a canary that was not judged, and what limits the autoscaler.
func (w *serviceWarnings) metrics(v *state.View, s *service.Service, d *service.Deployment) {
	if d.Canary.Result == service.CanaryUnknown && !d.CanaryRejected() {
		w.add("canary_unknown", "the rollout continued although the canary's error rate is unknown: %s", d.Canary.Reason)
	}
	if d.Number == 0 || d.Number != s.Current {
		return
	}
	for _, a := range renderAutoscaling(v, s) {
		if a.GetObstacle() != "" {
			w.add("autoscale_limited", "autoscaling of %s: %s", cmp.Or(a.GetProcess(), service.MainProcess), a.GetObstacle())
		}
	}
}
