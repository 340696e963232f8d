package actionsrunner

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// jobLog writes the job's log, and collects its annotations and summary. It is safe for concurrent use.
type jobLog struct {
	*sharedLog
	step *logStep
	// background marks the log of a background step. Groups cannot overlap, so its lines go to the
	// group that is open, and start with label.
	background bool
	label      string
}

// sharedLog is what the logs of the job and of its background steps have in common. Its lock guards them too.
type sharedLog struct {
	out       io.Writer
	workspace string
	paths     pathMap            // of all containers
	debug     bool               // print ::debug:: lines
	onMask    func(value string) // optional; called for each add-mask

	mu       sync.Mutex
	secrets  []string
	masker   *mask.Masker // nil after a change of secrets
	echo     bool         // print commands
	matchers []*matcher
	results
}

func newJobLog(out io.Writer) *jobLog { return &jobLog{sharedLog: &sharedLog{out: out}} }

func (l *jobLog) forBackground() *jobLog { return &jobLog{sharedLog: l.sharedLog, background: true} }

// logStep is the open group of a step.
type logStep struct {
	title   string
	started time.Time
	printed bool
	result  string
	// reported is the last ::error:: without a file, as core.setFailed prints it. It becomes the reason if its process fails.
	reported string
}

// begin ends the current step's group and starts the next. A lazy group appears with its first line.
func (l *jobLog) begin(title string, lazy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLocked()
	l.step = &logStep{title: title, started: time.Now(), result: "passed"}
	if l.background {
		l.label = ci.Cut(strings.Join(strings.Fields(l.maskLocked(title)), " "), 40)
	} else if !lazy {
		l.printTitle()
	}
}

func (l *jobLog) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLocked()
}

func (l *jobLog) endLocked() {
	switch s := l.step; {
	case s != nil && l.background:
		l.print(fmt.Sprintf("%s in %.1fs", s.result, time.Since(s.started).Seconds()))
	case s == nil || !s.printed:
	case s.result == "skipped":
		fmt.Fprintln(l.out, "::endstep::skipped")
	default:
		fmt.Fprintf(l.out, "::endstep::%s in %.1fs\n", s.result, time.Since(s.started).Seconds())
	}
	l.step = nil
}

func (l *jobLog) setResult(result string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.step != nil {
		l.step.result = result
	}
}

func (l *jobLog) printTitle() {
	if s := l.step; s != nil && !s.printed {
		s.printed = true
		fmt.Fprintln(l.out, "::step::"+ci.Cut(strings.Join(strings.Fields(l.maskLocked(s.title)), " "), 200))
	}
}

func (l *jobLog) print(line string) {
	switch {
	case !l.background:
		l.printTitle()
	case line == "::endgroup::":
		return
	default:
		line = "[" + l.label + "] " + strings.TrimPrefix(line, "::group::")
	}
	fmt.Fprintln(l.out, l.maskLocked(line))
}

// say prints a line of the runner's own.
func (l *jobLog) say(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.print(fmt.Sprintf(format, args...))
}

// loggedError is a failure that the log already has.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

// explainedError is an exit code with the message that its process has reported.
type explainedError struct {
	message string
	exit    error
}

func (e explainedError) Error() string { return e.message }
func (e explainedError) Unwrap() error { return e.exit }

// failure prints an error once, however many composite actions pass it on. In the result, what the
// process has reported replaces its exit code. It returns nil for nil.
func (l *jobLog) failure(err error) error {
	if _, logged := errors.AsType[loggedError](err); logged || err == nil || errors.Is(err, errStepCanceled) {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.print("Error: " + err.Error())
	if _, exited := errors.AsType[exitError](err); exited && l.step.reported != "" {
		reason := colorCode.ReplaceAllString(l.maskLocked(l.step.reported), "")
		err = explainedError{ci.Cut(strings.Join(strings.Fields(reason), " "), 500), err}
	}
	return loggedError{err}
}

// beginProcess discards the ::error:: of the step's previous process.
func (l *jobLog) beginProcess() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.step.reported = ""
}

// hide masks values from now on.
func (l *jobLog) hide(values ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.secrets, l.masker = append(l.secrets, values...), nil
}

func (l *jobLog) currentMasker() *mask.Masker {
	if l.masker == nil {
		l.masker = mask.New(l.secrets...)
	}
	return l.masker
}

func (l *jobLog) maskLocked(text string) string {
	return l.currentMasker().String(jobendpoint.MaskIDTokens(text))
}

// masks returns the masker for all values so far.
func (l *jobLog) masks() *mask.Masker {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.currentMasker()
}

// command is a workflow command: ::name key=value,key=value::data, or ##[name key=value;]data.
type command struct {
	name, data string
	properties map[string]string
}

var (
	commandForm       = regexp.MustCompile(`^\s*(?:::([^\s:]+)(?: (.*?))?::|##\[([^\s\]]+)(?: ([^\]]*))?\])(.*)$`)
	dataUnescaper     = strings.NewReplacer("%0D", "\r", "%0A", "\n", "%25", "%")
	oldFormUnescaper  = strings.NewReplacer("%0D", "\r", "%0A", "\n", "%3B", ";", "%5D", "]", "%25", "%")
	propertyUnescaper = strings.NewReplacer("%0D", "\r", "%0A", "\n", "%3A", ":", "%2C", ",", "%25", "%")
)

// trimIndent removes what may precede a command: white space, and the byte order mark of some programs.
func trimIndent(line string) string {
	return strings.TrimLeftFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
}

func looksLikeCommand(line string) bool {
	line = trimIndent(line)
	return strings.HasPrefix(line, "::") || strings.HasPrefix(line, "##[")
}

// parseCommand splits at the first "::" after the name, because the data may contain more.
func parseCommand(line string) (c command, ok bool) {
	if !looksLikeCommand(line) {
		// GitHub finds the old form anywhere in a line. Only a mask is safe to take from quoted text.
		start := strings.Index(line, "##[add-mask]")
		if start < 0 {
			return c, false
		}
		line = line[start:]
	}
	m := commandForm.FindStringSubmatch(trimIndent(line))
	if m == nil {
		return c, false
	}
	c = command{name: cmp.Or(m[1], m[3]), data: dataUnescaper.Replace(m[5]), properties: map[string]string{}}
	if m[3] != "" {
		c.data = oldFormUnescaper.Replace(m[5])
	}
	for _, property := range append(strings.Split(m[2], ","), strings.Split(m[4], ";")...) {
		if key, value, found := strings.Cut(property, "="); found {
			c.properties[strings.ToLower(strings.TrimSpace(key))] = propertyUnescaper.Replace(value)
		}
	}
	return c, true
}

// output handles one line that a step has printed.
func (l *jobLog) output(printed line) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := printed.command
	switch {
	case c != nil && c.changesState():
		if l.echo {
			l.print(" " + printed.text)
		}
	case c != nil && l.execute(*c):
	case looksLikeCommand(printed.text) && commandForm.MatchString(printed.text): // The viewer must not take it for a marker.
		l.print(" " + printed.text)
	default:
		l.print(printed.text)
		l.match(printed.text)
	}
}

// execute reports whether c is a known command.
func (l *jobLog) execute(c command) bool {
	switch name := strings.ToLower(c.name); name {
	case "group":
		l.print("::group::" + strings.Join(strings.Fields(l.maskLocked(c.data)), " "))
	case "endgroup":
		l.print("::endgroup::")
	case "error", "warning", "notice":
		a := l.annotate(name, c.data, c.properties)
		l.print(strings.ToUpper(name[:1]) + name[1:] + ": " + a.position() + c.data)
		if name == "error" && a.File == "" && l.step != nil {
			l.step.reported = c.data
		}
	case "debug":
		if l.debug {
			l.print("Debug: " + c.data)
		}
	case "command": // @actions/exec prints each command line with it
		l.print("$ " + c.data)
	case "add-matcher":
		if err := l.addMatchers(c.data); err != nil {
			l.print("Warning: cannot use a problem matcher: " + err.Error())
		}
	case "remove-matcher":
		l.removeMatcher(c.properties["owner"])
	case "echo":
		l.echo = strings.EqualFold(strings.TrimSpace(c.data), "on")
	default:
		return false
	}
	return true
}
