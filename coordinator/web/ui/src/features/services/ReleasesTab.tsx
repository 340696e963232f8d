import { useQuery } from "@connectrpc/connect-query";
import { Ban, Ellipsis, LockOpen, Package, Rocket, Trash2 } from "lucide-react";
import { Link } from "wouter";
import { HostingService, type Release } from "@proto/hosting_pb";
import { type Pipeline, PromotionService } from "@proto/promotions_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { Change } from "@/components/Change";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Preview } from "@/components/Effects";
import { Input } from "@/components/Form";
import { Card } from "@/components/Layout";
import { CommitLink, RunLink } from "@/components/Links";
import { Menu, MenuItem } from "@/components/Menu";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { type Column, Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { warn } from "@/components/Toasts";
import { PromoteDialog } from "@/features/promotions/PromoteDialog";
import { RefBadge } from "@/features/promotions/RefBadge";
import { actorName, shortImage } from "@/lib/format";
import { paths } from "@/lib/paths";
import { DeleteOldReleasesDialog, DeleteReleaseDialog } from "./DeleteReleases";
import { UnblockDialog } from "./dialogs";
import { resultColumns } from "./Results";

export function ReleasesTab({ pipeline, environments }: { pipeline: Pipeline; environments: string[] }) {
  const { service, tenant, stages, blocked } = pipeline;
  const { operate, manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const list = useQuery(HostingService.method.listReleases, { service }, live);
  const blockOf = (release: string) => blocked.find(({ name }) => name === release)?.blocked;
  const promote = (release: Release) => {
    const own = stages.map(({ environment }) => environment).filter((name) => environments.includes(name));
    const all = [...new Set([...own, ...environments])];
    // The default is the first environment that does not run the release yet.
    const choices = all.toSorted((a, b) => Number(release.environments.includes(a)) - Number(release.environments.includes(b)));
    open(<PromoteDialog service={service} release={release.name} environments={choices} onClose={close} />);
  };
  return (
    <Card
      title="Releases"
      lead="A release is immutable: the same image and service file go to every environment."
      actions={
        manage && (
          <Button icon={Trash2} onClick={() => open(<DeleteOldReleasesDialog service={service} onClose={close} />)}>
            Delete old releases
          </Button>
        )
      }
    >
      <Loaded query={list}>
        {({ releases }) =>
          releases.length === 0 ? (
            <Empty icon={Package} title="All releases were deleted">
              <p>The next build or deployment creates a new one.</p>
            </Empty>
          ) : (
            <Table
              rows={releases}
              rowKey={({ id }) => id}
              columns={[
                releaseColumn(pipeline),
                ...resultColumns(stages),
                {
                  title: "Built",
                  cell: ({ createdAt, createdBy, image, digest, run, runName, branch, platforms }) => (
                    <div className="lines">
                      <span>
                        <Ago at={createdAt} /> by {actorName(createdBy)}
                      </span>
                      <small className="meta">
                        <RunLink run={run}>{runName || "Build"}</RunLink>
                        {branch && <span className="truncate">{branch}</span>}
                        <code title={digest || image}>{shortImage(image)}</code>
                        {platforms.some((name) => name !== "linux/amd64") && <span>{platforms.join(", ")}</span>}
                      </small>
                    </div>
                  ),
                },
                operate && {
                  cell: (release) => {
                    const props = { service, release: release.name, onClose: close };
                    return (
                      <Menu trigger={<Button variant="quiet" icon={Ellipsis} label={`Actions for ${release.name}`} />}>
                        {blockOf(release.name) ? (
                          <MenuItem icon={LockOpen} onSelect={() => open(<UnblockDialog {...props} />)}>
                            Unblock…
                          </MenuItem>
                        ) : (
                          <>
                            <MenuItem icon={Rocket} onSelect={() => promote(release)}>
                              Promote…
                            </MenuItem>
                            <MenuItem icon={Ban} onSelect={() => open(<BlockDialog {...props} />)}>
                              Block…
                            </MenuItem>
                          </>
                        )}
                        {manage && release.environments.length === 0 && (
                          <MenuItem icon={Trash2} onSelect={() => open(<DeleteReleaseDialog {...props} />)}>
                            Delete…
                          </MenuItem>
                        )}
                      </Menu>
                    );
                  },
                },
              ]}
            />
          )
        }
      </Loaded>
      {dialog}
    </Card>
  );
}

/** Returns the column that names a release, its change and the sandboxes that run it. */
export function releaseColumn({ blocked }: Pipeline): Column<Release> {
  return {
    title: "Release",
    cell: ({ service, name, trust, commit, ref, change, environments }) => {
      const block = blocked.find((release) => release.name === name)?.blocked;
      const sandboxes = environments.map((place) => place.split("/")).filter(([, sandbox]) => sandbox);
      return (
        <div className="lines release-name">
          <span className="meta">
            <strong>{name}</strong>
            <CommitLink sha={commit} />
            {trust === "protected" && <RefBadge name={ref} />}
            {trust === "protected" && <Badge title="It was built from a protected ref">Protected</Badge>}
            {trust !== "protected" && change?.pullRequestTitle && <Badge>Pull request</Badge>}
            {block && <Badge tone="danger">Blocked</Badge>}
            {sandboxes.map(([environment = "", sandbox]) => (
              <Link key={sandbox} href={paths.environment({ service, environment, sandbox })}>
                Sandbox {sandbox}
              </Link>
            ))}
          </span>
          <Change change={change} details />
          {block && <small>{block}</small>}
        </div>
      );
    },
  };
}

interface Props {
  service: string;
  release: string;
  onClose: () => void;
}

function BlockDialog({ service, release, onClose }: Props) {
  const block = async (reason: string) => {
    const { environments } = await act(PromotionService.method.blockRelease, { service, release, reason });
    warn({ warnings: environments.length > 0 ? [`${release} still runs in ${environments.join(", ")}. Roll back to replace it.`] : [] });
  };
  return (
    <FormDialog
      title={`Block ${service} ${release}?`}
      description="No release of its image can be deployed anywhere, even with break-glass. Environments that run it are not rolled back."
      submit="Block"
      danger
      onClose={onClose}
      command={`slipway release block ${release} --service ${service} --reason TEXT`}
      onSubmit={(values) => block(values("reason"))}
    >
      <Preview change={{ case: "blockRelease", value: { service, release, reason: "…" } }} />
      <Input name="reason" label="Reason" required />
    </FormDialog>
  );
}
