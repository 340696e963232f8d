package instance

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/shared/data/volumesync"
)

const (
	// toolRoot is the directory that the volume tool works on.
	toolRoot = helperRoot + "/data"
	// toolMemory holds the names of several million files.
	toolMemory = 4 << 30
)

// Tool is a copy of the slipway binary that runs in any image.
type Tool struct {
	// Command needs the host's directory Dir mounted at Target.
	Dir, Target string
	Command     []string
}

func mountAt(volumeID, target string, readOnly bool) mount.Mount {
	m := volumeMount(volumeName(volumeID), target, false)
	m.ReadOnly = readOnly
	return m
}

// withTool calls use with the volume tool, which runs as root of a container with the given mounts. adjust may be nil.
func (t *transfer) withTool(ctx context.Context, mounts []mount.Mount, adjust func(*sidecar), use func(*volumesync.Client) error) error {
	tool, err := t.m.cfg.Tool()
	if err != nil {
		return err
	}
	binary := mount.Mount{Type: mount.TypeBind, Source: tool.Dir, Target: tool.Target, ReadOnly: true}
	argv := slices.Concat(tool.Command, []string{volumesync.Verb, toolRoot})
	s := newSidecar("the volume tool", t.imageID, argv, append(mounts, binary))
	s.cfg.User = "0:0"
	s.cfg.WorkingDir = "/"
	s.cfg.Env = []string{"LD_PRELOAD=", "GOGC=", "GOMEMLIMIT=3GiB"} // the image's own are for its application
	s.host.Memory = toolMemory
	if adjust != nil {
		adjust(s)
	}
	return t.m.engine.withSidecar(ctx, s, func(_ string, p *streams) error {
		err := use(&volumesync.Client{Stdin: p.conn.Conn, Stdout: p.stdout, Abort: p.abort})
		p.close()
		if err != nil {
			return fmt.Errorf("%w%s", err, &p.stderr)
		}
		return nil
	})
}

// withVolumeTool is withTool for the transfer's one volume.
func (t *transfer) withVolumeTool(ctx context.Context, use func(*volumesync.Client) error) error {
	readOnly := t.job.Recipient != ""
	return t.withTool(ctx, []mount.Mount{mountAt(t.job.Volume.ID, toolRoot, readOnly)}, nil, use)
}

// receive passes an archive to the tool.
func (t *transfer) receive(tool *volumesync.Client, write func(io.Writer) error) error {
	reply, err := tool.Call(volumesync.Request{Op: volumesync.Receive}, write, nil)
	if reply.Error != "" {
		return fmt.Errorf("cannot write the volume's files: %s", reply.Error)
	}
	if err != nil {
		return err
	}
	if reply.Lost > 0 {
		t.warn("this host does not allow some of the extended attributes or device files, so they are missing")
	}
	return nil
}

// download passes the next archive in the bucket to the tool.
func (t *transfer) download(ctx context.Context, tool *volumesync.Client, stored int64) error {
	return t.stream.Download(ctx, t.job.Identity, stored, func(r io.Reader) error {
		return t.receive(tool, func(w io.Writer) error {
			_, err := io.Copy(w, r)
			return err
		})
	})
}
