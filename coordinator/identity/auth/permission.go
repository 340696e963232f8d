package auth

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Permission is what a method asks for.
type Permission string

// The permissions.
const (
	Read    Permission = "read"    // look at runs, logs, artifacts and the fleet
	Operate Permission = "operate" // start runs and control them
	Manage  Permission = "manage"  // the fleet itself, and who may do what; within the token's tenant
	Govern  Permission = "govern"  // the whole cluster: of tokens without a tenant alone
	Self    Permission = "self"    // the caller's own account; needs credentials but no role
	Public  Permission = "public"  // needs no credentials
)

var roleFor = map[Permission]ci.Role{Read: ci.RoleViewer, Operate: ci.RoleMember, Manage: ci.RoleAdmin, Govern: ci.RoleAdmin}

// declared lacks PERMISSION_NODE and PERMISSION_UNSPECIFIED, so that such calls are denied.
var declared = map[pb.Permission]Permission{
	pb.Permission_PERMISSION_READ:    Read,
	pb.Permission_PERMISSION_OPERATE: Operate,
	pb.Permission_PERMISSION_MANAGE:  Manage,
	pb.Permission_PERMISSION_GOVERN:  Govern,
	pb.Permission_PERMISSION_SELF:    Self,
	pb.Permission_PERMISSION_PUBLIC:  Public,
}

// PermissionOf returns what a procedure asks for, or "" if it is not part of the users' API.
func PermissionOf(procedure string) Permission {
	switch procedure {
	case "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo":
		return Read
	}
	return declared[rpc.Lookup(procedure).Permission]
}
