import {
  Ban,
  CircleAlert,
  CircleCheck,
  CircleDashed,
  CircleMinus,
  CirclePause,
  CircleX,
  Clock,
  GitMerge,
  LoaderCircle,
  type LucideIcon,
  SkipForward,
  TimerOff,
  Undo2,
} from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { shortId, words } from "@/lib/format";
import { citedPage, paths } from "@/lib/paths";
import { type Tone, toneOf } from "@/lib/states";

const byTone: Record<Tone, LucideIcon> = {
  success: CircleCheck,
  danger: CircleX,
  warning: CircleAlert,
  active: LoaderCircle,
  neutral: CircleDashed,
};
const byState: Record<string, LucideIcon> = {
  queued: Clock,
  blocked: CirclePause,
  canceled: Ban,
  skipped: SkipForward,
  not_run: CircleMinus,
  timed_out: TimerOff,
  waiting: CirclePause,
  superseded: SkipForward,
  rolled_back: Undo2,
  merged: GitMerge,
  closed: Ban,
};

/** Shows a state by shape as well as by colour. */
export function StatusIcon({ state, size = 16 }: { state: string; size?: number }) {
  const tone = toneOf(state);
  const Icon = byState[state] ?? byTone[tone];
  return (
    <Icon size={size} className={`status-icon tone-${tone} ${tone === "active" ? "spin" : ""}`} role="img" aria-label={words(state)} />
  );
}

export function Badge({ tone = "neutral", title, children }: { tone?: Tone; title?: string; children: ReactNode }) {
  return (
    <span className={`badge tone-${tone}`} title={title}>
      {children}
    </span>
  );
}

export function StatusBadge({ state }: { state: string }) {
  return <Badge tone={toneOf(state)}>{words(state)}</Badge>;
}

const reference = /(\brun [0-9a-z]{26}\b|\b(?:promotion|rollback|deployment) p-[0-9a-f]{12}\b)/i;
const nouns: Record<string, string> = { promotion: "the promotion", Promotion: "The promotion", rollback: "the rollback" };
const stateCode = /\b(timed_out|soft_failed|not_run|rolled_back|rolling_back|rollback_failed)\b/g;

/** Links the runs and promotions that a text names by ID, and spells out state codes. */
function linked(text: string): ReactNode[] {
  return text.split(reference).map((part, i) => {
    if (i % 2 === 0) return part.replace(stateCode, (code) => code.replace("_", " "));
    const [noun = "", id = ""] = part.split(" ");
    const run = noun.toLowerCase() === "run";
    return (
      <Link key={i} className="reference" href={run ? paths.run(id) : paths.promotion(id)} title={id}>
        {run ? `${noun} ${shortId(id)}` : (nouns[noun] ?? noun)}
      </Link>
    );
  });
}

function Code({ text }: { text: string }) {
  const page = citedPage(text);
  const code = <code>{text}</code>;
  return page ? <Link href={page}>{code}</Link> : code;
}

/** Renders a message from the server, with its `code` spans and with links in place of IDs. */
export function WithCode({ text }: { text: string }) {
  return <span>{text.split("`").map((part, i) => (i % 2 === 1 ? <Code key={i} text={part} /> : linked(part)))}</span>;
}

export function AllClear({ children }: { children: string }) {
  return (
    <p className="all-clear">
      <CircleCheck size={18} className="status-icon tone-success" />
      {children}
    </p>
  );
}

export function Callout({
  tone,
  title,
  role,
  children,
}: {
  tone: Tone;
  title?: ReactNode;
  role?: "alert" | "status";
  children?: ReactNode;
}) {
  return (
    <div className={`callout tone-${tone}`} role={role}>
      {title && <strong>{title}</strong>}
      {children}
    </div>
  );
}

/** A usage bar. Without a limit it shows the text alone. */
export function Meter({ label, used, limit, text }: { label: string; used: number; limit: number; text: string }) {
  const share = limit > 0 ? Math.min(used / limit, 1) : 0;
  return (
    <div className="meter">
      <span>{text}</span>
      {limit > 0 && (
        <div
          role="meter"
          aria-label={label}
          aria-valuenow={Math.round(share * 100)}
          aria-valuetext={text}
          className={share >= 0.9 ? "tone-warning" : "tone-active"}
        >
          <div style={{ width: `${share * 100}%` }} />
        </div>
      )}
    </div>
  );
}
