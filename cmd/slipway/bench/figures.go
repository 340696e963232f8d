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
	{"matrix", false, matrixScale},
	{"docker step", true, dockerStep},
	{"docker series", true, dockerSeries},
	{"docker parallel", true, dockerParallel},
	{"docker socket", true, dockerSocket},
	{"webhook step", true, webhookStep},
	{"rollout", true, rollout},
	{"logs process", false, logsProcess},
	{"logs together", false, logsTogether},
	{"logs docker", true, logsDocker},
	{"logs open", false, logsOpen},
	{"follow process", false, followProcess},
	{"follow docker", true, followDocker},
	{"docker build", true, dockerBuild},
	{"cache volume", false, cacheVolume},
	{"webhook burst", false, webhookBurst},
	{"inputs", false, passFile},
}
