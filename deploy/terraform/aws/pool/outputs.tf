output "security_group" {
  description = "The hosts' security group, for the rules of what the services use"
  value       = aws_security_group.hosts.id
}

output "host_role" {
  description = "ARN of the hosts' instance role"
  value       = aws_iam_role.host.arn
}

output "instances" {
  description = "Instance IDs of the service hosts by name, for `aws ssm start-session --target`"
  value       = { for name, host in aws_instance.service_host : name => host.id }
}

output "autoscaling_group" {
  description = "The Auto Scaling group of the build hosts"
  value       = one(concat(aws_autoscaling_group.build_hosts[*].name, aws_autoscaling_group.scaled_hosts[*].name))
}

output "scale_command" {
  description = "With scaled_hosts, the command that the leader's timer runs. Run it yourself if the coordinators' instances are older than that input"
  value       = var.scaled_hosts == null ? null : "slipway pool scale ${var.name} ${join(" ", local.scale_flags)}"
}

output "load_balancer" {
  description = "The DNS name to which the environment's wildcard domain must point"
  value       = one([for balancer in aws_lb.services : balancer.dns_name])
}

output "rds_parameters" {
  description = "With databases, the parameters SubnetGroup and SecurityGroup of rds-postgres"
  value       = one(module.databases[*].parameters)
}
