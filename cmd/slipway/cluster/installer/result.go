package installer

import (
	"fmt"
	"io"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

// result is the output of the command.
type result struct {
	Cluster string `json:"cluster"`
	Zone    string `json:"zone"`
	URL     string `json:"url"`
	Bucket  string `json:"bucket"`
	Config  string `json:"config"`
	DataDir string `json:"data_dir"`
	Context string `json:"context"`
	Changed bool   `json:"changed"`
	Running bool   `json:"running"`
	// StartCommand is set if no service was installed.
	StartCommand string `json:"start_command,omitempty"`
	// Members is set if the cluster could be asked.
	Members *members `json:"members,omitempty"`
	joinLines
	Warnings []string `json:"warnings"`

	memberURLs     []string
	contextCurrent bool
	// portable selects the commands that install nothing into the system's directories.
	portable bool
}

type members struct {
	Coordinators int `json:"coordinators"`
	Voters       int `json:"voters"`
	Tolerates    int `json:"tolerates"`
}

func (r *result) print(env *cli.Env) error {
	for _, warning := range r.Warnings {
		fmt.Fprintln(env.Err, "warning: "+warning)
	}
	return env.PrintValue(r, r.Cluster, func() error {
		r.printSummary(env)
		r.printLine(env.Out, "coordinator", r.Coordinator, "slipway cluster token create")
		r.printLine(env.Out, "agent", r.Agent, "slipway agent token create")
		return nil
	})
}

func (r *result) printSummary(env *cli.Env) {
	w := env.Out
	headline := "The coordinator is installed."
	switch {
	case !r.Changed:
		headline = "The coordinator is already installed; nothing was changed."
	case r.Running:
		headline = "The coordinator is installed and running."
	}
	fmt.Fprintf(w, "%s\n\n  cluster   %s\n", env.Style(w).Bold(headline), r.Cluster)
	if r.Members != nil {
		fmt.Fprintf(w, "  members   %d (%d voting, %d may fail)\n", r.Members.Coordinators, r.Members.Voters, r.Members.Tolerates)
	}
	if r.Zone != "" {
		fmt.Fprintf(w, "  zone      %s\n", r.Zone)
	}
	fmt.Fprintf(w, "  API       %s\n  bucket    %s\n  settings  %s\n", r.URL, r.Bucket, r.Config)
	if r.contextCurrent {
		fmt.Fprintf(w, "  context   %s\n", r.Context)
	} else if r.Context != "" {
		fmt.Fprintf(w, "  context   %s (select it with `slipway context use %[1]s`)\n", r.Context)
	}
	if r.Running {
		return
	}
	why := "There is no systemd here"
	if r.portable {
		why = "--dir installs no service"
	}
	fmt.Fprintf(w, "\n%s. Start the coordinator now, and at every boot, with:\n\n%s\n", why, r.StartCommand)
}

func (r *result) printLine(w io.Writer, role string, line *joinLine, create string) {
	if line == nil {
		fmt.Fprintf(w, "\nTo add %ss, get a line with `%s`.\n", role, create)
		return
	}
	how := "as root on each host; append --zone ZONE"
	text := line.Line
	if r.portable {
		how = "with --dir DIR and --port PORT appended"
		if role == "agent" {
			how = "with --data DIR appended"
		}
		text = line.Command
	}
	fmt.Fprintf(w, "\nTo add up to %d %ss until %s, run this %s:\n\n%s\n", line.Uses, role, line.ExpiresAt.Local().Format(time.DateTime), how, text)
}
