package main

import (
	"fmt"
	"strings"
	"time"
)

// suite is a set of tests that run together. Each suite has a make target of its name, except that `make test` runs unit.
type suite struct {
	name string
	// timeout ends a test process that hangs. Zero means no limit.
	timeout time.Duration
	// isolated gives each worker its own network and Docker engine.
	isolated bool
	env      []string
}

// fullForm selects the long form of a test that has a short form in CI.
var fullForm = []string{"SLIPWAY_CHAOS=1"}

var suites = []suite{
	{name: "unit", timeout: 10 * time.Minute},
	{name: "integration", timeout: 15 * time.Minute, isolated: true},
	{name: "core", timeout: 25 * time.Minute, isolated: true},
	{name: "core-docker20", timeout: 15 * time.Minute, isolated: true},
	{name: "core-user", timeout: 15 * time.Minute, isolated: true},
	{name: "e2e", timeout: 15 * time.Minute, isolated: true},
	{name: "compat", timeout: 20 * time.Minute, isolated: true},
	{name: "stores", timeout: 20 * time.Minute, isolated: true},
	{name: "drills", timeout: time.Hour, isolated: true, env: fullForm},
	{name: "load", timeout: time.Hour, isolated: true, env: fullForm},
	{name: "chaos", timeout: time.Hour, isolated: true, env: fullForm},
	{name: "scale", timeout: time.Hour, isolated: true},
	{name: "tool-caches", timeout: 40 * time.Minute, isolated: true, env: fullForm},
	{name: "actions-proof", timeout: time.Hour},
	{name: "hosts"},
	{name: "arm", timeout: 40 * time.Minute, isolated: true},
	{name: "aws-module"},
	{name: "recipes", timeout: time.Hour},
	{name: "soak"},
}

func findSuite(name string) (suite, error) {
	var names []string
	for _, s := range suites {
		if s.name == name {
			return s, nil
		}
		names = append(names, s.name)
	}
	return suite{}, fmt.Errorf("unknown suite %q: choose from %s", name, strings.Join(names, ", "))
}
