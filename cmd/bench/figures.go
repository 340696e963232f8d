package main

import "context"

// figure is one thing that is measured; it may give several rows.
type figure struct {
	name    string
	docker  bool // needs an engine
	measure func(ctx context.Context, b *bed) ([]row, error)
}

// figures are in the order of the table. The idle fleet comes first, before
// anything has warmed it up, then processes, before much is deleted: some file systems
// are slow to make a file for minutes after.
var figures = []figure{
	{"idle", false, idle},
	{"idle agent", false, idleAgent},
	{"process step", false, processStep},
	{"process rate", false, processRate},
	{"docker step", true, dockerStep},
	{"docker parallel", true, dockerParallel},
	{"webhook step", true, webhookStep},
	{"rollout", true, rollout},
	{"follow process", false, followProcess},
	{"follow docker", true, followDocker},
	{"webhook burst", false, webhookBurst},
}
