// Command load is what the steps of a benchmark run: static, so that it is all
// that an image needs.
//
//	load                      nothing: ends at once
//	load flood BYTES          lines of a log, as fast as they go
//	load clock N EVERY        N lines, each being the time in ns, one each EVERY
//	load work DURATION        so much time of one core
//	load build SOCKET TAG KEY a docker build with two seconds of work, through a socket;
//	                          what has another key shares no cache
//	load once FILE DURATION   work, unless FILE tells that it was done before
//	load serve ADDRESS        answer HTTP requests
package main

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"time"
)

func main() {
	if len(os.Args) == 1 {
		return
	}
	if err := load(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func load(verb string, args []string) error {
	want := map[string]int{"flood": 1, "clock": 2, "work": 1, "build": 3, "once": 2, "serve": 1}[verb]
	if len(args) != want {
		return fmt.Errorf("%s takes %d arguments", verb, want)
	}
	switch verb {
	case "flood":
		n, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil {
			return err
		}
		return flood(n)
	case "clock":
		n, err := strconv.Atoi(args[0])
		if err != nil {
			return err
		}
		return timed(args[1], func(every time.Duration) error { return clock(n, every) })
	case "work":
		return timed(args[0], work)
	case "once":
		return timed(args[1], func(d time.Duration) error { return once(args[0], d) })
	case "serve":
		return serve(args[0])
	case "build":
		return build(args[0], args[1], args[2])
	}
	return fmt.Errorf("unknown verb %q", verb)
}

func timed(text string, what func(time.Duration) error) error {
	d, err := time.ParseDuration(text)
	if err != nil {
		return err
	}
	return what(d)
}

// flood prints lines of 100 bytes that do not pack all too well. It does so with little
// work: the processors are those of the fleet that is measured.
func flood(n int64) error {
	out := bufio.NewWriterSize(os.Stdout, 1<<16)
	sum := sha256.Sum256(nil)
	var line []byte
	for i := 0; n > 0; i++ {
		if i%16 == 0 {
			sum = sha256.Sum256(sum[:])
		}
		line = strconv.AppendInt(line[:0], 1e9+int64(i), 10)
		line = append(line, ' ')
		line = hex.AppendEncode(line, sum[:])
		line = append(line, " compile internal/thing\n"...)
		if _, err := out.Write(line); err != nil {
			return err
		}
		n -= int64(len(line))
	}
	return out.Flush()
}

func clock(n int, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for range n {
		<-tick.C
		if _, err := fmt.Println(time.Now().UnixNano()); err != nil {
			return err
		}
	}
	return nil
}

func work(d time.Duration) error {
	var sum [32]byte
	for end := time.Now().Add(d); time.Now().Before(end); {
		for range 1000 {
			sum = sha256.Sum256(sum[:])
		}
	}
	return nil
}

func once(file string, d time.Duration) error {
	_, err := os.Stat(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := work(d); err != nil {
		return err
	}
	return os.WriteFile(file, []byte("done\n"), 0o644)
}
