package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/slipway-ci/slipway/client"
)

// Start a run on whichever member answers, and follow it to its end.
func Example() {
	ctx := context.Background()
	c, err := client.New(client.Config{
		Servers: []string{"https://a.example:7070", "https://b.example:7070"},
		Token:   os.Getenv("SLIPWAY_TOKEN"),
		CAFile:  "/etc/slipway/ca.pem",
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	res, err := c.Submit(ctx, &client.SubmitRequest{
		WorkflowYaml: "name: hello\nsteps:\n  - { id: hello, executor: process, run: echo hello }\n",
	})
	if err != nil {
		log.Fatal(err)
	}
	run, err := c.Watch(ctx, res.GetRun().GetId(), func(r *client.Run) error {
		fmt.Println(r.GetState())
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(int(run.GetExitCode()))
}

// Receive an event for every finished run. Saving the cursor covers runs that finish while the program is stopped.
func ExampleClient_Events() {
	ctx := context.Background()
	c, err := client.New(client.Config{Servers: []string{"http://127.0.0.1:7070"}, Token: os.Getenv("SLIPWAY_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	kept, _ := os.ReadFile("cursor") // none at the first start
	opt := client.EventsOptions{
		From: string(kept), Kinds: []string{"run.finished"},
		At: func(cursor string) error { return os.WriteFile("cursor", []byte(cursor), 0o600) },
	}
	for {
		err := c.Events(ctx, opt, func(e *client.Event) error {
			fmt.Println(e.GetAt().AsTime(), e.GetRun(), e.GetState())
			return nil
		})
		_, isGone := errors.AsType[*client.GoneError](err)
		if !isGone {
			log.Fatal(err)
		}
		opt.From = "0" // the cursor expired: start from the oldest retained event
	}
}

// Read a log to its end, also while its step still runs.
func ExampleClient_Logs() {
	c, err := client.New(client.Config{Servers: []string{"http://127.0.0.1:7070"}, Token: os.Getenv("SLIPWAY_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = c.Logs(context.Background(), client.Log{Run: "01k3", Step: "build", Follow: true}, func(r *client.LogRecord) error {
		_, err := fmt.Printf("%s %s\n", r.GetStream(), r.GetData())
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
