// Command load is what the steps of a benchmark run: static, so that it is all
// that an image needs.
//
//	load                      nothing: ends at once
//	load clock N EVERY        N lines, each being the time in ns, one each EVERY
//	load serve ADDRESS        answer HTTP requests
package main

import (
	"fmt"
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
	want := map[string]int{"clock": 2, "serve": 1}[verb]
	if len(args) != want {
		return fmt.Errorf("%s takes %d arguments", verb, want)
	}
	switch verb {
	case "clock":
		n, err := strconv.Atoi(args[0])
		if err != nil {
			return err
		}
		every, err := time.ParseDuration(args[1])
		if err != nil {
			return err
		}
		return clock(n, every)
	case "serve":
		return serve(args[0])
	}
	return fmt.Errorf("unknown verb %q", verb)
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
