import { useQuery } from "@connectrpc/connect-query";
import { DatabaseZap, RefreshCw, Trash2 } from "lucide-react";
import { useState } from "react";
import { type CacheCopy, type CacheGap, FleetService } from "@proto/fleet_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { TextFilter } from "@/components/Filters";
import { Checkbox, Input, Select } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge, Callout, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { toast } from "@/components/Toasts";
import { bytes, count, shellWord, words } from "@/lib/format";
import { useFilters } from "@/lib/hooks";

/** The copies of one key of one repository at one trust level. */
interface Cache {
  key: string;
  repo: string;
  trust: string;
  copies: CacheCopy[];
}

const shownCopies = 5;

function byKey(copies: CacheCopy[]): Cache[] {
  const caches = new Map<string, Cache>();
  for (const copy of copies) {
    const id = `${copy.trust} ${copy.repo} ${copy.key}`;
    const cache = caches.get(id) ?? { key: copy.key, repo: copy.repo, trust: copy.trust, copies: [] };
    cache.copies.push(copy);
    caches.set(id, cache);
  }
  return [...caches.values()];
}

/** The list asks every host, so it is refreshed only on request. */
export function CachesTab({ tenant }: { tenant: string }) {
  const { operate } = useAccess(tenant);
  const [filter, setFilters] = useFilters();
  const [dialog, open, close] = useDialog();
  const [missed, setMissed] = useState<CacheGap[]>([]);
  const query = useQuery(FleetService.method.listCaches, { tenant }, { refetchOnWindowFocus: false });
  const remove = (cache: Cache) => open(<RemoveDialog tenant={tenant} cache={cache} onMissed={setMissed} onClose={close} />);
  return (
    <>
      <Gaps tone="danger" title="Steps may still find the removed cache in these places" gaps={missed} />
      <Gaps tone="warning" title="The list is incomplete" gaps={query.data?.gaps ?? []} />
      <Card>
        <div className="filters">
          <TextFilter label="Key" value={filter("q")} onChange={(q) => setFilters({ q })} />
          <Button icon={RefreshCw} busy={query.isFetching} onClick={() => query.refetch()}>
            Refresh
          </Button>
        </div>
        <Loaded query={query}>
          {({ caches }) => {
            const rows = byKey(caches).filter(({ key }) => key.toLowerCase().includes(filter("q").toLowerCase()));
            if (rows.length === 0)
              return (
                <Empty icon={DatabaseZap} title={caches.length > 0 ? "No cache matches" : "No caches"}>
                  <p>{caches.length > 0 ? "Change or clear the filter." : "A cache appears here when a step uses it."}</p>
                </Empty>
              );
            return (
              <Table
                rows={rows}
                rowKey={({ trust, repo, key }) => `${trust} ${repo} ${key}`}
                columns={[
                  { title: "Key", cell: ({ key }) => <code className="cache-key">{key}</code> },
                  { title: "Repository", cell: ({ repo }) => <span className="cache-key">{repo}</span> },
                  { title: "Trust", cell: ({ trust }) => <Badge>{words(trust)}</Badge> },
                  { title: "Copies", cell: ({ copies }) => <Copies copies={copies} /> },
                  operate && {
                    cell: (cache) => <Button variant="quiet" icon={Trash2} label={`Remove ${cache.key}`} onClick={() => remove(cache)} />,
                  },
                ]}
              />
            );
          }}
        </Loaded>
      </Card>
      {dialog}
    </>
  );
}

function Copies({ copies }: { copies: CacheCopy[] }) {
  return (
    <div className="lines">
      {copies.slice(0, shownCopies).map((copy) => (
        <span key={copy.id}>
          {copy.agent || "Bucket"}{" "}
          <small>
            {[copy.scope === copy.repo ? "" : copy.scope, copy.bytes === undefined ? "" : bytes(copy.bytes)].filter(Boolean).join(" · ")} ·{" "}
            {copy.inUse ? "in use" : <Ago at={copy.usedAt} />}
          </small>
        </span>
      ))}
      {copies.length > shownCopies && <small>and {copies.length - shownCopies} more</small>}
    </div>
  );
}

function Gaps({ tone, title, gaps }: { tone: "danger" | "warning"; title: string; gaps: CacheGap[] }) {
  if (gaps.length === 0) return null;
  return (
    <Callout tone={tone} title={title} role="status">
      {gaps.map(({ agent, problem }, index) => (
        <span key={index}>
          <WithCode text={agent ? `${agent}: ${problem}` : problem} />
        </span>
      ))}
    </Callout>
  );
}

interface RemoveProps {
  tenant: string;
  cache: Cache;
  onMissed: (gaps: CacheGap[]) => void;
  onClose: () => void;
}

function RemoveDialog({ tenant, cache, onMissed, onClose }: RemoveProps) {
  const repoFlag = cache.repo && ` --repo ${shellWord(cache.repo)}`;
  return (
    <FormDialog
      title="Remove a cache?"
      description="It is removed in all workflows, from all hosts and the bucket. Running steps keep their copy until they end."
      submit="Remove"
      danger
      onClose={onClose}
      command={`slipway cache rm --tenant ${tenant}${repoFlag} --trust ${cache.trust} ${shellWord(cache.key)}`}
      onSubmit={async (values) => {
        const request = { tenant, key: values("key"), prefix: values("prefix") !== "", trust: values("trust"), repo: values("repo") };
        const { removed, gaps } = await act(FleetService.method.removeCaches, request);
        onMissed(gaps.filter(({ deferred }) => !deferred));
        const later = gaps.filter(({ deferred }) => deferred).length;
        toast(`Removed ${count(removed.length, "copy", "copies")}${later > 0 ? `; ${count(later, "host")} will follow on returning` : ""}`);
      }}
    >
      <Input name="key" label="Key" defaultValue={cache.key} required />
      <Checkbox name="prefix" label="Every key that starts with this" hint="Otherwise a restore prefix can still match another key." />
      {cache.repo && (
        <Select
          name="repo"
          label="Repository"
          options={[
            [cache.repo, `Only ${cache.repo}`],
            ["", "All repositories"],
          ]}
        />
      )}
      <Select
        name="trust"
        label="Trust level"
        options={[
          [cache.trust, `Only ${cache.trust}`],
          ["", "All levels"],
        ]}
      />
    </FormDialog>
  );
}
