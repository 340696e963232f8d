import { useQuery } from "@connectrpc/connect-query";
import { ExternalLink } from "lucide-react";
import { type ReactNode, useEffect, useState } from "react";
import { Link } from "wouter";
import { RunService } from "@proto/api_pb";
import { HostingService } from "@proto/hosting_pb";
import { type Promotion, PromotionService } from "@proto/promotions_pb";
import { NewServiceService } from "@proto/setup_pb";
import type { Run, Step } from "@proto/types_pb";
import { act } from "@/api/action";
import { errorText, isTransient } from "@/api/client";
import { pause } from "@/api/poll";
import { Button } from "@/components/Button";
import { Change } from "@/components/Change";
import { Form, Input, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Callout, StatusIcon, WithCode } from "@/components/Status";
import { parseAnsi } from "@/features/log/ansi";
import { sentence, words } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { httpUrl, paths } from "@/lib/paths";

export interface Choices {
  tenant: string;
  repo: string;
  service: string;
  port: number;
  environment: string;
}

const everySecond = (done: boolean | undefined) => (done ? false : 1000);

/** Follows a new service from its build to its URL. Unless it is confirmed, the deployment waits for a click. */
export function Progress({ choices, run: id, confirmed }: { choices: Choices; run: string; confirmed: boolean }) {
  const [param, set] = useFilters();
  const [wanted, setWanted] = useState(confirmed);
  const run = useQuery(RunService.method.getRun, { run: id }, { refetchInterval: ({ state }) => everySecond(state.data?.run?.final) });
  const promotion = useQuery(
    PromotionService.method.getPromotion,
    { id: param("promotion") },
    { enabled: param("promotion") !== "", refetchInterval: ({ state }) => everySecond(state.data?.promotion?.done) },
  ).data?.promotion;
  const passed = run.data?.run?.state === "passed";
  const refusal = useDeployment(choices, id, passed && wanted && !param("promotion"));
  const stopped =
    refusal !== undefined || (promotion ? promotion.done && promotion.state !== "succeeded" : run.data?.run?.finishedAt && !passed);
  let state = promotion?.state ?? (passed && wanted ? "running" : "pending");
  if (refusal !== undefined) state = "failed";
  return (
    <Loaded query={run}>
      {({ run: build }) => (
        <Card
          title="Progress"
          lead={build?.change?.subject ? <Change change={build.change} details /> : build?.change?.repository}
          actions={stopped && <Button onClick={() => set({ run: "", promotion: "" })}>Review and try again</Button>}
        >
          <ol className="checklist">
            {build && <Build run={build} />}
            <Stage state={state} title={`Deploy to ${choices.environment}`}>
              {refusal !== undefined && <Problem text={errorText(refusal)} />}
              {refusal !== undefined && <Redirect choices={choices} />}
              {promotion && <Rollout promotion={promotion} />}
              {passed && !wanted && !param("promotion") && (
                <span>
                  <Button variant="primary" onClick={() => setWanted(true)}>
                    Deploy
                  </Button>
                </span>
              )}
            </Stage>
            {promotion?.state === "succeeded" ? <Address promotion={promotion} /> : <Stage state="pending" title="Open the service" />}
          </ol>
        </Card>
      )}
    </Loaded>
  );
}

/** Requests the promotion until the server has one, and puts its ID into the query string. It returns a refusal. */
function useDeployment({ tenant, repo, service, port, environment }: Choices, run: string, enabled: boolean): unknown {
  const [, set] = useFilters();
  const [refusal, setRefusal] = useState<unknown>();
  useEffect(() => {
    if (!enabled) return;
    const stop = new AbortController();
    const request = async () => {
      const choices = { tenant, repo, service, port, environment };
      while (!stop.signal.aborted) {
        try {
          const { promotion } = await act(NewServiceService.method.deployNewService, { choices, run });
          if (promotion) return promotion.id;
        } catch (error) {
          if (!isTransient(error)) throw error;
        }
        await pause(1000, stop.signal);
      }
      return undefined;
    };
    request().then((promotion) => {
      if (promotion && !stop.signal.aborted) set({ promotion });
    }, setRefusal);
    return () => stop.abort();
  }, [enabled, tenant, repo, service, port, environment, run, set]);
  return refusal;
}

/** Sends a refused build to another environment or port, without building it again. */
function Redirect({ choices }: { choices: Choices }) {
  const [, set] = useFilters();
  const plan = useQuery(NewServiceService.method.planNewService, { choices }).data;
  if (!plan || (plan.hasServiceFile && plan.environments.length < 2)) return null;
  const deploy = (values: Values) => {
    set({ environment: values("environment"), port: values("port") });
    return Promise.resolve();
  };
  return (
    <Form submit="Deploy this build" onSubmit={deploy}>
      <div className="field-row">
        <Select name="environment" label="Environment" defaultValue={choices.environment} options={plan.environments} />
        {!plan.hasServiceFile && (
          <Input name="port" label="Port" type="number" min={1} max={65535} defaultValue={choices.port || plan.port || ""} />
        )}
      </div>
    </Form>
  );
}

function Stage({ state, title, children }: { state: string; title: string; children?: ReactNode }) {
  return (
    <li aria-label={title}>
      <StatusIcon state={state} size={18} />
      <div className="lines">
        <strong>{title}</strong>
        {children}
      </div>
    </li>
  );
}

function Problem({ text, hint }: { text: string; hint?: string }) {
  return (
    <Callout tone="danger" role="alert">
      <span className="pre-wrap">
        <WithCode text={sentence(text)} />
      </span>
      {hint && <WithCode text={sentence(hint)} />}
    </Callout>
  );
}

function Build({ run }: { run: Run }) {
  const failed = run.finishedAt && run.state !== "passed";
  const states = failed ? ["failed", "timed_out", "canceled"] : ["running", "blocked", "queued"];
  const step = run.steps.find(({ state }) => states.includes(state));
  return (
    <Stage state={run.state} title="Build">
      {step?.waitReason && <WithCode text={sentence(step.waitReason.message)} />}
      {failed && (
        <Problem text={step?.message || run.message || words(run.state)} hint={step?.reason === "reported_failure" ? "" : step?.hint} />
      )}
      {step && step.attempts.length > 0 && <Tail run={run} step={step} />}
      <small>
        <Link href={step ? paths.step(run.id, step.id) : paths.run(run.id)}>Open the build’s log</Link>
      </small>
    </Stage>
  );
}

const plainText = (line: Uint8Array) =>
  parseAnsi(new TextDecoder().decode(line))
    .spans.map(({ text }) => text)
    .join("");

function Tail({ run, step }: { run: Run; step: Step }) {
  const log = useQuery(
    RunService.method.readLog,
    { run: run.id, step: step.id, tail: 8 },
    { refetchInterval: ({ state }) => everySecond(state.data?.end) },
  );
  const text = log.data?.records.map(({ data }) => plainText(data)).join("\n");
  return text ? <pre className="build-tail">{text}</pre> : null;
}

function Rollout({ promotion }: { promotion: Promotion }) {
  const { id, state, done, message, deployment } = promotion;
  return (
    <>
      {done && state !== "succeeded" ? <Problem text={message} /> : !done && <WithCode text={sentence(message || state)} />}
      <small>
        <Link href={paths.promotion(id)}>{state === "waiting" ? "See the gates" : "Open the promotion"}</Link>
        {deployment > 0 && (
          <>
            {" · "}
            <Link href={paths.environment(promotion, "logs")}>Read the service’s output</Link>
          </>
        )}
      </small>
    </>
  );
}

function Address({ promotion: { service, environment, tenant } }: { promotion: Promotion }) {
  const running = useQuery(HostingService.method.getService, { service, environment, tenant }).data?.service;
  const url = httpUrl(running?.url ?? "");
  return (
    <Stage state="passed" title={`${service} is running`}>
      {url && (
        <a className="inline" href={url} target="_blank" rel="noreferrer">
          {url}
          <ExternalLink size={14} />
        </a>
      )}
      {running && !url && <span>It has no public port, and so no URL.</span>}
      <small>
        <Link href={paths.service(service)}>Go to the service</Link>
      </small>
    </Stage>
  );
}
