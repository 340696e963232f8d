import { Ban, Check, ClipboardCheck, KeyRound, LockOpen, type LucideIcon, Play, Rocket, RotateCw, Siren, Undo2, X } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "wouter";
import type { Attention, AttentionAction } from "@proto/overview_pb";
import { useAccess } from "@/app/session";
import { Cause } from "@/components/Cause";
import { Change, ChangeDetails } from "@/components/Change";
import { distinctChanges, EarlierChanges } from "@/components/Changes";
import { useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { RunLink } from "@/components/Links";
import { StatusIcon, WithCode } from "@/components/Status";
import { Ago, ExactTime } from "@/components/Time";
import { ApproveDialog, approveLabel, CancelDialog, RejectDialog, ReviewDialog } from "@/features/promotions/Actions";
import { GuardedButton } from "@/features/promotions/Guarded";
import { PromoteDialog } from "@/features/promotions/PromoteDialog";
import { Related } from "@/features/promotions/Related";
import { RetryPromotionDialog } from "@/features/promotions/Retry";
import { count, sentence } from "@/lib/format";
import { paths } from "@/lib/paths";
import { CancelRolloutDialog, SetSecretDialog, UnblockDialog } from "./dialogs";
import { RollbackDialog } from "./RollbackDialog";
import "./services.css";

interface Control {
  label: string;
  icon: LucideIcon;
  dialog: ReactNode;
}

/** Returns the button and the dialog of an action, or undefined for one that this version does not know. */
function control(item: Attention, { kind, release, secret }: AttentionAction, onClose: () => void): Control | undefined {
  const { service, environment, tenant, promotion } = item;
  const target = { service, environment };
  const promote = { service, release, environments: [environment], onClose };
  const decide = (Dialog: typeof ApproveDialog) => promotion && <Dialog promotion={promotion} onClose={onClose} />;
  const controls: Record<string, Control> = {
    approve: { label: approveLabel(promotion), icon: Check, dialog: decide(ApproveDialog) },
    reject: { label: "Reject", icon: X, dialog: decide(RejectDialog) },
    cancel: { label: "Cancel", icon: Ban, dialog: decide(CancelDialog) },
    review: { label: "Review", icon: ClipboardCheck, dialog: decide(ReviewDialog) },
    promote: { label: `Promote ${release}`, icon: Rocket, dialog: <PromoteDialog {...promote} /> },
    resume: { label: `Resume with ${release}`, icon: Play, dialog: <PromoteDialog {...promote} resume /> },
    retry: { label: "Try again", icon: RotateCw, dialog: <PromoteDialog {...promote} /> },
    retry_run: { label: "Retry", icon: RotateCw, dialog: <RetryPromotionDialog run={item.run} onClose={onClose} /> },
    break_glass: { label: "Break glass", icon: Siren, dialog: <PromoteDialog {...promote} breakGlass /> },
    rollback: { label: "Roll back", icon: Undo2, dialog: <RollbackDialog target={target} onClose={onClose} /> },
    unblock: { label: "Unblock", icon: LockOpen, dialog: <UnblockDialog service={service} release={release} onClose={onClose} /> },
    cancel_rollout: {
      label: "Cancel rollout",
      icon: Ban,
      dialog: <CancelRolloutDialog target={target} deployment={{ release, number: item.promotion?.deployment ?? 0 }} onClose={onClose} />,
    },
    set_secret: {
      label: `Set secret ${secret}`,
      icon: KeyRound,
      dialog: <SetSecretDialog tenant={tenant} environment={environment} name={secret} onClose={onClose} />,
    },
  };
  return controls[kind];
}

interface Props {
  items: Attention[];
  showService?: boolean;
  title?: string;
}

/** Lists the failures and waiting states of services, each with the buttons that clear it. */
export function AttentionCard({ items, showService, title = "Needs attention" }: Props) {
  // The dialog outlives its row, which disappears as soon as the action takes effect.
  const [dialog, open, close] = useDialog();
  return (
    <>
      {items.length > 0 && (
        <Card title={title}>
          <ul className="rows attention">
            {items.map((item) => (
              <Row
                key={[item.service, item.environment, item.kind, item.promotion?.id, item.run, item.title].join("/")}
                item={item}
                showService={showService}
                open={open}
                close={close}
              />
            ))}
          </ul>
        </Card>
      )}
      {dialog}
    </>
  );
}

function detailsPath({ service, environment, kind, promotion, run }: Attention): string {
  if (["rollout", "unhealthy", "failing", "maintenance", "peer", "dependency", "job", "backup"].includes(kind))
    return paths.environment({ service, environment });
  if (promotion) return paths.promotion(promotion.id);
  return run ? paths.run(run) : paths.service(service);
}

function Row({
  item,
  showService,
  open,
  close,
}: {
  item: Attention;
  showService?: boolean;
  open: (dialog: ReactNode) => void;
  close: () => void;
}) {
  const { service, environment, kind, failure, title, detail, remedy, since, until, run, actions, mine } = item;
  const { operate } = useAccess(item.tenant);
  const primary = actions.find(({ recommended, refusal }) => recommended && !refusal);
  const change = item.promotion?.change;
  const commits = item.promotion?.changes?.commits ?? [];
  // A user who cannot approve cannot reject either, and one reason is enough. Reject precedes Approve on every page.
  const shown = actions
    .filter((action) => action.kind !== "reject" || !action.refusal)
    .sort((a, b) => Number(b.kind === "reject") - Number(a.kind === "reject"));
  const rolloutFailed = kind === "unhealthy" || kind === "failing" || (kind === "failed" && !run);
  return (
    <li>
      <StatusIcon state={failure ? "failed" : "waiting"} size={18} />
      <div className="lines">
        <span className="attention-title">
          {showService && (
            <Link className="attention-service" href={paths.service(service)}>
              {service}
            </Link>
          )}
          <Link href={detailsPath(item)}>
            <strong>{title.startsWith("the ") ? sentence(title) : title}</strong>
          </Link>
        </span>
        <Change change={change} />
        {item.promotion && !failure && <Related promotion={item.promotion} />}
        {detail && (
          <small>
            <Cause text={kind === "hold" ? `because ${detail}` : detail} />
          </small>
        )}
        {remedy && !mine && (
          <small>
            To clear it: <WithCode text={remedy} />
          </small>
        )}
        <small className="meta">
          <ChangeDetails change={change} />
          {commits.length > 1 && <span>{count(commits.length, "commit")}</span>}
          <Ago at={since} />
          {until && (
            <span>
              Clears on <ExactTime at={until} />
            </span>
          )}
          <RunLink run={run}>{kind === "no_release" ? "Open the run" : "Open the failed run"}</RunLink>
          {rolloutFailed && <Link href={paths.environment({ service, environment }, "logs")}>Show the logs</Link>}
        </small>
        {!failure && <EarlierChanges changes={distinctChanges(commits)} latest={change} />}
      </div>
      {operate && (
        <div className="actions">
          {shown.map((action) => {
            const found = control(item, action, close);
            return (
              found && (
                <GuardedButton
                  key={found.label}
                  variant={action === primary ? "primary" : undefined}
                  icon={found.icon}
                  refusal={action.refusal}
                  onClick={() => open(found.dialog)}
                >
                  {found.label}
                </GuardedButton>
              )
            );
          })}
        </div>
      )}
    </li>
  );
}
