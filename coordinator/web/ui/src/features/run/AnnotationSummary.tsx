import { lazy, Suspense } from "react";
import { Link } from "wouter";
import type { Annotation } from "@proto/results_pb";
import type { Run } from "@proto/types_pb";
import { Callout } from "@/components/Status";
import { count } from "@/lib/format";
import { paths } from "@/lib/paths";
import { annotationTone, failedSteps, useAnnotations } from "./reports";

const Markdown = lazy(() => import("./Markdown"));

const shown = 3;
const severity = ({ level }: Annotation) => ["warning", "error"].indexOf(level);

/** Shows the most severe annotations above a run's steps, one line each. If steps have failed, it shows only theirs. */
export function AnnotationSummary({ run }: { run: Run }) {
  const { annotations = [], omitted = 0 } = useAnnotations(run).data ?? {};
  const failed = failedSteps(run);
  const relevant = annotations.filter(({ step }) => failed.size === 0 || failed.has(step));
  const first = relevant.sort((a, b) => severity(b) - severity(a)).slice(0, shown);
  if (!first[0]) return null;
  const more = annotations.length + omitted - first.length;
  return (
    <section className="annotation-summary" aria-label="Annotations">
      <Callout tone={annotationTone(first[0].level)}>
        {first.map((annotation, index) => (
          <details key={index} className="report-text">
            <summary>
              <strong>{annotation.step}</strong> {headline(annotation)}
            </summary>
            <Suspense>
              {annotation.format === "markdown" ? <Markdown text={annotation.message} /> : <pre>{annotation.message}</pre>}
            </Suspense>
          </details>
        ))}
        {more > 0 && <Link href={paths.run(run.id, "annotations")}>{count(more, "more annotation")}</Link>}
      </Callout>
    </section>
  );
}

function headline({ format, file, line, message }: Annotation): string {
  const [text = ""] = message.trimStart().slice(0, 300).split("\n");
  if (format === "checkstyle") return [[file, line].filter(Boolean).join(":"), text].filter(Boolean).join(": ");
  return format === "markdown" ? text.replace(/^#+\s+|\*\*|`/g, "") : text;
}
