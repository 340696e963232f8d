import { useQuery } from "@connectrpc/connect-query";
import { Package, Pencil, Recycle } from "lucide-react";
import { Link } from "wouter";
import { type Image, ImageService } from "@proto/images_pb";
import { act } from "@/api/action";
import { useAccess, useSession } from "@/app/session";
import { Button, CopyButton, Snippet } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RunLink } from "@/components/Links";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge, Meter } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { toast } from "@/components/Toasts";
import { bytes, count, shortImage } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import "./images.css";

const gibibyte = 2 ** 30;

export function ImagesTab({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const admin = useSession().clusterRole === "admin";
  const [dialog, open, close] = useDialog();
  const [filter, setFilters] = useFilters();
  const pageToken = filter("page");
  const listing = useQuery(ImageService.method.listImages, { tenant, pageToken });
  return (
    <>
      <Loaded query={listing}>
        {({ images, usedBytes, quotaBytes, registry, nextPageToken }) => (
          <>
            <Card
              title="Registry"
              lead="Images with a tag or a retained release are kept. Garbage collection deletes the others."
              padded
              actions={
                <>
                  {manage && (
                    <Button icon={Recycle} onClick={() => open(<CollectDialog tenant={tenant} onClose={close} />)}>
                      Collect garbage
                    </Button>
                  )}
                  {admin && (
                    <Button icon={Pencil} onClick={() => open(<QuotaDialog tenant={tenant} quota={Number(quotaBytes)} onClose={close} />)}>
                      Edit quota
                    </Button>
                  )}
                </>
              }
            >
              <div className="registry">
                <div className="stat">
                  <span className="muted">Storage</span>
                  <strong>{bytes(Number(usedBytes))}</strong>
                  <Meter label="Storage" used={Number(usedBytes)} limit={Number(quotaBytes)} text={`of ${bytes(Number(quotaBytes))}`} />
                </div>
                <div className="registry-commands">
                  <Snippet text={`slipway image login --password | docker login ${registry} -u slipway --password-stdin`} />
                  <Snippet text={`docker push ${registry}/${tenant}/NAME:TAG`} />
                </div>
              </div>
            </Card>
            <Card title="Images">
              <ImageTable tenant={tenant} images={images} />
              {(pageToken || nextPageToken) && (
                <nav className="pager" aria-label="Pages">
                  <Button disabled={!pageToken} onClick={() => setFilters({ page: "" })}>
                    First
                  </Button>
                  <Button disabled={!nextPageToken} onClick={() => setFilters({ page: nextPageToken })}>
                    Next
                  </Button>
                </nav>
              )}
            </Card>
          </>
        )}
      </Loaded>
      {dialog}
    </>
  );
}

function ImageTable({ tenant, images }: { tenant: string; images: Image[] }) {
  const { operate, manage } = useAccess(tenant);
  if (images.length === 0) {
    return (
      <Empty icon={Package} title="No images">
        <p>A build step or docker push adds one.</p>
      </Empty>
    );
  }
  const name = (image: Image) => `${image.repository}@${image.digest}`;
  const deletable = (image: Image) => image.releases.length === 0 && (image.trust === "protected" ? manage : operate);
  return (
    <Table
      rows={images}
      rowKey={name}
      columns={[
        { title: "Repository", cell: (image) => <strong>{image.repository.slice(tenant.length + 1)}</strong> },
        { title: "Digest", cell: (image) => <code title={image.digest}>{shortImage(image.digest)}</code> },
        {
          title: "Tags",
          cell: (image) => (
            <span className="image-names">
              {image.tags.map((tag) => (
                <Badge key={tag}>{tag}</Badge>
              ))}
            </span>
          ),
        },
        { title: "Size", cell: (image) => bytes(Number(image.sizeBytes)) },
        { title: "Pushed", cell: (image) => <Ago at={image.pushedAt} /> },
        { title: "By", cell: (image) => (image.run ? <RunLink run={image.run} /> : image.pushedBy) },
        { title: "Trust", cell: (image) => image.trust },
        {
          title: "Releases",
          cell: (image) => (
            <span className="image-names">
              {image.releases.map((release) => (
                <Link key={release} href={paths.service(release.split("/")[0] ?? "", "releases")}>
                  {release}
                </Link>
              ))}
            </span>
          ),
        },
        {
          cell: (image) => (
            <div className="actions">
              <CopyButton text={image.ref} label={`Copy the reference of ${shortImage(name(image))}`} />
              {deletable(image) && (
                <RemoveButton
                  verb="Delete"
                  name={shortImage(name(image))}
                  consequence="The image and its tags are permanently deleted. The next garbage collection frees the space."
                  onConfirm={() => act(ImageService.method.deleteImage, { tenant, image: name(image) })}
                />
              )}
            </div>
          ),
        },
      ]}
    />
  );
}

function CollectDialog({ tenant, onClose }: { tenant: string; onClose: () => void }) {
  const collect = async () => {
    const { images, freedBytes } = await act(ImageService.method.collectImages, { tenant });
    toast(`Deleted ${count(images, "image")} and freed ${bytes(Number(freedBytes))}`);
  };
  return (
    <FormDialog
      title="Collect garbage now?"
      description="Images without a tag, a retained release or a running run are permanently deleted, unless they were just pushed."
      submit="Collect"
      danger
      command={`slipway image gc --tenant ${tenant}`}
      onSubmit={collect}
      onClose={onClose}
    />
  );
}

function QuotaDialog({ tenant, quota, onClose }: { tenant: string; quota: number; onClose: () => void }) {
  const save = (values: Values) =>
    act(ImageService.method.setImageQuota, {
      tenant,
      quotaBytes: BigInt(Math.round(Number(values("size")) * gibibyte)),
      baseQuotaBytes: BigInt(quota),
    });
  return (
    <FormDialog
      title={`Image quota of ${tenant}`}
      description="An empty field means the cluster’s default."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
    >
      <Input name="size" label="Size in GiB" type="number" min={0} step="any" defaultValue={quota / gibibyte} />
    </FormDialog>
  );
}
