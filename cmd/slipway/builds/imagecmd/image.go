// Package imagecmd implements `slipway image`.
package imagecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	pageSize = 1000
	// shortDigest is the length of sha256: and 12 hex digits.
	shortDigest = 19
)

// Command returns `slipway image`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("image", "List and delete the images in the cluster's registry",
		listCommand(env), assignCommand(env), removeCommand(env), collectCommand(env), loginCommand(env), mirrorCommand(env))
}

func listAll(ctx context.Context, env *cli.Env, repository string) (*pb.ListImagesResponse, error) {
	images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient)
	if err != nil {
		return nil, err
	}
	req := &pb.ListImagesRequest{Tenant: env.Tenant, Repository: repository, PageSize: pageSize}
	var all []*pb.Image
	for {
		res, err := images.ListImages(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, res.GetImages()...)
		if req.PageToken = res.GetNextPageToken(); req.GetPageToken() == "" {
			res.Images = all
			return res, nil
		}
	}
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls [NAME]",
		Aliases: []string{"list"},
		Short:   "List a tenant's images and show its quota",
		Example: `  slipway image ls
  slipway image ls web -o name`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := listAll(cmd.Context(), env, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetImages(), (*pb.Image).GetRef, func() error { return printImages(env, res) })
		},
	}
}

func printImages(env *cli.Env, res *pb.ListImagesResponse) error {
	var rows [][]string
	for _, i := range res.GetImages() {
		by := i.GetPushedBy()
		if i.GetRun() != "" {
			by = "run " + i.GetRun()
		}
		rows = append(rows, []string{
			i.GetRepository(), i.GetDigest()[:min(shortDigest, len(i.GetDigest()))], summary(i.GetTags()), ci.Size(i.GetSizeBytes()),
			render.Ago(i.GetPushedAt(), time.Now()), by, i.GetTrust(), summary(i.GetReleases()),
		})
	}
	if err := render.Table(env.Out, []string{"REPOSITORY", "DIGEST", "TAGS", "SIZE", "PUSHED", "BY", "TRUST", "RELEASES"}, rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(env.Err, "tenant %s uses %s of %s\n",
		res.GetTenant(), ci.Size(res.GetUsedBytes()), ci.Size(res.GetQuotaBytes()))
	return err
}

func summary(names []string) string {
	const shown = 3
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return cmp.Or(strings.Join(names, ", "), "-")
}

func removeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rm NAME:TAG|NAME@DIGEST",
		Aliases: []string{"remove"},
		Short:   "Delete a tag, or an image with all its tags",
		Long: `Delete a tag, or an image with all its tags. A digest can be as short as in "image ls".
Deleting a tag frees no space until the image's retention delay has passed. Deleting an
image by its digest frees the space at the next garbage collection, with that of its
platform images and attestations unless something else refers to them. For the image of a
release, use "slipway release rm". The command asks before it deletes an image, unless
you pass --yes.`,
		Example: `  slipway image rm web:preview
  slipway image rm web@sha256:9f3c2ab41d07`,
		Args: cli.Exactly(1, "an image as NAME:TAG or NAME@DIGEST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient)
			if err != nil {
				return err
			}
			name, what := args[0], "the tag"
			space := "this frees no space until the image's retention delay has passed. " +
				"To free it at the next garbage collection, delete the image as NAME@DIGEST"
			if strings.Contains(name, "@") {
				what, space = "the image", "the next garbage collection frees its space"
				if name, err = expandDigest(cmd.Context(), env, name); err != nil {
					return err
				}
				if err := env.Confirm(cmd.Context(), "permanently delete "+name+" and its tags"); err != nil {
					return err
				}
			}
			res, err := images.DeleteImage(cmd.Context(), &pb.DeleteImageRequest{Tenant: env.Tenant, Image: name})
			if err != nil {
				return err
			}
			return env.Print(res, name, env.Line("deleted %s %s; %s", what, name, space))
		},
	}
}

// expandDigest completes an abbreviated digest.
func expandDigest(ctx context.Context, env *cli.Env, name string) (string, error) {
	repository, prefix, _ := strings.Cut(name, "@")
	if len(prefix) >= len("sha256:")+64 {
		return name, nil
	}
	if len(prefix) < shortDigest {
		return "", cli.Usagef("the digest %q is too short: give sha256: and at least 12 digits", prefix)
	}
	res, err := listAll(ctx, env, repository)
	if err != nil {
		return "", err
	}
	var found []string
	for _, i := range res.GetImages() {
		if strings.HasPrefix(i.GetDigest(), prefix) {
			found = append(found, i.GetRepository()+"@"+i.GetDigest())
		}
	}
	switch len(found) {
	case 0:
		return "", ci.Errorf(ci.NotFound, "there is no image %s; `slipway image ls` lists the tenant's images", name)
	case 1:
		return found[0], nil
	}
	return "", cli.Usagef("%s matches %d images: give more of the digest", name, len(found))
}

func collectCommand(env *cli.Env) *cobra.Command {
	var req pb.CollectImagesRequest
	cmd := &cobra.Command{
		Use:   "gc",
		Short: "Delete a tenant's unused images now",
		Long: `Delete the images that have no tag, no retained release and no running run, without
waiting for the end of their retention period. An image that a user pushed in about the
last hour stays, as does one whose run finished in the last 10 minutes.`,
		Example: `  slipway image gc --dry-run`,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			res, err := images.CollectImages(cmd.Context(), &req)
			if err != nil {
				return err
			}
			verb := "deleted"
			if req.GetDryRun() {
				verb = "would delete"
			}
			size := ci.Size(res.GetFreedBytes())
			line := env.Line("%s %s and %s, %s", verb, render.Count(res.GetImages(), "image"), render.Count(res.GetBlobs(), "blob"), size)
			return env.Print(res, fmt.Sprint(res.GetFreedBytes()), line)
		},
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show how much would be deleted, and delete nothing")
	return cmd
}

func loginCommand(env *cli.Env) *cobra.Command {
	var password bool
	cmd := &cobra.Command{
		Use:   "login",
		Short: "Show the command that logs Docker in to the registry",
		Long: `Show the command that logs Docker in to the cluster's registry with your current token.
Docker stores the token until you run "docker logout".`,
		Example: `  slipway image login
  slipway image login --password | docker login ci.example.com -u slipway --password-stdin`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if password {
				endpoint, err := env.Endpoint()
				if err != nil {
					return err
				}
				return env.Line("%s", endpoint.Token)()
			}
			images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient)
			if err != nil {
				return err
			}
			res, err := images.ListImages(cmd.Context(), &pb.ListImagesRequest{Tenant: env.Tenant, PageSize: 1})
			if err != nil {
				return err
			}
			host := res.GetRegistry()
			command := "slipway image login --password | docker login " + host + " -u slipway --password-stdin"
			return env.PrintValue(map[string]string{"registry": host, "tenant": res.GetTenant(), "command": command}, host, func() error {
				fmt.Fprintf(env.Err, "Run this command, then push to %s/%s/NAME:TAG\n", host, res.GetTenant())
				return env.Line("%s", command)()
			})
		},
	}
	cmd.Flags().BoolVar(&password, "password", false, "print only your token, for docker login --password-stdin")
	return cmd
}
