package gossip

import (
	"errors"
	"strings"
)

// Rejection explains which seeds are reachable but rejected this node, or returns "".
func (g *Gossip) Rejection() string {
	if text := g.rejection.Load(); text != nil {
		return *text
	}
	return ""
}

// joinEach joins the seeds one by one, because memberlist drops all errors if any seed
// answers, and a node is often its own seed.
func (g *Gossip) joinEach(seeds []string) (joined bool, err error) {
	var rejections []string
	for _, seed := range seeds {
		_, failure := g.list.Join([]string{seed})
		if failure == nil {
			joined = true
			continue
		}
		err = errors.Join(err, failure)
		if why := rejectionReason(failure); why != "" {
			rejections = append(rejections, "seed "+seed+" "+why)
		}
	}
	text := strings.Join(rejections, "; ")
	if text != "" && text != g.Rejection() {
		g.cfg.Log.Warn("gossip: cannot join: " + text)
	}
	g.rejection.Store(&text)
	return joined, err
}

// rejectionReason interprets an error of memberlist, which flattens its errors to text. A peer
// with another key sends an encrypted error, and one with another label hangs up.
func rejectionReason(err error) string {
	switch text := strings.ToLower(strings.TrimSpace(err.Error())); {
	case strings.Contains(text, "no installed keys could decrypt"):
		return "has a different gossip key: use the current cluster secret on every coordinator, and join agents again"
	case strings.HasSuffix(text, "eof"), strings.Contains(text, "connection reset"), strings.Contains(text, "broken pipe"):
		return "closed the connection, so it may belong to another cluster: check that every coordinator has the same cluster secret"
	}
	return ""
}
