// Package artifactcmd implements `slipway artifact`.
package artifactcmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway artifact`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("artifact", "List and download artifacts", listCommand(env), getCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	var logPath bool
	cmd := &cobra.Command{
		Use:     "ls RUN[/STEP[#NUMBER]]",
		Aliases: []string{"list"},
		Short:   "List the artifacts of a run or a step",
		Args:    cli.Exactly(1, "a run or a step"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := runview.ParseRef(args[0])
			if err != nil {
				return err
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if ref.Run, err = runview.ResolveRef(cmd.Context(), env, cl, ref, runview.ToRead); err != nil {
				return err
			}
			res, err := cl.Runs().ListArtifacts(cmd.Context(), &pb.ListArtifactsRequest{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, LogPath: logPath})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetArtifacts(), (*pb.Artifact).GetPath, func() error {
				if len(res.GetArtifacts()) == 0 {
					none := "no artifacts"
					if logPath {
						none = "no files in LOG_PATH"
					}
					_, err := fmt.Fprintln(env.Out, none)
					return err
				}
				return printTable(env.Out, res.GetArtifacts(), logPath)
			})
		},
	}
	cmd.Flags().BoolVar(&logPath, "log-path", false, "list the files that steps wrote to $LOG_PATH instead")
	return cmd
}

// printTable has a column for the expiry only if a file has one. Files in LOG_PATH have no checksum.
func printTable(w io.Writer, artifacts []*pb.Artifact, logPath bool) error {
	header := []string{"STEP", "PATH", "SIZE"}
	if !logPath {
		header = append(header, "SHA256")
	}
	if slices.ContainsFunc(artifacts, func(a *pb.Artifact) bool { return a.GetExpiresAt() != nil }) {
		header = append(header, "EXPIRES")
	}
	var rows [][]string
	for _, a := range artifacts {
		expires := "never"
		if a.GetExpired() {
			expires = "expired"
		} else if at := a.GetExpiresAt(); at != nil {
			expires = at.AsTime().Local().Format(time.DateTime)
		}
		row := []string{fmt.Sprintf("%s#%d", a.GetStep(), a.GetAttempt()), a.GetPath(), render.Size(a.GetSize()), a.GetSha256()[:min(12, len(a.GetSha256()))], expires}
		rows = append(rows, row[:len(header)])
	}
	return render.Table(w, header, rows)
}

func getCommand(env *cli.Env) *cobra.Command {
	var to string
	var logPath bool
	cmd := &cobra.Command{
		Use:   "get RUN[/STEP[#NUMBER]] PATH",
		Short: "Download an artifact or a directory of them, and verify checksums",
		Example: `  slipway artifact get ci#12/build app/out/app
  slipway artifact get ci#12/build dist --to site
  slipway artifact get ci#12/build .
  slipway artifact get ci#12 report/junit.xml --to -
  slipway artifact get ci#12/test#1 . --log-path --to first-attempt`,
		Args: cli.Exactly(2, "a run or a step, and the artifact's path"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := runview.ParseRef(args[0])
			if err != nil {
				return err
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if ref.Run, err = runview.ResolveRef(cmd.Context(), env, cl, ref, runview.ToRead); err != nil {
				return err
			}
			res, err := cl.Runs().GetArtifact(cmd.Context(), &pb.GetArtifactRequest{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Path: path.Clean(args[1]), LogPath: logPath})
			if ci.KindOf(err) == ci.NotFound {
				list := &pb.ListArtifactsRequest{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Directory: path.Clean(args[1]), WithUrls: true, LogPath: logPath}
				if found, err := fetchDirectory(cmd.Context(), env, cl.Runs().ListArtifacts, list, to); found || err != nil {
					return err
				}
			}
			if err != nil {
				return err
			}
			return fetch(cmd.Context(), env, res, to)
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "write to the file or directory `PATH`, or - for standard output (default the artifact's base name in the current directory)")
	cmd.Flags().BoolVar(&logPath, "log-path", false, "download from the files that the step wrote to $LOG_PATH instead; they have no checksums")
	return cmd
}

// fetch downloads an artifact. A broken transfer leaves nothing that looks whole.
func fetch(ctx context.Context, env *cli.Env, res *pb.GetArtifactResponse, to string) error {
	a := res.GetArtifact()
	if to == "-" || localfile.IsStdout(to) {
		return download(ctx, env.StoreClient(), res.GetUrl(), a, env.Out)
	}
	if to == "" {
		to = path.Base(a.GetPath())
	}
	if info, err := os.Stat(to); err == nil && info.IsDir() {
		to = filepath.Join(to, path.Base(a.GetPath()))
	}
	err := localfile.Replace(to, modeOf(a), func(w io.Writer) error { return download(ctx, env.StoreClient(), res.GetUrl(), a, w) })
	if err != nil {
		return err
	}
	return env.Print(a, a.GetPath(), func() error {
		if env.Quiet {
			return nil
		}
		checksum := ""
		if a.GetSha256() != "" {
			checksum = ", sha256 " + a.GetSha256()
		}
		_, err := fmt.Fprintf(env.Out, "%s: %s%s\n", to, render.Size(a.GetSize()), checksum)
		return err
	})
}

// modeOf returns the permissions of a downloaded file, which only its owner may write.
func modeOf(a *pb.Artifact) os.FileMode {
	if a.GetMode() == 0 { // an older agent recorded none
		return 0o644
	}
	return os.FileMode(a.GetMode()) & 0o755
}

func download(ctx context.Context, store *http.Client, url string, a *pb.Artifact, w io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("cannot fetch %s: %w", a.GetPath(), err)
	}
	res, err := store.Do(req)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot fetch %s from the store: %w", a.GetPath(), err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 500))
		return ci.Errorf(ci.Unavailable, "cannot fetch %s: the store says %s: %s", a.GetPath(), res.Status, text)
	}
	sum := sha256.New()
	buffer := make([]byte, int(min(max(a.GetSize(), 1<<10), 64<<10))) // most files of a directory are small
	if _, err := io.CopyBuffer(io.MultiWriter(w, sum), res.Body, buffer); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot fetch %s: %w", a.GetPath(), err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); a.GetSha256() != "" && got != a.GetSha256() {
		return ci.Errorf(ci.Internal, "%s arrived with sha256 %s, its status says %s", a.GetPath(), got, a.GetSha256())
	}
	return nil
}
