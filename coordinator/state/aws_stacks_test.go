package state

import "github.com/slipway-ci/slipway/shared/service"

// stackOps take a stack through its life, for the golden log.
func stackOps() []Op {
	key := service.Key{Environment: "stacks", Service: "queued"}
	stack := service.StackKey{Tenant: "shop", Environment: "stacks", Service: "queued", Resource: "events"}
	grants := []service.Grant{{Actions: []string{"sqs:SendMessage"}, Resources: []string{"${Arn}"}}}
	kind := service.ResourceType{
		Name: "queue", Description: "d", Template: "Resources: {}", Fixed: map[string]string{"Zone": "a"}, Outputs: []string{"Arn"},
		Params: []service.StackParam{{Name: "Size", Description: "d", Default: new("1"), Number: true, Min: new(1.0), Max: new(9.0)}},
		Policy: grants, Limit: 1,
	}
	params := map[string]string{"Size": "2"}
	created := service.Stack{
		Name: stack.Name("cluster"), Key: stack, Type: "queue", Version: 1, Created: true, Applied: kind.Digest(params), Params: params,
		Outputs: map[string]string{"Arn": "arn:q"}, Grants: grants, Status: "CREATE_COMPLETE",
	}
	deleted := created
	deleted.Version = 3
	config := service.Config{Stacks: []service.StackRequest{{Name: "events", Type: "queue", Params: params}}}
	return []Op{
		&PutEnvironment{Environment: service.Environment{Name: "stacks"}, Create: true}, &PublishResourceType{Type: kind},
		releaseOf("queued", "shop", "queued", config), &StartDeployment{ID: "queued", Key: key, Kind: service.KindDeploy, Release: "queued"},
		&ChangeStack{Key: key, Deployment: 1, Resource: "events"}, &RecordStack{Stack: created},
		&EndDeployment{Key: key, Number: 1, Phase: service.PhaseCanceled}, &DeleteStack{Key: stack},
		&RecordStack{Stack: deleted, Gone: true}, &RemoveResourceType{Type: "queue"},
	}
}
