import { MessageSquareText } from "lucide-react";
import { lazy, Suspense } from "react";
import { Link } from "wouter";
import type { ListAnnotationsResponse } from "@proto/results_pb";
import { Card } from "@/components/Layout";
import { Empty, Loaded, Loading } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { count } from "@/lib/format";
import { paths } from "@/lib/paths";
import { annotationTone, failedSteps, ReportProblems, useAnnotations } from "./reports";
import type { RunTabProps } from "./tab";

const Markdown = lazy(() => import("./Markdown"));

export function AnnotationsTab({ run }: RunTabProps) {
  const query = useAnnotations(run);
  return (
    <div className="run-scroll reports">
      <Loaded query={query}>{(data) => <Annotations run={run.id} failed={failedSteps(run)} data={data} />}</Loaded>
    </div>
  );
}

function Annotations({ run, failed, data }: { run: string; failed: Set<string>; data: ListAnnotationsResponse }) {
  const { omitted, problems } = data;
  const annotations = data.annotations.toSorted((a, b) => Number(failed.has(b.step)) - Number(failed.has(a.step)));
  const findings = annotations.filter(({ format }) => format === "checkstyle");
  const notes = annotations.filter(({ format }) => format !== "checkstyle");
  return (
    <>
      <ReportProblems problems={problems} />
      {annotations.length === 0 && (
        <Card>
          <Empty icon={MessageSquareText} title="No annotations">
            <p>
              To show lint findings or notes here, name their files under <code>annotations</code> in a step, or run{" "}
              <code>slipway step annotate</code>.
            </p>
          </Empty>
        </Card>
      )}
      {notes.map(({ step, file, format, level, message }, index) => (
        <Card
          key={index}
          title={[step, file].filter(Boolean).join(": ")}
          actions={annotationTone(level) !== "neutral" && <Badge tone={annotationTone(level)}>{level}</Badge>}
          padded
        >
          <div className="report-text">
            <Suspense fallback={<Loading />}>{format === "markdown" ? <Markdown text={message} /> : <pre>{message}</pre>}</Suspense>
          </div>
        </Card>
      ))}
      {findings.length > 0 && (
        <Card title="Findings">
          <Table
            rows={findings}
            rowKey={(_, index) => String(index)}
            columns={[
              { title: "Level", cell: ({ level }) => <Badge tone={annotationTone(level)}>{level}</Badge> },
              {
                title: "Location",
                cell: ({ file, line, column }) => <code>{[file, line, line && column].filter(Boolean).join(":")}</code>,
              },
              {
                title: "Message",
                cell: ({ message, rule }) => (
                  <div className="report-text">
                    {message} <span className="muted">{rule}</span>
                  </div>
                ),
              },
              { title: "Step", cell: ({ step, attempt }) => <Link href={paths.step(run, step, { attempt })}>{step}</Link> },
            ]}
          />
        </Card>
      )}
      {omitted > 0 && (
        <p className="muted">
          {count(omitted, "more annotation")}. <code>slipway annotations {run}</code> lists all.
        </p>
      )}
    </>
  );
}
