package runscmd

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// grouped moves the steps of each group to its first. Those of a computed matrix come last in their run.
func grouped(steps []*pb.Step) []*pb.Step {
	first, place := map[string]int{}, map[*pb.Step]int{}
	for i, s := range slices.Backward(steps) {
		first[s.GetGroup()], place[s] = i, i
	}
	for _, s := range steps {
		if s.GetGroup() != "" {
			place[s] = first[s.GetGroup()]
		}
	}
	return slices.SortedStableFunc(slices.Values(steps), func(a, b *pb.Step) int { return place[a] - place[b] })
}

// groupSummary counts the states of the group that steps begins with: "1 failed, 3 passed".
func groupSummary(steps []*pb.Step) string {
	counts := map[string]int{}
	for _, s := range steps {
		if s.GetGroup() != steps[0].GetGroup() {
			break
		}
		if !s.GetExpands() || s.GetState() != "passed" { // it is no combination
			counts[s.GetState()]++
		}
	}
	var parts []string
	for _, state := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d %s", counts[state], state))
	}
	return strings.Join(parts, ", ")
}

// repoOf shortens a run's repository to owner/name, or a path on a host to its last element.
func repoOf(r *pb.Run) string {
	if name := r.GetChange().GetRepository(); name != "" {
		return render.Text(name)
	}
	repo := strings.TrimSuffix(strings.TrimRight(render.OneLine(r.GetRepo()), "/"), ".git")
	if repo == "" {
		return "-"
	}
	if strings.HasPrefix(repo, "/") || strings.HasPrefix(repo, "file://") {
		return path.Base(repo)
	}
	if _, rest, ok := strings.Cut(repo, "://"); ok {
		_, repo, _ = strings.Cut(rest, "/")
	} else if _, rest, ok := strings.Cut(repo, ":"); ok {
		repo = rest
	}
	parts := strings.Split(repo, "/")
	return strings.Join(parts[max(0, len(parts)-2):], "/")
}
