package complete

import (
	"slices"
	"strconv"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func (r *request) hosting() slipwayv1connect.HostingServiceClient {
	return slipway.Service(r.cl, slipwayv1connect.NewHostingServiceClient)
}

// service returns the service that the command would act on, or "" if the server chooses it.
func (r *request) service() string {
	name, _ := serviceview.DefaultService(r.ctx, r.flag("service"))
	return name
}

// environment returns the first argument, for a command that takes ENV there.
func (r *request) environment() string {
	if len(r.args) == 0 {
		return ""
	}
	return r.args[0]
}

var environments = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewEnvironmentServiceClient).ListEnvironments(r.ctx, &pb.ListEnvironmentsRequest{})
	return each(res.GetEnvironments(), (*pb.Environment).GetName, (*pb.Environment).GetTier)
})

// services includes those that have a release but are deployed nowhere.
var services = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewPromotionServiceClient)
	res, _ := client.ListPipelines(r.ctx, &pb.ListPipelinesRequest{Tenant: r.env.Tenant})
	return each(res.GetPipelines(), (*pb.Pipeline).GetService)
})

var releases = remote(func(r *request) []string {
	res, _ := r.hosting().ListReleases(r.ctx, &pb.ListReleasesRequest{Tenant: r.env.Tenant, Service: r.service(), Limit: 50})
	subject := func(release *pb.Release) string { return release.GetChange().GetSubject() }
	return each(res.GetReleases(), (*pb.Release).GetName, subject, (*pb.Release).GetFailure)
})

var deployments = remote(func(r *request) []string {
	res, _ := r.hosting().ListDeployments(r.ctx, &pb.ListDeploymentsRequest{
		Tenant: r.env.Tenant, Service: r.service(), Environment: r.environment(), Sandbox: r.flag("sandbox"),
	})
	number := func(d *pb.Deployment) string { return strconv.Itoa(int(d.GetNumber())) }
	return each(res.GetDeployments(), number, (*pb.Deployment).GetRelease, (*pb.Deployment).GetPhase, (*pb.Deployment).GetReleaseFailure)
})

var promotions = remote(func(r *request) []string {
	verb := r.cmd.Name()
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewPromotionServiceClient).ListPromotions(r.ctx, &pb.ListPromotionsRequest{
		Tenant: r.env.Tenant, Service: r.flag("service"),
		NeedsApproval: verb == "approve" || verb == "reject", NeedsReview: verb == "review", Open: verb == "cancel",
	})
	return each(res.GetPromotions(), (*pb.Promotion).GetId,
		(*pb.Promotion).GetService, (*pb.Promotion).GetRelease, (*pb.Promotion).GetEnvironment, (*pb.Promotion).GetState)
})

var sandboxes = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewSandboxServiceClient)
	res, _ := client.ListSandboxes(r.ctx, &pb.ListSandboxesRequest{Tenant: r.env.Tenant, Service: r.service()})
	return each(res.GetSandboxes(), (*pb.Sandbox).GetName, (*pb.Sandbox).GetState)
})

func (r *request) deployed() *pb.Service {
	res, _ := r.hosting().GetService(r.ctx, &pb.GetServiceRequest{
		Tenant: r.env.Tenant, Service: r.service(), Environment: r.environment(), Sandbox: r.flag("sandbox"),
	})
	return res.GetService()
}

var instances = remote(func(r *request) []string {
	return each(r.deployed().GetInstances(), (*pb.ServiceInstance).GetId, (*pb.ServiceInstance).GetRelease, (*pb.ServiceInstance).GetState)
})

var processes = remote(func(r *request) []string { return each(r.deployed().GetProcesses(), (*pb.ServiceProcess).GetName) })

var jobs = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewProcessServiceClient).ListJobs(r.ctx, &pb.ListJobsRequest{
		Tenant: r.env.Tenant, Service: r.service(), Environment: r.environment(), Sandbox: r.flag("sandbox"),
	})
	return each(res.GetJobs(), (*pb.Job).GetName, (*pb.Job).GetSchedule)
})

var volumes = remote(func(r *request) []string {
	res, _ := r.hosting().ListVolumes(r.ctx, &pb.ListVolumesRequest{Tenant: r.env.Tenant})
	return each(res.GetVolumes(), serviceview.VolumePath, (*pb.Volume).GetState)
})

var backups = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewBackupServiceClient).ListBackups(r.ctx, &pb.ListBackupsRequest{Tenant: r.env.Tenant})
	return each(res.GetBackups(), (*pb.Backup).GetId, (*pb.Backup).GetVolume, (*pb.Backup).GetState)
})

var resources = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewResourceServiceClient)
	res, _ := client.ListResources(r.ctx, &pb.ListResourcesRequest{Tenant: r.env.Tenant})
	return each(res.GetResources(), (*pb.Resource).GetPath, (*pb.Resource).GetType)
})

var resourceTypes = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewResourceServiceClient)
	res, _ := client.ListResourceTypes(r.ctx, &pb.ListResourceTypesRequest{Tenant: r.env.Tenant})
	return each(res.GetTypes(), (*pb.ResourceType).GetName, (*pb.ResourceType).GetDescription)
})

var certificates = remote(func(r *request) []string {
	client := slipway.Service(r.cl, slipwayv1connect.NewCertificateServiceClient)
	res, _ := client.ListCertificates(r.ctx, &pb.ListCertificatesRequest{Tenant: r.env.Tenant, Environment: r.environment()})
	return each(res.GetCertificates(), (*pb.TlsCertificate).GetName, (*pb.TlsCertificate).GetState)
})

var mirroredRegistries = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewImageMirrorServiceClient).GetImageMirror(r.ctx, &pb.GetImageMirrorRequest{})
	return each(res.GetMirror().GetRegistries(), (*pb.MirroredRegistry).GetName)
})

func (r *request) images() []*pb.Image {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewImageServiceClient).ListImages(r.ctx, &pb.ListImagesRequest{Tenant: r.env.Tenant})
	return res.GetImages()
}

var imageNames = remote(func(r *request) []string { return each(r.images(), (*pb.Image).GetRepository) })

var images = remote(func(r *request) (names []string) {
	if r.cmd.Name() == "deploy" {
		return each(r.images(), (*pb.Image).GetRef, func(image *pb.Image) string { return strings.Join(image.GetTags(), " ") })
	}
	for _, image := range r.images() {
		for _, tag := range slices.Sorted(slices.Values(image.GetTags())) {
			names = append(names, image.GetRepository()+":"+tag)
		}
	}
	return names
})
