import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { callUnaryMethod } from "@connectrpc/connect-query";
import { errorText, isTransient, queryClient, strictTransport, transport } from "./client";
import { backoff } from "./poll";
import { toast } from "@/components/Toasts";

/** With `backoff`, an outage is retried for about 12 seconds. A full quota is reported sooner. */
const retries = { outage: 6, exhausted: 2 };

/** Reports whether an older coordinator would do something else than was asked if it ignored a field of the request. */
function isStrict({ noCache, createOnly, base, baseQuotaBytes, labels }: Record<string, unknown>): boolean {
  const hasLabels = typeof labels === "object" && labels !== null && Object.keys(labels).length > 0;
  return noCache === true || createOnly === true || base !== undefined || baseQuotaBytes !== undefined || hasLabels;
}

/** Returns the fields with which the server keeps Add from replacing an object, and Edit from undoing another user's change. */
export function addOrEdit<T>(base: T | undefined): { createOnly: boolean; base: T | undefined } {
  return { createOnly: base === undefined, base };
}

/**
 * Calls a method that changes something, then refreshes the page's queries. A request
 * with an idempotency key is repeated through a leader change or a restart of the load balancer.
 */
export async function act<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  input: MessageInitShape<I>,
): Promise<MessageShape<O>> {
  const repeatable = "idempotencyKey" in method.input.field;
  const request = repeatable ? { ...input, idempotencyKey: crypto.getRandomValues(new Uint32Array(4)).join("-") } : input;
  const strict = isStrict(input);
  for (let failures = 0; ; failures++) {
    try {
      const response = await callUnaryMethod(strict ? strictTransport : transport, method, request);
      void queryClient.invalidateQueries();
      return response;
    } catch (error) {
      const limit = ConnectError.from(error).code === Code.ResourceExhausted ? retries.exhausted : retries.outage;
      if (!repeatable || failures >= limit || !isTransient(error)) throw error;
      await new Promise((resolve) => setTimeout(resolve, backoff(failures + 1)));
    }
  }
}

/** Shows the outcome of an action that has no dialog of its own. */
export async function report(action: Promise<unknown>, success?: string): Promise<void> {
  try {
    await action;
    if (success) toast(success);
  } catch (error) {
    toast(errorText(error), "error");
  }
}
