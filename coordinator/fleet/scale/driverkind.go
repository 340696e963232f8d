package scale

import "strings"

// Kind is a type of driver.
type Kind string

// The kinds.
const (
	Program     Kind = "program"
	AutoScaling Kind = "asg"
)

// Driver names either a program or an Auto Scaling group. Code that does not open or display
// a driver asks for one of its properties, not for its Kind.
type Driver struct {
	Command string
	ASG     string
	Region  string // empty for the bucket's
	Role    string // empty for the coordinators' own credentials
}

// Kind returns the type of a valid driver.
func (d Driver) Kind() Kind {
	if d.ASG != "" {
		return AutoScaling
	}
	return Program
}

// NamesMachines reports whether the driver is a Resizer. A host then has no machine until the driver lists one,
// and all listed machines belong to one group.
func (d Driver) NamesMachines() bool { return d.Kind() == AutoScaling }

// SharesJoinToken reports whether machines join with a token of the pool. An agent then names its machine with
// TagInstance, a machine can join without a request, and single use must close the pool to other agents.
func (d Driver) SharesJoinToken() bool { return d.Kind() == AutoScaling }

// SameMachines reports whether two drivers manage the same machines.
func (d Driver) SameMachines(other Driver) bool {
	return d.Command == other.Command && d.ASG == other.ASG && d.Region == other.Region && d.account() == other.account()
}

func (d Driver) account() string {
	account, _, _ := strings.Cut(d.Role, ":role/")
	return account
}

func (d Driver) check() error {
	switch {
	case d.Command == "" && d.ASG == "":
		return invalid("command", "check the name in --group; a new group needs exactly one driver: --command NAME or --asg NAME")
	case d.Command != "" && d.ASG != "":
		return invalid("command", "a group needs exactly one driver: --command NAME or --asg NAME")
	case d.Command != "" && !namePattern.MatchString(d.Command):
		return invalid("command", "%.80q is not a program's name: give the name of a file in scalers/ of the coordinators' data directory, "+
			"without a path or arguments", d.Command)
	case d.Command != "" && d.Role+d.Region != "":
		return invalid("aws_role", "--aws-role and --aws-region need --asg")
	case len(d.ASG) > 255 || strings.Contains(d.ASG, ":"):
		return invalid("asg", "%.80q is not the name of an Auto Scaling group; give its name, not its ARN", d.ASG)
	case d.Role != "" && !rolePattern.MatchString(d.Role):
		return invalid("aws_role", "%.80q is not the ARN of an IAM role, such as arn:aws:iam::123456789012:role/scaler", d.Role)
	case d.Region != "" && !regionPattern.MatchString(d.Region):
		return invalid("aws_region", "%.80q is not an AWS region, such as eu-north-1", d.Region)
	}
	return nil
}
