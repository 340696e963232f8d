# Further API calls with curl. The tests of docs/reference/api.md run them after its examples, in the same shell.

# Manage agents
AGENT=$(call AdminService/ListAgents '{}' | jq -er '.agents[0].id')
call AdminService/DrainAgent "{\"agent\":\"$AGENT\",\"reason\":\"new kernel\",\"deadline_seconds\":3600}" | grep '"state":"draining"'
call AdminService/ResumeAgent "{\"agent\":\"$AGENT\"}" | grep '"state":"ready"'
call AdminService/GetAgentDisk "{\"agent\":\"$AGENT\"}" | grep '"kind":"cache"'
call AdminService/CollectAgent "{\"agent\":\"$AGENT\",\"dry_run\":true,\"kinds\":[\"mirror\"]}" | grep '"disk":'
call AdminService/StopAgent "{\"agent\":\"$AGENT\"}" | grep 'press Ctrl-C there'
call FleetService/InspectAgent "{\"agent\":\"$AGENT\"}" | grep '"counts":'
call FleetService/GetAgentUsage "{\"agent\":\"$AGENT\"}" | grep '"usage":'
call FleetService/DrainAgents '{"selector":{"pool":"default"},"dry_run":true}' | grep '"plans":'
call FleetService/ResumeAgents '{"selector":{"pool":"default"}}' | grep 'is not drained'
call FleetService/GetPoolScaling '{"pool":"default"}' | jq -e '.pool.shared and .groups == null'
call FleetService/ScalePool '{"pool":"default","settings":{"command":"libvirt","max":3}}' | grep 'there is no program'
call FleetService/UnscalePool '{"pool":"default"}' | grep 'there is no group'
call ScalingService/RefreshPool '{"pool":"default"}' | grep 'there is no group'
call FleetService/ListCaches '{"prefix":"gomod-"}' | jq -e '.gaps == null'
call FleetService/RemoveCaches '{"key":"gomod-","prefix":true}' | grep 'no cache of tenant'

# Manage tenants, tokens and pools
call IdentityService/CreateTenant '{"id":"shop","max_queued":500}' | grep '"max_queued":500'
call IdentityService/SetTenantQuota '{"tenant":"shop","max_queued":0}' | grep '"max_queued":100000'
call IdentityService/ListTenants '{}' | grep '"id":"shop"'
call IdentityService/CreateToken '{"user":"ada","team":"shop","role":"viewer","tenant":"shop","ttl_seconds":3600}' > made.json
ADA=$(jq -er .secret made.json)
ADA_ID=$(jq -er .token.id made.json)
(TOKEN=$ADA; call RunService/GetRun "{\"run\":\"$RUN\"}") | grep '"kind":"not_found"'
call IdentityService/ListTokens '{}' | grep '"user":"ada"'
call IdentityService/RevokeToken "{\"token\":\"$ADA_ID\"}" | grep '"user":"ada"'
(TOKEN=$ADA; call AdminService/GetInfo '{}') | grep '"kind":"unauthenticated"'
call VariableService/SetVariable '{"tenant":"shop","name":"region","value":"eu"}' | grep '"name":"REGION"'
call VariableService/ListVariables '{"tenant":"shop"}' | grep '"value":"eu"'
call VariableService/RemoveVariable '{"tenant":"shop","name":"REGION"}'
call OwnershipService/ListOwned '{"tenant":"shop"}'
call InvitationService/CreateInvitation '{"tenant":"shop","role":"viewer","note":"Ben"}' | grep '/invite#'
call InvitationService/ListInvitations '{"tenant":"shop"}' | grep '"note":"Ben"'
call SetupService/GetSetup '{}' | grep '"id":"tenant","done":true'
call IdentityService/CreatePool '{"name":"shop-hosts","tenant":"shop"}' | grep '"tenant":"shop"'
call IdentityService/CreateJoinToken '{"pool":"shop-hosts","uses":2,"ttl_seconds":600,"tags":{"disk":"nvme"}}' > join.json
grep '"secret":"SWJ1.agent.' join.json
JOIN_ID=$(jq -er .join_token.id join.json)
call IdentityService/ListJoinTokens '{}' | grep '"left":2'
call IdentityService/RevokeJoinToken "{\"join_token\":\"$JOIN_ID\"}" | grep '{}'
call IdentityService/RemovePool '{"name":"shop-hosts"}' | grep '{}'
call IdentityService/ListPools '{}' | grep '"name":"default"'
call IdentityService/RemoveAgent '{"agent":"nobody"}' | grep '"kind":"not_found"'

# Host a service
VERSION=$(call HostingService/GetService '{"environment":"beta"}' | jq -er .version)
call HostingService/GetService "{\"environment\":\"beta\",\"version\":\"$VERSION\",\"wait_seconds\":1}" | grep '"name":"api"'
call MetricsService/GetServiceMetrics '{"environment":"beta","range_seconds":900,"points":true}' | grep '"step_seconds"'
call OverviewService/ListAttention '{"service":"api"}' | grep '"version"'
call CertificateService/ListCertificates '{"environment":"beta"}'
call ProcessService/ListJobRuns '{"environment":"beta","job":"run"}' | grep '{}'
call BackupService/ListBackups '{"tenant":"default","environment":"beta"}' | grep '"quota_bytes"'

# Remove a service
call RemovalService/GetServiceRemovalPlan '{"service":"api"}' | grep '"name":"api"'
call HandoverService/HandOverService '{"environment":"beta","service":"api","from":"old"}' | grep 'already runs'
call HostingService/RemoveService '{"environment":"beta","service":"api"}'
call RemovalService/RetireService '{"service":"api","reason":"replaced"}' | grep '"name":"api"'
call RemovalService/ListRetiredServices '{}' | grep '"reason":"replaced"'

# Manage images
curl --silent --fail "$URL/v2/_catalog" -H "Authorization: Bearer $TOKEN" | grep '"repositories"'
call ImageService/SetImageQuota '{"tenant":"default","quota_bytes":1073741824}'
call ImageService/ListImages '{"tenant":"default"}' | grep '"quota_bytes":"1073741824"'
call ImageService/CollectImages '{"tenant":"default","dry_run":true}'
call ImageService/DeleteImage '{"tenant":"default","image":"web:v1"}' | grep 'there is no image default/web:v1'
call ImageMirrorService/UpdateImageMirror '{"add_registry":{"name":"images.example.com"}}'
call ImageMirrorService/GetImageMirror '{}' | grep '"name":"images.example.com"'
call ReleaseService/DeleteReleases '{"service":"retired","keep":2,"dry_run":true}' | grep 'there is no service'

# Plan a change of the configuration
call PlanService/PlanChanges '{"assumed":[{"create_tenant":{"id":"planned"}}],"changes":[{"set_grant":{"tenant":"planned","grant":"root"}}]}' | grep 'there is no grant'

# Manage the cluster
call ClusterService/GetCluster '{}' > cluster.json
grep '"voter":true,"leader":true,"answers":true' cluster.json
grep '"warnings":."tenants with host access' cluster.json     # default and shop share a pool
NODE=$(jq -er .leader cluster.json)
call ClusterService/ListLog '{"limit":1000}' | grep -o '"op":"run.create"' | head -n 1
call DiagnosticsService/GetDiagnosticsIndex '{}' | grep '"role":"coordinator"'
call DiagnosticsService/GetNodeDiagnostics "{\"node\":\"$NODE\"}" | grep --only-matching 'goroutine profile'
call ClusterService/TransferLeader '{}' | grep 'there is no other voter'
call ClusterService/RemoveMember "{\"node\":\"$NODE\",\"reason\":\"old host\"}" | grep 'the cluster would stop'
printf '\000\000\000\000\002{}' | curl --silent --show-error --fail --data-binary @- \
  "$URL/slipway.v1.ClusterService/SaveSnapshot" -H "Authorization: Bearer $TOKEN" \
  -H 'Content-Type: application/connect+json' | grep --text --only-matching '"epoch":"1"'

# Serve a forge's jobs
call ActionsService/ServeLabel '{"url":"https://git.test/acme","label":"slipway"}' | grep 'on a forge of this cluster'
call ActionsService/ListServedLabels '{}' | jq -e '.labels == null'
call ActionsService/UnserveLabel '{"url":"https://git.test/acme","label":"slipway"}' | grep 'on a forge of this cluster'
